"""Checks the dates that a model gives a fact against the words that tell its time. No IO.

    said on Friday, 29 May:   On Monday I start at Nordlicht.
    model:                    date 2026-06-01, "The user starts at Nordlicht on 2026-06-01."

Our own parser cannot tell the coming Monday from the last one, and knows few languages. So the
model's date counts if the text names any time, unless the parser understands all of those words and
no reading of them fits.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from storage.model import EPOCH, to_ms
from storage.text.calendar_dates import (
    DAY_CHARS,
    MONTH_CHARS,
    YEAR_CHARS,
    CalendarDate,
    day_of,
    end_moment,
    first_moment,
    is_date,
    is_weekday,
    names_a_time,
    without_mentions,
)
from storage.text.compare.wording import numbers_in
from storage.text.dates import FOREVER, Mention, Period, find_periods
from storage.text.languages import has_phrase, words_of

WEEK_MS: Final = timedelta(weeks=1) // timedelta(milliseconds=1)
_LOOKING_AHEAD: Final = (
    "will ll going_to plan planning soon later werde werden wird bald später vais allons bientôt "
    "voy vamos pronto vou presto binnenkort zal zullen"
)
_CLOCK: Final = re.compile(r"[T ]\d\d:.*")


class TimeWords(NamedTuple):
    """Words that may tell when something happened, and when they were said."""

    text: str
    said_at: datetime
    is_pointed_out: bool = False
    """Whether the model has quoted them as those that tell the time, in whatever language."""

    def allow(self, period: Period) -> bool:
        """Whether they can mean a time within a period."""
        mentions = find_periods(self.text, self.said_at)
        if any(_overlap(each, period) for each in self.readings(mentions)):
            return True
        if not mentions and self.is_pointed_out:
            return True
        rest = without_mentions(self.text, mentions)
        day = (EPOCH + timedelta(milliseconds=max(period.start_ms, 0))).day
        has_day = bool(mentions) and str(day) in numbers_in(rest)  # "on 2 May, back on the 17th"
        return has_day or names_a_time(rest)

    def readings(self, mentions: Sequence[Mention]) -> Iterator[Period]:
        """What the mentions can mean, looking back or ahead."""
        for each in mentions:
            yield from _yearly_readings(each)
            if is_weekday(each, self.text):
                yield from (_shifted(each.period, by) for by in (-WEEK_MS, WEEK_MS))


class FactDates(NamedTuple):
    """When a fact holds, as far as the texts back that."""

    start: CalendarDate | None = None
    until: CalendarDate | None = None
    is_vague_plan: bool = False
    """Whether it lies ahead, but no day is known on which it has surely begun."""


def checked_dates(start: str, until: str, words: Sequence[TimeWords]) -> FactDates:
    """Those of the model's dates that some of the words allow."""
    first = _checked(start, words)
    last = _checked(until, words)
    if first and last and end_moment(last) <= first_moment(first):
        return FactDates()
    return FactDates(first, last, first is not None and _is_vague_plan(first, words))


def _is_vague_plan(start: CalendarDate, words: Sequence[TimeWords]) -> bool:
    """As "next year" and "at the end of this month" are, which do not begin with their period."""
    said_at = words[0].said_at
    if len(start) == DAY_CHARS or end_moment(start) <= said_at:
        return False
    if first_moment(start) > said_at:
        return len(start) == YEAR_CHARS
    rest = Period(to_ms(said_at), to_ms(end_moment(start)))
    for each in words:
        readings = each.readings(find_periods(each.text, each.said_at))
        if any(rest.start_ms < reading.start_ms < rest.end_ms for reading in readings):
            return True
    return any(has_phrase(_LOOKING_AHEAD, words_of(each.text)) for each in words)


def _checked(given: str, words: Sequence[TimeWords]) -> CalendarDate | None:
    date = _CLOCK.sub("", given)
    if not is_date(date):
        return None
    if not any(_is_day_of(date, each) or each.allow(_period_of(date)) for each in words):
        return None
    if len(date) == DAY_CHARS and date.endswith("-01"):  # "in September" names no day
        month = _period_of(date[:MONTH_CHARS])
        for each in words:
            if month in each.readings(find_periods(each.text, each.said_at)):
                return date[:MONTH_CHARS]
    return date


def without_backed_dates(
    statement: str, dates: FactDates, words: Sequence[TimeWords]
) -> str | None:
    """A statement without the dates that the model has written out; None if one of them is wrong.

    In a language that the parser lacks, the numbers of the fact's own dates are taken for those.
    """
    said_at = words[0].said_at
    own = [
        _period_of(each) for each in (*filter(None, (dates.start, dates.until)), day_of(said_at))
    ]
    written = [each for each in find_periods(statement, said_at) if _is_written_out(each)]
    for mention in written:
        periods = [*_yearly_readings(mention)]
        is_own = any(_overlap(one, other) for one in periods for other in own)
        if not (is_own or any(each.allow(period) for each in words for period in periods)):
            return None
    rest = without_mentions(statement, written)
    for date in filter(None, (dates.start, dates.until)):
        if not written and date[:4] in rest:
            numbers = "|".join(f"0?{int(each)}" for each in date.split("-"))
            rest = re.sub(rf"(?<!\d)(?:{numbers})(?!\d)", " ", rest)
    return rest


def _is_written_out(mention: Mention) -> bool:
    return mention.is_yearly or any(map(str.isdigit, "".join(mention.literal)))


def _is_day_of(date: CalendarDate, words: TimeWords) -> bool:
    return date == day_of(words.said_at)


def _period_of(date: CalendarDate) -> Period:
    return Period(to_ms(first_moment(date)), to_ms(end_moment(date)))


def _yearly_readings(mention: Mention) -> Iterator[Period]:
    yield mention.period
    if mention.is_yearly:
        yield mention.period.years_earlier(-1)


def _shifted(period: Period, by_ms: int) -> Period:
    return Period(*(each if abs(each) == FOREVER else each + by_ms for each in period))


def _overlap(one: Period, other: Period) -> bool:
    return one.start_ms < other.end_ms and other.start_ms < one.end_ms
