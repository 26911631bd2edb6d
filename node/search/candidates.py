"""The candidate stage of a recall: from the results of the searches to a pool to score.

The same steps run on the hot graph and on the cold index, so the hits do not depend on which
memories are resident.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import numpy as np

from node.memory.context import MemoryContext
from node.search.hits import RecallHit, scored_hit
from node.search.prepared_query import PreparedQuery
from node.search.ranking.context import CONTEXT, Floats, context_signals, is_ordered
from node.search.ranking.links import LINKED, names_to_follow
from node.search.ranking.recency import SAME_TEXT
from node.search.ranking.relevance import BEST_MATCHES, RARE, WordCoverage
from node.search.ranking.scoring import (
    Pool,
    Shortlist,
    best_and_dated,
    finish,
    in_period,
    is_spoken,
    note_weights,
    said_by,
    score,
    shortlist,
)
from node.search.sources.ram import InRam
from node.search.sources.source import Labels, Matches, Near, Source
from storage.filters import Filters
from storage.model import EPOCH, Resident
from storage.rows.memories import FoundRow

SEEDS: Final = 40
"""The best candidates whose neighbours become candidates, too."""
SEED_BONUS: Final = 0.3
"""Added to a candidate's own match for the right speaker, and again for the right period."""
MOST_COMPARED: Final = 4_000
"""The residents of a period or speaker are compared with the query only if there are at most this
many. Where there are more, the ordinary searches find enough of them."""
SPARE: Final = 4
"""Candidates beyond the wanted ones, since cosines from int8 codes are rounded."""


