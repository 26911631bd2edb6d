"""Error messages for invalid input: the field, what is allowed, and the value.

Errors end up in clients' logs and in A2A tasks, which erasure cannot reach. So a string is quoted
only where it is short and the field expects a number, a flag, a time, an id or a choice. Free text,
tokens and keys are described by their type or length.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final

from pydantic import ValidationError
from pydantic_core import ErrorDetails, PydanticCustomError

from storage.errors import InvalidInput

MAX_SHOWN: Final = 64
"""Maximum characters of an unknown field's name in an error message."""
MAX_QUOTED: Final = 40
"""Maximum characters of a quoted value: enough for an id or a time, too few for a token or key."""
MAX_ERRORS: Final = 1_000
"""Maximum validation errors that are read; pydantic formats all of them or none."""

_SCALARS: Final = {
    "bool_type": "true or false",
    "int_type": "an integer",
    "float_type": "a number",
    "finite_number": "a finite number",
    "greater_than": "more than {gt}",
    "greater_than_equal": "at least {ge}",
    "less_than": "less than {lt}",
    "less_than_equal": "at most {le}",
    "literal_error": "{expected}",
    "enum": "{expected}",
    "expected": "{allowed}",
}
"""What a field allows, by pydantic's error type, where the value may be quoted."""
_OTHERS: Final = {
    "string_type": "a string",
    "list_type": "a list",
    "tuple_type": "a list",
    "dict_type": "an object",
    "dataclass_type": "an object",
}
_PATTERNS: Final = {
    r"^[^\x00]*$": "must not contain U+0000",
    "^[0-9a-f]{16}$": "must be 16 lowercase hex digits",
    "^[0-9a-f]{64}$": "must be 64 lowercase hex digits",
}


def field_error(text: str) -> PydanticCustomError:
    """A validation error; its text follows the name of the field."""
    return PydanticCustomError("field_error", "{text}", {"text": text})


def expected(allowed: str) -> PydanticCustomError:
    """A validation error that reads "FIELD must be ALLOWED, not VALUE"."""
    return PydanticCustomError("expected", "{allowed}", {"allowed": allowed})


def one_of(choices: Iterable[str]) -> str:
    """Choices as in "a, b or c"."""
    *others, last = choices
    return f"{', '.join(others)} or {last}" if others else last


def not_allowed(field: str, allowed: str, value: object) -> InvalidInput:
    """The error of a check in a handler, for a field that holds no free text."""
    return InvalidInput(f"{field} must be {allowed}, not {_shown(value, quote=True)}")


def validation_message(error: ValidationError, noun: str = "field") -> str:
    """The text of the first error, with the name of the field."""
    if error.error_count() > MAX_ERRORS:
        return f"more than {MAX_ERRORS} {noun}s are invalid"
    first = error.errors(include_url=False)[0]
    place = first["loc"]
    if len(place) > 1 and place[0] == "filters":
        place = place[1:]
        noun = "filter"
    field = _path(place) or "the body"
    if first["type"] == "unexpected_keyword_argument":
        return f"unknown {noun}: {field}"
    return f"{field} {_problem(first)}"


def _problem(error: ErrorDetails) -> str:
    kind = error["type"]
    value = error["input"]
    limits = error.get("ctx", {})
    if kind == "missing" or (kind.endswith("_type") and value is None):
        return "is required"
    if (allowed := _SCALARS.get(kind) or _OTHERS.get(kind)) is not None:
        shown = _shown(value, quote=kind in _SCALARS)
        plain = {key: str(one).replace("'", "").removesuffix(".0") for key, one in limits.items()}
        return f"must be {allowed.format_map(plain)}, not {shown}"
    if kind in ("too_short", "string_too_short"):
        least = limits["min_length"]
        unit = "items" if kind == "too_short" else "characters"
        return "must not be empty" if least == 1 else f"must have at least {least} {unit}"
    if kind == "too_long":
        return f"has more than {limits['max_length']} items"
    if kind == "string_too_long":
        return f"must have at most {limits['max_length']} characters, not {len(value)}"
    if kind == "string_pattern_mismatch":
        return _PATTERNS.get(limits["pattern"], f"must match {limits['pattern']}")
    if kind == "string_unicode":
        return "must be valid Unicode"
    return error["msg"] if kind == "field_error" else f"is invalid: {error['msg']}"


def _shown(value: object, *, quote: bool) -> str:
    if isinstance(value, str):
        if not quote:
            return "a string"
        if len(value) > MAX_QUOTED:
            return f"a string of {len(value)} characters"
        return f'"{printable_name(value)}"'
    if isinstance(value, int) and abs(value) >= 10**MAX_QUOTED:
        return "a number that large"
    if value is None or isinstance(value, int | float):
        return json.dumps(value)
    return "an object" if isinstance(value, dict) else "a list"


def _path(parts: tuple[int | str, ...]) -> str:
    path = ""
    for part in parts:
        path += f"[{part}]" if isinstance(part, int) else f".{printable_name(part)}"
    return path.removeprefix(".")[: MAX_SHOWN * 2]


def printable_name(text: str) -> str:
    """A client's text shortened and without control characters, for error texts."""
    return "".join(one if one.isprintable() else "?" for one in text[:MAX_SHOWN])
