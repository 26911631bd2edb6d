"""Searches of the cold index, by vector and by words.

The index decides by itself what a reader may see and applies most filters, so that its results are
nearly always hits. They remain candidates: the caller checks each against its record or row.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage import signs
from storage.cold.entries import (
    EXPIRES,
    GLOBAL,
    NO_PROJECT,
    ORDERED,
    PERSONAL,
    SUPERSEDED,
    required_labels,
    user_label,
)
from storage.cold.segment import Keys, Rows, Segment, key_of_id, keys_of_ids
from storage.filters import Filters, readable_agents
from storage.model import MemoryId, ProjectId, Reader, Visibility, to_ms
from storage.words.segment import SCALE
from storage.words.terms import cached_key
from storage.words.word_index import term_weights

Scores = NDArray[np.float32]

MOSTLY: Final = 0.75
"""If at least this share of a segment's rows can pass, all are scanned and the best are checked."""
SPARSE: Final = 8
"""Rows that are fewer than a segment's divided by this are picked out rather than masked."""
EXACT_ROWS: Final = 2_048
"""Up to this many rows of a segment are compared by their int8 codes, without the sign bits."""


class Selection:
    """The conditions of one query on the rows of any segment."""

    def __init__(self, reader: Reader, filters: Filters, superseded: bool, now_ms: int) -> None:
        self._reader, self._filters = reader, filters
        self._superseded, self._now_ms = superseded, now_ms
        agents, users = readable_agents(reader, filters.agents), reader.users
        self._agent_keys = None if agents is None else set(map(key_of_id, agents))
        self._user = None if users.user_id is None or users.all_users else user_label(users.user_id)
        self._own, self._project = key_of_id(reader.agent_id), _project_key(reader.project)
        self._projects = {NO_PROJECT, *map(key_of_id, reader.projects)}
        if filters.projects:
            self._projects &= set(map(key_of_id, filters.projects))
        self._labels = required_labels(filters)
        self._since = _ms(filters.since)
        ends = [to_ms(each) for each in (filters.until, filters.as_of) if each is not None]
        self._until = min(ends, default=None)

    def parts(self, segment: Segment) -> list[Part]:
        """The rows of a segment that can pass; those of the reader's user are a separate part."""
        users, allowed = self._reader.users, self._allowed(segment)
        is_personal = segment.owners[:, 2] & PERSONAL > 0
        shared = allowed & np.where(is_personal, users.all_users, users.general)
        parts = [self._part(segment, shared, self._labels)]
        if self._user is not None:
            own = self._part(segment, allowed & is_personal, [[self._user], *self._labels])
            parts.append(own._replace(is_exact=True))
        return [part for part in parts if part.visible]

    def _part(self, segment: Segment, allowed: NDArray[np.bool_], labels: list[list[int]]) -> Part:
        counts, (agents, _, flags) = segment.counts, segment.owners.T
        part = Part(segment, self, allowed, None, int(counts[allowed].sum()))
        if not part.visible:
            return part
        is_personal = (flags & PERSONAL > 0) & (counts > 0)
        if SPARSE * part.visible < segment.size and not (allowed & is_personal).any():
            labels = [*labels, list(set(agents[allowed].tolist()))]
        if labels:
            rows = _with_labels(segment, labels)
            rows = rows[part.passes(rows)]
            return part._replace(rows=rows, visible=len(rows))
        is_most = counts[allowed & (flags & EXPIRES == 0)].sum() >= MOSTLY * segment.size
        conditions = (self._since, self._until, self._filters.importance_min)
        # The words of other users must not count even in the frequencies of terms.
        if is_most and conditions == (None, None, None) and not (is_personal & ~allowed).any():
            return part
        rows = np.flatnonzero(part.passes(slice(None)))
        return part._replace(rows=rows, visible=len(rows))

    def passes(self, segment: Segment, rows: Rows | slice) -> NDArray[np.bool_]:
        """The conditions on columns."""
        passed: NDArray[np.bool_] = segment.expires[rows] > self._now_ms
        if self._since is not None:
            passed &= segment.created[rows] >= self._since
        if self._until is not None:
            passed &= segment.created[rows] <= self._until
        if self._filters.importance_min is not None:
            passed &= segment.importance[rows] >= np.float32(self._filters.importance_min)
        return passed

    def _allowed(self, segment: Segment) -> NDArray[np.bool_]:
        """`storage.filters.visible` for each access class, apart from users."""
        agents, projects, flags = segment.owners.T
        in_project, is_global = projects == self._project, flags & GLOBAL > 0
        own = in_project | (not self._reader.confined)
        allowed: NDArray[np.bool_] = np.where(agents == self._own, own, is_global & in_project)
        allowed &= _is_in(projects, self._projects)
        if self._agent_keys is not None:
            allowed &= _is_in(agents, self._agent_keys)
        if not self._superseded:
            allowed &= flags & SUPERSEDED == 0
        if (visibility := self._filters.visibility) is not None:
            allowed &= is_global == (visibility is Visibility.GLOBAL)
        allowed[0] = False
        return allowed