class Candidates:
    """The distinct memories that the searches of one recall found, in parallel columns.

    With a `limit`, notes for a plain question are cut to about so many before any record is read.
    """

    def __init__(
        self,
        context: MemoryContext,
        search: PreparedQuery,
        near: Near,
        matches: Matches,
        limit: int | None = None,
        source: Source | None = None,
    ) -> None:
        self._context, self._search, self._matches = context, search, matches
        self._source = source or InRam(context, search, matches)
        self._coverage = WordCoverage(search.question, matches.weights, matches.frequencies)
        self.question = search.question
        self.memories: list[Resident] = []
        self.labels: list[int] = near.labels.tolist()
        self._cosines: list[float] = near.cosines.tolist()
        self._exact = frozenset(() if near.is_rough else self.labels)
        """The labels of those whose cosines are no estimates."""
        self._has_context = self._is_narrowed = False
        self._chosen: tuple[Pool, Shortlist] | None = None
        matched = matches.labels.tolist()
        if matches.cosines is not None:
            others_by_label = dict(zip(matched, matches.cosines.tolist(), strict=True))
            for label in self.labels:
                others_by_label.pop(label, None)
            self.labels += others_by_label
            self._cosines += others_by_label.values()
        elif len(others := self._new(matches.labels)):
            self.labels += others.tolist()
            self._cosines += self._source.near_cosines(others).tolist()
        self._links: dict[int, float] = {}
        self._ranks = ranks = dict(zip(matched, matches.ranks.tolist(), strict=True))
        self._words = [ranks.get(label, 0.0) for label in self.labels]
        is_weighed_later = self.question.periods or (self.question.aside and self.question.names)
        self._weigh(list if is_weighed_later else self._held_by_matches)
        if limit is not None and self.question.is_plain and len(self.labels) > limit + SPARE:
            self._cut(limit + SPARE)
        records = self._source.records(np.array(self.labels, np.int64))
        if not all(records):  # some have left the graph since the search
            self._keep([at for at, each in enumerate(records) if each])
        self.memories = [*filter(None, records)]

    def _weigh(self, held: Callable[[], list[list[bool]]]) -> None:
        """Set the weight of the cosine for the word scores as they are now; see `balance`."""
        self._best_words = max(self._words, default=0.0)
        usual = self._context.settings.alpha if self._search.has_vector else 0.0
        self.alpha, self._scale = self._coverage.balance(usual, held)

    def _held_by_matches(self) -> list[list[bool]]:
        """Which words of the question the best results of the search by words have."""
        if not len(labels := self._matches.labels[:BEST_MATCHES]):
            return []
        starts = _starts(self._matches.words)
        return [*np.logical_or.reduceat(self._source.terms_held(labels), starts, axis=1).tolist()]

    def _held_by_best(self, by_word: Floats | None = None) -> list[list[bool]]:
        """The same for the candidates with the best word scores; `by_word` are `_word_scores`."""
        by_word = self._word_scores() if by_word is None else by_word
        best = np.argsort(np.negative(self._words), kind="stable")[:BEST_MATCHES]
        return [*(by_word[best] > 0).tolist()]

    def _cut(self, count: int) -> None:
        if self.question.words and self._source.any_ordered(np.array(self.labels, np.int64)):
            return
        cosines, words = self._columns()
        by_meaning, by_words = note_weights(self.alpha, self._context.settings.weights)
        best = (-by_meaning * cosines - by_words * words).argsort(kind="stable")[:count]
        self._keep(sorted(best.tolist()))

    def _keep(self, places: Sequence[int]) -> None:
        self.memories = self.memories and [self.memories[at] for at in places]
        self.labels = [self.labels[at] for at in places]
        self._cosines = [self._cosines[at] for at in places]
        self._words = [self._words[at] for at in places]

    def drop(self, labels: Collection[int]) -> None:
        """Remove these candidates."""
        self._keep([at for at, label in enumerate(self.labels) if label not in labels])

    def add_rows(self, rows: Iterable[FoundRow]) -> None:
        """Add what searches in PostgreSQL found."""
        context, weights = self._context, self._matches.weights
        places = {memory.id: at for at, memory in enumerate(self.memories)}
        for row in rows:
            at = places.setdefault(row.memory.id, len(self.memories))
            if at == len(self.memories):
                self.memories.append(Resident.of(row.memory, context.node.node_id))
                self.labels.append(0)
                self._cosines.append(row.cosine or 0.0)
                self._words.append(0.0)
            if not self._words[at]:
                self._words[at] = context.residency.words.score(row.memory.searched_text, weights)
        if not self._is_narrowed:
            self._weigh(self._held_by_best)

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
        question = self.question
        if not question.words:  # a search by vector alone
            return []
        if question.periods:
            self._add_periods()
            self.question = question.anchored(each.created_ms for each in self.memories)
            if self.question is not question:
                question = self.question
                self._add_periods()
        if question.is_plain and not any(map(is_ordered, self.memories)):
            return []
        is_said = said_by(self.memories, question)
        if question.speakers and np.count_nonzero(is_said) < limit:
            self._add_nearest(self._source.said_by(question.speakers))
            is_said = said_by(self.memories, question)
        if question.aside or question.periods:
            by_word = self._word_scores()
            self._words = by_word.sum(axis=1).tolist()
            self._weigh(partial(self._held_by_best, by_word))
        cosines, words = self._columns()
        first = self.alpha * cosines + (1 - self.alpha) * words
        fits = in_period(self.memories, question)
        first += SEED_BONUS * (is_said + fits)
        self._keep(best_and_dated(first, fits, max(SEEDS, limit)).tolist())
        turns = [at for at, each in enumerate(self.memories) if is_ordered(each)]
        seeds = [self.memories[at] for at in turns]
        self._has_context, self._is_narrowed = bool(seeds), True
        if seeds:
            around = self._new(self._source.around([self.labels[at] for at in turns], seeds))
            self._add(around[self._source.passing(around)])
        return seeds

    def follow_names(self) -> bool:
        """Add the memories that share rare names with the best one; returns whether there are any.

        Call it after `narrow`, once the records of the `finalists` are whole.
        """
        weight = self._context.settings.weights["link"]
        if self._search.all_matches or not (weight and self._best_words and self.memories):
            return False
        if not self.question.is_sentence:  # as `names_to_follow` would find
            return False
        if self._is_narrowed:  # and so in order
            at = 0
        else:
            by_words = (1 - self.alpha) / self._best_words
            pairs = zip(self._cosines, self._words, strict=True)
            scores = [self.alpha * cosine + by_words * words for cosine, words in pairs]
            at = scores.index(max(scores))
        best = self._source.whole(self.labels[at], self.memories[at])
        if not (names := names_to_follow(best, self._coverage.of(self._words[at]), self.question)):
            return False
        labels, scores_of = self._source.naming(names)
        is_other = labels != self.labels[at]
        if not is_other.any():
            return False
        labels, scores_of = labels[is_other][:LINKED], scores_of[is_other][:LINKED]
        shares = scores_of * (weight / scores_of.max())
        self._links = dict(zip(labels.tolist(), shares.tolist(), strict=True))
        known = len(self.labels)
        self._add(self._new(labels))
        self._words[known:] = [self._ranks.get(label, 0.0) for label in self.labels[known:]]
        self._chosen = None
        return True

    @property
    def needs_cosines(self) -> bool:
        """Whether `rank` asks for exact cosines; beside further signals, estimates are enough."""
        return not self._is_narrowed and self._search.has_vector

    def finalists(self, limit: int) -> list[int]:
        """The labels of those whose whole records `rank` needs, for this or a lower limit."""
        if not (self._is_narrowed and self.memories):
            return self.labels
        return [self.labels[at] for at in self._shortlist(limit)[1].places.tolist()]

    def rank(self, limit: int) -> list[RecallHit]:
        """The best `limit` candidates by descending score, after `narrow`."""
        if not self.memories:
            return []
        residency, question = self._context.residency, self.question
        memories = [*map(self._source.whole, self.labels, self.memories)]
        if self._is_narrowed:
            pool, chosen = self._shortlist(limit)
            scored = finish(memories, chosen, question, limit)
            pool = pool._replace(memories=memories)
        else:
            rough = [label for label in self.labels if label and label not in self._exact]
            if rough and self.needs_cosines:
                exact = self._source.cosines(rough)
                self._cosines = [*map(exact.get, self.labels, self._cosines)]
            pool = self._pool()._replace(memories=memories)
            scored = score(pool, question, self.alpha, limit, self._context.settings.weights)
        in_graph = isinstance(self._source, InRam)
        hits = []
        for each in scored:
            if not residency.was_removed(memory_id := memories[each.place].id):
                is_hot = (in_graph and self.labels[each.place]) or memory_id in residency.graph
                coverage = self._coverage.of(self._words[each.place])
                hits.append(scored_hit(pool, each, "hot" if is_hot else "cold", coverage))
        return hits

    def _shortlist(self, limit: int) -> tuple[Pool, Shortlist]:
        if self._chosen is None:
            pool, weights = self._pool(), self._context.settings.weights
            self._chosen = pool, shortlist(pool, self.question, self.alpha, limit, weights)
        return self._chosen

    def _new(self, labels: Labels) -> Labels:
        known = set(self.labels)
        return np.array([each for each in labels.tolist() if each not in known], np.int64)

    def _add(self, labels: Labels) -> None:
        if not len(labels):
            return
        cosines, records = self._source.near_cosines(labels), self._source.records(labels)
        if 0 in self.labels or not all(records):
            # Some have left the graph since the search, or entered it after their rows were read.
            rows = {x.id for x, label in zip(self.memories, self.labels, strict=True) if not label}
            new = [at for at, each in enumerate(records) if each and each.id not in rows]
            labels, cosines, records = labels[new], cosines[new], [records[at] for at in new]
        self.memories += filter(None, records)
        self.labels += labels.tolist()
        self._cosines += cosines.tolist()
        self._words += [0.0] * len(records)

    def _add_periods(self) -> None:
        for period in self.question.periods:
            self._add_nearest(self._source.created_in(period))

    def _add_nearest(self, labels: Labels) -> None:
        """Add those of these that may be hits and that are nearest the query."""
        if not 0 < len(labels) <= MOST_COMPARED:
            return
        labels = labels[np.argsort(-self._source.near_cosines(labels))]
        if not self._search.filters.has_other_filters:
            labels = labels[:SEEDS]
        self._add(self._new(labels[self._source.passing(labels)][:SEEDS]))

    def _columns(self) -> tuple[Floats, Floats]:
        """Cosines and word scores, both from 0 to 1."""
        cosines = np.maximum(np.array(self._cosines, np.float32), 0.0)
        words = np.array(self._words, np.float32)
        best = max(float(words.max(initial=0.0)), self._best_words)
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
        by_term = self._source.term_scores(np.array(self.labels, np.int64), self.memories)
        by_word: Floats = np.add.reduceat(by_term, _starts(matches.words), axis=1)
        if question.names:
            for column, forms in enumerate(matches.words):
                if forms[0] in question.names:
                    scores = by_word[:, column]
                    rows = scores.nonzero()[0].tolist()
                    scores[[at for at in rows if is_spoken(self.memories[at])]] = 0.0
        return by_word

    def _pool(self) -> Pool:
        links = None
        if self._links:
            links = np.array([self._links.get(label, 0.0) for label in self.labels], np.float32)
        if not self._has_context:
            return Pool(self.memories, *self._columns(), None, self._scale, links)
        by_word = self._word_scores()
        self._words = by_word.sum(axis=1).tolist()
        cosines, words = self._columns()
        matches, question = self._matches, self.question
        topic = matches.words[: len(matches.words) - question.aside]
        rarity = np.array(self._coverage.rarities, np.float32)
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
        return Pool(self.memories, cosines, words, context, self._scale, links, rows)


def _moment(milliseconds: int) -> datetime:
    """The bound of a period as a time; an open end is far in the past or future."""
    return EPOCH + timedelta(milliseconds=max(min(milliseconds, 2**47), -(2**45)))


def _starts(words: Sequence[tuple[str, ...]]) -> list[int]:
    """Where the terms of each word begin among all terms."""
    starts = [0]
    for forms in words[:-1]:
        starts.append(starts[-1] + len(forms))
    return starts
