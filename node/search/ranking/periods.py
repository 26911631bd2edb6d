"""Whether a memory belongs to a period that a question names."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, timedelta, tzinfo
from typing import Final

from storage.model import EPOCH, Resident
from storage.text.dates import FOREVER, Mention, Period, find_periods
from storage.text.question import Question
from storage.text.terms import text_cache
from storage.text.traits import READ_CHARACTERS

DAY_MS: Final = 86_400_000


def dates_from_period(memory: Resident, question: Question) -> bool:
    """Whether a memory was created in a period of the question."""
    return any(start <= memory.created_ms <= end for start, end in question.periods)


def refers_to_period(memory: Resident, question: Question) -> bool:
    """Whether a memory's text names a date in a period of the question, or the same fixed date."""
    zone = UTC if question.now is None else question.now.tzinfo
    return any(
        found.literal in question.literals
        or any(_falls_in(found.period, period) for period in question.periods)
        for found in _dates_in(memory.content[:READ_CHARACTERS], memory.created_ms, zone)
    )


@text_cache
def _dates_in(text: str, created_ms: int, zone: tzinfo | None) -> Sequence[Mention]:
    written = EPOCH + timedelta(milliseconds=created_ms)
    return find_periods(text, written.astimezone(zone) if 1 < written.year < 9999 else written)


def _falls_in(named: Period, asked: Period) -> bool:
    """Whether periods overlap; "last year" says nothing about one of its days."""
    longest = max(4 * min(asked.end_ms - asked.start_ms, FOREVER // 8), 32 * DAY_MS)
    overlaps = named.start_ms < asked.end_ms and asked.start_ms < named.end_ms
    return overlaps and named.end_ms - named.start_ms <= longest
