"""Puts the statement that was true at the time in question before others about the same thing.

Whether two texts are about the same thing is a guess from their words, so it changes only their
order. Both stay in the answer.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from node.search.ranking.hits import Ranked as Ranked
from node.search.ranking.periods import dates_from_period, refers_to_period
from node.search.ranking.question import Question, Wanted, has_phrase
from node.search.ranking.updates import COMPARED, has_subject, update_of
from storage.model import NO_DETAILS
from storage.words.dates import has_time_word, words_of
from storage.words.languages import phrase_set
from storage.words.terms import has_unspaced, main_stems, text_cache, text_terms

DATED: Final = 32
"""How far down the list hits from the named period and changes of a known subject count."""
LONGEST_QUESTION: Final = 7
LONGEST_KEYWORDS: Final = 3
"""A query with more content words than these spells out the text that it wants."""
ANCHORS: Final = 2
"""The best hits that a later one can overtake."""
STATEMENT: Final = 200
"""Characters above which a text says too much to be outdated as a whole."""
LEAST_SHARE: Final = 0.5
"""A rival has at least this share of the score and word score of the hit that it overtakes."""
VALUE_WORDS: Final = 3
"""The most content words in which two versions differ, unless one reports a change."""
SAME_TEXT: Final = 0.9999
"""Cosine from which a text is taken to equal the query."""
STEP: Final = 0.001
CORRECTION: Final = 0.1
"""The least score of a possible correction of a good hit; the default of `search.min_score`."""
_LONG_NAME: Final = re.compile(r"(?: [a-z]{2,3}-?| [A-ZÀ-Þ]\S*|(?<=-)\S+)+")


def depth(question: Question, limit: int) -> int:
    """How many of a whole ranked list `by_time` needs for an answer of `limit`."""
    return max(limit, DATED) if question.periods else ranked_depth(question, limit)


def ranked_depth(question: Question, limit: int) -> int:
    """The same for a compiled search, which adds hits from the named period by itself."""
    return max(limit, DATED if has_subject(question) else COMPARED)


def by_time(hits: Sequence[Ranked], question: Question, floor: float) -> dict[int, float]:
    """The higher score of each hit that moves up, by index; `hits` are by descending score.

    `floor` is the model's relevance floor.
    """
    if len(hits) < 2 or len(question.words) == question.aside or hits[0].cosine >= SAME_TEXT:
        return {}
    raised = _of_one_pattern(hits, question)
    first = max(raised, key=raised.__getitem__, default=0)
    if raised.get(first, 0.0) <= hits[0].score:
        first = 0
    update = update_of(hits[:DATED], question, floor)
    if update is not None and hits[update].memory.stated_ms >= hits[first].memory.stated_ms:
        raised[update] = hits[0].score + min(2 * STEP, 1 - hits[0].score)
        if has_subject(question):
            raised[update] = max(raised[update], CORRECTION)
    return raised


def _of_one_pattern(hits: Sequence[Ranked], question: Question) -> dict[int, float]:
    """`by_time` among short statements that share most of their words."""
    asked = len(question.words) - question.aside
    most = LONGEST_QUESTION if question.is_sentence else LONGEST_KEYWORDS
    if asked > most and not has_unspaced(question.text):
        return {}
    places = [*range(min(len(hits), COMPARED))]
    if question.periods:
        later = range(COMPARED, len(hits))
        places += [at for at in later if dates_from_period(hits[at].memory, question)][:ANCHORS]
    comparison = _Comparison(hits, question)
    raised: dict[int, float] = {}
    seen: set[int] = set()
    for anchor in range(ANCHORS):
        if anchor in seen or len(hits[anchor].memory.content) > STATEMENT:
            continue
        rivals = [
            at
            for at in places[anchor + 1 :]
            if at not in seen and comparison.are_rivals(anchor, at)
        ]
        if rivals:
            seen.update(rivals)
            first = comparison.preferred([anchor, *rivals])
            room = (hits[anchor - 1].score if anchor else 1.0) - hits[anchor].score
            if first != anchor:
                raised[first] = hits[anchor].score + min(STEP, room / 2)
    if hits[0].score >= CORRECTION:
        for at in places[1:]:
            if hits[at].score < CORRECTION and at not in raised and comparison.may_correct(at):
                raised[at] = CORRECTION
    return raised


def _differ_in_last_name(one: str, other: str) -> bool:
    """Whether two texts are equal up to the names with which they end, however long those are."""
    words = one.split(), other.split()
    same = next((at for at, (x, y) in enumerate(zip(*words, strict=False)) if x != y), 0)
    return same > 2 and all(_LONG_NAME.fullmatch(f" {' '.join(each[same:])}") for each in words)


@text_cache
def _stems_of(statement: str) -> frozenset[str]:
    return frozenset(main_stems(statement, STATEMENT))


@text_cache
def _has_phrase(statement: str, alternatives: str) -> bool:
    return has_phrase(alternatives, f" {' '.join(words_of(statement))} ")


class _Comparison:
    """Compares the best hits of one question."""

    def __init__(self, hits: Sequence[Ranked], question: Question) -> None:
        self._hits, self._question = hits, question
        self._known_answers: dict[int, set[int]] = {}
        self._known_subjects: dict[int, str | None] = {}

    def _answers(self, at: int) -> set[int]:
        """The words of the question that a hit has."""
        if at not in self._known_answers:
            lacks = text_terms(self._hits[at].memory.content).weights.keys().isdisjoint
            words = self._question.words[: len(self._question.words) - self._question.aside]
            found = {n for n, forms in enumerate(words) if not lacks(forms)}
            self._known_answers[at] = found
        return self._known_answers[at]

    def _stems(self, at: int) -> frozenset[str]:
        return _stems_of(self._hits[at].memory.content)

    def _has(self, at: int, alternatives: str) -> bool:
        return _has_phrase(self._hits[at].memory.content, alternatives)

    def _is_dated(self, at: int) -> bool:
        """Whether a hit belongs to the period that the question names."""
        memory = self._hits[at].memory
        return dates_from_period(memory, self._question) or refers_to_period(memory, self._question)

    def are_rivals(self, anchor: int, at: int) -> bool:
        """Whether a hit is as good an answer as a better one, but from another time."""
        question, better, other = self._question, self._hits[anchor], self._hits[at]
        one, two = better.memory, other.memory
        is_latest = question.wanted is Wanted.LATEST and not question.periods
        if (
            len(two.content) > STATEMENT
            or (newer_by := two.stated_ms - one.stated_ms) == 0
            or (is_latest and newer_by < 0)
            or (one.details or NO_DETAILS).who != (two.details or NO_DETAILS).who
            or two.content.endswith("?")
        ):
            return False
        is_weaker = other.score < LEAST_SHARE * better.score or (
            other.words < LEAST_SHARE * better.words and not question.periods
        )
        if is_weaker or not self._answers(anchor) or self._answers(anchor) - self._answers(at):
            return is_latest and self._revokes(anchor, at)
        if question.periods and self._is_dated(at):
            return True
        if question.asks_when and has_time_word(one.content, question.language) > has_time_word(
            two.content, question.language
        ):
            return False
        older, newer = (anchor, at) if one.stated_ms < two.stated_ms else (at, anchor)
        shared = len(self._stems(anchor) & self._stems(at))
        old, new = len(self._stems(older)), len(self._stems(newer))
        if self._has(newer, question.language.changes):  # it may say more, and repeat less
            return 5 * shared >= new and (2 * shared >= old or (shared > 1 and 3 * shared >= old))
        if 2 * shared >= old and max(old, new) - shared <= VALUE_WORDS:
            return True
        return _differ_in_last_name(one.content, two.content)

    def _subject(self, at: int) -> str | None:
        """The first word that is not an article."""
        if at not in self._known_subjects:
            articles = phrase_set(self._question.language.articles)
            words = words_of(self._hits[at].memory.content[:40])
            self._known_subjects[at] = next((x for x in words if x not in articles), None)
        return self._known_subjects[at]

    def _revokes(self, older: int, newer: int) -> bool:
        """Whether a hit reports a change of another's subject and names its value, as "Raj left
        Initech for Hooli" does for "Raj works at Initech". It may lack the verb of the question."""
        question = self._question
        if not (self._hits[newer].words and self._has(newer, question.language.changes)):
            return False
        if self._subject(older) != self._subject(newer):
            return False
        asked = {term for forms in question.words for term in forms}
        missing = self._answers(older) - self._answers(newer)
        return (
            len(missing) <= 1
            and question.marked().isdisjoint(question.words[at][0] for at in missing)
            and bool(self._stems(older) & self._stems(newer) - asked)
        )

    def preferred(self, rivals: Sequence[int]) -> int:
        """The one that the question asks for; `rivals` are by descending score."""
        question = self._question
        by_age = sorted(rivals, key=lambda at: (self._hits[at].memory.stated_ms, -at))
        if question.periods:
            if dated := [at for at in rivals if self._is_dated(at)]:
                return dated[0]
            end = max(period.end_ms for period in question.periods)
            standing = [at for at in by_age if self._hits[at].memory.stated_ms < end]
            return standing[-1] if standing else rivals[0]
        return by_age[{Wanted.LATEST: -1, Wanted.EARLIER: -2, Wanted.EARLIEST: 0}[question.wanted]]

    def may_correct(self, at: int) -> bool:
        """Whether a weak hit may be news about the best one, as "I moved to Oslo" is about "I live
        in Lisbon": it is newer, reports a change, and has the same subject or a similar meaning."""
        best, hit, language = self._hits[0], self._hits[at], self._question.language
        if (
            hit.memory.stated_ms <= best.memory.stated_ms
            or max(len(hit.memory.content), len(best.memory.content)) > STATEMENT
            or hit.cosine <= 0
        ):
            return False
        is_alike = hit.cosine >= best.cosine / 3
        has_subject = self._subject(0) == self._subject(at) or bool(
            self._stems(0) & self._stems(at)
        )
        return is_alike + has_subject + self._has(at, language.changes) >= 2
