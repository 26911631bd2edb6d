"""Whether a later text gives an earlier statement another value, mostly in the same words.

The two are either short statements of one pattern, or sentences inside long messages.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from storage.text.compare.successors import AMOUNT, INNER_NAME, READ, is_about_another
from storage.text.languages import Language, phrase_set, words_of
from storage.text.lexicon import AMOUNT_CHANGES
from storage.text.question import Question
from storage.text.sentences import split_sentences
from storage.text.statement import Statement, parse
from storage.text.terms import stem

VALUE_WORDS: Final = 3
"""The most content words in which two versions differ, unless one reports a change."""

_LONG_NAME: Final = re.compile(r"(?: [a-z]{2,3}-?| [A-ZÀ-Þ]\S*|(?<=-)\S+)+")
_MONTH: Final = re.compile(r"\b(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)[a-z]* $")
_VERBS: Final = "|".join(sorted(AMOUNT_CHANGES))
_CHANGED: Final = re.compile(rf"\b(?:{_VERBS}|now|instead|no longer)\b")
_CHANGED_TO: Final = re.compile(rf"\b(?:{_VERBS})\b(?:[^,.]{{0,50}} to)? [$€£]?\d")


def has_same_pattern(new: Statement, old: Statement, language: Language) -> bool:
    """Whether two short statements share so many words that they are versions of one."""
    shared = len(old.stems & new.stems)
    before = len(old.stems)
    after = len(new.stems)
    if new.has(language.changes):  # it may say more, and repeat less
        repeats = 2 * shared >= before or (shared > 1 and 3 * shared >= before)
        return repeats and 5 * shared >= after
    if 2 * shared >= before and max(before, after) - shared <= VALUE_WORDS:
        return True
    return _differ_in_last_name(new.text, old.text)


def _differ_in_last_name(one: str, other: str) -> bool:
    """Whether two texts are equal up to the names with which they end, however long those are."""
    words = one.split(), other.split()
    same = next((at for at, (x, y) in enumerate(zip(*words, strict=False)) if x != y), 0)
    return same > 2 and all(_LONG_NAME.fullmatch(f" {' '.join(each[same:])}") for each in words)


class KeySentence(NamedTuple):
    """The sentence of a text that has the most words of a question, with those words."""

    text: str
    asked: frozenset[str]


def key_sentence(text: str, question: Question) -> KeySentence:
    """Only a sentence in the first person counts; a long text of another kind is a document."""
    personal = phrase_set(question.language.first_person)
    topic = question.topic_words
    found = KeySentence("", frozenset())
    for sentence in split_sentences(text[:READ]):
        lower = sentence.lower()
        asked = frozenset(forms[0] for forms in topic if any(each in lower for each in forms))
        if len(asked) > len(found.asked) and not personal.isdisjoint(words_of(sentence)):
            found = KeySentence(sentence, asked)
    return found


def has_new_value(old: KeySentence, new: KeySentence, question: Question) -> bool:
    """Whether a sentence on the same subject has another value of the same kind.

    The clearer the signs of a change, the fewer words of the question it has to repeat.
    """
    shared = old.asked & new.asked
    if len(shared) < 2:
        return False
    before = _values(old.text, question)
    after = _values(new.text, question)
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
        parse(old.text), parse(new.text), question
    )


def _values(text: str, question: Question) -> set[tuple[str, str]]:
    """The amounts and names of a sentence with their kinds; a count's kind is what it counts."""
    counted = question.terms
    values = {("name", each) for each in INNER_NAME.findall(text) if each not in question.text}
    for match in AMOUNT.finditer(text):
        before = text[max(match.start() - 10, 0) : match.start()]
        after = text[match.end() :][:30]
        units = (stem(each, "english") for each in words_of(after)[:2])
        kind = next((each for each in units if each in counted), "number")
        if before.endswith(("$", "€", "£")):
            kind = "money"
        elif _MONTH.search(before):
            kind = "date"
        values.add((kind, match[0]))
    return values