class Part(NamedTuple):
    """The rows of one segment that a query can find."""

    segment: Segment
    selection: Selection | None
    allowed: NDArray[np.bool_]
    """By access class."""
    rows: Rows | None
    """Ascending; None for most rows, which then must be checked by `passes`."""
    visible: int
    is_exact: bool = False
    """Whether all rows are compared with a vector, however many they are."""

    def passes(self, rows: Rows | slice) -> NDArray[np.bool_]:
        """Which rows pass the conditions other than labels."""
        passed: NDArray[np.bool_] = self.allowed.take(self.segment.classes[rows])
        return passed & self.selection.passes(self.segment, rows) if self.selection else passed


class Hits(NamedTuple):
    """Rows by descending score: the index of each one's part, its row there, and the score."""

    parts: Rows = np.empty(0, np.intp)
    rows: Rows = np.empty(0, np.intp)
    scores: Scores = np.empty(0, np.float32)

    def at(self, places: Rows | slice) -> Hits:
        """Some of the hits."""
        return Hits(self.parts[places], self.rows[places], self.scores[places])


class Terms(NamedTuple):
    """The terms of a query's words, with their document frequencies and weights."""

    names: list[str]
    keys: Keys
    frequencies: list[int]
    weights: Scores


class Searcher:
    """The searches of one query in the segments as they are now; no selection means all rows."""

    def __init__(self, segments: Sequence[Segment], selection: Selection | None) -> None:
        if selection is None:
            self._parts = [
                Part(x, None, np.arange(len(x.owners)) > 0, None, x.live) for x in segments
            ]
        else:
            self._parts = [part for each in segments for part in selection.parts(each)]
        self.visible = sum(part.visible for part in self._parts)
        """About how many rows can pass."""
        self.compared = 0
        """Rows that `nearest` compared by their int8 codes."""

    def nearest(self, unit: NDArray[np.float32], count: int, *, exact: bool = False) -> Hits:
        """The `count` rows with the largest cosines, which are within 0.01.

        `exact` compares all rows instead of a short list.
        """
        unit, found = _padded(unit), []
        for part in self._parts:
            segment, rows = part.segment, part.rows
            if segment.has_signs and part.visible > EXACT_ROWS and not (exact or part.is_exact):
                rows = _short_list(part, unit, count)
            elif rows is None:
                rows = np.flatnonzero(part.passes(slice(None)))
            rows = rows[segment.scales[rows] > 0]
            self.compared += len(rows)
            found.append((rows, segment.cosines(rows, unit)))
        return _best(found, count)

    def terms(self, words: Sequence[tuple[str, ...]]) -> Terms:
        """Weigh the words of `query_words` by their frequency among the rows that can pass."""
        names = [term for word in words for term in word]
        keys = np.array([cached_key(term) for term in names], np.int64)
        counts = np.zeros(len(keys), np.int64)
        for part in self._parts:
            if part.rows is None:
                starts, stops = part.segment.spans(keys)
                counts += stops - starts
            else:
                counts += [len(rows) for rows, _ in _postings(part.segment, part.rows, keys)]
        frequencies = counts.tolist()
        return Terms(names, keys, frequencies, term_weights(words, frequencies, self.visible))

    def matches(self, terms: Terms, count: int) -> Hits:
        """The `count` rows with the largest BM25 scores."""
        counted = terms.weights.nonzero()[0]
        weights, found = (terms.weights[counted] / np.float32(SCALE)).tolist(), []
        for part in self._parts if weights else ():
            lists = _postings(part.segment, part.rows, terms.keys[counted])
            rows, scores = _summed(part.segment.size, lists, weights)
            if part.rows is None:
                if len(rows) > 2 * count:
                    best = _largest(scores, 2 * count)
                    best = best[part.passes(rows[best])]
                    if len(best) >= count:
                        found.append((rows[best], scores[best]))
                        continue
                passed = part.passes(rows)
                rows, scores = rows[passed], scores[passed]
            found.append((rows, scores))
        return _best(found, count)

    def cosines(self, hits: Hits, unit: NDArray[np.float32]) -> Scores:
        """The cosine of each hit, within 0.01."""
        unit, found = _padded(unit), np.zeros(len(hits.rows), np.float32)
        for at, part in enumerate(self._parts):
            if len(places := np.flatnonzero(hits.parts == at)):
                found[places] = part.segment.cosines(hits.rows[places], unit)
        return found

    def is_ordered(self, hits: Hits) -> bool:
        """Whether any hit has a position in a sequence."""
        segments = [self._parts[at].segment for at in hits.parts.tolist()]
        pairs = zip(segments, hits.rows.tolist(), strict=True)
        return any(each.owners[each.classes[row], 2] & ORDERED for each, row in pairs)

    def ids(self, hits: Hits) -> list[MemoryId]:
        """The memory id of each hit."""
        columns = [part.segment.ids for part in self._parts]
        pairs = zip(hits.parts.tolist(), hits.rows.tolist(), strict=True)
        return [columns[part][row].tobytes() for part, row in pairs]


