"""Tells when a statement stops holding, if it limits itself in time. No IO.

    Just this once, answer in French.        when the conversation is over
    Skip the tests for now.                  after a week
    I'm in Porto this week.                  when that week ends
    I'm training for a race on 28 June.      after the next 28 June
    I moved to Porto last week.              never, since it reports a change
    I play chess on Sunday.                  never, since it may mean every Sunday

A wrong guess only takes a message out of the profile. A prompt on its subject still finds it.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import Final

from storage.conversations import LONGEST_SILENCE_MS
from storage.text.compare.wording import reports_change
from storage.text.cues import Weight
from storage.text.dates import FOREVER, Mention, find_periods, language_of
from storage.text.languages import has_phrase, plain, words_of
from storage.text.terms import verdict_cache

DAY_MS: Final = 86_400_000
VAGUE_MS: Final = 7 * DAY_MS
"""How long a statement holds that names no end."""
_ANY_TIME_MS: Final = 10**12
ALWAYS: Final = re.compile(
    r"\b(?:always|n?ever|immer|nie(?:mals)?|toujours|jamais|si?empre|nunca|mai|altijd|nooit)\b"
)
_ONCE: Final = re.compile(
    r"\b(?:this (?:once|(?:one )?time)\b(?! ?zone| i\b| we\b)|just once|"
    r"(?:for|in|on) this (?:message|answer|reply|question|chat|conversation|session|task|one)|"
    r"dies(?:es)? ?(?:eine )?mal|ausnahmsweise|cette fois|[d]?esta vez|questa volta|stavolta|"
    r"deze (?:ene )?keer)\b"
)
_FOR_NOW: Final = re.compile(
    r"\b(?:(?:for|right) now|(?:for|at) the moment|time being|yet(?=\W*$)|temporarily|"
    r"vorerst|erst ?mal|im moment|noch nicht|pour l'instant|pour le moment|pas encore|por ahora|"
    r"de momento|per (?:ora|adesso)|por enquanto|voor nu|voorlopig|nog niet)\b"
)
_NO_LIMIT: Final = re.compile(r"\b(?:not (?:just|only)|nicht nur|pas seulement|non? solo)\b")
_TAKES: Final = re.compile(r"\b(?:i take|taking|i(?:'?m| am) on|nehme|prends|tomo|prendo|neem)\b")
"""A medicine that someone takes "at the moment" may be taken for years."""
_GOES_ON: Final = re.compile(
    r"\b(?:since|from|starting|as of|every|each|seit|ab|jede[nrs]?|depuis|chaque|partir|desde|cada|"
    r"dal?|ogni|sinds|vanaf|elke|birthday|anniversary|wedding day|geburtstag|anniversaire|"
    r"cumpleanos|compleanno|aniversario|verjaardag)\b"
)
"""With these, a date is a beginning, or comes again."""


def is_limited(clause: str, weight: Weight) -> bool:
    """Whether a clause lapses at all, which is the same whenever it is said."""
    return lapse_ms(clause, _ANY_TIME_MS, weight) is not None


@verdict_cache
def lapse_ms(clause: str, said_ms: int, weight: Weight, /) -> int | None:
    """When a clause with a statement of this weight stops holding; None if it lasts.

    A clear statement outlasts a past date in it, as "I got a dog yesterday" does. Any other is a
    passing state then, as "My legs are sore after yesterday's race" is.
    """
    clause = plain(clause)
    is_clear = weight > Weight.POSSIBLE
    if _NO_LIMIT.search(clause):
        return None
    if _ONCE.search(clause):
        return said_ms + LONGEST_SILENCE_MS
    if _FOR_NOW.search(clause) and not _TAKES.search(clause):
        return said_ms + VAGUE_MS
    words = words_of(clause)
    mentions = find_periods(clause, datetime.fromtimestamp(said_ms / 1000, UTC), words)
    if not mentions or ALWAYS.search(clause) or _GOES_ON.search(clause):
        return None
    if reports_change(clause) or (is_clear and has_phrase(language_of(words).past_tense, words)):
        return None
    ends = (
        _end_of(each, said_ms, is_clear=is_clear) for each in mentions if _is_a_time(each, clause)
    )
    return max(filter(None, ends), default=None)


def _is_a_time(mention: Mention, clause: str) -> bool:
    """In the middle of a clause, a date may be a part of a name: "the Fourth of July School"."""
    return not (mention.is_yearly and mention.start and words_of(clause[mention.end :]))


def _end_of(mention: Mention, said_ms: int, *, is_clear: bool) -> int | None:
    """`find_periods` takes a date without a year, and a weekday, for the last one."""
    start_ms, end_ms = mention.period
    is_deadline = start_ms == -FOREVER
    is_one_day = end_ms - start_ms < 2 * DAY_MS
    if mention.is_yearly and (is_deadline or is_one_day):
        return end_ms if end_ms > said_ms else mention.period.years_earlier(-1).end_ms
    if mention.literal and not is_deadline:  # a weekday, a month, a season or a year
        return None
    if said_ms < end_ms < FOREVER:
        return end_ms
    return None if is_clear and not is_deadline else said_ms + VAGUE_MS
