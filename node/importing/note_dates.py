"""Finds the day of a daily note in its path, as in `2024/03/05.md`, and that of a heading."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from typing import Final

from node.importing.parsers.piece import SourceFile
from node.importing.parsers.times import AmbiguousDate, Times, moment_of
from storage.model import EPOCH, MAX_AHEAD
from storage.text.languages import LANGUAGES, fold

DATED: Final = "guessed: the date in a note's file name is the day on which it was written"
UNUSED: Final = "left out: the date in the file name"

_MONTH_NUMBERS: Final = {
    fold(name.removesuffix("?")): number
    for language in LANGUAGES
    for number, names in enumerate(language.months.split("|"), 1)
    for name in names.split()
}
_ANY_MONTH_NAME: Final = rf"(?<![a-z])(?:{'|'.join(_MONTH_NUMBERS)})(?![a-z])"
_YEAR: Final = r"(?<!\d)(?P<year>(?:19|20)\d\d)"
_MONTH: Final = rf"(?P<month>\d\d?|{_ANY_MONTH_NAME})"
_MONTH_NAME: Final = rf"(?P<month>{_ANY_MONTH_NAME})"
_DAY: Final = r"(?<!\d)(?P<day>\d\d?)(?!\d)(?:st|nd|rd|th|er)?"
_GAP: Final = r"[-_., ]{0,2}(?:de )?"

# The patterns match folded text. They are compiled on first use, so that commands start quickly.
_NAME_PATTERNS: Final = (
    rf"{_YEAR}(?P<gap>[-_.]|\. ){_MONTH}(?P=gap){_DAY}",  # 2024-03-05, 2024_Mar_05
    rf"^{_YEAR} {_MONTH} {_DAY}",  # 2024 03 05
    rf"{_YEAR}(?:年|{fold('년')}) ?{_MONTH}(?:月|{fold('월')}) ?{_DAY}",  # 2024年3月5日
    # Eight digits later in a name are often a serial number. A time of day may follow them.
    rf"^{_YEAR}(?P<month>\d\d)(?P<day>\d\d)(?:\d{{4}}|\d{{6}})?(?!\d)",  # 20240305
    rf"{_MONTH_NAME}{_GAP}{_DAY}{_GAP}{_YEAR}(?!\d)",  # March 5th, 2024
    rf"{_DAY}{_GAP}{_MONTH_NAME}{_GAP}{_YEAR}(?!\d)",  # 5 March 2024
)
_YEAR_LAST: Final = rf"(?<!\d)(?P<first>\d\d?)(?P<gap>[-_. ])(?P<second>\d\d?)(?P=gap){_YEAR}(?!\d)"
"""05-03-2024, in which either the day or the month comes first."""
_IN_FOLDERS: Final = rf"/{_YEAR}[-_/](?:(?P=year)-)?{_MONTH}(?:[-_ ]{_ANY_MONTH_NAME})?[-_/]{_DAY}$"
"""2024/03/05, 2024/03-March/05, 2024-03/05 and 2024/03-05."""


def dates_in(name: str) -> set[str]:
    """The dates in a name or a heading, spelled for `Times.parse`; they may be invalid."""
    name = fold(name)
    for pattern in _NAME_PATTERNS:
        if dates := {_iso_date(match) for match in re.finditer(pattern, name)}:
            return dates
    return {_date_in_given_order(match) for match in re.finditer(_YEAR_LAST, name)}


def date_in_path(path: Path) -> str | None:
    """The date in a file's name, or else in its folders and name; None for a range of dates."""
    if dates := dates_in(path.stem):
        return dates.pop() if len(dates) == 1 else None
    match = re.search(_IN_FOLDERS, fold(f"{path.parent.resolve()}/{path.stem}"))
    return _iso_date(match) if match else None


def time_of_headings(titles: Sequence[str], order: str | None) -> datetime | None:
    """The time of the innermost heading with a past date, as in `1.2.0 (2024-03-05)`.

    `order` is as in `Times`. Of several dates in one heading, the latest counts.
    """
    for title in reversed(titles):
        moments = (_moment_of_day(written, order) for written in _dates_in_heading(title))
        if past := [each for each in moments if each and EPOCH <= each <= datetime.now(UTC)]:
            return max(past)
    return None


@lru_cache(4_096)
def _dates_in_heading(title: str) -> set[str]:
    return dates_in(title) if re.search(_YEAR, title) else set()


def _moment_of_day(written: str, order: str | None) -> datetime | None:
    """None if the date is ambiguous, or if there is no such day."""
    try:
        return moment_of(Times(order).parse(written, note=lambda _: None), "created_at")
    except ValueError:
        return None


def _iso_date(match: re.Match[str]) -> str:
    month = _MONTH_NUMBERS.get(match["month"]) or int(match["month"])
    return f"{match['year']}-{month:02}-{int(match['day']):02}"


def _date_in_given_order(match: re.Match[str]) -> str:
    separator = "." if match["gap"] == "." else "-"  # dots suggest that the day comes first
    return separator.join(match.group("first", "second", "year"))


def orders_in_folder(folder: Path) -> set[str]:
    """The orders of day and month that file names such as `15-03-2024.md` prove."""
    times = Times()
    for path in folder.glob("*"):
        for written in dates_in(path.stem):
            with suppress(ValueError):  # an ambiguous date proves nothing
                times.parse(written, note=lambda _: None)
    return times.orders_seen


def time_of_note(written: str, file: SourceFile, survey: Callable[[], set[str]]) -> datetime | None:
    """The time for a date from `date_in_path`; None, with a note, if the date cannot be used.

    `survey` gives the `orders_in_folder` of the file's folder.
    """
    try:
        start = moment_of(Times(file.times.order, survey).parse(written, file.note), "created_at")
    except AmbiguousDate:
        file.note(f"{UNUSED}, since the day or the month may be first; use --date-order dmy or mdy")
        return None
    except ValueError:
        file.note(f"{UNUSED}, since there is no such day")
        return None
    if not EPOCH <= start <= datetime.now(UTC) + MAX_AHEAD:
        file.note(f"{UNUSED}, since it is before 1970 or in the future")
        return None
    file.note(DATED)
    return start
