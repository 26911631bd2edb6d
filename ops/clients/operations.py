"""Writes `Api` and `BlockingApi`: one method for each operation of the OpenAPI document."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from node.api.route import ZIP
from ops.clients.schemas import Schema, Types, optional, paragraphs, python_name
from ops.clients.source import docstring

NDJSON: Final = "application/x-ndjson"
STREAMS: Final = ("watch",)
"""Endless responses, for which the clients have methods with flow control."""
WIDER: Final = {
    ("import_memories", "lines"): "Sequence[mnemesh.types.ImportLine | mnemesh.types.ExportLine]",
    ("remember_batch", "memories"): "Sequence[mnemesh.types.MemoryInput | MemoryDraft | str]",
    ("put_items", "items"): "Sequence[mnemesh.types.ItemInput | ItemDraft]",
}
"""Arguments that also take a result of another operation, or a value of the direct methods."""
POSITIONAL: Final = {("restrict", "memories"), ("lift_restriction", "memories")}
"""Optional arguments that may also be given by position."""
ALSO_TAKES: Final = {"filters": "RecallFilters", "ttl_seconds": "timedelta"}
"""A further type for these arguments of any operation."""

ABOUT: Final = """Every operation of the HTTP API as a method, named after its `operationId`.

    An argument that is None is left out, so the node's default applies. `agent_id` defaults to the
    client's agent. A request may have up to 4 MiB. If the connection breaks, reads and
    idempotent writes are repeated; any other call raises NodeUnavailable, because it may already
    have taken effect.
    """

HEAD: Final = '''\
"""The operations of a node: `client.api`."""
# mypy: disable-error-code="no-any-return"

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime, timedelta
from importlib import import_module
from typing import TYPE_CHECKING, Any, Literal

from mnemesh.client.api_method import Awaited, Blocking, api_method
from mnemesh.client.values import ItemDraft, MemoryDraft, RecallFilters

if TYPE_CHECKING:
    import mnemesh.types
else:  # it loads `mnemesh.types` on first use, and the command line needs none of them
    mnemesh = import_module("mnemesh")


class Operations:
    """{about}"""

    def __init__(self, invoke: Callable[..., Any]) -> None:
        self._invoke = invoke

{methods}

class Api(Operations, Awaited):
    """The operations for asyncio and trio: each method returns a coroutine."""


class BlockingApi(Operations, Blocking):
    """The operations for synchronous programs."""
'''


@dataclass(frozen=True)
class Parameter:
    """An argument of a method, from the path, the query or the body."""

    key: str
    schema: Schema
    is_required: bool
    is_in_path: bool = False


@dataclass(frozen=True)
class Method:
    """The parts of a method's source."""

    name: str
    signature: str
    docstring: str
    call: str


def methods(document: dict[str, Any], types: Types) -> list[Method]:
    """The methods of all operations, by name."""
    found = [
        _method(verb.upper(), path, operation, types)
        for path, operations in document["paths"].items()
        for verb, operation in operations.items()
        if operation["operationId"] not in STREAMS
    ]
    return sorted(found, key=lambda method: method.name)


def api_source(every: list[Method]) -> str:
    """The module of `Api` and `BlockingApi`."""
    sources = [
        f"    @api_method\n    def {each.name}{each.signature}:\n{each.docstring}"
        f"        return {each.call}\n"
        for each in every
    ]
    return HEAD.format(about=ABOUT, methods="\n".join(sources))


def routes_source(document: dict[str, Any]) -> str:
    """The module with the HTTP method and path of each operation."""
    routes = {
        operation["operationId"]: (verb.upper(), path)
        for path, operations in document["paths"].items()
        for verb, operation in operations.items()
    }
    return (
        '"""The HTTP method and path of each operation."""\n\nfrom typing import Final\n\n'
        f"ROUTES: Final = {dict(sorted(routes.items()))!r}\n"
    )


