"""Paths into the JSON value of an item, in the syntax of LangGraph's `index`.

`a.b` is a field, `[0]` and `[-1]` an element, `*` and `[*]` all fields or elements, `{a,b.c}`
several fields, and `$` the value itself. Pure functions.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final

_SEGMENT: Final = r"(?:[^.\[\]]|\[(?:\*|-?\d{1,6})\])+"
FIELD_PATH: Final = rf"\$|{_SEGMENT}(?:\.{_SEGMENT})*"
"""Regular expression of a path; unambiguous, so it matches in linear time."""
_STEPS: Final = re.compile(r"\{([^{}]*)\}|([^.\[\]]+)|\[(\*|-?\d+)\]")


def select(value: Any, path: str, spend: Callable[[int], None]) -> list[Any]:
    """The parts of a value at a path; missing ones are left out.

    `spend` is told how many parts each step looks at, and may raise to end the search.
    """
    found = [value]
    if path == "$":
        return found
    for group, name, index in _STEPS.findall(path.removeprefix("$.")):
        spend(len(found))
        if name or index:
            found = [part for each in found for part in _step(each, name, index)]
        else:
            paths = [*filter(None, map(str.strip, group.split(",")))]
            found = [part for each in found for one in paths for part in select(each, one, spend)]
    return found


def _step(value: Any, name: str, index: str) -> list[Any]:
    if isinstance(value, dict):
        if name == "*":
            return [*value.values()]
        return [value[name]] if name and name in value else []
    if not isinstance(value, list):
        return []
    if "*" in (name, index):
        return value
    return [value[int(index)]] if index and -len(value) <= int(index) < len(value) else []