def term_scores(segments: Iterable[Segment], terms: Terms, ids: Sequence[MemoryId]) -> Scores:
    """What each term adds to the BM25 score of each memory, of shape (ids, terms)."""
    keys, scores = keys_of_ids(ids), np.zeros((len(ids), len(terms.keys)), np.float32)
    for segment in segments:
        found, rows = segment.find(keys)
        if len(rows):
            for term, (owners, impacts) in enumerate(_forward(segment, rows, terms.keys)):
                scores[found[owners], term] = impacts
    scores *= terms.weights / np.float32(SCALE)
    return scores


def measure(segments: Sequence[Segment], rng: random.Random) -> tuple[float, int] | None:
    """Recall@10 of one search between two stored vectors, and the rows that it compared.

    None while searches compare all rows anyway.
    """
    large = [each for each in segments if each.has_signs and each.live > EXACT_ROWS]
    if not large:
        return None
    segment = rng.choice(large)
    first, second = (rng.randrange(segment.size) for _ in range(2))
    probe = 2 * segment.vectors(slice(first, first + 1)) + segment.vectors(
        slice(second, second + 1)
    )
    if not probe.any():
        return None
    searcher = Searcher(segments, None)
    found = searcher.nearest(probe[0], 10)
    compared = searcher.compared
    exact = searcher.nearest(probe[0], 10, exact=True)
    return float((found.scores >= exact.scores[-1] - 1e-6).sum() / len(exact.scores)), compared


def _short_list(part: Part, unit: NDArray[np.float32], count: int) -> Rows:
    """The passing rows whose sign bits are nearest to those of a vector."""
    segment, rows = part.segment, part.rows
    query = signs.encode(unit[np.newaxis, :], segment.centre)
    size = signs.short_list_size(part.visible, count)
    if rows is not None and SPARSE * len(rows) < segment.size:
        return rows[signs.nearest(signs.distances(segment.signs.take(rows, axis=1), query), size)]
    distances = signs.distances(segment.signs, query)
    if rows is None:
        near = signs.nearest(distances, size)
        near = near[part.passes(near)]
        if len(near) >= MOSTLY * size:
            return near
        rows = np.flatnonzero(part.passes(slice(None)))  # the others crowd around the query
    return rows[signs.nearest(distances[rows], size)]


