"""Parses durations such as `30d` into milliseconds, and sizes such as `1MiB` into bytes.

A duration needs its unit, since 30 could be days or milliseconds; a size can be a number of bytes.
"""

from __future__ import annotations

import re
from typing import Final

MAX_MS: Final = 1000 * 365 * 86_400_000
"""1000 years."""
MAX_BYTES: Final = 1 << 50

# from the smallest unit to the largest
_MS = {
    "ms": 1,
    "s": 1_000,
    "m": 60_000,
    "h": 3_600_000,
    "d": 86_400_000,
    "y": 365 * 86_400_000,
}
_WORDS = {"ms": "millisecond", "s": "second", "m": "minute", "h": "hour", "d": "day"}
_BYTES = {"B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40}
_QUANTITY = re.compile(r"([0-9]{1,18})([A-Za-z]{1,3})", re.ASCII)

DURATION_HELP: Final = "expected a duration with its unit, such as 30d, 6h, 15m, 10s or 500ms"
SIZE_HELP: Final = "expected a size such as 512KiB or 1MiB, or a number of bytes"


def parse_duration(value: object) -> int:
    """Parse `30d`, `6h`, `15m`, `10s`, `500ms` or `6y` (365 days each) into milliseconds.

    Raises ValueError for another type, a missing or unknown unit, and above 1000 years.
    """
    if not isinstance(value, str):
        raise ValueError(DURATION_HELP)
    return _parse(value, _MS, MAX_MS, DURATION_HELP)


def parse_size(value: object) -> int:
    """Parse `512KiB`, `1MiB`, `2GiB`, `100B` or an integer into bytes. Raises ValueError."""
    return _parse(value, _BYTES, MAX_BYTES, SIZE_HELP)


def format_duration(ms: int) -> str:
    """The shortest text that `parse_duration` reads back as `ms`."""
    if ms == 0:
        return "0s"
    unit, size = next(each for each in reversed(_MS.items()) if ms % each[1] == 0)
    return f"{ms // size}{unit}"


def duration_in_words(ms: int) -> str:
    """A duration such as `6 minutes` or `365 days`."""
    if ms == 0:
        return "0 seconds"
    unit = next(each for each in reversed(_WORDS) if ms % _MS[each] == 0)
    count = ms // _MS[unit]
    return f"1 {_WORDS[unit]}" if count == 1 else f"{count} {_WORDS[unit]}s"


def format_size(size: int) -> str:
    """The shortest text that `parse_size` reads back as `size`."""
    if size == 0:
        return "0B"
    unit = next(each for each in reversed(_BYTES) if size % _BYTES[each] == 0)
    return f"{size // _BYTES[unit]}{unit}"


def quantity_of(hint: object) -> str | None:
    """`duration` or `size`, if a field with this annotation is written with such a unit."""
    parsers = {"duration": parse_duration, "size": parse_size}
    return next((name for name, parser in parsers.items() if parser.__name__ in str(hint)), None)


def _parse(value: object, units: dict[str, int], maximum: int, expected: str) -> int:
    if isinstance(value, str):
        match = _QUANTITY.fullmatch(value.strip())
        if match is None or match[2] not in units:
            raise ValueError(expected)
        amount = int(match[1]) * units[match[2]]
    elif isinstance(value, int) and not isinstance(value, bool):
        amount = value
    else:
        raise ValueError(expected)
    if not 0 <= amount <= maximum:
        raise ValueError(f"{expected}; this one is out of range")
    return amount
