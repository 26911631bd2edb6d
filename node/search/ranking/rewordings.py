"""Folds texts that say the same into one hit, so that they do not crowd out other facts.

Embeddings cannot decide this: "I like tea" is nearer to "I like coffee" than to many of its
rewordings. So the words decide, in two steps. A text with the same content words as a better hit is
a rewording and always folds. A crowd of texts that merely seem to repeat one fact gives way only to
hits that would otherwise be cut off. Texts that differ in a number, name or negation never fold.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import chain, combinations
from typing import Final

from node.search.ranking.hits import Ranked
from node.search.ranking.periods import DAY_MS
from node.search.ranking.question import Question
from storage.filters import REPOSITORY
from storage.items.values import ITEM
from storage.kernels.scores import CROWD
from storage.metadata import metadata_object
from storage.model import NO_DETAILS, Resident
from storage.row_table import is_ordered
from storage.words import traits
from storage.words.languages import FILLERS, LIKING, word_set
from storage.words.terms import bigrams, stem, text_cache
from storage.words.traits import LONGEST_REWORDED

ROOM_SHARE: Final = 0.25
"""A crowd gives way to hits with at least this share of its best score."""

_NEGATIONS: Final = word_set(
    "no not never none nothing nobody neither nor without cannot t dont doesnt isnt cant wont "
    "nicht kein keine keinen nie ohne ne pas jamais sans non mai senza nunca sin nao sem niet "
    "geen nooit zonder не нет никогда без δεν όχι 不 没 無 无"
)
_OTHER_TIMES: Final = word_set(
    "was were had did will would formerly previously longer anymore stopped quit"
)
_NUMERALS: Final = word_set(
    "zero one two three four five six seven eight nine ten eleven twelve twenty thirty forty "
    "fifty hundred thousand million once twice half first second third"
)
_CONTRACTED: Final = {"m": "am", "re": "are", "ve": "have", "ll": "will"}
_WORD: Final = re.compile(r"[^\s\"'’.,;:!?()\[\]{}。，！？、-]+")
_NUMBER: Final = re.compile(r"[^\s(]*\d[^\s)]*|[^\w\s\"'’.,;:!?()。，！？、-]")
"""A token with a digit, or a symbol such as the plus of "C++"."""
_DIGITS: Final = re.compile(r"\d+")
_RELATIVE_TIME: Final = re.compile(
    r"\b(?:today|tonight|yesterday|tomorrow|ago|just|this|last|next|heute|gestern|morgen)\b",
    re.IGNORECASE,
)
"""Such a text means something else on another day."""
_COUNTS: Final = re.compile(r"\bhow (?:many times|often)\b", re.IGNORECASE)


class _Text:
    """What decides whether two texts say the same."""

    def __init__(self, text: str) -> None:
        self.text = text
        written = _WORD.findall(text)
        self.words = [_CONTRACTED.get(word := each.lower(), word) for each in written]
        self.capitals = {
            word.removesuffix("s")
            for word, each in zip(self.words[1:], written[1:], strict=True)
            if not each.islower() and word != each and word not in FILLERS
        }

    @cached_property
    def _marks(self) -> tuple[object, ...]:
        words, numbers = self.words, _NUMBER.findall(self.text.lower())
        return (
            [each.rstrip(".,;:!?") for each in numbers],
            [each for each in words if each in _NUMERALS],
            sum(each in _NEGATIONS for each in (*words, *bigrams(self.text))),
            _OTHER_TIMES.intersection(words) | {"used to" in self.text},
            "?" in self.text,
        )

    @cached_property
    def stems(self) -> list[str]:
        """The stems of its content words, in order."""
        content = (each for each in self.words if each not in FILLERS)
        return ["like" if each in LIKING else stem(each, "english") for each in content]

    def contradicts(self, other: _Text) -> bool:
        """Whether they differ in a number, name, negation or tense, or in one part of a pattern."""
        if self._marks != other._marks:
            return True
        names = self.capitals | other.capitals
        own, theirs = (
            [y for x in z.words if (y := x.removesuffix("s")) in names] for z in (self, other)
        )
        if own != theirs:
            return True
        # "The key is in the box" and "The key is on the box", or "... in the car".
        left, right = self._without_common_ends(other), other._without_common_ends(self)
        if not (left and right) or LIKING.issuperset((*left, *right)):
            return False
        is_swap = len(left) == len(right) > 1 and left[1:-1] == right[1:-1]
        return is_swap or max(len(left), len(right)) <= 2 < len(self.words)

    def _without_common_ends(self, other: _Text) -> list[str]:
        words, start, end = self.words, 0, 0
        most = min(len(words), len(other.words))
        while start < most and words[start] == other.words[start]:
            start += 1
        while end < most - start and words[-1 - end] == other.words[-1 - end]:
            end += 1
        return words[start : len(words) - end]

    def rewords(self, other: _Text) -> bool:
        """See `is_rewording`."""
        if self.words == other.words:
            return self._marks == other._marks
        content = {*self.stems}
        return len(content) > 1 and content == {*other.stems} and not self.contradicts(other)

    def resembles(self, other: _Text, asked: set[str]) -> bool:
        """Whether they share half of what they add to the words of the question."""
        if any(name not in other.text.lower() for name in self.capitals):  # saves the stems
            return False
        own, theirs = {*self.stems} - asked, {*other.stems} - asked
        is_alike = 2 * len(own & theirs) >= max(min(len(own), len(theirs)), 1) or not (
            own and theirs
        )
        return is_alike and not self.contradicts(other)


_short_text: Final = text_cache(_Text)
_prefixes: Final = text_cache(traits.prefixes)


def is_rewording(one: str, other: str) -> bool:
    """Whether two texts say the same: they differ only in word order, endings and filler words."""
    if one == other or max(len(one), len(other)) > LONGEST_REWORDED:
        return one == other
    return _Text(one).rewords(_Text(other))


def folds(hits: Sequence[Ranked], question: Question, limit: int) -> tuple[dict[int, int], bool]:
    """For each hit that folds, the index of the better one that stands for it.

    Also returns whether hits beyond the given ones could take a place among the first `limit`.
    """
    memories = [each.memory for each in hits]
    prefixes = [
        _prefixes(each.content)
        if len(each.content) <= LONGEST_REWORDED
        else traits.prefixes(each.content)
        for each in memories
    ]

    def text(at: int) -> _Text:
        content = memories[at].content
        return _short_text(content) if len(content) <= LONGEST_REWORDED else _Text(content)

    into: dict[int, int] = {}
    alike: dict[frozenset[str], list[int]] = {}
    for at, each in enumerate(prefixes):
        alike.setdefault(each, []).append(at)
    for places in alike.values() if len(alike) < len(prefixes) else ():
        for better, at in combinations(places, 2):
            one, other = memories[better], memories[at]
            if (
                into.keys().isdisjoint((better, at))
                and _may_fold(one, other, question)
                and (one.content == other.content or text(better).rewords(text(at)))
            ):
                into[at] = better
    repeats: dict[int, int] = {}
    for better, others in _crowds(memories, prefixes, question) if len(hits) >= limit else ():
        if better in into:
            continue
        asked = {term for forms in question.words for term in forms}
        members = [
            at
            for at in others
            if into.get(at) == better
            or (
                text(better).resembles(text(at), asked)
                and _may_fold(memories[better], memories[at], question)
            )
        ]
        if 1 + len(members) >= CROWD:
            head = repeats.get(better, better)
            repeats |= {at: head for at in members if at not in into and at not in repeats}
    left = [at for at in range(len(hits)) if at not in into]
    yielding = [at for at in left[:limit] if at in repeats]
    for waiting in (at for at in left[limit:] if at not in repeats):
        if not yielding or hits[waiting].score < ROOM_SHARE * hits[repeats[yielding[-1]]].score:
            break
        at = yielding.pop()
        into[at] = repeats[at]
    into |= {at: repeats[at] for at in left[limit:] if at in repeats}
    return into, bool(yielding) or len(hits) - len(into) < min(limit, len(hits))


def _crowds(
    memories: Sequence[Resident], prefixes: Sequence[frozenset[str]], question: Question
) -> Iterator[tuple[int, list[int]]]:
    """Each memory that several later ones may repeat, with those; a cheap test."""
    asked = {forms[0][:3] for forms in question.words}
    counts = Counter(chain.from_iterable(prefixes))
    repeated = {each for each, count in counts.items() if count >= CROWD} - asked
    added = [
        (at, own := each - asked, len(own))
        for at, each in enumerate(prefixes)
        if not repeated.isdisjoint(each) or (each and each <= asked)
    ]
    for place, (at, own, size) in enumerate(added[: 1 - CROWD]):
        others = [
            other
            for other, theirs, length in added[place + 1 :]
            if not (size and length) or 5 * len(own & theirs) >= size + length
        ]
        if len(others) + 1 >= CROWD:
            digits = _DIGITS.findall(memories[at].content)
            others = [x for x in others if _DIGITS.findall(memories[x].content) == digits]
            if len(others) + 1 >= CROWD:
                yield at, others


def _has_same_metadata(one: Resident, other: Resident) -> bool:
    """Between two agents, the MCP client and the repository that each worked in do not count."""
    first, second = ((each.details or NO_DETAILS).metadata for each in (one, other))
    if first == second or one.agent_id == other.agent_id:
        return first == second
    ignored = dict.fromkeys(("host", REPOSITORY))
    return metadata_object(first) | ignored == metadata_object(second) | ignored


def _may_fold(one: Resident, other: Resident, question: Question) -> bool:
    """Whether equal texts of these memories would mean the same to the asker."""
    first, second = one.details or NO_DETAILS, other.details or NO_DETAILS
    if (
        ITEM in (first.source_type, second.source_type)  # each has its own key
        or first.who != second.who
        or first.user_id != second.user_id
        or first.scope_label != second.scope_label
        or not _has_same_metadata(one, other)
        or first.superseded != second.superseded
    ):
        return False
    if (is_ordered(one) or is_ordered(other)) and len(one.content.split(maxsplit=2)) < 3:
        return False  # what "Yes" means depends on the turn before it
    if abs(one.created_ms - other.created_ms) < DAY_MS // 2:
        return True
    is_about_time = question.periods or question.asks_when or _COUNTS.search(question.topic)
    if is_about_time and (is_ordered(one) or is_ordered(other) or not question.asks_when):
        return False
    return not _RELATIVE_TIME.search(one.content[:LONGEST_REWORDED])
