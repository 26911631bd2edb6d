"""Responses may gain keys, but keep every status, header, key and type in `responses.json`.

To record additions, run this test with MNEMESH_RECORD=1.
"""

from __future__ import annotations

import inspect
import json
import os
import re
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import httpx
import msgspec
import pytest
from jsonschema import Draft202012Validator

from mnemesh.client.invocation import NDJSON, read_result
from mnemesh.generated.operations import Api, BlockingApi
from tests.support.api_tour import take_tour
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

RECORDED = Path(__file__).with_name("responses.json")
HEADERS = ("etag", "location", "retry-after", "content-security-policy")
VARYING = ("GET /openapi.json", "GET /api/telemetry/errors")
"""Only their top-level keys are compared."""
RANDOM_KEY = re.compile(r"[0-9a-f-]{32,}")
FORMS = {
    "uuid": re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"),
    "time": re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z"),
}


def bodies(response: httpx.Response) -> list[Any]:
    """The JSON values in a response."""
    media_type = response.headers["content-type"]
    if media_type.endswith("ndjson"):
        return [json.loads(line) for line in response.content.splitlines()]
    return [response.json()] if media_type.endswith("json") else []


def shape(value: Any, path: str = "") -> Iterator[str]:
    """One line for the place and the type of each value."""
    if isinstance(value, dict):
        yield f"{path} object"
        for key, each in value.items():
            yield from shape(each, f"{path}.{'*' if RANDOM_KEY.fullmatch(key) else key}")
    elif isinstance(value, list):
        yield f"{path} array"
        for each in value:
            yield from shape(each, f"{path}[]")
    elif isinstance(value, str):
        form = next((name for name, form in FORMS.items() if form.fullmatch(value)), "string")
        yield f"{path} {form}"
    elif value is None:
        yield f"{path} any"  # it may get a value
    else:
        yield f"{path} {'boolean' if isinstance(value, bool) else 'number'}"


def facts(route: str, response: httpx.Response) -> Iterator[str]:
    yield f"{response.status_code} {response.headers['content-type']}"
    yield from (f"{response.status_code} {name}" for name in HEADERS if name in response.headers)
    for body in bodies(response):
        yield from shape(dict.fromkeys(body) if route in VARYING else body)


def schema_faults(api: dict[str, Any], route: str, response: httpx.Response) -> list[str]:
    """Where a response differs from its schema, or has a key that the schema does not name."""
    method, path = route.split()
    described = api["paths"][path][method.lower()]["responses"][str(response.status_code)]
    content = described["content"][response.headers["content-type"]]
    return [
        f"{route} {error.json_path}: {error.message[:200]}"
        for body in bodies(response)
        for error in Draft202012Validator(
            content["schema"] | {"components": api["components"]}
        ).iter_errors(body)
    ]


def missing(recorded: list[str], found: set[str]) -> list[str]:
    places = {f"{line.rpartition(' ')[0]} any" for line in found}
    return [line for line in recorded if line not in found | places]


def comparable(value: Any) -> Any:
    """JSON without null fields, and with one spelling of each time."""
    if isinstance(value, dict):
        return {key: comparable(each) for key, each in value.items() if each is not None}
    if isinstance(value, list | tuple):
        return [comparable(each) for each in value]
    if isinstance(value, str) and value.endswith("Z") and value[:4].isdigit():
        return datetime.fromisoformat(value)
    return value


def check_client_types(responses: dict[str, list[httpx.Response]]) -> None:
    """The client reads each response whole, as the type that its method declares."""
    paths = responses["GET /openapi.json"][0].json()["paths"]
    kinds = BlockingApi(lambda name, kind, fields, is_read: kind())
    seen = set()
    for route, answers in responses.items():
        verb, path = route.split()
        name = paths[path][verb.lower()]["operationId"]
        seen.add(name)
        method = getattr(kinds, name)
        kind = method(**dict.fromkeys(inspect.signature(method).parameters))
        for answer in (each for each in answers if each.is_success):
            media = answer.headers["content-type"]
            result = read_result(answer.content, media, kind)
            if kind in (str, bytes):
                assert result == (answer.text if kind is str else answer.content)
                continue
            lines = answer.content.splitlines()
            sent = [*map(json.loads, lines)] if media.startswith(NDJSON) else answer.json()
            assert comparable(msgspec.to_builtins(result)) == comparable(sent), name
    assert seen == {name for name, _ in inspect.getmembers(Api, inspect.iscoroutinefunction)}


@pytest.mark.slow
async def test_responses_keep_what_was_recorded_and_match_their_schemas_and_client_types(
    edge: Edge, tmp_path: Path
) -> None:
    responses = await take_tour(edge, tmp_path)
    found = {
        route: {line for response in each for line in facts(route, response)}
        for route, each in responses.items()
    }
    recorded = json.loads(RECORDED.read_text(encoding="utf-8"))
    lost = {route: missing(lines, found.get(route, set())) for route, lines in recorded.items()}
    assert {route: lines for route, lines in lost.items() if lines} == {}
    api = responses["GET /openapi.json"][0].json()
    for each in api["components"]["schemas"].values():
        each.setdefault("additionalProperties", "properties" not in each)
    assert [
        fault
        for route, each in responses.items()
        for one in each
        for fault in schema_faults(api, route, one)
    ] == []
    check_client_types(responses)
    if os.environ.get("MNEMESH_RECORD"):
        rows = [f"{json.dumps(key)}: {json.dumps(sorted(found[key]))}" for key in sorted(found)]
        RECORDED.write_text("{\n" + ",\n".join(rows) + "\n}\n", encoding="utf-8")
