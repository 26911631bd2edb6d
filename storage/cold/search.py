"""Searches of the cold index, by vector and by words.

The index decides by itself what a viewer may see and applies most filters, so that its results are
nearly always hits. They remain candidates: the caller checks each against its record or row.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.cold.entries import (
    EXPIRES,
    GLOBAL,
    NO_PROJECT,
    PERSONAL,
    SUPERSEDED,
    required_labels,
    speaker_label,
    user_label,
)
from storage.cold.segment import Keys, Rows, Segment, key_of_id
from storage.filters import Filters, readable_agents
from storage.model import MemoryId, ProjectId, Viewer, Visibility, to_ms
from storage.vectors import signs
from storage.words.best import Lists, bar, best_documents, descending, summed
from storage.words.segment import SCALE
from storage.words.terms import cached_key
from storage.words.word_index import term_weights

Scores = NDArray[np.float32]
Places = NDArray[np.int64]
"""Rows as one `Searcher` knows them: the number of the part, from -1 downwards, above ROW_BITS.

They are negative, and so differ from the labels of the hot graph."""

ROW_BITS: Final = 32
ROW_MASK: Final = (1 << ROW_BITS) - 1
MOSTLY: Final = 0.75
"""If at least this share of a segment's rows can pass, all are scanned and the best are checked."""
SPARSE: Final = 8
"""Rows that are fewer than a segment's divided by this are picked out rather than masked."""
FORWARD_COST: Final = 4
"""Reading a posting by its row takes this many times as long as by its term."""
MAX_VIEWS: Final = 64
EXACT_ROWS: Final = 2_048
"""Up to this many rows of a segment are compared by their int8 codes, without the sign bits."""


class Selection:
    """The conditions of one query on the rows of any segment."""

    def __init__(self, viewer: Viewer, filters: Filters, superseded: bool, now_ms: int) -> None:
        self._viewer, self._filters = viewer, filters
        self._superseded, self._now_ms = superseded, now_ms
        self._since = _ms(filters.since)
        until, as_of = filters.until, filters.as_of
        self._until = _ms(min(until, as_of) if until and as_of else until or as_of)
        is_plain = viewer.user_id is None and not filters.has_other_filters
        self._view = (viewer, filters.agents, superseded) if is_plain else None

    def parts(self, segment: Segment) -> list[Part]:
        """The rows of a segment that can pass; those of the viewer's user are a separate part."""
        views = segment.views
        if self._view is not None and (known := views.get(self._view)) is not None:
            return [Part(segment, self, known[0], None, known[1])]
        users, allowed = self._viewer.users, self._allowed(segment)
        is_personal = segment.owners[:, 2] & PERSONAL > 0
        shared = allowed & np.where(is_personal, users.all_users, users.general)
        labels = required_labels(self._filters)
        parts = [self._part(segment, shared, labels)]
        if self._view is not None and parts[0].rows is None and parts[0].visible:
            if len(views) >= MAX_VIEWS:
                views.clear()
            views[self._view] = shared, parts[0].visible
        if users.user_id is not None and not users.all_users:
            own = self._part(segment, allowed & is_personal, [[user_label(users.user_id)], *labels])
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
        viewer, filters = self._viewer, self._filters
        in_project, is_global = projects == _project_key(viewer.project), flags & GLOBAL > 0
        own, is_own = in_project | (not viewer.confined), agents == key_of_id(viewer.agent_id)
        allowed: NDArray[np.bool_] = np.where(is_own, own, is_global & in_project)
        readable = {NO_PROJECT, *map(key_of_id, viewer.projects)}
        if filters.projects:
            readable &= set(map(key_of_id, filters.projects))
        allowed &= _is_in(projects, readable)
        if (authors := readable_agents(viewer, filters.agents)) is not None:
            allowed &= _is_in(agents, set(map(key_of_id, authors)))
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

    def among(self, rows: Rows) -> Rows:
        """Those of these rows that belong to the part."""
        if self.rows is None:
            return rows[self.passes(rows)]
        own: Rows = rows[self.rows.take(self.rows.searchsorted(rows), mode="clip") == rows]
        return own


