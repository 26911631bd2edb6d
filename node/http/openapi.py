"""The API description: OpenAPI 3.1 and an HTML page."""

from __future__ import annotations

import html
import re
from functools import cache
from typing import Any, Final

from pydantic import TypeAdapter

from node.access.authority import AUTHENTICATED, OPEN, Need
from node.api.inputs import VECTOR, Nothing, adapter
from node.api.operation import Call, operation
from node.api.problems import ErrorBody
from node.api.results import JsonObject, Result
from node.api.route import HTML, JSON, NDJSON, Reply, Route
from node.http.api_subjects import SUBJECTS, place_of, subject_of
from node.http.browser_page import PREFIX
from node.http.routes import ROUTES, ServedRoute, served
from node.version import VERSION

_PARAMETER: Final = re.compile(r"{(\w+)}")
_SCHEMAS: Final = "#/components/schemas/"
NO_NUL: Final = "^[^\x00]*$"
"""Pattern of all request strings: U+0000 is not allowed."""

ERRORS: Final = {
    400: "Invalid request; the message names the field",
    401: "No valid credential",
    403: "The credential, the host or the origin is not allowed",
    404: "Not found, or not accessible",
    408: "The body did not arrive in time",
    409: "The request conflicts with the current state",
    410: "Erased or forgotten",  # deleted permanently, with or without a certificate
    412: "The memory has changed since that version",
    413: "The content or the body is too large",
    415: "Unsupported media type",
    429: "Rate limit exceeded; `Retry-After` gives the seconds to wait",
    500: "An internal error; `requestId` is in the node's log",
    502: "The embedding service failed",
    503: "The node is starting or stopping, or its database is unavailable",
}
"""Error statuses; their bodies have the schema `Error`."""
ALWAYS: Final = (400, 403, 500, 503)
WITH_BODY: Final = (408, 413, 415)
WITH_TARGET: Final = (409, 410)
"""For requests that name an agent, a project, a memory or an erasure."""


@cache
def schema(version: str, dimension: int) -> dict[str, Any]:
    """The API as OpenAPI 3.1; cached, so do not modify it. `dimension` is that of vectors."""
    inputs: dict[str, Any] = {}
    results, result_types = _result_schemas()
    paths: dict[str, Any] = {}
    for route in sorted(ALL_ROUTES, key=lambda each: place_of(each.operation)):
        described = _completed(_operation(route, inputs), dimension)
        responses = described["responses"] | _successes(route, results.get(route.operation.name))
        described["responses"] = dict(sorted(responses.items()))
        paths.setdefault(route.path, {})[route.method.lower()] = described
    if both := inputs.keys() & result_types.keys():
        raise TypeError(f"an input and a result have the same name: {', '.join(both)}")
    error = {"Error": {"$ref": f"{_SCHEMAS}{ErrorBody.__name__}"}}
    return {
        "openapi": "3.1.0",
        "info": {"title": "mnemesh", "version": version},
        "tags": [{"name": each.name, "description": each.description} for each in SUBJECTS],
        "paths": paths,
        "components": {
            "schemas": _completed(inputs, dimension) | result_types | error,
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}},
        },
    }


def _result_schemas() -> tuple[dict[str, Any], dict[str, Any]]:
    """The schemas of JSON results by operation name, and the types that they refer to."""
    kinds = {route.operation.name: route.operation.result_type for route in ALL_ROUTES}
    found, shared = TypeAdapter.json_schemas(
        [
            (name, "serialization", TypeAdapter(kind))
            for name, kind in kinds.items()
            if kind is not bytes
        ],
        ref_template=f"{_SCHEMAS}{{model}}",
    )
    return {name: each for (name, _), each in found.items()}, shared["$defs"]


def _successes(route: ServedRoute, result: dict[str, Any] | None) -> dict[str, Any]:
    """The successful responses of a route. For JSON Lines, the schema is that of a line."""
    content = {
        media: {"schema": result} if result and media.endswith("json") else {}
        for media in route.answers
    }
    summary = route.operation.summary
    return {
        str(status): {"description": summary, "content": content if status < 300 else {}}
        for status in route.statuses
    }


def _operation(route: ServedRoute, definitions: dict[str, Any]) -> dict[str, Any]:
    """A route's OpenAPI operation without its results; adds input types to `definitions`."""
    fields = adapter(route.fields).json_schema(ref_template=f"{_SCHEMAS}{{model}}")
    definitions |= fields.pop("$defs", {})
    properties = fields.get("properties", {})
    # Whether the request names a target; `scope` is what an erasure covers.
    is_about = any(name in properties for name in ("agent_id", "project", "id", "name", "scope"))
    in_path = _PARAMETER.findall(route.path)
    parameters = [
        {"name": name, "in": "path", "required": True, "schema": properties.pop(name)}
        for name in in_path
    ]
    required = [name for name in fields.pop("required", ()) if name not in in_path]
    described: dict[str, Any] = {
        "tags": [subject_of(route.operation).name],
        "summary": route.operation.summary,
        "operationId": route.operation.name,
        "x-need": _need_text(route.operation.need),  # the required permission
    }
    statuses = [*ALWAYS, *(WITH_TARGET if is_about else ())]
    if route.method != "GET" and not is_about:  # such as joining a mesh, or rotating the node's key
        statuses.append(409)
    if route.has_body or "q" in properties:
        statuses.append(502)
    if route.operation.need != OPEN:
        described["security"] = [{"bearer": []}]
        statuses += [401, 404, 429]
    if "if_version" in properties:
        statuses.append(412)
    if route.has_body:
        statuses += WITH_BODY
        body = fields | ({"required": required} if required else {})
        described["requestBody"] = {"required": True, "content": {route.media: {"schema": body}}}
        if route.media == NDJSON:
            described["requestBody"] |= {
                "description": "One JSON object per line; the schema describes a single line.",
                "content": {NDJSON: {"schema": properties["lines"]["additionalProperties"]}},
            }
    else:
        parameters += [
            _query_parameter(name, part, is_required=name in required)
            for name, part in properties.items()
        ]
    if parameters:
        described["parameters"] = parameters
    refused = {"schema": {"$ref": f"{_SCHEMAS}Error"}}
    responses = {
        str(status): {"description": ERRORS[status], "content": {JSON: refused}}
        for status in statuses
    }
    described["responses"] = responses
    return described


