"""Metadata of memories: a JSON object for each, kept as compact text, and conditions on it.

A condition is a triple of key, comparison and value, for a top-level key. Conditions are checked
here for the hot graph and by the SQL function `metadata_matches` for rows; both read numbers as
decimals. Pure functions.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Mapping, Sequence
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, TypeGuard

from storage.content import check_text
from storage.errors import InvalidInput

MAX_BYTES: Final = 16 * 1024
"""Maximum UTF-8 bytes of the JSON text."""
MAX_DEPTH: Final = 8
"""Levels of objects and arrays, the object itself included."""
MAX_CONDITIONS: Final = 8
"""Maximum conditions of a filter; each is checked for every row that may be a hit."""
ORDERS: Final[Mapping[str, frozenset[int]]] = {
    "$gt": frozenset((1,)),
    "$gte": frozenset((0, 1)),
    "$lt": frozenset((-1,)),
    "$lte": frozenset((-1, 0)),
}
"""For each ordering operator, the signs of (value - operand) that satisfy it."""
COMPARISONS: Final = ("$eq", "$ne", *ORDERS)
CHOICES: Final = ("$in", "$nin")
"""The operators that take a list of values. Filters of items do not have them."""
_PLAIN: Final = frozenset((int, float, bool, type(None)))
"""Types with nothing to check; a request can have a million such values."""
_SCALAR: Final = (str, int, Decimal)
_DECODER: Final = json.JSONDecoder(parse_float=Decimal)

type Scalar = str | int | Decimal


def metadata_text(value: object) -> str:
    """The text of a JSON object; empty for one without keys.

    Raises InvalidInput for any other value, one above the limits, and one that PostgreSQL cannot
    store.
    """
    if not isinstance(value, Mapping):
        raise InvalidInput("metadata must be an object")
    _check(value, 1, "metadata")
    return dump(value, "metadata") if value else ""


def parse_metadata(text: str) -> str:
    """As `metadata_text`, for an object that is text already."""
    return metadata_text(_parse(text, "metadata"))


def metadata_object(text: str | None) -> dict[str, Any]:
    """Parse stored metadata."""
    found: dict[str, Any] = {} if text is None else json.loads(text)
    return found


def merged_metadata(old: str | None, new: str | None) -> str | None:
    """The keys of both, with the new values. Raises InvalidInput above the limits."""
    if new is None or new == old:
        return old
    return metadata_text(metadata_object(old) | metadata_object(new))


def have_conflict(one: str | None, other: str | None) -> bool:
    """Whether a key has different values in the two objects."""
    if one is None or other is None or one == other:
        return False
    ours = _load(one)
    theirs = _load(other)
    return not all(_are_equal(ours[key], theirs[key]) for key in ours.keys() & theirs.keys())


def includes(whole: str | None, part: str | None) -> bool:
    """Whether every key of `part` is in `whole` with the same value."""
    if part is None or part == whole:
        return True
    given = {} if whole is None else _load(whole)
    return all(key in given and _are_equal(given[key], value) for key, value in _load(part).items())


def conditions_text(wanted: Mapping[str, Any], field: str = "metadata") -> str:
    """The conditions of a filter such as `{"status": "open", "year": {"$gte": 2024}}`, as text.

    An object whose keys begin with `$` has comparisons, any other value must be equal. A missing
    key is null. The text of no conditions is empty. Raises InvalidInput that names `field`.
    """
    check_filter(wanted, field)
    triples: list[tuple[str, str, Any]] = []
    for key, value in wanted.items():
        if not has_comparisons(value):
            _check(value, 2, field)  # at its depth in `conditions_object`
            triples.append((key, "$eq", value))
            continue
        for comparison, operand in value.items():
            check_comparison(comparison, operand, field, (*COMPARISONS, *CHOICES))
            triples.append((key, comparison, operand))
    if len(triples) > MAX_CONDITIONS:
        raise InvalidInput(f"{field} has more than {MAX_CONDITIONS} conditions")
    return dump(triples, field) if triples else ""


def check_filter(wanted: Mapping[str, Any], field: str) -> None:
    """Raises InvalidInput for a filter that is too deep or large, or has unstorable text."""
    _check(wanted, 0, field)


def has_comparisons(value: object) -> TypeGuard[Mapping[str, Any]]:
    """Whether a part of a filter is an object such as `{"$gte": 2024}`."""
    return isinstance(value, Mapping) and any(name.startswith("$") for name in value)


def check_comparison(
    comparison: str, operand: object, field: str, known: Sequence[str] = COMPARISONS
) -> None:
    """Raises InvalidInput for an unknown comparison, or an operand that has no order."""
    if comparison not in known:
        names = ", ".join(known)
        raise InvalidInput(f"{field} has an unknown comparison; the known ones are {names}")
    if comparison in CHOICES and not isinstance(operand, list | tuple):
        raise InvalidInput(f"{field} needs a list after {comparison}")
    if comparison in ORDERS and (
        isinstance(operand, bool) or not isinstance(operand, int | float | str)
    ):
        raise InvalidInput(f"{field} needs a number or string after {comparison}")


def conditions_object(conditions: str) -> str:
    """The object, as text, that `parse_conditions` reads as these conditions."""
    wanted: defaultdict[str, dict[str, Any]] = defaultdict(dict)
    for key, comparison, value in json.loads(conditions):
        wanted[key][comparison] = value
    return json.dumps(wanted, ensure_ascii=False, separators=(",", ":"))


def parse_conditions(text: str, field: str = "metadata") -> str:
    """As `conditions_text`, for an object that is text already."""
    return conditions_text(parse_filter(text, field), field)


def parse_filter(text: str, field: str) -> dict[str, Any]:
    """The JSON object of a filter. Raises InvalidInput."""
    wanted = _parse(text, field)
    if not isinstance(wanted, dict):
        raise InvalidInput(f"{field} must be an object")
    return wanted


def matches(metadata: str | None, conditions: str) -> bool:
    """Whether the text of an object satisfies all conditions of `conditions_text`."""
    given = {} if metadata is None else _load(metadata)
    return all(
        _holds(given.get(key), comparison, wanted)
        for key, comparison, wanted in _conditions(conditions)
    )


def scalar_values(metadata: str) -> list[tuple[str, Scalar]]:
    """The keys whose value is a text, a number or a boolean, each with that value."""
    return [pair for pair in _load(metadata).items() if isinstance(pair[1], _SCALAR)]


def required_values(conditions: str) -> list[tuple[str, object]]:
    """The `scalar_values` of every object that satisfies these conditions."""
    return [
        (key, wanted)
        for key, comparison, wanted in _conditions(conditions)
        if comparison == "$eq" and isinstance(wanted, _SCALAR)
    ]


def required_choices(conditions: str) -> list[list[tuple[str, object]]]:
    """An object that satisfies these conditions has one `scalar_values` pair of each list."""
    choices = [[pair] for pair in required_values(conditions)]
    for key, comparison, wanted in _conditions(conditions):
        if comparison == "$in" and all(isinstance(each, _SCALAR) for each in wanted):
            choices.append([(key, each) for each in wanted])
    return choices


def ordered_comparisons(conditions: str) -> list[tuple[str, str, Scalar]]:
    """The conditions that have a comparison of ORDERS."""
    return [each for each in _conditions(conditions) if each[1] in ORDERS]


def has_only_numeric_ranges(conditions: str) -> bool:
    """Whether each condition is a bound for a number."""
    triples = _conditions(conditions)
    return all(each in ORDERS and not isinstance(bound, str) for _, each, bound in triples)


@lru_cache(maxsize=64)
def _conditions(text: str) -> list[tuple[str, str, Any]]:
    return [(key, comparison, wanted) for key, comparison, wanted in _load(text)]


def _load(text: str) -> Any:
    return _DECODER.decode(text)


def _holds(found: Any, comparison: str, wanted: Any) -> bool:
    if comparison in CHOICES:
        return any(_are_equal(found, each) for each in wanted) is (comparison == "$in")
    if comparison not in ORDERS:
        return _are_equal(found, wanted) is (comparison == "$eq")
    if isinstance(found, bool) or isinstance(found, str) is not isinstance(wanted, str):
        return False
    if not isinstance(found, int | Decimal | str):
        return False
    return (found > wanted) - (found < wanted) in ORDERS[comparison]


def _are_equal(one: Any, other: Any) -> bool:
    """Equality of JSON values; unlike in Python, true does not equal 1."""
    if isinstance(one, bool) or isinstance(other, bool):
        return one is other
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(_are_equal(one[key], other[key]) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(_are_equal, one, other))
    return bool(one == other)


def _parse(text: str, field: str) -> object:
    """A JSON value of a client or peer. Raises InvalidInput that names `field`."""
    if len(text) > 2 * MAX_BYTES:  # blanks and escapes do not count
        raise _too_large(field)
    try:
        value: object = json.loads(text)
    except (ValueError, RecursionError):
        raise InvalidInput(f"{field} is not valid JSON") from None
    return value


def _check(value: object, depth: int, field: str) -> int:
    """Check depth, size and texts; returns the nested item count. Raises InvalidInput."""
    if isinstance(value, str):
        check_text(value, field)
    if not isinstance(value, list | tuple | Mapping):
        return 0
    if depth > MAX_DEPTH:
        raise InvalidInput(f"{field} is nested more than {MAX_DEPTH} levels deep")
    parts = len(value)
    for each in (*value, *value.values()) if isinstance(value, Mapping) else value:
        if parts > MAX_BYTES:
            raise _too_large(field)
        if type(each) not in _PLAIN:
            parts += _check(each, depth + 1, field)
    return parts


def dump(value: object, field: str) -> str:
    """Compact JSON text within the size limit. Raises InvalidInput."""
    try:
        text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    except (TypeError, ValueError):
        raise InvalidInput(f"{field} contains a value that is not JSON-serialisable") from None
    if len(text) > MAX_BYTES or len(text.encode("utf-8")) > MAX_BYTES:
        raise _too_large(field)
    return text


def _too_large(field: str) -> InvalidInput:
    return InvalidInput(f"{field} exceeds {MAX_BYTES} bytes")