class Hits(NamedTuple):
    """Rows by descending score."""

    places: Places = np.empty(0, np.int64)
    scores: Scores = np.empty(0, np.float32)


class _Postings(NamedTuple):
    """Postings of several terms, each with the index of its term."""

    rows: Rows
    terms: Rows
    impacts: NDArray[np.uint8]


class Terms(NamedTuple):
    """The terms of a query's words, with their document frequencies and weights."""

    names: list[str]
    frequencies: list[int]
    weights: Scores
    keys: Keys
    """Distinct and ascending."""
    key_of: Rows
    """The index in `keys` of each term."""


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
        self._postings: dict[tuple[int, bytes], _Postings] = {}
        self._known_spans: dict[tuple[int, bytes], tuple[NDArray[np.int64], NDArray[np.int64]]] = {}

    def may_have(self, column: str) -> bool:
        """False only if all rows have 0 in this column of `Segment`."""
        return any(part.segment.may_have(column) for part in self._parts)

    @property
    def has_users_rows(self) -> bool:
        """Whether any row that can pass belongs to the viewer's user."""
        return any(part.is_exact for part in self._parts)

    def nearest(
        self, unit: NDArray[np.float32], count: int, least: float = -np.inf, *, exact: bool = False
    ) -> Hits:
        """The `count` rows with the largest cosines from `least`, which are within 0.01.

        `exact` compares all rows instead of a short list.
        """
        unit, found = _padded(unit), []
        for part in self._parts:
            segment, rows = part.segment, part.rows
            if segment.has_signs and part.visible > EXACT_ROWS and not (exact or part.is_exact):
                rows = _short_list(part, unit, count)
            elif rows is None:
                rows = np.arange(segment.size)
            self.compared += len(rows)
            cosines = segment.cosines(rows, unit)
            near = (cosines >= least).nonzero()[0]
            rows, cosines = rows[near], cosines[near]
            if len(near):  # only now, since most rows are too far
                passed = segment.scales.take(rows) > 0
                passed = passed if part.rows is not None else passed & part.passes(rows)
                rows, cosines = rows[passed], cosines[passed]
            found.append((rows, cosines))
        return _best(found, count)

    def terms(self, words: Sequence[tuple[str, ...]], *, weighs: bool = True) -> Terms:
        """Count the words of `query_words` among the rows that can pass, and weigh them by that."""
        names = [term for word in words for term in word]
        asked = [*map(cached_key, names)]
        keys = np.array(sorted({*asked}), np.int64)
        key_of, counts = keys.searchsorted(asked), np.zeros(len(keys), np.int64)
        for at, part in enumerate(self._parts):
            if part.rows is None:
                starts, stops = self._spans(at, keys)
                counts += stops - starts
            else:
                counts += np.bincount(self._selected(at, keys).terms, minlength=len(keys))
        frequencies = counts[key_of].tolist()
        if not weighs:
            return Terms(names, frequencies, np.empty(0, np.float32), keys, key_of)
        weights = term_weights(words, frequencies, self.visible)
        return Terms(names, frequencies, weights, keys, key_of)

    def matches(self, terms: Terms, count: int, least: float = 0.0) -> Hits:
        """The `count` rows with the largest BM25 scores; those below `least` may be left out."""
        weights = (np.bincount(terms.key_of, terms.weights) / SCALE).astype(np.float32)
        counted, found = weights.nonzero()[0], []
        for at, part in enumerate(self._parts if len(counted) else ()):
            size = part.segment.size
            if part.rows is not None:
                rows, owners, impacts = self._selected(at, terms.keys)
                found.append(summed(size, rows, weights[owners] * impacts))
                continue
            starts, stops = self._spans(at, terms.keys)
            lists = Lists(
                part.segment.documents, part.segment.impacts, starts[counted], stops[counted]
            )
            rows, scores = best_documents(size, lists, weights[counted], count, least)
            if len(rows) and not part.passes(rows).all():
                rows, scores = best_documents(size, lists, weights[counted], size, least)
                passed = part.passes(rows)
                rows, scores = rows[passed], scores[passed]
            found.append((rows, scores))
            least = max(least, bar(scores, count))
        return _best(found, count)

    def cosines(self, places: Places, unit: NDArray[np.float32]) -> Scores:
        """The cosine of each row, within 0.01."""
        unit = _padded(unit)
        if len(self._parts) == 1:
            return self._parts[0].segment.cosines(places & ROW_MASK, unit)
        found = np.zeros(len(places), np.float32)
        for part, own, rows in self._by_part(places):
            found[own] = part.segment.cosines(rows, unit)
        return found

    def term_scores(self, places: Places, terms: Terms) -> Scores:
        """What each term adds to the BM25 score of each row, of shape (rows, terms)."""
        impacts = np.zeros((len(places), len(terms.keys)), np.float32)
        for part, own, rows in self._by_part(places):
            found = _forward(part.segment, rows, terms.keys)
            impacts[own[found.rows], found.terms] = found.impacts
        return impacts[:, terms.key_of] * (terms.weights / np.float32(SCALE))

    def columns(self, places: Places, *names: str) -> list[NDArray[np.int64]]:
        """The values of these rows in integer columns of `Segment`."""
        found = np.zeros((len(names), len(places)), np.int64)
        for part, own, rows in self._by_part(places):
            found[:, own] = [getattr(part.segment, name).take(rows) for name in names]
        return [*found]

    def ids(self, places: Places) -> list[MemoryId]:
        """The memory id of each row."""
        columns = [part.segment.ids for part in self._parts]
        return [columns[~x >> ROW_BITS][x & ROW_MASK].tobytes() for x in places.tolist()]

    def created_between(self, start_ms: int, end_ms: int) -> Places:
        """The rows created from `start_ms` up to, but not at, `end_ms`."""
        return self._where("created", lambda times: (times >= start_ms) & (times < end_ms))

    def said_by(self, speakers: Collection[str]) -> Places:
        """The rows of these speakers, who are at least one."""
        labels = [*map(speaker_label, speakers)]
        return self._where("speakers", lambda keys: np.any([keys == x for x in labels], axis=0))

    def around(self, places: Places, reach: int) -> Places:
        """The rows up to `reach` positions from these, which are in sequences; these included."""
        sequences, positions = self.columns(places, "sequences", "positions")
        return self.around_positions(sequences, positions, reach)

    def around_positions(
        self, sequences: NDArray[np.int64], positions: NDArray[np.int64], reach: int
    ) -> Places:
        """The rows up to `reach` from these positions in the sequences with these labels."""
        # A label is a hash, so adding a position to it gives a key for that position.
        wanted = np.sort((sequences + positions + np.arange(-reach, reach + 1)[:, None]).ravel())
        labels, found = np.array([*{*sequences.tolist()}], np.int64), []
        for part in self._parts:
            segment, rows = part.segment, part.rows
            if is_listed := rows is None or len(rows) > EXACT_ROWS:
                rows, _, impacts = _lists(segment, labels)
                rows = rows[impacts > 0]
            assert rows is not None
            keys = segment.sequences.take(rows) + segment.positions.take(rows)
            rows = rows[wanted.take(wanted.searchsorted(keys), mode="clip") == keys]
            found.append(part.among(rows) if is_listed else rows)
        return _places(found)

    def _where(self, column: str, test: Callable[[NDArray[Any]], NDArray[np.bool_]]) -> Places:
        found = []
        for part in self._parts:
            values = getattr(part.segment, column)
            if part.rows is None:
                found.append(part.among(test(values).nonzero()[0]))
            else:
                found.append(part.rows[test(values.take(part.rows))])
        return _places(found)

    def _by_part(self, places: Places) -> list[tuple[Part, Rows, Rows]]:
        """The parts with some of these rows, each with their indexes in `places` and in it."""
        if len(self._parts) == 1:
            return [(self._parts[0], np.arange(len(places)), places & ROW_MASK)]
        numbers, rows = ~places >> ROW_BITS, places & ROW_MASK
        return [
            (part, own, rows[own])
            for number, part in enumerate(self._parts)
            if len(own := (numbers == number).nonzero()[0])
        ]

    def _spans(self, at: int, keys: Keys) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """`Segment.spans` of a part."""
        found = self._known_spans.get((at, keys.tobytes()))
        if found is None:
            found = self._known_spans[at, keys.tobytes()] = self._parts[at].segment.spans(keys)
        return found

    def _selected(self, at: int, keys: Keys) -> _Postings:
        """The postings of ascending terms in a part with listed rows."""
        found = self._postings.get((at, keys.tobytes()))
        if found is None:
            segment, rows = self._parts[at].segment, self._parts[at].rows
            assert rows is not None
            found = self._postings[at, keys.tobytes()] = _postings(segment, rows, keys)
        return found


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
    query = signs.probe(unit, segment.centre)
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
    keys = [np.array(sorted({*group}), np.int64) for group in groups]
    if len(keys) > 1:
        keys.sort(key=lambda group: int(np.diff(segment.spans(group), axis=0).sum()))
    rows, _, impacts = _lists(segment, keys[0])
    rows = np.sort(rows[impacts > 0])  # a row has at most one label of a group
    for group in keys[1:]:
        if len(rows):
            rows = np.sort(_postings(segment, rows, group).rows)
    return rows


