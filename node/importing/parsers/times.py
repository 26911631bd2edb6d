"""Parses the times in imported files.

dateutil does the parsing, but on its own it guesses too much: it fills in missing parts, ignores
unknown time zones and picks the order of day and month for each date separately. Here a date must
be complete, and the order comes from the user or from the whole file.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import lru_cache
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from mnemesh import local_days
from mnemesh.local_days import with_zone

DAY_FIRST: Final = "dmy"
MONTH_FIRST: Final = "mdy"
ORDER_NAMES: Final = {DAY_FIRST: "day/month/year", MONTH_FIRST: "month/day/year"}
LOCAL: Final = "guessed: times without a time zone are local time; set TZ to use another zone"
_MAX_LENGTH: Final = 100
_EARLIEST_S: Final = 1e8
"""Smaller numbers are durations, offsets into a recording or spreadsheet dates."""
_SERIALS: Final = (25_569, 73_051)
"""The spreadsheet day numbers of 1970 and 2100."""
_NUMBER: Final = re.compile(r"\d{1,19}(?:[.,]\d{1,12})?")
_NUMERIC_DATE: Final = re.compile(
    r"(?<![\d:.+/-])(\d{1,2})([./-]) ?(\d{1,2})\2 ?(\d{4}|\d\d)(?!\d)"
)
_ISO_DATE: Final = re.compile(r"\d{4}-?\d\d-?\d\d")
_EAST_ASIAN: Final = re.compile(r"(\d{4}) ?[年년.] ?(\d\d?) ?[月월.] ?(\d\d?)[日일.]?")
_OFFSET: Final = re.compile(r"(?:GMT|UTC) ?(?=[+-]\d)| \([A-Za-z ]+\)$| Uhr$")
"""dateutil reads `GMT+1` with the POSIX sign, the opposite of what JavaScript and people mean."""
_ZONE_NAME: Final = re.compile(r"[ \[]([A-Z][A-Za-z]+/[A-Za-z_/-]+)\]?$")
_ZONE_HOURS: Final = {
    "UTC": 0,
    "GMT": 0,
    "Z": 0,
    "WET": 0,
    "WEST": 1,
    "CET": 1,
    "CEST": 2,
    "EET": 2,
    "EEST": 3,
    "EST": -5,
    "EDT": -4,
    "CDT": -5,
    "MST": -7,
    "MDT": -6,
    "PST": -8,
    "PDT": -7,
    "MSK": 3,
    "JST": 9,
    "KST": 9,
    "AEST": 10,
    "AEDT": 11,
}
"""Abbreviations with one common meaning, unlike CST, IST and BST."""


class AmbiguousDate(ValueError):
    """Day and month can be read in either order."""


@dataclass(slots=True)
class Times:
    """The time parser for one file."""

    order: str | None = None  # from `--date-order`
    survey: Callable[[], set[str]] = set  # reads the whole file and returns its `orders_seen`
    orders_seen: set[str] = field(default_factory=set)  # proved by dates such as 15/03/2024
    _surveyed: set[str] | None = None

    def parse(self, value: object, note: Callable[[str], None]) -> date:
        """A time, perhaps without a zone, or a date alone; `note` is told of each guess.

        Raises ValueError or AmbiguousDate.
        """
        try:
            if isinstance(value, str):
                value = self._parse_text(value, note)
            if isinstance(value, int | float) and not isinstance(value, bool):
                value = _from_number(value, note)
            if not isinstance(value, date):
                raise ValueError
            if not isinstance(value, datetime):
                return value
            if value.utcoffset() is None:
                note(LOCAL)
            moment_of(value, "created_at").astimezone(UTC)  # overflows at the ends of the calendar
        except (ArithmeticError, OSError, ZoneInfoNotFoundError):
            raise ValueError from None
        return value

    def _parse_text(self, text: str, note: Callable[[str], None]) -> date | float:
        if len(text) > _MAX_LENGTH:
            raise ValueError
        text = " ".join(unicodedata.normalize("NFKC", text).split())
        if _ISO_DATE.fullmatch(text):
            return date.fromisoformat(text)
        if _NUMBER.fullmatch(text) and not (len(text) == 14 and text.startswith(("19", "20"))):
            return float(text.replace(",", "."))
        with suppress(ValueError):
            if text[10:11] in ("T", " "):
                return datetime.fromisoformat(text)
        zone = _ZONE_NAME.search(text)
        text = _OFFSET.sub("", text[: zone.start()] if zone else text)
        text = _EAST_ASIAN.sub(r"\1-\2-\3 ", text)
        if found := _NUMERIC_DATE.search(text):
            text = f"{text[: found.start()]}{self._iso_date(found, note)}{text[found.end() :]}"
        moment = _parse_complete(text)
        if zone and isinstance(moment, datetime) and moment.tzinfo is None:
            return moment.replace(tzinfo=ZoneInfo(zone[1]))
        return moment

    def _iso_date(self, found: re.Match[str], note: Callable[[str], None]) -> str:
        """A date such as 04/03/2024 in ISO order."""
        first = int(found[1])
        second = int(found[3])
        year = int(found[4])
        if len(found[4]) == 2:
            year += 2000 if year < 70 else 1900
        if max(first, second) > 12:
            order = DAY_FIRST if first > 12 else MONTH_FIRST
            self.orders_seen.add(order)
        else:
            order = self.order or (DAY_FIRST if first == second else self._guess(found, note))
        day, month = (first, second) if order == DAY_FIRST else (second, first)
        return date(year, month, day).isoformat()

    def _guess(self, found: re.Match[str], note: Callable[[str], None]) -> str:
        if self._surveyed is None:
            self._surveyed = self.survey()
        orders = self._surveyed or ({DAY_FIRST} if found[2] == "." else set())
        if len(orders) != 1:
            raise AmbiguousDate(
                f"the date {found[0]} is ambiguous: use --date-order dmy if the day comes first, "
                "or mdy if the month does"
            )
        (order,) = orders
        note(guessed_order(order))
        return order


def guessed_order(order: str) -> str:
    """The note for an order of day and month that the user did not give."""
    return f"guessed: dates are {ORDER_NAMES[order]}; --date-order overrides this"


def iso(moment: datetime) -> str:
    """A time as it is sent to the node. The ids of messages depend on this format."""
    return moment.isoformat(timespec="milliseconds")


def moment_of(value: date, field_name: str) -> datetime:
    """The time that a result of `Times.parse` stands for in a field. Raises ValueError."""
    if isinstance(value, datetime):
        return value if value.tzinfo else value.astimezone()
    moment = datetime.fromisoformat(str(with_zone(value, field_name, local_days.LOCAL)))
    if moment.tzinfo is None:  # at the ends of the calendar
        raise ValueError
    return moment


def _from_number(number: float, note: Callable[[str], None]) -> date:
    """Unix time in seconds or a smaller unit, or a spreadsheet's day number."""
    if _SERIALS[0] <= number < _SERIALS[1]:
        moment = datetime(1899, 12, 30) + timedelta(seconds=round(number * 86_400))
        if moment.year >= 2000 and moment <= datetime.now() + timedelta(days=3_650):
            note("guessed: five-digit times, such as 45355, are spreadsheet dates")
            return moment if number % 1 else moment.date()
    if not number >= _EARLIEST_S:
        raise ValueError
    while 1e11 < number < 1e20:
        number /= 1000
    return datetime.fromtimestamp(number, UTC)


@lru_cache(maxsize=1_024)
def _parse_complete(text: str) -> date:
    """Parse with two different defaults, which shows the parts that the text lacks."""
    from dateutil import parser  # slow to import, and ISO 8601 does not need it

    one, other = (
        parser.parse(text, default=default, tzinfos=_zone)
        for default in (datetime(2000, 1, 1, 0), datetime(2004, 3, 3, 1))
    )
    if one.date() != other.date():
        raise ValueError
    moment: date = one if one.hour == other.hour else one.date()
    return moment


def _zone(name: str | None, offset: int | None) -> tzinfo | int | None:
    if offset is not None or name is None:
        return offset
    if name not in _ZONE_HOURS:
        raise ValueError
    return _ZONE_HOURS[name] * 3_600