def _with_labels(segment: Segment, groups: Sequence[Sequence[int]]) -> Rows:
    """The ascending rows that have a label of each group."""
    keys = [np.array(group, np.int64) for group in groups]
    keys.sort(key=lambda group: int(np.diff(segment.spans(group), axis=0).sum()))
    rows: Rows | None = None
    for group in keys:
        lists = _postings(segment, rows, group)
        found = np.concatenate([np.empty(0, np.intp), *(x[impacts > 0] for x, impacts in lists)])
        rows, _ = np.unique(found, return_counts=True)
        if not len(rows):
            break
    assert rows is not None
    return rows


_List = tuple[NDArray[np.integer], NDArray[np.uint8]]


def _postings(segment: Segment, rows: Rows | None, terms: Keys) -> list[_List]:
    """The rows and impacts of each term: those among `rows`, or all, wiped ones included."""
    starts, stops = segment.spans(terms)
    spans = list(map(slice, starts.tolist(), stops.tolist()))
    if rows is None:
        return [(segment.documents[span], segment.impacts[span]) for span in spans]
    if len(rows) * len(segment.places) // segment.size < (stops - starts).sum():
        return [(rows[owners], impacts) for owners, impacts in _forward(segment, rows, terms)]
    is_chosen = np.zeros(segment.size, np.bool_)
    is_chosen[rows] = True
    lists: list[_List] = []
    for span in spans:
        documents, impacts = segment.documents[span], segment.impacts[span]
        passed = is_chosen.take(documents) & (impacts > 0)
        lists.append((documents[passed], impacts[passed]))
    return lists


def _forward(segment: Segment, rows: Rows, terms: Keys) -> list[_List]:
    """As `_postings` with positions in `rows`, by reading the postings of these rows."""
    at, lengths = segment.forward(rows)
    places = segment.places[at]
    order = places.argsort()
    places, owners = places[order], np.repeat(np.arange(len(rows)), lengths)[order]
    starts, stops = (places.searchsorted(each).tolist() for each in segment.spans(terms))
    return [(owners[span], segment.impacts[places[span]]) for span in map(slice, starts, stops)]


def _summed(size: int, lists: Sequence[_List], weights: Sequence[float]) -> tuple[Rows, Scores]:
    """The distinct rows of posting lists, and their weighted sums of impacts, all above 0."""
    documents = np.concatenate([rows for rows, _ in lists], dtype=np.intp)
    addends = np.concatenate([impacts for _, impacts in lists], dtype=np.float32)
    addends *= np.array(weights, np.float32).repeat([len(rows) for rows, _ in lists])
    if 4 * SPARSE * len(documents) < size:
        rows, places = np.unique(documents, return_inverse=True)
        sums = np.bincount(places, addends).astype(np.float32)
        return rows[sums > 0], sums[sums > 0]
    sums = np.zeros(size, np.float32)
    np.add.at(sums, documents, addends)
    rows = np.flatnonzero(sums > 0)
    return rows, sums[rows]


def _best(found: Sequence[tuple[Rows, Scores]], count: int) -> Hits:
    """The `count` best of the scored rows of each part."""
    if not found:
        return Hits()
    hits = Hits(
        np.arange(len(found)).repeat([len(rows) for rows, _ in found]),
        np.concatenate([rows for rows, _ in found]),
        np.concatenate([scores for _, scores in found]),
    )
    best = _largest(hits.scores, count)
    return hits.at(best[np.argsort(-hits.scores[best], kind="stable")])


def _largest(scores: Scores, count: int) -> Rows:
    if len(scores) <= count:
        return np.arange(len(scores))
    least = np.partition(scores, len(scores) - count)[len(scores) - count]
    above = np.flatnonzero(scores > least)
    return np.append(above, np.flatnonzero(scores == least)[: count - len(above)])


def _is_in(keys: Keys, wanted: set[int]) -> NDArray[np.bool_]:
    return np.fromiter(map(wanted.__contains__, keys.tolist()), np.bool_, len(keys))


def _padded(unit: NDArray[np.float32]) -> NDArray[np.float32]:
    missing = -len(unit) % signs.WORD
    return np.pad(unit, (0, missing)) if missing else unit


def _project_key(project: ProjectId | None) -> int:
    return NO_PROJECT if project is None else key_of_id(project)


def _ms(moment: datetime | None) -> int | None:
    return None if moment is None else to_ms(moment)