def _query_parameter(name: str, part: dict[str, Any], *, is_required: bool) -> dict[str, Any]:
    made = {"name": name, "in": "query", "required": is_required}
    if any(each.get("type") == "object" for each in part.get("anyOf", ())):  # as JSON text
        return made | {"content": {JSON: {"schema": part}}}
    made["schema"] = part
    # A list is one text with commas.
    return made | ({"explode": False} if part.get("type") == "array" else {})


def _completed(part: Any, dimension: int) -> Any:
    """Remove null options from a schema, and add the global string and vector constraints.

    Null means the same as a missing field.
    """
    if isinstance(part, list):
        return [_completed(each, dimension) for each in part]
    if not isinstance(part, dict):
        return part
    options = part.get("anyOf", ())
    if {"type": "null"} in options:
        (kept,) = [each for each in options if each != {"type": "null"}]
        part = {name: value for name, value in part.items() if name != "anyOf"} | kept
    if "anyOf" in part and "properties" in part:
        # Code generators misread a bare `anyOf` as alternatives to `properties`, so it is wrapped.
        rules = [*part.get("allOf", ()), {"anyOf": part["anyOf"]}]
        part = {name: value for name, value in part.items() if name != "anyOf"} | {"allOf": rules}
    made = {name: _completed(each, dimension) for name, each in part.items()}
    if made.get("type") == "string" and not {"pattern", "enum", "format"} & made.keys():
        made["pattern"] = NO_NUL
    if made.get("format") == VECTOR:
        made |= {"minItems": dimension, "maxItems": dimension}
    return made


def _need_text(need: Need) -> str:
    return " or ".join(need) if isinstance(need, tuple) else str(need)


def page(schema: dict[str, Any]) -> str:
    """All operations by subject, as one HTML page without scripts or external files."""
    rows: dict[str, list[str]] = {tag["name"]: [] for tag in schema["tags"]}
    for path, operations in schema["paths"].items():
        for method, described in operations.items():
            rows[described["tags"][0]].append(
                f"<tr><td><code>{html.escape(method.upper())}</code></td>"
                f"<td><code>{html.escape(path)}</code></td>"
                f"<td>{html.escape(described['summary'])}</td>"
                f"<td>{html.escape(described['x-need'])}</td></tr>"
            )
    anchors = []
    sections = []
    for tag in schema["tags"]:
        name = html.escape(tag["name"])
        anchor = name.lower().replace(" ", "-")
        anchors.append(f'<a href="#{anchor}">{name}</a>')
        sections.append(
            f'<h2 id="{anchor}">{name}</h2><p>{html.escape(tag["description"])}</p>'
            "<table><tr><th>Method<th>Path<th>What it does<th>Needs</tr>"
            f"{''.join(rows[tag['name']])}</table>"
        )
    return (
        "<!doctype html><html lang=en><meta charset=utf-8><title>mnemesh API</title>"
        "<style>body{font:15px system-ui;margin:2rem}td,th{padding:.3rem .8rem;text-align:left}"
        "table{width:100%}th:first-child{width:4rem}th:nth-child(2){width:30%}"
        "th:last-child{width:8rem}tr:nth-child(even){background:#f4f4f4}</style>"
        "<h1>mnemesh API</h1><p>The machine-readable form is "
        '<a href="/openapi.json">/openapi.json</a>.</p>'
        f"<nav>{' · '.join(anchors)}</nav>{''.join(sections)}</html>"
    )


class ApiLinks(Result):
    """Where the API is described, and how to authenticate."""

    name: str = "mnemesh"
    docs: str = "/docs"
    openapi: str = "/openapi.json"
    page: str = PREFIX
    health: str = "/health"
    ready: str = "/ready"
    authorization: str = (
        "`Bearer` followed by a token, or by the contents of the workspace's .daemon/credential"
    )


@operation(OPEN, Route("GET", "/", (200, 302)), immediate=True)
async def links(call: Call, given: Nothing) -> Reply[ApiLinks]:
    """Where this API is described; browsers are sent to the web page."""
    if "text/html" in call.headers.get("accept", ""):
        return Reply(status=302, headers={"Location": PREFIX})
    return Reply(ApiLinks())


@operation(AUTHENTICATED, Route("GET", "/openapi.json"), reach="within", immediate=True)
async def describe(call: Call, given: Nothing) -> JsonObject:
    """The OpenAPI description of this API."""
    return schema(VERSION, call.services.index.embedder.dimension)


@operation(AUTHENTICATED, Route("GET", "/docs", answers=(HTML,)), reach="within", immediate=True)
async def docs_page(call: Call, given: Nothing) -> Reply[bytes]:
    """The list of all operations as a page."""
    return Reply(raw=page(await describe.handler(call, given)).encode("utf-8"), media_type=HTML)


ALL_ROUTES: Final = (*served(links, describe, docs_page), *ROUTES)
"""Every route of the application."""
