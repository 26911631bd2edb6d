"""Decides whether a later text reports that an earlier statement no longer holds.

The later text may lack every word of the question, and a static model often misses the link. So a
sentence has to report a change as a fact, about the same person, and something has to tie it to the
old statement: a known subject, the old value, a new value of the same kind, or a close meaning.
"""

from __future__ import annotations

import re
from functools import cached_property
from itertools import pairwise
from typing import Final

from storage.text.languages import Language, has_phrase, phrase_set, plain, words_of
from storage.text.lexicon import (
    AMOUNTS,
    EVENTS,
    FAINT_CHANGES,
    GROUPS,
    NEUTRAL,
    RELATIVES,
    SPEAKERS,
    THIRD_PERSONS,
)
from storage.text.question import Question
from storage.text.sentences import split_sentences
from storage.text.statement import SHORT_CHARS, Statement, parse
from storage.text.subjects import MENTIONS, NAME, REPLACES, asked_subjects
from storage.text.terms import main_stems, text_cache, text_terms

READ: Final = 1_500
"""Characters of a message in which an update is looked for."""
PREFIX: Final = 5
"""Words that begin with the same five letters are taken to be one, as "retro" and its long form."""

AMOUNT: Final = re.compile(rf"\d[\d,.:]*\d|\d|\b(?:{'|'.join(sorted(AMOUNTS))})\b")
INNER_NAME: Final = re.compile(r"(?<=[^.!?] )(?!I\b)[a-z]?[A-ZÀ-Þ]\w+")

_TO_VALUE: Final = re.compile(r"\b(?:up to|down to|pushed|rid of)\b")
_NO_FACT: Final = re.compile(
    r"\?|\b(?:if|might|maybe|perhaps|would|could|should|wish|hop(?:e|ing)|consider(?:ing|ed)|"
    r"think(?:ing)? (?:of|about)|plan(?:ning)? to|wants? to|appl(?:y|ied|ying)|looking|almost|"
    r"nearly|rented|borrowed|vielleicht|nicht(?! mehr))\b|"
    r"(?:\bnot|n['’]t|\bnever) (?:\w+ )?(?:\w+ed|to)\b",
    re.IGNORECASE,
)
_VALUES: Final = [
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        r"\b(?:mon|tues|wednes|thurs|fri|satur|sun)day(?=s?\b)",
        r"\b\d\d?(?::\d\d\b| ?[ap]m\b)",
        r"\b[\w.+-]{1,64}@[\w.-]+\w",
        r"\b\d[\d -]{7,16}\d\b",
        r"\bDr\.? \w+",
        r"\b\d{1,4} (?:\w+ ){1,2}(?:street|road|lane|avenue|drive|way|square)\b|"
        r"\b\w{0,20}(?:stra(?:ss|ß)e|weg|platz|gasse) \d+",
        r"\b(?:audi|bmw|citroen|dacia|fiat|ford|honda|hyundai|jeep|kia|lexus|mazda|mercedes|nissan|"
        r"opel|peugeot|renault|skoda|subaru|tesla|toyota|volkswagen|volvo|vw)\b",
        r"\b(?:iphone|pixel|samsung|oneplus|xiaomi|fairphone|nokia|motorola)\b(?: \d+)?",
        r"\b\d{2,6}\b",
    )
]
"""Kinds of value that their form gives away; a text has the first kind that it matches."""
_NUMBER: Final = len(_VALUES) - 1
_REST_OF_VALUE: Final = re.compile(r"\0(?:s\b|['’]s \w+)?(?:,? (?:in )?[A-ZÀ-Þ\d]\w*)*")
"""What goes with a value that was cut out: the model after a make, the town after a street."""
_LEAVES: Final = (
    r"\b(?:(?:took|taken|takes) over from|replace[ds]|succeeded|sold|ditched|dropped|quit|swapped|"
    r"traded|rid of|instead of|(?:switched|moved|migrated|changed) (?:away )?from) "
    r"(?:the |my |our )?(?:old )?"
)
_LEFT_VALUE: Final = re.compile(rf"{_LEAVES}(\w+)", re.IGNORECASE)
_NEW_THING: Final = re.compile(
    r"\b(?:new|(?:changed|switched|replaced|swapped|sold)(?: my| our| the)?(?: old)?) "
    rf"(?:\w+ )??(\w+)(?=$|[,.:;!]| (?:is|to|and|for|with)\b| {NAME})",
    re.IGNORECASE,
)


