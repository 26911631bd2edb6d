"""Reads the arguments of a tool call as models send them, by one rule for all tools.

Models fill optional arguments with empty values, and send numbers, lists and objects as JSON text.
An empty value counts as absent, and a value is converted to the type in the tool's schema where
that is unambiguous. Anything else goes on unchanged, for the operation to validate.
"""

from __future__ import annotations

import ast
import json
from collections.abc import Mapping
from typing import Any, Final

from node.mcp.catalog import CLEARS, TOOLS, WHOLE
from node.validation import not_allowed, printable_name
from storage.errors import InvalidInput

MAX_HOST_CHARS: Final = 64
NEVER_EMPTY: Final = frozenset(("user_id",))
"""Arguments whose absence would reach other data than the caller meant; empty is an error."""
MAX_LITERAL: Final = 16_384
"""Maximum characters that are read as a Python literal; its parser is slow on long input."""
_TYPES: Final[Mapping[str, tuple[type, ...]]] = {
    "integer": (int, float),
    "number": (int, float),
    "boolean": (bool,),
    "array": (list,),
    "object": (dict,),
}


def read_arguments(
    given: Mapping[str, Any], schema: Mapping[str, Any], path: str = ""
) -> dict[str, Any]:
    """The arguments without the empty ones, with the types of `schema`.

    Raises InvalidInput for an unknown argument of a closed object: operations have more fields,
    such as `agent_id`, which a model must not set.
    """
    known = schema.get("properties")
    if known is None:  # the caller's own data, such as metadata
        return dict(given)
    read: dict[str, Any] = {}
    for name, value in given.items():
        shape = known.get(name, {})
        value = _converted(value, shape, f"{path}{name}")
        if value is None or (_is_empty(value, shape) and name not in NEVER_EMPTY):
            continue
        if name not in known and schema.get("additionalProperties") is False:
            raise InvalidInput(f"unknown field: {printable_name(name)}")
        read[name] = [value] if shape.get(WHOLE) and isinstance(value, str) else value
    return read


def _is_empty(value: Any, shape: Mapping[str, Any]) -> bool:
    if isinstance(value, str):
        return not value.strip()
    return value in ([], {}) and not shape.get(CLEARS)


def _converted(value: Any, shape: Mapping[str, Any], path: str) -> Any:
    kind = shape.get("type")
    if kind == "string":
        return json.dumps(value) if type(value) in (int, float) else value
    if kind is None:
        return value
    if isinstance(value, str) and value.strip():
        value = _from_text(value.strip(), shape, path)
    if kind == "array" and isinstance(value, dict) and value:
        value = [value]
    if kind == "array" and isinstance(value, list):
        items = [_converted(each, shape["items"], f"{path}[{at}]") for at, each in enumerate(value)]
        if shape["items"].get("type") == "string" and items:
            return [each for each in items if each not in (None, "")] or None
        return items
    if kind == "object" and isinstance(value, dict):
        return read_arguments(value, shape, f"{path}.")
    return value


def _from_text(text: str, shape: Mapping[str, Any], path: str) -> Any:
    """The value that a text spells; a list of strings may also be separated by commas."""
    kind = shape["type"]
    is_nested = kind in ("array", "object") and text[0] in "[{"
    try:
        value = _literal(text)
    except ValueError:
        if is_nested:
            raise InvalidInput(f"{path} is not valid JSON") from None
        value = text
    if value is None or is_nested or type(value) in _TYPES[kind]:
        return value
    if kind == "array" and shape["items"].get("type") == "string":
        listed = value if isinstance(value, str) else text
        return [each.strip() for each in listed.split(",")]
    return text


def _literal(text: str) -> Any:
    """A value in JSON, or in Python's notation, which models also write. Raises ValueError."""
    try:
        try:
            return json.loads(text)
        except ValueError:
            if len(text) > MAX_LITERAL:
                raise
            return json.loads(json.dumps(ast.literal_eval(text)))
    except (SyntaxError, TypeError, RecursionError, MemoryError) as error:
        raise ValueError("not a literal") from error


def take_budget(given: dict[str, Any], default: int) -> int:
    """Take `max_tokens` from the arguments. Raises InvalidInput."""
    tokens = given.pop("max_tokens", default)
    if isinstance(tokens, float) and tokens.is_integer():
        tokens = int(tokens)
    if isinstance(tokens, bool) or not isinstance(tokens, int) or tokens < 1:
        raise not_allowed("max_tokens", "a positive integer", tokens)
    return tokens


def with_host(tool: str, arguments: dict[str, Any], host: str | None) -> dict[str, Any]:
    """The arguments with the name of the host, an MCP client, in the metadata of new memories.

    Hosts on one machine share a credential, so a memory's change log cannot distinguish them.
    """
    if host is None or tool not in ("remember", "remember_many"):
        return arguments
    schema = next(each.full_schema for each in TOOLS if each.name == tool)
    try:
        read = read_arguments(arguments, schema)
    except InvalidInput:  # the tool reads them again, and reports the error
        return arguments
    if tool == "remember":
        return _draft_with_host(read, host)
    drafts = read.get("memories")
    if not isinstance(drafts, list):
        return read
    named = [_draft_with_host(each, host) if isinstance(each, dict) else each for each in drafts]
    return read | {"memories": named}


def _draft_with_host(draft: dict[str, Any], host: str) -> dict[str, Any]:
    given = draft.get("metadata") or {}
    if not isinstance(given, dict):
        return draft
    return draft | {"metadata": {"host": host[:MAX_HOST_CHARS]} | given}
