"""The cold index, or its extract of the cold memories, as a source of candidates.

The index knows when a memory was said, by whom and where in its sequence, so candidates are ranked
as outlines without their text. Each record is checked again before it becomes a hit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from node.memory.context import MemoryContext
from node.search.hits import best_matches, word_pool
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import now_ms
from node.search.ranking.context import REACH
from node.search.ranking.dates import Period
from node.search.ranking.links import LINKED, LINKING
from node.search.ranking.question import Words
from node.search.sources.ram import IN_SEQUENCES
from node.search.sources.source import Labels, Matches, Near, Scores
from storage.cold.entries import speaker_label
from storage.cold.search import Searcher, Selection, Terms
from storage.cold.segment import Segment
from storage.filters import Filters
from storage.hot.reports import HotHit
from storage.hot.timeline import sequence_label
from storage.model import Details, MemoryId, MemoryKind, Resident, Visibility
from storage.rows import cold_rows
from storage.words.word_index import Counts, word_frequencies

SPEAKERS: Final = 8
"""The most frequent speakers among the candidates, whose names are looked up."""
_SOMEONE: Final = " "
"""In an outline, a speaker whom the question does not name."""


class InIndex:
    """The `Source` of candidates in the cold index, with the records that were read for them.

    With an `extract`, only the cold memories are searched, and the caller searches the residents.
    """

    def __init__(
        self,
        context: MemoryContext,
        search: PreparedQuery,
        extract: Sequence[Segment] | None = None,
    ) -> None:
        self._context, self._search = context, search
        self.is_extract = extract is not None
        self._segments = context.cold.index.readable() if extract is None else extract
        self._searcher = self._searcher_for(search.filters)
        self._weighing = self._searcher
        """The searcher for the weights of words: filters choose among matches, but change none."""
        if search.filters.has_other_filters:
            self._weighing = self._searcher_for(Filters(agents=search.filters.agents))
        self._counted: dict[Words, Terms] = {}
        self._terms: Terms | None = None
        self._whole: dict[int, Resident] = {}
        self._cosines: dict[int, float] = {}
        self.rejected: set[int] = set()
        """Those that were read and may not be hits."""

    @property
    def is_empty(self) -> bool:
        """Whether the viewer sees none of the memories."""
        return not self._weighing.visible

    def nearest(self, count: int, least: float = -np.inf) -> Near:
        """The `count` nearest with a cosine of at least `least`."""
        if not self._search.has_vector:
            return Near()
        return Near(*self._searcher.nearest(self._search.vector, count, least), is_rough=True)

    def counts(self, words: Words) -> Counts:
        """How many of the memories have these words; call it before a search with given weights."""
        terms = self._counted[words] = self._weighing.terms(words, weighs=False)
        has_own = self._weighing.has_users_rows
        mean_words = self._context.cold.index.mean_words() if has_own else 0.0
        return Counts(terms.frequencies, self._weighing.visible, mean_words)

    def matches_beside(self, residents: Matches, count: int) -> Matches:
        """The matches that can compete with the `count` best of the residents, by their weights."""
        if not (words := self._search.question.words):
            return Matches()
        terms = self._terms = self._weighed(words, residents.weights)
        pool = count * word_pool(self._weighing.visible)
        return Matches(*self._searcher.matches(terms, pool, residents.least))

    def _weighed(self, words: Words, weights: Mapping[str, float]) -> Terms:
        terms = self._counted[words]
        given = np.array([weights.get(each, 0.0) for each in terms.names], np.float32)
        return Terms(terms.names, terms.frequencies, given, terms.keys, terms.key_of)

    def matches(self, count: int) -> Matches:
        """About `count` best by words, chosen as by `search_words_blocking`."""
        words = self._search.question.words
        if not words:
            return Matches()
        terms = self._terms = self._weighing.terms(words)
        labels, ranks = self._searcher.matches(terms, count * word_pool(self._weighing.visible))
        if len(labels) > count:
            most = count * (IN_SEQUENCES if self.any_ordered(labels[:1]) else 1)
            alpha = self._context.settings.alpha
            best = best_matches(self.near_cosines(labels), ranks, alpha, most)
            labels, ranks = labels[best], ranks[best]
        weights = dict(zip(terms.names, terms.weights.tolist(), strict=True))
        weights = {term: weight for term, weight in weights.items() if weight > 0}
        frequencies = word_frequencies(words, terms.frequencies)
        return Matches(labels, ranks, weights, words, frequencies=frequencies)

    async def read(self, labels: Iterable[int], *, scored: bool) -> None:
        """Read and check the records of those in the index; `scored` adds exact cosines."""
        known = self._cosines if scored else self._whole
        if not (unread := {each for each in labels if each < 0} - known.keys() - self.rejected):
            return
        new = np.array([*unread], np.int64)
        context, search = self._context, self._search
        lookup = context.residency.graph.lookup
        by_id = dict(zip(self._searcher.ids(new), new.tolist(), strict=True))
        hot = np.array([*filter(None, lookup.labels(by_id))], np.int64)
        exact = dict(lookup.cosines(hot.tolist(), search.vector)) if scored and len(hot) else {}
        found: dict[MemoryId, tuple[Resident, float | None]] = {
            record.id: (record, exact.get(label))
            for label, record in zip(hot.tolist(), lookup.records(hot), strict=True)
            if record is not None
        }
        if cold := [each for each in by_id if each not in found]:
            rows = await context.db.read_committed(
                cold_rows.records,
                cold,
                context.node.node_id,
                search.vector,
                context.embedder.model_id,
                scored=scored,
            )
            found.update((row[0].id, row) for row in rows)
        accept, passed = ResidentFilter(search, now_ms(context)), set()
        for memory_id, (record, cosine) in found.items():
            if accept(record) and not context.residency.was_removed(memory_id):
                passed.add(label := by_id[memory_id])
                self._whole[label] = record
                if scored:
                    self._cosines[label] = max(min(cosine or 0.0, 1.0), -1.0)
        self.rejected.update({*new.tolist()} - passed)

    def hits(self, labels: Labels) -> list[HotHit]:
        """The hits among these, which were read with their cosines."""
        passed = labels[self.passing(labels)].tolist()
        return [HotHit(self._whole[each], self._cosines[each]) for each in passed]

    def reject_copies(self, residents: Collection[int]) -> None:
        """Reject what was read and is among these labels of the graph, since it was just loaded."""
        if self._whole:
            own = self._context.residency.graph.lookup.labels([x.id for x in self._whole.values()])
            pairs = zip(self._whole, own, strict=True)
            self.rejected.update(label for label, other in pairs if other in residents)

    def one_of_each_speaker(
        self, labels: Labels, preferred: Collection[int], known: Iterable[Resident] = ()
    ) -> list[int]:
        """A memory of each of the most frequent speakers among these, except those of `known`."""
        if not (len(labels) and self._searcher.may_have("speakers")):
            return []
        (speakers,) = self._searcher.columns(labels, "speakers")
        if not speakers.any():
            return []
        for who in {x.details.who for x in known if x.id and x.details and x.details.who}:
            speakers[speakers == speaker_label(who)] = 0
        pairs = [*zip(speakers.tolist(), labels.tolist(), strict=True)]
        chosen = dict(pairs) | {who: label for who, label in pairs if label in preferred}
        counts = Counter(filter(None, speakers.tolist()))
        return [chosen[who] for who, _ in counts.most_common(SPEAKERS)]

    @property
    def speakers(self) -> set[str]:
        """The speakers of the records that were read."""
        return {x.details.who for x in self._whole.values() if x.details and x.details.who}

    @property
    def read_count(self) -> int:
        """How many records were read and passed."""
        return len(self._whole)

    def records(self, labels: Labels) -> Sequence[Resident | None]:
        names: dict[int, str | None] = {speaker_label(x): x for x in self._search.question.speakers}
        names[0] = None
        columns = ("created", "speakers", "sequences", "positions", "asks")
        values = (each.tolist() for each in self._searcher.columns(labels, *columns))
        name_of = self._context.residency.graph.lookup.sequence_name
        outlines = []
        for created_ms, speaker, sequence, position, asks in zip(*values, strict=True):
            # Beside residents, an outline must name its sequence as they do.
            agent_id, user_id, name = (self.is_extract and name_of(sequence)) or (
                b"",
                None,
                hex(sequence),
            )
            details = Details(
                sequence=name if sequence else None,
                position=position if sequence else None,
                who=names.get(speaker, _SOMEONE),
                user_id=user_id,
            )
            kind, visibility, text = MemoryKind.CELL, Visibility.PRIVATE, "?" if asks else ""
            outlines.append(
                Resident(b"", kind, agent_id, None, visibility, text, created_ms, details=details)
            )
        return outlines

    def whole(self, label: int, record: Resident) -> Resident:
        return self._whole.get(label, record)

    def any_ordered(self, labels: Labels) -> bool:
        if not (len(labels) and self._searcher.may_have("sequences")):
            return False
        return bool(self._searcher.columns(labels, "sequences")[0].any())

    def near_cosines(self, labels: Labels) -> Scores:
        return self._searcher.cosines(labels, self._search.vector)

    def cosines(self, labels: Sequence[int]) -> Mapping[int, float]:
        return self._cosines

    def term_scores(self, labels: Labels, records: Sequence[Resident]) -> Scores:
        assert self._terms is not None  # a question with words
        return self._searcher.term_scores(labels, self._terms)

    def terms_held(self, labels: Labels) -> NDArray[np.bool_]:
        return self.term_scores(labels, ()) > 0

    def created_in(self, period: Period) -> Labels:
        return self._searcher.created_between(*period)

    def said_by(self, speakers: Collection[str]) -> Labels:
        return self._searcher.said_by(speakers)

    def around(self, labels: Sequence[int], records: Sequence[Resident]) -> Labels:
        """Also of the residents among these, which have positive labels."""
        own = np.array([each for each in labels if each < 0], np.int64)
        places = [
            (sequence_label((each.agent_id, details.user_id, details.sequence)), details.position)
            for label, each in zip(labels, records, strict=True)
            if label > 0 and (details := each.details) and details.sequence is not None
        ]
        sequences, positions = np.hstack(
            (
                self._searcher.columns(own, "sequences", "positions"),
                np.array(places, np.int64).reshape(-1, 2).T,
            )
        )
        return self._searcher.around_positions(sequences, positions, REACH)

    def naming(
        self, names: Words, weights: Mapping[str, float] | None = None
    ) -> tuple[Labels, Scores]:
        """With `weights`, by these instead of the frequencies in the index."""
        if weights is None:
            terms = self._weighing.terms(names)
            is_rare = np.array([each in LINKING for each in terms.frequencies])
            terms = terms._replace(weights=terms.weights * is_rare)
        else:
            terms = self._weighed(names, weights)
        labels, scores = self._searcher.matches(terms, LINKED + 1)
        passed = self.passing(labels)
        return labels[passed], scores[passed]

    def passing(self, labels: Labels) -> NDArray[np.bool_]:
        if not self.rejected:
            return np.ones(len(labels), np.bool_)
        return np.array([each not in self.rejected for each in labels.tolist()], np.bool_)

    def _searcher_for(self, filters: Filters) -> Searcher:
        search = self._search
        selection = Selection(search.viewer, filters, search.superseded, now_ms(self._context))
        return Searcher(self._segments, selection)
