"""A list clamps a `limit` that is out of range, and reports the value that it used."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

LISTS: list[tuple[str, dict[str, Any] | None, int]] = [
    ("/api/users", None, 200),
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
