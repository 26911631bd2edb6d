"""Dates as exact as someone gave them: a year, a month or a day, such as "2026-09". No IO.

They are texts, which sort in the order of time. Their moments are in UTC.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import Final, TypeAlias

from storage.text.dates import HAS_YEAR, Mention, find_periods, language_of, time_words
from storage.text.languages import phrases, word_set, words_of

CalendarDate: TypeAlias = str

YEAR_CHARS, MONTH_CHARS, DAY_CHARS = 4, 7, 10
_DATE: Final = re.compile(r"(19[7-9]\d|2\d{3})(?:-(\d\d)(?:-(\d\d))?)?", re.ASCII)
_HOLIDAYS: Final = word_set(
    "christmas xmas easter thanksgiving halloween weihnachten ostern silvester noel paques navidad "
    "pascua natale pasqua natal pascoa kerst kerstmis pasen"
)


def is_date(text: str) -> bool:
    """Whether a text is a year, month or day that exists, from 1970 on."""
    try:
        first_moment(text)
    except ValueError:
        return False
    return True


def first_moment(date: CalendarDate) -> datetime:
    """Raises ValueError for a text that is no such date."""
    parts = _DATE.fullmatch(date)
    if parts is None:
        raise ValueError(f"not a date: {date}")
    year, month, day = (int(each or 1) for each in parts.groups())
    return datetime(year, month, day, tzinfo=UTC)


def end_moment(date: CalendarDate) -> datetime:
    """The first moment after the year, month or day."""
    first = first_moment(date)
    if len(date) == DAY_CHARS:
        return first + timedelta(days=1)
    if len(date) == MONTH_CHARS:
        return (first + timedelta(days=31)).replace(day=1)
    return first.replace(year=first.year + 1)


def day_of(moment: datetime) -> CalendarDate:
    """The day in which a moment lies."""
    return f"{moment.astimezone(UTC):%Y-%m-%d}"


def without_mentions(text: str, mentions: list[Mention]) -> str:
    """A text without some of the periods that it names."""
    for each in reversed(mentions):
        text = f"{text[: each.start]} {text[each.end :]}"
    return text


def names_a_time(text: str) -> bool:
    """Whether a text has a year, a holiday, or a word such as "Monday" or "weeks"."""
    words = words_of(text)
    known = time_words(language_of(words)) | _HOLIDAYS
    return not known.isdisjoint(words) or HAS_YEAR.search(text) is not None


def has_relative_time(text: str, said_at: datetime) -> bool:
    """Whether a text would mean another time on another day, as "for six years" would."""
    mentions = find_periods(text, said_at)
    language = language_of(words_of(text))
    months = _words_of(language.months)
    fixed = [each for each in mentions if _is_fixed(each, months)]
    rest = words_of(without_mentions(text, fixed))
    relative_words = time_words(language) - months
    return len(fixed) < len(mentions) or not relative_words.isdisjoint(rest)


def _is_fixed(mention: Mention, months: frozenset[str]) -> bool:
    """Whether it names a year or a month, and not just a weekday."""
    return any(word in months or HAS_YEAR.search(word) for word in mention.literal)


def _words_of(listed: str) -> frozenset[str]:
    return frozenset(each.removesuffix("?") for each in phrases(listed.replace("|", " ")))


def is_weekday(mention: Mention, text: str) -> bool:
    """Whether a mention is one such as "on Monday" or "next Friday", which a week may shift."""
    language = language_of(words_of(text))
    named = words_of(text[mention.start : mention.end])
    is_fixed = _is_fixed(mention, _words_of(language.months))
    return not (is_fixed or _words_of(language.weekdays).isdisjoint(named))
