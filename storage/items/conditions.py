"""Filters on the JSON value of an item, with the meaning that LangGraph gives them.

Unlike a filter on metadata, one on an item reaches into objects: `{"address": {"city": "Ulm"}}`
holds whatever else the address has. A list must match element by element. The SQL function
`item_matches` checks the conditions. Pure functions.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias

from storage.errors import InvalidInput
from storage.metadata import check_comparison, check_filter, dump, has_comparisons, parse_filter

MAX_CONDITIONS: Final = 256
"""Maximum conditions of a filter; each is checked for every item that may be a hit."""
Condition: TypeAlias = tuple[tuple[str, ...], str, Any]
"""A path, a comparison and its operand. `object` and `array` (with a length) test the type."""


def item_conditions(wanted: Mapping[str, Any]) -> str:
    """The conditions of a filter as text; empty without any. Raises InvalidInput."""
    check_filter(wanted, "filter")
    found = [each for key, value in wanted.items() for each in _conditions((key,), value)]
    if len(found) > MAX_CONDITIONS:
        raise InvalidInput(f"filter has more than {MAX_CONDITIONS} conditions")
    return dump(found, "filter") if found else ""


def parse_item_conditions(text: str) -> str:
    """As `item_conditions`, for an object that is text already."""
    return item_conditions(parse_filter(text, "filter"))


def split(conditions: str | None) -> tuple[str | None, str | None]:
    """Split conditions into equalities of top-level scalars, as one JSON object, and the rest.

    PostgreSQL checks containment of such an object in a third of the time of the general
    conditions.
    """
    equal: dict[str, str | float | bool] = {}
    others: list[object] = []
    for path, comparison, wanted in json.loads(conditions or "[]"):
        if comparison == "$eq" and len(path) == 1 and isinstance(wanted, str | int | float):
            equal[path[0]] = wanted
        else:
            others.append({"path": path, "comparison": comparison, "wanted": wanted})
    return json.dumps(equal) if equal else None, json.dumps(others) if others else None


def _conditions(path: tuple[str, ...], wanted: Any) -> Iterator[Condition]:
    if has_comparisons(wanted):
        for comparison, operand in wanted.items():
            check_comparison(comparison, operand, "filter")
            yield path, comparison, operand
    elif isinstance(wanted, Mapping):
        yield path, "object", None
        for key, part in wanted.items():
            yield from _conditions((*path, key), part)
    elif isinstance(wanted, list | tuple):
        yield path, "array", len(wanted)
        for at, part in enumerate(wanted):
            yield from _conditions((*path, str(at)), part)
    else:
        yield path, "$eq", wanted
