"""The candidate stage of a recall: from the results of the searches to a pool to score."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

import numpy as np

from node.memory.context import MemoryContext
from node.memory.prepared_query import PreparedQuery
from node.memory.ranking import RecallHit, scored_hit
from node.memory.recall_query import has_words
from node.memory.resident_search import Labels, Matches, Near, passing
from node.ranking.context import CONTEXT, REACH, Floats, context_signals, is_ordered
from node.ranking.recency import SAME_TEXT
from node.ranking.scoring import Pool, best_and_dated, in_period, is_spoken, said_by, score
from storage.filters import Filters
from storage.hot.lookup import in_rows_of
from storage.model import EPOCH, MemoryId, Resident
from storage.rows.memories import FoundRow

SEEDS: Final = 40
"""The best candidates whose neighbours become candidates, too."""
SEED_BONUS: Final = 0.3
"""Added to a candidate's own match for the right speaker, and again for the right period."""
MOST_COMPARED: Final = 4_000
"""The residents of a period or speaker are compared with the query only if there are at most this
many. Where there are more, the ordinary searches find enough of them."""
RARE: Final = 5
"""A name or identifier in at most this many memories is worth the signal `exact`."""


class Candidates:
    """The distinct memories that the searches of one recall found, in parallel columns."""

    def __init__(
        self, context: MemoryContext, search: PreparedQuery, near: Near, matches: Matches
    ) -> None:
        self._context, self._search, self._matches = context, search, matches
        self._lookup = context.residency.graph.lookup
        self.alpha = context.settings.alpha if search.has_vector else 0.0
        self.memories: list[Resident] = []
        self._labels: list[int] = []
        """0 for a memory that was read from its row."""
        self._cosines: list[float] = []
        self._words: list[float] = []
        self._exact = 0
        """The leading candidates whose cosines are not estimates."""
        self._best_words: float | None = None
        self._add_residents(near.labels, near.cosines)
        self._exact = 0 if near.is_rough else len(self.memories)
        self._add_residents(self._new(matches.labels))
        ranks = dict(zip(matches.labels.tolist(), matches.ranks.tolist(), strict=True))
        self._words = [ranks.get(label, 0.0) for label in self._labels]
        self._has_context = False
        self.question = search.question

    def add_rows(self, rows: Iterable[FoundRow]) -> None:
        """Add what searches in PostgreSQL found."""
        context, weights = self._context, self._matches.weights
        places = {memory.id: at for at, memory in enumerate(self.memories)}
        for row in rows:
            at = places.setdefault(row.memory.id, len(self.memories))
            if at == len(self.memories):
                self.memories.append(Resident.of(row.memory, context.node.node_id))
                self._labels.append(0)
                self._cosines.append(row.cosine or 0.0)
                self._words.append(0.0)
            if self._matches.by_id is not None:
                self._words[at] = self._words[at] or row.words
            elif not self._words[at]:
                self._words[at] = context.residency.words.score(row.memory.searched_text, weights)

    def lacking(self, limit: int) -> list[Filters]:
        """Filters for what `narrow` adds of a period or speaker, which cold rows may hold, too."""
        question, filters = self.question, self._search.filters
        if not (question.words and self._search.has_vector):
            return []
        anchored = question.anchored(each.created_ms for each in self.memories)
        wanted = []
        for period in dict.fromkeys((*question.periods, *anchored.periods)):
            since, until = _moment(period.start_ms), _moment(period.end_ms)
            since, until = max(since, filters.since or since), min(until, filters.until or until)
            wanted.append(replace(filters, since=since, until=until))
        speakers = frozenset(question.speakers) & (filters.who or frozenset(question.speakers))
        if speakers and said_by(self.memories, question).sum() < limit:
            wanted.append(replace(filters, who=speakers))
        return wanted

    def narrow(self, limit: int) -> list[Resident]:
        """Keep the best candidates with their resident neighbours, if any is in a sequence.

        First adds what the named period or speaker holds. Returns the best that are in a sequence.
        """
        question, lookup = self.question, self._lookup
        if not question.words:  # a search by vector alone
            return []
        if question.periods:
            self._add_periods()
            self.question = question.anchored(each.created_ms for each in self.memories)
            if self.question is not question:
                question = self.question
                self._add_periods()
        if question.speakers and said_by(self.memories, question).sum() < limit:
            self._add_nearest(
                lookup.said_by(question.speakers, self._context.masks.of(self._search))
            )
        if question.is_plain and not any(map(is_ordered, self.memories)):
            return []
        if question.aside or question.periods:
            self._words = self._word_scores().sum(axis=1).tolist()
        cosines, words = self._columns()
        self._best_words = max(self._words, default=0.0)
        first = self.alpha * cosines + (1 - self.alpha) * words
        fits = in_period(self.memories, question)
        first += SEED_BONUS * (said_by(self.memories, question) + fits)
        kept = best_and_dated(first, fits, max(SEEDS, limit)).tolist()
        self.memories = [self.memories[at] for at in kept]
        self._labels = [self._labels[at] for at in kept]
        self._cosines = [self._cosines[at] for at in kept]
        self._words = [self._words[at] for at in kept]
        self._exact = len(kept)
        seeds = [each for each in self.memories if is_ordered(each)]
        self._has_context = bool(seeds)
        if seeds:
            around = self._new(lookup.around(seeds, REACH))
            self._add_residents(around[passing(self._context, self._search, around)])
        return seeds

    def rank(self, limit: int) -> list[RecallHit]:
        """The best `limit` candidates by descending score, after `narrow`."""
        if not self.memories:
            return []
        residency, question = self._context.residency, self.question
        weights = self._context.settings.weights
        pool = self._pool()
        scored = score(pool, question, self.alpha, limit, weights)
        if self._best_words is None and self._search.has_vector:
            labels = self._labels
            rough = {labels[at]: at for at, _, _ in scored if at >= self._exact and labels[at]}
            if rough:  # their cosines come from the int8 codes
                for label, cosine in self._lookup.cosines(list(rough), self._search.vector):
                    pool.cosines[rough[label]] = max(cosine, 0.0)
                scored = score(pool, question, self.alpha, limit, weights)
        return [
            scored_hit(pool, each, "hot" if self._is_hot(each.place, memory.id) else "cold")
            for each in scored
            if not residency.was_removed((memory := self.memories[each.place]).id)
        ]

    def _is_hot(self, at: int, memory_id: MemoryId) -> bool:
        return bool(self._labels[at]) or memory_id in self._context.residency.graph

    def _new(self, labels: Labels) -> Labels:
        known = set(self._labels)
        return np.array([each for each in labels.tolist() if each not in known], np.int64)

    def _add_residents(self, labels: Labels, cosines: Floats | None = None) -> None:
        if not len(labels):
            return
        if cosines is None:
            cosines = self._lookup.near_cosines(labels, self._search.vector)
        records = self._lookup.records(labels)
        added = labels.tolist(), cosines.tolist()
        if 0 in self._labels or not all(records):
            # Some have left the graph since the search, or entered it after their rows were read.
            known = {each.id for each in self.memories}
            new = [at for at, each in enumerate(records) if each and each.id not in known]
            records = [records[at] for at in new]
            added = labels[new].tolist(), cosines[new].tolist()
        self.memories += filter(None, records)
        self._labels += added[0]
        self._cosines += added[1]
        self._words += [0.0] * len(records)

    def _add_periods(self) -> None:
        mask = self._context.masks.of(self._search)
        for period in self.question.periods:
            self._add_nearest(self._lookup.created_between(*period, mask))

    def _add_nearest(self, labels: Labels) -> None:
        """Add those of these residents that the reader may see and that are nearest the query."""
        mask = self._context.masks.of(self._search)
        if (chosen := self._lookup.selected(self._search.filters, mask)) is not None:
            labels = labels[in_rows_of(chosen)(labels)]
        labels = labels[self._lookup.readable(labels, mask)]
        if not 0 < len(labels) <= MOST_COMPARED:
            return
        cosines = self._lookup.near_cosines(labels, self._search.vector)
        if not self._search.filters.has_other_filters:
            labels = labels[np.argsort(-cosines)[:SEEDS]]
        else:
            labels = labels[np.argsort(-cosines)]
        self._add_residents(self._new(labels[passing(self._context, self._search, labels)][:SEEDS]))

    def _columns(self) -> tuple[Floats, Floats]:
        """Cosines and word scores, both from 0 to 1."""
        cosines = np.maximum(np.array(self._cosines, np.float32), 0.0)
        words = np.array(self._words, np.float32)
        best = max(float(words.max(initial=0.0)), self._best_words or 0.0)
        # BM25 prefers shorter texts, so it may miss the one that equals the query.
        words[cosines >= SAME_TEXT] = best
        return cosines, words / best if best > 0 else words

    def _word_scores(self) -> Floats:
        """The BM25 score of each candidate for each word of the question, of shape (n, words).

        In what someone said, a name is mostly the listener's ("Thanks, Ann!") and does not count.
        """
        matches, question = self._matches, self.question
        if not matches.words:
            return np.zeros((len(self.memories), 0), np.float32)
        by_term = self._term_scores()
        by_word: Floats = np.add.reduceat(by_term, _starts(matches.words), axis=1)
        if question.names:
            is_name = [forms[0] in question.names for forms in matches.words]
            by_word[np.ix_([is_spoken(each) for each in self.memories], is_name)] = 0.0
        return by_word

    def _term_scores(self) -> Floats:
        matches = self._matches
        if matches.by_id is not None:
            return matches.by_id([each.id for each in self.memories])
        residency, labels = self._context.residency, np.array(self._labels, np.int64)
        by_term = matches.by_term.of(labels)
        unindexed = (
            np.flatnonzero(labels == 0).tolist()
            if has_words(self._context, self._search)
            else range(len(labels))
        )
        if unindexed:
            terms = [term for forms in matches.words for term in forms]
            for at in unindexed:
                found = residency.words.term_scores(self.memories[at].content, matches.weights)
                by_term[at] = [found.get(term, 0.0) for term in terms]
        return by_term

    def _pool(self) -> Pool:
        if not self._has_context:
            return Pool(self.memories, *self._columns())
        by_word = self._word_scores()
        self._words = by_word.sum(axis=1).tolist()
        cosines, words = self._columns()
        matches, question = self._matches, self.question
        topic = matches.words[: len(matches.words) - question.aside]
        weight_of = matches.weights.get
        rarity = np.array([max(weight_of(x, 0.0) for x in forms) for forms in topic], np.float32)
        rarity /= rarity.sum() or np.float32(1)
        shares = np.where(by_word[:, : len(topic)] > 0, rarity, np.float32(0))
        is_key = [0 < rows <= RARE for rows in matches.frequencies[: len(topic)]]
        if len(topic) > 1 and any(is_key):
            marked = question.marked()
            is_key = [key and forms[0] in marked for key, forms in zip(is_key, topic, strict=True)]
        turns = [at for at, each in enumerate(self.memories) if is_ordered(each)]
        own = self.alpha * cosines + (1 - self.alpha) * words
        context = np.zeros((len(cosines), len(CONTEXT)), np.float32)
        rows = slice(None) if len(turns) == len(cosines) else turns
        context[rows] = context_signals(
            [self.memories[at] for at in turns],
            cosines[rows],
            own[rows],
            shares[rows],
            np.array(is_key, np.bool_),
            self.alpha,
        )
        return Pool(self.memories, cosines, words, context)


def _moment(milliseconds: int) -> datetime:
    """The bound of a period as a time; an open end is far in the past or future."""
    return EPOCH + timedelta(milliseconds=max(min(milliseconds, 2**47), -(2**45)))


def _starts(words: Sequence[tuple[str, ...]]) -> list[int]:
    """Where the terms of each word begin among all terms."""
    starts = [0]
    for forms in words[:-1]:
        starts.append(starts[-1] + len(forms))
    return starts
