"""Finds the later statement that updates the best hit although it is worded differently.

`recency` compares short statements of the same pattern. Two other kinds of update are found here: a
reported change that lacks the question's words, and a new value inside a long message. Both are
guesses, so they change only the order.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from node.ranking.dates import words_of
from node.ranking.hits import Ranked
from node.ranking.languages import phrase_set, word_set
from node.ranking.question import Question, Wanted, has_phrase
from storage.model import NO_DETAILS, Resident
from storage.words.terms import main_stems, stem, text_terms

SHORT: Final = 200
"""Characters of the longest text that counts as one statement."""
READ: Final = 1_500
"""Characters of a message in which an update is looked for."""
LONGEST_QUESTION: Final = 12  # content words
RUNNERS_UP: Final = 3
"""A change in other words is among so many hits after the best one."""
ABOVE_FLOOR: Final = 0.03
LEAST_RELEVANCE: Final = 0.15
"""Its relevance is so far above the model's floor, and at least so high. About one in a hundred
unrelated changes gets there."""
LEAST_SHARE: Final = 0.5
"""An update with the question's words has at least this share of the best score or cosine."""

_SENTENCE_END: Final = re.compile(r"(?<=[.!?])\s+")
_AMOUNT: Final = re.compile(
    r"\d[\d,.:]*\d|\d|\b(?:two|three|four|five|six|seven|eight|nine|ten|eleven|twelve|twice|third"
    r"|fourth|fifth|sixth)\b"
)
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
_MOVED: Final = re.compile(r"\b(?:(?:moved|relocated) (?:in)?to [A-Z\d]|(?:um)?gezogen\b)")
_HIRED: Final = re.compile(r"\b(?:(?:new|changed|switched) (?:jobs?|employers?)|joined [A-Z])")
_LIFE_EVENTS: Final = {
    **dict.fromkeys(("live", "address", "wohn"), _MOVED),
    **dict.fromkeys(("work", "job", "employer"), _HIRED),
}
"""The two commonest changes by the word that asks for them; a static model misses the link."""
_NAME: Final = re.compile(r"(?<=[^.!?] )(?!I\b)[a-z]?[A-ZÀ-Þ]\w+")
_SPEAKER: Final = word_set("i we ich wir je j nous yo io eu ik wij")
_OPENERS: Final = word_set(
    "now nowadays these days today yesterday last this week month year recently actually so "
    "well update by the way btw oh and but since then as of from on in jetzt inzwischen"
)
"""Words that may stand before the subject of a statement."""
_EVENTS: Final = word_set("new started bought joined updated left currently sold")
"""Words of `Language.changes` that just as often report something additional."""


def update_of(hits: Sequence[Ranked], question: Question, floor: float) -> int | None:
    """The index of the latest hit that updates the first one; `floor` is the relevance floor."""
    best = hits[0]
    who, said = (best.memory.details or NO_DETAILS).who, best.memory
    if not best.words or (len(said.content) > SHORT and not _VALUE_QUESTION.match(question.text)):
        return None
    later = [
        at
        for at, each in enumerate(hits)
        if (each.memory.details or NO_DETAILS).who == who and _is_later(each.memory, said)
    ]
    if not (later and _asks_for_the_present(question)):
        return None
    asked = (term for forms in question.words for term in forms)
    expected = next(filter(None, map(_LIFE_EVENTS.get, asked)), None)
    least = max(floor + ABOVE_FLOOR, LEAST_RELEVANCE)
    old = _statement(said.content, question) if _VALUE_QUESTION.match(question.text) else None
    found: dict[int, int] = {}  # from the latest: how many words of the question each shares
    for at in sorted(later, key=lambda at: _moment(hits[at].memory), reverse=True):
        hit = hits[at]
        text = hit.memory.content
        if max(len(text), len(said.content)) <= SHORT:
            is_expected = expected is not None and expected.search(text) is not None
            is_close = is_expected or (at <= RUNNERS_UP and hit.relevance >= least)
            is_sure = is_expected or hit.cosine >= LEAST_SHARE * best.cosine
            if is_close and _reports_change(said.content, text, question, is_sure=is_sure):
                return at
        is_good = hit.score >= LEAST_SHARE * best.score or hit.cosine >= LEAST_SHARE * best.cosine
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
    opening = f" {' '.join(words_of(question.text[:60])[:4])} "
    return len(question.words) <= LONGEST_QUESTION and not has_phrase(
        question.language.past_tense, opening
    )