@text_cache
def _reports(text: str, language: Language) -> tuple[Statement, ...]:
    """The sentences of a text that state a change as a fact."""
    return tuple(
        each
        for each in map(Statement, split_sentences(text) if len(text) > SHORT_CHARS else (text,))
        if (each.has(language.changes) or each.has(FAINT_CHANGES))
        and not _NO_FACT.search(each.text)
    )


def _topic_words(text: str, language: Language) -> set[str]:
    """The beginnings of the words that say what a sentence is about, apart from its values."""
    for pattern in _VALUES:
        text = pattern.sub("\0", text)
    text = _REST_OF_VALUE.sub(" ", text)
    changes = {word for phrase in phrase_set(language.changes) for word in phrase.split()}
    words = {*words_of(text)} - NEUTRAL - SPEAKERS - THIRD_PERSONS - changes
    return {each[:PREFIX] for each in words if len(each) > 1}


def _value(text: str) -> tuple[int, set[str]] | None:
    """The kind of a text's values by its index in `_VALUES`, and those values."""
    found = ((kind, pattern.findall(text.lower())) for kind, pattern in enumerate(_VALUES))
    return next(((kind, {*values}) for kind, values in found if values), None)


class OldStatement:
    """The best hit for a question, to be compared with later ones."""

    def __init__(self, text: str, question: Question) -> None:
        self._text = text[:READ]
        self._question = question

    def is_replaced_by(self, text: str, *, is_close: bool, is_sure: bool) -> bool:
        """Whether a later text of the same speaker replaces it.

        `is_close` says that the text is near the question in meaning, and `is_sure` that it is so
        near that words such as "new" count as a change.
        """
        is_close = is_close and max(len(text), len(self._text)) <= SHORT_CHARS
        return any(
            self._has_same_person(new)
            and (
                self._is_tied_to(new)
                or self._has_next_value(new, is_close)
                or (is_close and self._reads_as_change(new, is_sure))
            )
            and not is_about_another(parse(self._sentence), new, self._question)
            for new in _reports(text[:READ], self._question.language)
            if self._sentence
        )

    @cached_property
    def _subjects(self) -> tuple[str, ...]:
        return asked_subjects(self._question.text[:SHORT_CHARS])

    @cached_property
    def _asked(self) -> set[str]:
        return self._question.terms

    @cached_property
    def _sentence(self) -> str:
        """The sentence that answers the question; empty if none does."""

        def fit(sentence: str) -> int:
            shared = len(self._asked & text_terms(sentence).weights.keys())
            return 0 if "?" in sentence else shared + len(self._mentioned(sentence))

        if len(self._text) <= SHORT_CHARS:
            return self._text if fit(self._text) or self._subjects else ""
        best = max(split_sentences(self._text), key=fit, default="")
        return (
            best if 2 * fit(best) >= len(self._question.words) and len(best) <= SHORT_CHARS else ""
        )

    @property
    def _asks_for_value(self) -> bool:
        """Whether the old statement says little besides the question's words and a value."""
        old = self._sentence
        question = self._question
        asked = _topic_words(question.text, question.language)
        return len(_topic_words(old, question.language) - asked) <= 1 + bool(self._subjects)

    def _mentioned(self, sentence: str) -> list[str]:
        return [each for each in self._subjects if MENTIONS[each].search(plain(sentence))]

    def _has_same_person(self, new: Statement) -> bool:
        question = self._question
        words = new.words
        asked = words_of(question.text)
        terms = text_terms(new.text).weights
        first = next((each for each in words if each not in NEUTRAL), "")
        if names := question.marked():
            is_personal = not phrase_set(question.language.first_person).isdisjoint(asked)
            return all(each in terms for each in names) and (is_personal or first not in SPEAKERS)
        theirs = RELATIVES.intersection(asked)
        if first in THIRD_PERSONS:
            return bool(theirs)
        return theirs == RELATIVES.intersection(words[:4])

    def _is_own(self, new: Statement) -> bool:
        """Whether a sentence is about the speaker, or about the one whom the old one is about."""
        opening = new.words[:6]
        personal = phrase_set(self._question.language.first_person) | SPEAKERS
        if not personal.isdisjoint(opening):
            earlier = words_of(f"{self._question.text} {self._sentence}")
            return not (personal | GROUPS).isdisjoint(earlier)
        first = next((each for each in opening if each not in NEUTRAL), "")
        return first in (*words_of(self._sentence)[:3], *GROUPS, *THIRD_PERSONS)

    def _is_tied_to(self, new: Statement) -> bool:
        """Whether a sentence changes a subject of the question, or gives up the old value."""
        old = self._sentence
        for subject in self._subjects:
            is_replaced = subject in REPLACES and REPLACES[subject].search(new.text)
            if is_replaced and (subject == "lead" or self._is_own(new)):
                return True
        for word in _LEFT_VALUE.findall(new.text):
            if not word.islower() and word in old and word.lower() not in self._asked:
                return True
        for word in _NEW_THING.findall(new.text):
            is_asked = word.lower().removesuffix("s") in self._asked
            is_synonym = any(each in asked_subjects(word) for each in self._subjects)
            if (is_asked or is_synonym) and self._is_own(new) and self._has_like_value(new):
                return True
        return False

    def _has_next_value(self, new: Statement, is_close: bool) -> bool:
        """Whether a sentence has another value of the same kind, and no other topic."""
        old = self._sentence
        question = self._question
        before = _value(old)
        after = _value(new.text)
        if not (before and after) or before[0] != after[0] or after[1] <= before[1]:
            return False
        if not (new.has(question.language.changes) or _TO_VALUE.search(new.text)):
            return False
        if is_close and " it to " in new.text:
            return True
        topic = _topic_words(new.text, question.language)
        known = _topic_words(f"{old} {question.text.lower()}", question.language)
        if not topic:  # it could be the new value of anything
            return is_close or (after[0] != _NUMBER and self._asks_for_value)
        return bool(self._mentioned(new.text)) or 2 * len(topic & known) >= len(topic)

    def _reads_as_change(self, new: Statement, is_sure: bool) -> bool:
        """Whether a sentence on the topic changes the thing itself, to a value of the same kind."""
        words = new.words
        reported = words if is_sure else [each for each in words if each not in EVENTS]
        if not (has_phrase(self._question.language.changes, reported) and self._is_own(new)):
            return False
        before = words_of(self._sentence)
        for at, word in enumerate(words):
            if word in self._asked:  # "a case for my phone", "my phone plan"
                following = words[at + 1 : at + 2]
                is_part = following and following[0] not in {*before, *NEUTRAL, *self._asked}
                if "for" in words[max(at - 2, 0) : at] or (is_part and words[at - 1] == "my"):
                    return False
        return self._has_like_value(new)

    def _has_like_value(self, new: Statement) -> bool:
        question = self._question
        return bool(_value_kind(self._sentence, question) & _value_kind(new.text, question))


def _value_kind(text: str, question: Question) -> set[str]:
    """Whether what a text adds to the question is a name, an amount or other words."""
    kinds = set()
    if question.language.capitalises_nouns or any(
        name not in question.text for name in INNER_NAME.findall(text)
    ):
        kinds.add("name")
    if AMOUNT.search(text):
        kinds.add("amount")
    return kinds or {"words"}


def is_about_another(old: Statement, new: Statement, question: Question) -> bool:
    """Whether the new text qualifies a word of the question otherwise: "work phone", not "home
    phone"."""
    asked = words_of(question.topic)
    before = old.words
    after = new.words
    content = {forms[0] for forms in question.words}
    for first, second in pairwise(asked):
        if first in content and second in content and first in before and first not in after:
            for other, word in pairwise(after):
                is_plain = other in before or other == "new"
                if word == second and not is_plain and main_stems(f"{other} x", 2) != ["x"]:
                    return True
    return False
