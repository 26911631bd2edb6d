"""Finds the later statement that updates the best hit although it is worded differently.

`recency` compares short statements of the same pattern. Two other kinds of update are found here: a
reported change (see `successors`), and a new value inside a long message. Both are
guesses, so they change only the order.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from node.search.ranking.hits import Ranked
from node.search.ranking.question import Question, Wanted, has_phrase
from node.search.ranking.subjects import asked_subjects
from node.search.ranking.successors import (
    AMOUNT,
    INNER_NAME,
    READ,
    SENTENCE_END,
    SHORT,
    OldStatement,
    is_about_another,
)
from storage.model import NO_DETAILS, Resident
from storage.words.dates import words_of
from storage.words.languages import Language, phrase_set
from storage.words.terms import stem, text_cache

LONGEST_QUESTION: Final = 12  # content words
SUBJECT_QUESTION: Final = 4  # content words
COMPARED: Final = 8
"""The best hits that are compared with each other."""
RUNNERS_UP: Final = 3
"""A change that only its meaning ties to the question is among so many hits after the best one."""
ABOVE_FLOOR: Final = 0.03
LEAST_RELEVANCE: Final = 0.15
"""Its relevance is so far above the model's floor, and at least so high. About one in a hundred
unrelated changes gets there."""
LEAST_SHARE: Final = 0.5
"""An update with the question's words has at least this share of the best score or cosine."""

_MONTH: Final = re.compile(r"\b(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)[a-z]* $")
_VALUE_QUESTION: Final = re.compile(
    r"(?:how (?:many|much|often|long)|what|when|where|which|who)\b"
    r"(?!.*\b(?:you|should|could|would|did|since|after|before|between|different|when)\b)",
    re.IGNORECASE,
)
"""A question for one present value, and not for advice, a sum or a span of time."""
_VERBS: Final = (
    "increased|decreased|raised|lowered|reduced|extended|adjusted|changed|moved|moving|switched"
    "|updated|rescheduled|postponed|pushed|improved|dropped|grown|reached|brings"
)
_CHANGED: Final = re.compile(rf"\b(?:{_VERBS}|now|instead|no longer)\b")
_CHANGED_TO: Final = re.compile(rf"\b(?:{_VERBS})\b(?:[^,.]{{0,50}} to)? [$€£]?\d")


def has_subject(question: Question) -> bool:
    """Whether a question asks for the present value of a known subject."""
    is_short = len(question.words) <= SUBJECT_QUESTION and not question.background
    return is_short and _asks_for_the_present(question) and bool(asked_subjects(question.text))


def update_of(hits: Sequence[Ranked], question: Question, floor: float) -> int | None:
    """The index of the latest hit that updates the first one; `floor` is the relevance floor."""
    best = hits[0]
    who, said = (best.memory.details or NO_DETAILS).who, best.memory
    asks_value = _VALUE_QUESTION.match(question.text) is not None
    is_known = has_subject(question)
    if not (is_known or (best.words and (asks_value or len(said.content) <= SHORT))):
        return None
    if not _asks_for_the_present(question):
        return None
    later = [
        at
        for at, each in enumerate(hits if is_known else hits[:COMPARED])
        if (each.memory.details or NO_DETAILS).who == who and _is_later(each.memory, said)
    ]
    if not later:
        return None
    least = max(floor + ABOVE_FLOOR, LEAST_RELEVANCE)
    first = OldStatement(said.content, question)
    old = _statement(said.content, question) if asks_value else None
    found: dict[int, int] = {}  # from the latest: how many words of the question each shares
    for at in sorted(later, key=lambda at: _moment(hits[at].memory), reverse=True):
        hit = hits[at]
        text = hit.memory.content
        is_close = at <= RUNNERS_UP and hit.relevance >= least
        is_sure = hit.cosine >= LEAST_SHARE * best.cosine
        if first.is_replaced_by(text, is_close=is_close, is_sure=is_sure):
            return at
        is_good = at < COMPARED and (is_sure or hit.score >= LEAST_SHARE * best.score)
        if is_good and old is not None and len(old.asked) > 1:
            new = _statement(text, question)
            if _has_new_value(old, new, question):
                found[at] = len(old.asked & new.asked)
    return max(found, key=found.__getitem__, default=None)


def _moment(memory: Resident) -> tuple[int, int]:
    return memory.stated_ms, (memory.details or NO_DETAILS).position or 0


def _is_later(one: Resident, other: Resident) -> bool:
    if one.stated_ms != other.stated_ms or one.details is None or other.details is None:
        return one.stated_ms > other.stated_ms
    return one.details.sequence == other.details.sequence and _moment(one) > _moment(other)


def _asks_for_the_present(question: Question) -> bool:
    if question.wanted is not Wanted.LATEST or question.periods or not question.is_sentence:
        return False
    is_short = len(question.words) <= LONGEST_QUESTION
    return is_short and not _is_in_past_tense(question.text[:60], question.language)


@text_cache
def _is_in_past_tense(start: str, language: Language) -> bool:
    return has_phrase(language.past_tense, f" {' '.join(words_of(start)[:4])} ")


class _Statement(NamedTuple):
    """The sentence of a text that has the most words of a question."""

    text: str
    asked: frozenset[str]


def _statement(text: str, question: Question) -> _Statement:
    """Only a sentence in the first person counts; a long text of another kind is a document."""
    topic = question.words[: len(question.words) - question.aside]
    personal = phrase_set(question.language.first_person)
    found = _Statement("", frozenset())
    for sentence in SENTENCE_END.split(text[:READ]):
        lower = sentence.lower()
        asked = frozenset(forms[0] for forms in topic if any(each in lower for each in forms))
        if len(asked) > len(found.asked) and not personal.isdisjoint(words_of(sentence)):
            found = _Statement(sentence, asked)
    return found


def _has_new_value(old: _Statement, new: _Statement, question: Question) -> bool:
    """Whether a sentence on the same subject has another value of the same kind.

    The clearer the signs of a change, the fewer words of the question it has to repeat.
    """
    shared = old.asked & new.asked
    if len(shared) < 2:
        return False
    before, after = _values(old.text, question), _values(new.text, question)
    kinds = {kind for kind, _ in after - before} & {kind for kind, _ in before - after}
    if question.text[:8].lower() == "how many":
        kinds -= {"money", "date"}
    is_change = _CHANGED.search(new.text) is not None
    is_counted = bool(kinds - {"money", "date", "name", "number"})
    has_amount = bool(kinds - {"name"} or (before and _CHANGED_TO.search(new.text)))
    if is_counted or (is_change and has_amount):
        least = 1 / 3
    elif kinds & {"money", "date"} or (kinds and is_change):
        least = 1.0
    else:
        return False
    if len(shared) < least * len(old.asked):
        return False
    lacking = question.marked() & (old.asked - shared)
    return not any(map(str.isdigit, "".join(lacking))) and not is_about_another(
        old.text, new.text, question
    )


def _values(text: str, question: Question) -> set[tuple[str, str]]:
    """The amounts and names of a sentence with their kinds; a count's kind is what it counts."""
    counted = {term for forms in question.words for term in forms}
    values = {("name", each) for each in INNER_NAME.findall(text) if each not in question.text}
    for match in AMOUNT.finditer(text):
        before, after = text[max(match.start() - 10, 0) : match.start()], text[match.end() :][:30]
        units = (stem(each, "english") for each in words_of(after)[:2])
        kind = next((each for each in units if each in counted), "number")
        if before.endswith(("$", "€", "£")):
            kind = "money"
        elif _MONTH.search(before):
            kind = "date"
        values.add((kind, match[0]))
    return values