def _lists(segment: Segment, terms: Keys) -> tuple[Rows, NDArray[np.int64], NDArray[np.uint8]]:
    """The rows with each term, how many they are, and their impacts, which are 0 if wiped."""
    return Lists(segment.documents, segment.impacts, *segment.spans(terms)).joined()


def _postings(segment: Segment, rows: Rows, terms: Keys) -> _Postings:
    """The postings of ascending terms among these rows."""
    starts, stops = segment.spans(terms)
    if FORWARD_COST * len(rows) * len(segment.places) // segment.size < (stops - starts).sum():
        found = _forward(segment, rows, terms)
        return found._replace(rows=rows[found.rows])
    is_chosen = np.zeros(segment.size, np.bool_)
    is_chosen[rows] = True
    documents, lengths, impacts = _lists(segment, terms)
    passed = (is_chosen.take(documents) & (impacts > 0)).nonzero()[0]
    owners = lengths.cumsum().searchsorted(passed, "right")
    return _Postings(documents[passed], owners, impacts[passed])


def _forward(segment: Segment, rows: Rows, terms: Keys) -> _Postings:
    """As `_postings` with positions in `rows`, by reading the postings of these rows."""
    starts, stops = segment.spans(terms)
    known = (stops > starts).nonzero()[0]
    at, lengths = segment.forward(rows)
    places = segment.places.take(at)
    bounds = np.array([starts[known], stops[known]], np.int32).ravel("F")
    slots = bounds.searchsorted(places, "right")  # odd within the postings of a term
    found = (slots & 1 > 0).nonzero()[0]
    owners = lengths.cumsum().searchsorted(found, "right")
    return _Postings(owners, known[slots[found] >> 1], segment.impacts.take(places[found]))