def _reports_change(old: str, new: str, question: Question, *, is_sure: bool) -> bool:
    """Whether a short text reports a change of the same subject, to a value of the same kind.

    Words such as "new" count as a change only if the text `is_sure` to be on the topic.
    """
    language = question.language
    before, after = words_of(old), words_of(new)
    if not (before and after) or new.endswith("?"):
        return False
    reported = after if is_sure else [each for each in after if each not in _EVENTS]
    if not has_phrase(language.changes, f" {' '.join(reported)} "):
        return False
    subject = next((each for each in after if each not in _OPENERS), None)
    if subject in _SPEAKER:
        is_personal = not phrase_set(language.first_person).isdisjoint(before[:2])
        is_same_subject = is_personal and (
            is_sure or subject != "i" or before[0] not in ("we", "our")
        )
    else:  # only a name tells that the subject is the same
        is_same_subject = before[0] == after[0] and before[0] in question.marked()
    terms = text_terms(new).weights
    if not is_same_subject or any(name not in terms for name in question.marked()):
        return False
    has_value = _value_kind(old, question) & _value_kind(new, question)
    return bool(has_value) and not _is_about_another(old, new, question)


def _value_kind(text: str, question: Question) -> set[str]:
    """Whether what a text adds to the question is a name, an amount or other words."""
    kinds = set()
    if question.language.capitalises_nouns or any(
        name not in question.text for name in _NAME.findall(text)
    ):
        kinds.add("name")
    if _AMOUNT.search(text):
        kinds.add("amount")
    return kinds or {"words"}


def _is_about_another(old: str, new: str, question: Question) -> bool:
    """Whether the new text qualifies a word of the question otherwise: "work phone", not "home
    phone"."""
    asked, before, after = words_of(question.topic), words_of(old), words_of(new)
    content = {forms[0] for forms in question.words}
    for first, second in pairwise(asked):
        if first in content and second in content and first in before and first not in after:
            for other, word in pairwise(after):
                if word == second and other not in before and main_stems(f"{other} x", 2) != ["x"]:
                    return True
    return False


class _Statement(NamedTuple):
    """The sentence of a text that has the most words of a question."""

    text: str
    asked: frozenset[str]


def _statement(text: str, question: Question) -> _Statement:
    """Only a sentence in the first person counts; a long text of another kind is a document."""
    topic = question.words[: len(question.words) - question.aside]
    personal = phrase_set(question.language.first_person)
    found = _Statement("", frozenset())
    for sentence in _SENTENCE_END.split(text[:READ]):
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
    return not any(map(str.isdigit, "".join(lacking))) and not _is_about_another(
        old.text, new.text, question
    )


def _values(text: str, question: Question) -> set[tuple[str, str]]:
    """The amounts and names of a sentence with their kinds; a count's kind is what it counts."""
    counted = {term for forms in question.words for term in forms}
    values = {("name", each) for each in _NAME.findall(text) if each not in question.text}
    for match in _AMOUNT.finditer(text):
        before, after = text[max(match.start() - 10, 0) : match.start()], text[match.end() :][:30]
        units = (stem(each, "english") for each in words_of(after)[:2])
        kind = next((each for each in units if each in counted), "number")
        if before.endswith(("$", "€", "£")):
            kind = "money"
        elif _MONTH.search(before):
            kind = "date"
        values.add((kind, match[0]))
    return values