def _method(verb: str, path: str, operation: dict[str, Any], types: Types) -> Method:
    name = operation["operationId"]
    parameters = list(parameters_of(operation))
    required = [one for one in parameters if one.is_required or (name, one.key) in POSITIONAL]
    # Only arguments whose order cannot change are positional.
    positional = [each for each in parameters if each.is_in_path]
    positional = positional or (required if len(required) == 1 else [])
    named = sorted(
        (each for each in parameters if each not in positional), key=lambda p: not p.is_required
    )

    def declared(parameter: Parameter) -> str:
        kind = types.annotation(parameter.schema, is_input=True, prefix="mnemesh.types.")
        kind = WIDER.get((name, parameter.key), kind)
        if parameter.key in ALSO_TAKES:
            kind = f"{ALSO_TAKES[parameter.key]} | {kind}"
        if parameter.key == "cursor":  # as the previous page returned it
            kind = "str | int" if kind == "int" else kind
        kind = kind if parameter.is_required else f"{optional(kind)} = None"
        return f"{python_name(parameter.key)}: {kind}"

    arguments = ["self", *map(declared, positional), *["*"][: len(named)], *map(declared, named)]
    result = _result(operation, types)
    # The method `list` hides the builtin within the class, but not within a method.
    returned = result.replace("list[", "Sequence[")
    fields = ", ".join(f"{each.key!r}: {python_name(each.key)}" for each in parameters)
    return Method(
        name,
        f"({', '.join(arguments)}) -> {returned}",
        docstring(_about(verb, path, operation, parameters), 2),
        f"self._invoke({name!r}, lambda: {result}, {{{fields}}}, is_read={verb == 'GET'})",
    )


def parameters_of(operation: dict[str, Any]) -> Iterator[Parameter]:
    """The arguments of an operation of the OpenAPI document."""
    for each in operation.get("parameters", ()):
        schema = each["schema"] if "schema" in each else _only(each["content"])[1]
        yield Parameter(each["name"], schema, each["required"], each["in"] == "path")
    if "requestBody" in operation:
        media, body = _only(operation["requestBody"]["content"])
        if media == NDJSON:
            yield Parameter("lines", {"type": "array", "items": body}, is_required=True)
        for key, schema in body.get("properties", {}).items():
            yield Parameter(key, schema, key in body.get("required", ()))


def _result(operation: dict[str, Any], types: Types) -> str:
    successes = (each for status, each in operation["responses"].items() if status < "300")
    options = []
    for media, schema in (_only(each["content"]) for each in successes):
        kind = types.annotation(schema, is_input=False, prefix="mnemesh.types.")
        if media == NDJSON:
            kind = f"list[{kind}]"
        unparsed = "bytes" if media == ZIP else "str"
        options.append(kind if media.endswith("json") else unparsed)
    return " | ".join(dict.fromkeys(options))


def _about(
    verb: str, path: str, operation: dict[str, Any], parameters: list[Parameter]
) -> list[str]:
    body = _only(operation["requestBody"]["content"])[1] if "requestBody" in operation else {}
    described = [each for each in parameters if isinstance(each.schema, dict)]
    notes = [
        f"`{python_name(each.key)}`: {' '.join(each.schema['description'].split())}"
        for each in described
        if "description" in each.schema
    ]
    defaults = [
        f"`{python_name(each.key)}={each.schema['default']!r}`"
        for each in described
        if each.schema.get("default")
    ]
    notes += [f"Defaults: {', '.join(defaults)}."] if defaults else []
    return [
        operation["summary"].rstrip(".") + ".",
        *paragraphs(operation.get("description") or body.get("description", "")),
        "\n".join([*notes, f"HTTP: `{verb} {path}`. Access: {operation['x-need']}."]),
    ]


def _only(content: dict[str, Any]) -> tuple[str, Schema]:
    """The media type and schema of a body that has one form."""
    ((media, described),) = content.items()
    return media, described.get("schema", {})
