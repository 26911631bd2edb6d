"""The moments that a time without a zone may have been imported as.

The marks of a removed message depend on its moment, and so did its source id in earlier releases.
Neither tells the zone of that import, so every offset from UTC is tried.
"""

from __future__ import annotations

from datetime import date, datetime
from typing import Final, NamedTuple

OFFSETS: Final = (
    "+00:00",
    *(f"{hours:+03}:00" for hours in range(-12, 15) if hours),
    *(f"{hours:+03}:30" for hours in (-9, -4, -3, -2, 3, 4, 5, 6, 8, 9, 10, 11)),
    *(f"{hours:+03}:45" for hours in (5, 8, 12, 13)),
)
"""Those that clocks have had in this century."""
_WESTERN: Final = tuple(each for each in OFFSETS if each == "+00:00" or each.startswith("-"))
"""East of UTC, a date alone is imported as in UTC; see `time_on_day`."""
KEY_PREFIX: Final = "t"
"""Begins a key that is the same in every zone. The other keys are hexadecimal."""


class LocalTime(NamedTuple):
    """The time of a message as its file has it, and the parts of a source id that depend on it."""

    written: date  # or a time without a zone
    key: str | None = None  # in its source id
    earlier_keys: tuple[str, ...] = ()  # in its place, one for each of the `readings`

    def moments(self) -> list[datetime]:
        return [*map(datetime.fromisoformat, readings(self.written))]


def readings(written: date) -> list[str]:
    """The `created_at` that an import sends for a time, in each zone."""
    if isinstance(written, datetime):
        clock = written.isoformat(timespec="milliseconds")
        return [clock + offset for offset in OFFSETS]
    return [f"{written}T00:00:00.000{offset}" for offset in _WESTERN]
