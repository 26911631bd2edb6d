"""What a question asks for besides its topic: a speaker, a period, an earlier state."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from datetime import datetime
from enum import Enum, auto
from functools import cache
from typing import Final, TypeAlias

import msgspec

from storage.text.dates import Mention, Period, find_periods, language_of
from storage.text.languages import (
    ENGLISH,
    Language,
    fold,
    has_phrase,
    name_words,
    phrase_pattern,
    phrases,
    words_of,
)
from storage.text.long_queries import identifiers_in, is_machine_made, question_in
from storage.text.scripts import content_words
from storage.text.terms import MAX_FORMS, query_words, text_cache

MAX_CHARACTERS: Final = 500
"""A longer query is a text to find others like, unless it begins or ends with a question."""
OPENING: Final = 12
"""Characters within which the words that open a question begin."""
BACKGROUND_OF_LOG: Final = 0.3
BACKGROUND_OF_PROSE: Final = 0.7
YEAR_MS: Final = 31_557_600_000
USERS: Final = frozenset({"user", "human"})
ASSISTANTS: Final = frozenset({"assistant", "ai", "model"})
ROLES: Final = USERS | ASSISTANTS | {"system", "developer", "tool", "document"}

_WORD: Final = re.compile(r"([^\W_]+)(?:['’]s\b)?")
_MARKED: Final = re.compile(r"(?<!\S)\S*[\dA-Z_@/À-Þ]\S*|\w+\.\w\S*")
_UNMARKED: Final = re.compile(r"[A-ZÀ-Þ.!?](?:(?<=^\w)|(?<=[.!?]) +[A-ZÀ-Þ]|(?<=\bI)\b)")
"""Capitals that say nothing about a word: the first of a sentence, and "I". A pattern that begins
with a set of characters is searched three times as fast as one that begins with alternatives."""
_IN_IDENTIFIER: Final = re.compile(r"[\d_@/.]")
_TITLE: Final = re.compile(r"[a-z] (?:Yesterday|Today|Tomorrow)\b")
"""With a capital inside a sentence, such a word is the name of a song or a newspaper."""
_YOU_SAID: Final = re.compile(
    r"\byou (?:\w+ )?(?:\w\w+[^e\W]ed|said|told|gave|wrote|made)\b|\bdid you\b|\bremind me\b"
    r"|\b(?:the assistant|our (?:previous|last|earlier))\b"
)
_IRREGULAR: Final = {
    forms[0]: forms[1:]
    for forms in (
        tuple(each.split())
        for each in re.split(
            ", ",
            "become became, begin began begun, break broke broken, bring brought, build built, "
            "buy bought, catch caught, choose chose chosen, come came, draw drew drawn, "
            "drink drank, drive drove driven, eat ate eaten, fall fell, feel felt, find found, "
            "fly flew flown, forget forgot, give gave given, go went, grow grew grown, "
            "hear heard, hold held, keep kept, leave left, lose lost, make made, meet met, "
            "pay paid, ride rode, run ran, see saw seen, sell sold, send sent, sing sang, "
            "sleep slept, speak spoke, spend spent, swim swam, take took taken, teach taught, "
            "throw threw, wear wore, win won, write wrote written",
        )
    )
}
"""A question has the infinitive ("did she buy") where its answer has an irregular form."""

Words: TypeAlias = tuple[tuple[str, ...], ...]
Speakers: TypeAlias = Callable[[Sequence[str]], Iterable[str]]
"""The known speakers whose names have one of these words."""


class Wanted(Enum):
    """Which of several statements about the same thing answers a question."""

    LATEST = auto()
    EARLIER = auto()
    EARLIEST = auto()


class Question(msgspec.Struct, frozen=True):
    """A query as the ranking reads it."""

    text: str = ""
    topic: str = ""
    """The text without speakers and dates, to be embedded."""
    words: Words = ()
    """The forms of each word to search for. The last `aside` are names, dates and codes."""
    aside: int = 0
    names: frozenset[str] = frozenset()
    """The words by which it names speakers, in lower case."""
    speakers: frozenset[str] = frozenset()
    """Whose memories it asks for, as values of `who`."""
    periods: tuple[Period, ...] = ()
    literals: tuple[tuple[str, ...], ...] = ()
    """See `Mention.literal`."""
    asks_when: bool = False
    wanted: Wanted = Wanted.LATEST
    language: Language = ENGLISH
    now: datetime | None = None
    """The moment from which its dates count, in the asker's time zone."""
    is_yearly: bool = False
    """Whether none of its dates has a year."""
    identifiers: frozenset[str] = frozenset()
    """Codes from anywhere in a long query; they are among the words that are `aside`."""
    background: float = 0.0
    """The weight of the whole text beside the topic in the vector, for a long query."""

    @property
    def topic_words(self) -> Words:
        """Its `words` without those that are `aside`."""
        return self.words[: len(self.words) - self.aside]

    @property
    def terms(self) -> set[str]:
        """Every form of each of its `words`."""
        return {term for forms in self.words for term in forms}

    @property
    def is_plain(self) -> bool:
        """Whether only its topic matters."""
        return not (self.speakers or self.names or self.periods or self.asks_when)

    @property
    def is_sentence(self) -> bool:
        """Whether it is put as a question, and not as keywords."""
        return "?" in self.text or _opens_sentence(self.text[:20], self.language)

    def marked(self) -> frozenset[str]:
        """The words of its topic that are written like a name or an identifier."""
        found = _MARKED.findall(
            _UNMARKED.sub(lambda each: each[0].lower(), self.topic[:MAX_CHARACTERS])
        )
        if not found:
            return self.identifiers
        return self.identifiers.union(forms[0] for forms in query_words(" ".join(found)))

    def marked_among(self, words: Iterable[str]) -> frozenset[str]:
        """A quick guess at which of these words of its topic are `marked`."""
        topic = _UNMARKED.sub(lambda each: each[0].lower(), self.topic)
        return frozenset(
            [x for x in words if (x not in topic or _IN_IDENTIFIER.search(x)) and "'" not in x]
        )

    def anchored(self, times_ms: Iterable[int]) -> Question:
        """The question with "in July" moved to the last July that memories of these times reach."""
        newest = max(times_ms, default=None)
        if not (self.is_yearly and self.periods) or newest is None:
            return self
        years = -((newest - min(each.start_ms for each in self.periods)) // YEAR_MS)
        if years <= 0:
            return self
        periods = tuple(each.years_earlier(years) for each in self.periods)
        return msgspec.structs.replace(self, periods=periods)


NO_QUESTION: Final = Question()


def understand(
    text: str, now: datetime, speakers: Speakers, languages: Collection[str] = ("english",)
) -> Question:
    """Read a query. `languages` are those of the stored texts, as for `query_words`."""
    if len(text) > MAX_CHARACTERS:
        return _understand_long(text, now, speakers, languages)
    said = words_of(text)
    language = language_of(said)
    known = {*speakers([*name_words(text), *USERS])}
    named, name_spans = _named(text, known)
    dates = [
        each
        for each in find_periods(text, now, said)
        if not any(each.start <= start and end == each.end for start, end in name_spans)
        and not _TITLE.match(text, max(each.start - 2, 0), each.end)
    ]
    topic = _without(text, [*name_spans, *((each.start, each.end) for each in dates)])
    common = _common_words(language)
    if topic is not text and common.issuperset(words_of(topic)):
        topic = text
    words = query_words(topic, languages)
    if not topic.isascii():
        words = content_words(words, topic)
    if language is ENGLISH:
        words = [(*forms, *_IRREGULAR.get(forms[0], ()))[:MAX_FORMS] for forms in words]
    aside = [] if topic is text else _aside(text, name_spans, dates, languages)
    aside = [forms for forms in aside if forms not in words]
    about = said if topic is text else words_of(topic)
    if not named and not known.isdisjoint(USERS):
        named = _role(said, language)
    return Question(
        text,
        topic,
        (*words, *aside),
        len(aside),
        frozenset(name_words(text[start:end])[0] for start, end in name_spans),
        frozenset(named),
        tuple(each.period for each in dates),
        tuple(each.literal for each in dates if each.literal),
        _asks_when(about, language),
        _wanted(about, language),
        language,
        now,
        all(each.is_yearly for each in dates),
    )


def _understand_long(
    text: str, now: datetime, speakers: Speakers, languages: Collection[str]
) -> Question:
    if (asked := question_in(text)) is None:
        question = Question(text, text, tuple(query_words(text, languages)))
    else:
        question = understand(asked, now, speakers, languages)
        weight = BACKGROUND_OF_LOG if is_machine_made(text) else BACKGROUND_OF_PROSE
        question = msgspec.structs.replace(question, text=text, background=weight)
    known = {forms[0] for forms in question.words}
    codes = [each for each in identifiers_in(text) if each not in known]
    return msgspec.structs.replace(
        question,
        words=(*question.words, *((each,) for each in codes)),
        aside=question.aside + len(codes),
        identifiers=frozenset(codes),
    )


def among(known: Iterable[str | None]) -> Speakers:
    """`Speakers` for these values of `who`."""
    listed = {each for each in known if each}
    return lambda words: [each for each in listed if not {*name_words(each)}.isdisjoint(words)]


@cache
def _common_words(language: Language) -> frozenset[str]:
    return frozenset(phrases(f"{language.common} {language.articles} {language.during}"))


@text_cache
def _opens_sentence(start: str, language: Language) -> bool:
    return not _common_words(language).isdisjoint(words_of(start)[:1])


def _named(text: str, known: Collection[str]) -> tuple[Collection[str], list[tuple[int, int]]]:
    """The speakers that a text names, and where.

    A word is a name if it has a capital, or if it is the whole of a name that has one. So the
    speaker "build bot" is not named by "how does the build work?", nor Will by "what will we do?".
    """
    people = [who for who in known if who.casefold() not in ROLES]
    if not people:
        return (), []
    matches = list(_WORD.finditer(text))
    common = _common_words(ENGLISH) | {"will", "may", "can", "a", "an"}
    found: dict[str, frozenset[int]] = {}
    for who in people:
        parts = name_words(who)
        places = [at for at, match in enumerate(matches) if match[1].casefold() in parts]
        is_full_name = len({matches[at][1].casefold() for at in places}) == len(set(parts))
        found[who] = frozenset(
            at
            for at in places
            if (at and not matches[at][1].islower() and len(matches[at][1]) > 1)
            or (is_full_name and fold(matches[at][1]) not in common and not who.islower())
            or (
                is_full_name and fold(matches[at][1]) not in common and not matches[at][1].islower()
            )
        )
    # "Ann Lee" names Ann Lee alone, though Ann Roy shares a word with it.
    named = [
        who for who, own in found.items() if own and not any(own < each for each in found.values())
    ]
    return named, [matches[at].span() for at in sorted(frozenset[int]().union(*found.values()))]


def names_role(question: Question) -> bool:
    """Whether it would name the user or the assistant, if the memories had such speakers."""
    asked = question.topic if question.background else question.text
    return bool(_role(words_of(asked), question.language))


def _role(words: Sequence[str], language: Language) -> frozenset[str]:
    """In a chat with an assistant, "you said" names the assistant and "I" the user."""
    if (
        _YOU_SAID.search(" ".join(words))
        if language is ENGLISH
        else has_phrase(language.you_said, words)
    ):
        return ASSISTANTS
    return USERS if has_phrase(language.first_person, words) else frozenset()


def _without(text: str, spans: Sequence[tuple[int, int]]) -> str:
    """The text without these parts; the same object if there are none."""
    if not spans:
        return text
    parts = []
    after = 0
    for start, end in sorted(spans):
        parts.append(text[after:start])
        after = max(after, end)
    return " ".join("".join([*parts, text[after:]]).split())


def _aside(
    text: str,
    names: Sequence[tuple[int, int]],
    dates: Sequence[Mention],
    languages: Collection[str],
) -> list[tuple[str, ...]]:
    """The words of names and fixed dates, which notes spell out and messages do not."""
    parts = [text[start:end] for start, end in names]
    parts += [word for each in dates for word in each.literal]
    return query_words(" ".join(parts), languages) if parts else []


def _asks_when(words: Sequence[str], language: Language) -> bool:
    """Only the opening words count: "what do I say when asked?" does not ask for a time."""
    padded = f" {' '.join(words)} "
    opening = padded[: padded.find(" ", OPENING) + 1] or padded
    return phrase_pattern(language.asks_when).search(opening) is not None


def _wanted(words: Sequence[str], language: Language) -> Wanted:
    """ "Where did she work before?" asks for an earlier state, "what do I run before a release?"
    does not: the word counts at the end of a question, or in one in the past tense."""
    if not (has_phrase(language.asks_earlier, words) or has_phrase(language.asks_earliest, words)):
        return Wanted.LATEST
    is_past = has_phrase(language.past_tense, words)
    padded = f" {' '.join(words if is_past else words[-3:])} "
    for wanted, marks in (
        (Wanted.EARLIEST, language.asks_earliest),
        (Wanted.EARLIER, language.asks_earlier),
    ):
        found = phrase_pattern(marks).search(padded)
        if found and (is_past or found.end() == len(padded)):
            return wanted
    return Wanted.LATEST
