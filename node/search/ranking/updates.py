"""Finds the later statement that updates the best hit although it is worded differently.

`recency` compares short statements of the same pattern. Two other kinds of update are found here: a
reported change, and a new value inside a long message. Both are guesses, so they change only the
order.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from node.search.ranking.hits import Ranked
from storage.model import NO_DETAILS, Resident
from storage.text.compare.successors import OldStatement
from storage.text.compare.updates import has_new_value, key_sentence
from storage.text.languages import has_phrase
from storage.text.question import Question, Wanted
from storage.text.statement import SHORT_CHARS, parse
from storage.text.subjects import asked_subjects

MAX_QUESTION_WORDS: Final = 12
MAX_SUBJECT_QUESTION_WORDS: Final = 4
COMPARED_HITS: Final = 8
"""The best hits that are compared with each other."""
RUNNERS_UP: Final = 3
"""An update that shares no word with the question must be within this many hits of the best."""
MARGIN_ABOVE_FLOOR: Final = 0.03
MIN_RELEVANCE: Final = 0.15
"""Such an update needs this relevance, and that margin above the model's floor. About one in a
hundred unrelated changes reaches both."""
MIN_OVERTAKING_SHARE: Final = 0.5
"""A hit has at least this share of the score, or the cosine, of the one that it overtakes."""

_VALUE_QUESTION: Final = re.compile(
    r"(?:how (?:many|much|often|long)|what|when|where|which|who)\b"
    r"(?!.*\b(?:you|should|could|would|did|since|after|before|between|different|when)\b)",
    re.IGNORECASE,
)
"""A question for one present value, and not for advice, a sum or a span of time."""


def has_subject(question: Question) -> bool:
    """Whether a question asks for the present value of a known subject."""
    is_short = len(question.words) <= MAX_SUBJECT_QUESTION_WORDS and not question.background
    return is_short and _asks_for_the_present(question) and bool(asked_subjects(question.text))


def update_of(hits: Sequence[Ranked], question: Question, floor: float) -> int | None:
    """The index of the latest hit that updates the first one; `floor` is the relevance floor."""
    best = hits[0]
    who = (best.memory.details or NO_DETAILS).who
    best_memory = best.memory
    asks_value = _VALUE_QUESTION.match(question.text) is not None
    has_known_subject = has_subject(question)
    if not (
        has_known_subject
        or (best.words and (asks_value or len(best_memory.content) <= SHORT_CHARS))
    ):
        return None
    if not _asks_for_the_present(question):
        return None
    later = [
        at
        for at, each in enumerate(hits if has_known_subject else hits[:COMPARED_HITS])
        if (each.memory.details or NO_DETAILS).who == who and _is_later(each.memory, best_memory)
    ]
    if not later:
        return None
    min_relevance = max(floor + MARGIN_ABOVE_FLOOR, MIN_RELEVANCE)
    best_statement = OldStatement(best_memory.content, question)
    old = key_sentence(best_memory.content, question) if asks_value else None
    shared_word_counts: dict[int, int] = {}  # by index, the latest hit first
    for at in sorted(later, key=lambda at: _moment(hits[at].memory), reverse=True):
        hit = hits[at]
        text = hit.memory.content
        is_close = at <= RUNNERS_UP and hit.relevance >= min_relevance
        is_sure = hit.cosine >= MIN_OVERTAKING_SHARE * best.cosine
        if best_statement.is_replaced_by(text, is_close=is_close, is_sure=is_sure):
            return at
        is_good = at < COMPARED_HITS and (is_sure or hit.score >= MIN_OVERTAKING_SHARE * best.score)
        if is_good and old is not None and len(old.asked) > 1:
            new = key_sentence(text, question)
            if has_new_value(old, new, question):
                shared_word_counts[at] = len(old.asked & new.asked)
    return max(shared_word_counts, key=shared_word_counts.__getitem__, default=None)


def _moment(memory: Resident) -> tuple[int, int]:
    return memory.stated_ms, (memory.details or NO_DETAILS).position or 0


def _is_later(one: Resident, other: Resident) -> bool:
    if one.stated_ms != other.stated_ms or one.details is None or other.details is None:
        return one.stated_ms > other.stated_ms
    return one.details.sequence == other.details.sequence and _moment(one) > _moment(other)


def asks_about_the_past(question: Question) -> bool:
    """Whether a question names a time, asks for an earlier value, or is in the past tense."""
    if question.wanted is not Wanted.LATEST or question.periods:
        return True
    opening = parse(question.text[:60]).words[:4]
    return has_phrase(question.language.past_tense, opening)


def _asks_for_the_present(question: Question) -> bool:
    is_short = len(question.words) <= MAX_QUESTION_WORDS
    return question.is_sentence and is_short and not asks_about_the_past(question)
