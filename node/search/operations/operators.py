"""Reads `{"tags": {"$in": [...]}}` and the like as the filters that say the same.

People and models know these operators from other stores, and from conditions on metadata.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from node.validation import field_error, printable_name


def _one_of(name: str) -> dict[str, str]:
    return {"$eq": name, "$in": name, "$ne": f"not_{name}", "$nin": f"not_{name}"}


FILTER_OF_OPERATOR: Final = {
    "tags": _one_of("tags") | {"$in": "any_tags", "$all": "tags"},
    "type": _one_of("type"),
    "who": _one_of("who"),
    "agent": _one_of("agent"),
    "project": {"$eq": "project", "$in": "project"},
    "kind": {"$eq": "kind", "$in": "kind"},
}


def without_operators(given: object) -> object:
    """The fields of a request, with a plain filter in place of each operator."""
    if not isinstance(given, dict) or given.keys().isdisjoint(FILTER_OF_OPERATOR):
        return given
    operators = {name: _operators_in(given.get(name)) for name in FILTER_OF_OPERATOR}
    plain = {name: value for name, value in given.items() if operators.get(name) is None}
    for name, found in operators.items():
        if found == {}:
            raise field_error(f"{name} has no operator")
        for operator, operand in (found or {}).items():
            target = _filter_for(name, operator)
            if target in plain:
                raise field_error(f"{name}: {operator} repeats the filter {target}")
            if operand in ([], ()) and operator == "$in":  # an empty filter would match everything
                raise field_error(f"{name}: $in needs at least one value")
            plain[target] = [operand] if isinstance(operand, str) else operand
    return plain


def _filter_for(name: str, operator: str) -> str:
    known = FILTER_OF_OPERATOR[name]
    if operator not in known:
        unknown = f"{name} has the unknown operator {printable_name(operator)}"
        raise field_error(f"{unknown}; the known ones are {', '.join(known)}")
    return known[operator]


def _operators_in(value: object) -> Mapping[str, Any] | None:
    """The object that a filter is. A query string has it as text, and a tool's list as one item."""
    if isinstance(value, list | tuple) and len(value) == 1:
        (value,) = value
    if isinstance(value, str) and value.replace(" ", "").startswith('{"$'):
        try:
            value = json.loads(value)
        except (ValueError, RecursionError):
            raise field_error("a filter with operators is not valid JSON") from None
    return value if isinstance(value, dict) else None
