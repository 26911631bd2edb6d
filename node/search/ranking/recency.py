"""Puts the statement that was true at the time in question before others about the same thing.

Whether two texts are about the same thing is a guess from their words, so it changes only their
order. Both stay in the answer.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from node.search.ranking.hits import Ranked
from node.search.ranking.periods import dates_from_period, refers_to_period
from node.search.ranking.updates import COMPARED, LEAST_SHARE, has_subject, update_of
from storage.model import NO_DETAILS
from storage.text.compare.updates import has_same_pattern
from storage.text.dates import has_time_word
from storage.text.question import Question, Wanted
from storage.text.statement import SHORT, parse
from storage.text.terms import has_unspaced, text_terms

DATED: Final = 32
"""How far down the list hits from the named period and changes of a known subject count."""
LONGEST_QUESTION: Final = 7
LONGEST_KEYWORDS: Final = 3
"""A query with more content words than these spells out the text that it wants."""
ANCHORS: Final = 2
"""The best hits that a later one can overtake."""
SAME_TEXT: Final = 0.9999
"""Cosine from which a text is taken to equal the query."""
STEP: Final = 0.001
CORRECTION: Final = 0.1
"""The least score of a possible correction of a good hit; the default of `search.min_score`."""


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
    asked = len(question.topic_words)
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
        if anchor in seen or len(hits[anchor].memory.content) > SHORT:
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


class _Comparison:
    """Compares the best hits of one question."""

    def __init__(self, hits: Sequence[Ranked], question: Question) -> None:
        self._hits = hits
        self._question = question
        self._asked = question.topic_words
        self._known_answers: dict[int, set[int]] = {}

    def _answers(self, at: int) -> set[int]:
        """The words of the question that a hit has."""
        if at not in self._known_answers:
            lacks = text_terms(self._hits[at].memory.content).weights.keys().isdisjoint
            found = {n for n, forms in enumerate(self._asked) if not lacks(forms)}
            self._known_answers[at] = found
        return self._known_answers[at]

    def _is_dated(self, at: int) -> bool:
        """Whether a hit belongs to the period that the question names."""
        memory = self._hits[at].memory
        return dates_from_period(memory, self._question) or refers_to_period(memory, self._question)

    def are_rivals(self, anchor: int, at: int) -> bool:
        """Whether a hit is as good an answer as a better one, but from another time."""
        question = self._question
        better = self._hits[anchor]
        other = self._hits[at]
        one = better.memory
        two = other.memory
        is_latest = question.wanted is Wanted.LATEST and not question.periods
        if (
            len(two.content) > SHORT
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
        older, newer = (one, two) if newer_by > 0 else (two, one)
        return has_same_pattern(parse(newer.content), parse(older.content), question.language)

    def _revokes(self, older: int, newer: int) -> bool:
        """Whether a hit reports a change of another's subject and names its value, as "Raj left
        Initech for Hooli" does for "Raj works at Initech". It may lack the verb of the question."""
        question = self._question
        language = self._question.language
        if not self._hits[newer].words:
            return False
        old = parse(self._hits[older].memory.content)
        new = parse(self._hits[newer].memory.content)
        if not new.has(language.changes) or old.subject(language) != new.subject(language):
            return False
        missing = self._answers(older) - self._answers(newer)
        return (
            len(missing) <= 1
            and question.marked().isdisjoint(question.words[at][0] for at in missing)
            and bool(old.stems & new.stems - question.terms)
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
        best = self._hits[0]
        hit = self._hits[at]
        language = self._question.language
        if (
            hit.memory.stated_ms <= best.memory.stated_ms
            or max(len(hit.memory.content), len(best.memory.content)) > SHORT
            or hit.cosine <= 0
        ):
            return False
        is_alike = hit.cosine >= best.cosine / 3
        old = parse(best.memory.content)
        new = parse(hit.memory.content)
        is_related = old.subject(language) == new.subject(language) or bool(old.stems & new.stems)
        return is_alike + is_related + new.has(language.changes) >= 2
