"""Reads a date, or a time without a zone, in the caller's time zone.

The Python client and the command line apply this to the input of each operation, since only they
know all the rules of their machine's zone. The node applies it for callers that state a zone.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import Any, Final
from zoneinfo import ZoneInfo

NOW_HEADER: Final = "Mnemesh-Now"
"""The caller's time zone, in any form of the field `now`."""
END_OF_DAY: Final = time(23, 59, 59, 999_000)

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_STATED_TIMES: Final = frozenset(("created_at", "asserted_at", "captured_at"))
_CALENDAR_DAYS: Final = frozenset(("request_date", "received", "due_date", "review_date"))
"""The node keeps a date in these as a date, which is the same in every zone."""
_BOUNDS: Final = frozenset(("since", "until", "as_of", "now", "expires_at", "retention_until"))
_TIMES: Final = _STATED_TIMES | _CALENDAR_DAYS | _BOUNDS
_PARTS: Final = frozenset(
    ("filters", "memories", "messages", "lines", "facts", "claims", "operations", "payload")
)
"""The fields that hold further fields of the API, unlike `metadata` or an item's `value`."""
_READ: Final = _TIMES | _PARTS
_MAX_UTC_OFFSET: Final = timedelta(hours=14)


class _MachineZone(tzinfo):
    """The zone of this machine, with the offset that it has on each day."""

    def utcoffset(self, moment: datetime | None) -> timedelta | None:
        if moment is None:
            return None
        wall = moment.replace(tzinfo=None)
        return wall.replace(tzinfo=UTC) - wall.astimezone(UTC)

    def dst(self, moment: datetime | None) -> None:
        """Not known."""

    def tzname(self, moment: datetime | None) -> None:
        """Not known."""


LOCAL: Final[tzinfo] = _MachineZone()


def in_callers_zone(fields: Mapping[str, Any], own: tzinfo | None) -> Mapping[str, Any]:
    """An input in which each time has a zone: that of its `now`, or else the caller's `own`.

    It is unchanged if neither is known. Invalid values stay too, for the operation to refuse.
    """
    now = fields.get("now")
    zone = _zone_of(now, own) if isinstance(now, str) else own
    return fields if zone is None else _with_zones(fields, zone)


def _zone_of(now: str, own: tzinfo | None) -> tzinfo | None:
    with suppress(ValueError, KeyError, OSError, OverflowError):  # KeyError: an unknown zone
        if not now[:1].isdigit():
            return ZoneInfo(now)
        if now.endswith("]"):
            return ZoneInfo(now[:-1].partition("[")[2])
        moment = datetime.fromisoformat(now)
        # An offset holds only until the clocks change, so a zone that has it now is better.
        if moment.tzinfo and (own is None or own.utcoffset(moment) != moment.utcoffset()):
            return moment.tzinfo
    return own


def _with_zones(fields: Mapping[str, Any], zone: tzinfo) -> Mapping[str, Any]:
    read = {}
    for name in _READ.intersection(fields):
        value = fields[name]
        if value is None:
            continue
        if name in _TIMES:
            read[name] = with_zone(value, name, zone)
        elif type(value) is dict and name == "lines":  # by their numbers
            read[name] = dict(zip(value, _each_with_zones(value.values(), zone), strict=True))
        elif type(value) is dict:
            read[name] = _with_zones(value, zone)
        elif type(value) in (list, tuple):
            read[name] = _each_with_zones(value, zone)
    return {**fields, **read} if read else fields


def _each_with_zones(entries: Any, zone: tzinfo) -> list[Any]:
    return [_with_zones(each, zone) if type(each) is dict else each for each in entries]


def with_zone(value: Any, name: str, zone: tzinfo) -> Any:
    """The value of the field `name`, as ISO 8601 text with an offset if it had no zone."""
    with suppress(ValueError, OSError, OverflowError):
        given = read_iso(value) if isinstance(value, str) else value
        if name == "as_of" and type(given) is date:
            given = datetime.combine(given, END_OF_DAY)
        if isinstance(given, datetime):
            if given.utcoffset() is None:
                fold = 1 if name == "as_of" else given.fold  # the later of a repeated hour
                return given.replace(tzinfo=zone, fold=fold).isoformat()
        elif isinstance(given, date) and name not in _CALENDAR_DAYS:
            return _moment_of(given, name, zone).isoformat()
    return value


def read_iso(text: str) -> date:
    """A date, or a datetime if the text has a time of day. Raises ValueError."""
    if len(text) < len("2026-08-01"):  # such as 20260801, which may as well be a number
        raise ValueError(text)
    return date.fromisoformat(text) if _DATE.fullmatch(text) else datetime.fromisoformat(text)


def _moment_of(day: date, name: str, zone: tzinfo) -> datetime:
    if name in _STATED_TIMES:
        return time_on_day(day, zone)
    start = datetime.combine(day, time.min, zone)
    return _EPOCH if day == _EPOCH.date() and start < _EPOCH else start


def time_on_day(day: date, zone: tzinfo) -> datetime:
    """The time of something that only has a date: when that day has begun in the zone and in UTC.

    A reader who states no zone is shown dates in UTC, and must not see the day before.
    """
    return max(datetime.combine(day, time.min, UTC), datetime.combine(day, time.min, zone))


def is_future(moment: datetime, now: datetime) -> bool:
    """Whether `moment` is after `now`.

    Midnight in UTC stands for a date, which is in the future until it begins in some time zone.
    """
    is_date = moment.timetz() == time(tzinfo=UTC)
    return moment > (now + _MAX_UTC_OFFSET if is_date else now)
