"""A list clamps a `limit` that is out of range, and reports the value that it used."""

from __future__ import annotations

from typing import Any

import pytest

from ops.clients.operations import parameters_of
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

LISTS: list[tuple[str, dict[str, Any] | None, int]] = [
    ("/api/users", None, 200),
    ("/api/sessions", None, 200),
    ("/api/requests", None, 200),
    ("/api/holds", None, 200),
    ("/api/restrictions", None, 1_000),
    ("/api/telemetry/errors", None, 500),
    ("/api/subjects/search", {"words": ["Ann"]}, 1_000),
    ("/api/items/search", {"namespace": ["users"]}, 1_000),
    ("/api/items/namespaces", {}, 1_000),
]
"""The path of a list, the body if it is a POST, and its highest limit."""


async def test_lists_report_the_limit_that_they_used(edge: Edge) -> None:
    for path, body, highest in LISTS:
        for asked, used in ((0, 1), (7, 7), (1_000_000, highest)):
            if body is None:
                response = await edge.get(path, params={"limit": asked})
            else:
                response = await edge.post(path, body | {"limit": asked})
            assert response.json().get("limit") == used, (path, response.text)


@pytest.mark.slow
async def test_each_operation_that_takes_a_limit_has_one_in_its_json_result(edge: Edge) -> None:
    api = (await edge.get("/openapi.json")).json()
    operations = [each for methods in api["paths"].values() for each in methods.values()]
    reports_limit = {}
    for operation in operations:
        if "limit" not in {each.key for each in parameters_of(operation)}:
            continue
        if result := operation["responses"]["200"]["content"].get("application/json"):
            choices = result["schema"].get("anyOf", [result["schema"]])
            names = [each["$ref"].rpartition("/")[2] for each in choices]
            reports_limit[operation["operationId"]] = any(
                "limit" in api["components"]["schemas"][name]["properties"] for name in names
            )
    assert "list_users" in reports_limit
    assert [name for name, reports in reports_limit.items() if not reports] == []