def _places(rows: Sequence[Rows]) -> Places:
    """The places of some rows of each part."""
    if len(rows) == 1:
        return rows[0].astype(np.int64, copy=False) | -1 << ROW_BITS
    numbered = (each | ~number << ROW_BITS for number, each in enumerate(rows))
    return np.concatenate([np.empty(0, np.int64), *numbered])


def _best(found: Sequence[tuple[Rows, Scores]], count: int) -> Hits:
    """The `count` best of the scored rows of each part."""
    if not any(len(rows) for rows, _ in found):
        return Hits()
    scores = found[0][1] if len(found) == 1 else np.concatenate([each for _, each in found])
    best = descending(scores, count)
    return Hits(_places([rows for rows, _ in found])[best], scores[best])


def _is_in(keys: Keys, wanted: set[int]) -> NDArray[np.bool_]:
    return np.fromiter(map(wanted.__contains__, keys.tolist()), np.bool_, len(keys))


def _padded(unit: NDArray[np.float32]) -> NDArray[np.float32]:
    missing = -len(unit) % signs.WORD
    return np.pad(unit, (0, missing)) if missing else unit


def _project_key(project: ProjectId | None) -> int:
    return NO_PROJECT if project is None else key_of_id(project)


def _ms(moment: datetime | None) -> int | None:
    return None if moment is None else to_ms(moment)
