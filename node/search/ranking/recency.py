"""Puts the statement that was true at the time in question before others about the same thing.

Whether two texts are about the same thing is a guess from their words, so it changes only their
order. Both stay in the answer.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from node.search.ranking.hits import Ranked
from node.search.ranking.periods import dates_from_period, refers_to_period
from node.search.ranking.updates import COMPARED_HITS, MIN_OVERTAKING_SHARE, has_subject, update_of
from storage.model import NO_DETAILS
from storage.text.compare.updates import has_same_pattern
from storage.text.dates import has_time_word
from storage.text.question import Question, Wanted
from storage.text.statement import SHORT_CHARS, parse
from storage.text.terms import has_unspaced, text_terms

DATED_HITS: Final = 32
"""How far down the list hits from the named period and changes of a known subject count."""
MAX_QUESTION_WORDS: Final = 7
MAX_KEYWORDS: Final = 3
"""A query with more content words than these spells out the text that it wants."""
ANCHOR_HITS: Final = 2
"""Only this many of the best hits, the anchors, can be overtaken by a hit from another time."""
SAME_TEXT_COSINE: Final = 0.9999
"""Cosine from which a text is taken to equal the query."""
SCORE_STEP: Final = 0.001
"""The margin by which a hit is moved before or behind another."""
MIN_CORRECTION_SCORE: Final = 0.1
"""The least score of a possible correction of a good hit; the default of `search.min_score`."""


def depth(question: Question, limit: int) -> int:
    """How many hits of a complete ranking `raised_scores` needs for an answer of `limit` hits."""
    return max(limit, DATED_HITS) if question.periods else ranked_depth(question, limit)


def ranked_depth(question: Question, limit: int) -> int:
    """How many hits to ask of the kernel, which adds those of the named period by itself."""
    return max(limit, DATED_HITS if has_subject(question) else COMPARED_HITS)


def raised_scores(hits: Sequence[Ranked], question: Question, floor: float) -> dict[int, float]:
    """The higher score of each hit that moves up, by index; `hits` are by descending score.

    `floor` is the model's relevance floor.
    """
    has_topic = len(question.words) != question.aside
    if len(hits) < 2 or not has_topic or hits[0].cosine >= SAME_TEXT_COSINE:
        return {}
    raised = _raised_among_rivals(hits, question)
    first = max(raised, key=raised.__getitem__, default=0)
    if raised.get(first, 0.0) <= hits[0].score:
        first = 0
    # An update in other words goes to the very top, unless the hit that is there now is newer.
    update = update_of(hits[:DATED_HITS], question, floor)
    if update is not None and hits[update].memory.stated_ms >= hits[first].memory.stated_ms:
        raised[update] = hits[0].score + min(2 * SCORE_STEP, 1 - hits[0].score)
        if has_subject(question):
            raised[update] = max(raised[update], MIN_CORRECTION_SCORE)
    return raised


def _raised_among_rivals(hits: Sequence[Ranked], question: Question) -> dict[int, float]:
    """Raise the wanted one of several short statements that share most of their words.

    "Ann lives in Rome" and "Ann lives in Oslo" are such rivals for "Where does Ann live?".
    """
    word_count = len(question.topic_words)
    max_words = MAX_QUESTION_WORDS if question.is_sentence else MAX_KEYWORDS
    if word_count > max_words and not has_unspaced(question.text):
        return {}
    places = list(range(min(len(hits), COMPARED_HITS)))
    if question.periods:
        later = range(COMPARED_HITS, len(hits))
        in_period = [at for at in later if dates_from_period(hits[at].memory, question)]
        places += in_period[:ANCHOR_HITS]
    comparison = _Comparison(hits, question)
    raised: dict[int, float] = {}
    seen: set[int] = set()
    for anchor in range(ANCHOR_HITS):
        if anchor in seen or len(hits[anchor].memory.content) > SHORT_CHARS:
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
                raised[first] = hits[anchor].score + min(SCORE_STEP, room / 2)

    # A possible correction of a good hit must not be dropped for its low score.
    if hits[0].score >= MIN_CORRECTION_SCORE:
        for at in places[1:]:
            if (
                hits[at].score < MIN_CORRECTION_SCORE
                and at not in raised
                and comparison.may_correct(at)
            ):
                raised[at] = MIN_CORRECTION_SCORE
    return raised


class _Comparison:
    """Compares the best hits of one question."""

    def __init__(self, hits: Sequence[Ranked], question: Question) -> None:
        self._hits = hits
        self._question = question
        self._asked = question.topic_words
        self._matched_words_by_hit: dict[int, set[int]] = {}

    def _matched_words(self, at: int) -> set[int]:
        """The words of the question that a hit has."""
        if at not in self._matched_words_by_hit:
            terms = text_terms(self._hits[at].memory.content).weights.keys()
            found = {word for word, forms in enumerate(self._asked) if not terms.isdisjoint(forms)}
            self._matched_words_by_hit[at] = found
        return self._matched_words_by_hit[at]

    def _is_in_period(self, at: int) -> bool:
        """Whether a hit belongs to the period that the question names."""
        memory = self._hits[at].memory
        return dates_from_period(memory, self._question) or refers_to_period(memory, self._question)

    def are_rivals(self, anchor: int, at: int) -> bool:
        """Whether a hit is as good an answer as a better one, but from another time."""
        question = self._question
        better = self._hits[anchor]
        other = self._hits[at]
        better_memory = better.memory
        other_memory = other.memory
        is_latest = question.wanted is Wanted.LATEST and not question.periods
        if len(other_memory.content) > SHORT_CHARS:
            return False
        newer_by_ms = other_memory.stated_ms - better_memory.stated_ms
        if (
            newer_by_ms == 0
            or (is_latest and newer_by_ms < 0)
            or (better_memory.details or NO_DETAILS).who != (other_memory.details or NO_DETAILS).who
            or other_memory.content.endswith("?")
        ):
            return False
        is_weaker = other.score < MIN_OVERTAKING_SHARE * better.score or (
            other.words < MIN_OVERTAKING_SHARE * better.words and not question.periods
        )
        if (
            is_weaker
            or not self._matched_words(anchor)
            or self._matched_words(anchor) - self._matched_words(at)
        ):
            return is_latest and self._revokes(anchor, at)
        if question.periods and self._is_in_period(at):
            return True
        if (
            question.asks_when
            and has_time_word(better_memory.content, question.language)
            and not has_time_word(other_memory.content, question.language)
        ):
            return False
        older, newer = (
            (better_memory, other_memory) if newer_by_ms > 0 else (other_memory, better_memory)
        )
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
        missing = self._matched_words(older) - self._matched_words(newer)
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
            if dated := [at for at in rivals if self._is_in_period(at)]:
                return dated[0]
            end = max(period.end_ms for period in question.periods)
            standing = [at for at in by_age if self._hits[at].memory.stated_ms < end]
            return standing[-1] if standing else rivals[0]
        if question.wanted is Wanted.EARLIEST:
            return by_age[0]
        if question.wanted is Wanted.EARLIER:
            return by_age[-2]
        return by_age[-1]

    def may_correct(self, at: int) -> bool:
        """Whether a weak hit may update the best one, as "I moved to Oslo" does "I live in Lisbon".

        It must be newer, and show two of three signs: a similar cosine, a shared subject or word,
        and a word that reports a change.
        """
        best = self._hits[0]
        hit = self._hits[at]
        language = self._question.language
        if (
            hit.memory.stated_ms <= best.memory.stated_ms
            or max(len(hit.memory.content), len(best.memory.content)) > SHORT_CHARS
            or hit.cosine <= 0
        ):
            return False
        is_alike = hit.cosine >= best.cosine / 3
        old = parse(best.memory.content)
        new = parse(hit.memory.content)
        is_related = old.subject(language) == new.subject(language) or bool(old.stems & new.stems)
        return is_alike + is_related + new.has(language.changes) >= 2
