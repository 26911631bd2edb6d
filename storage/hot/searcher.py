"""The hot graph as parts of a search, and a search of it by vector alone.

Residents that the same viewers may read form a class. `seen` has a 1 for each class that a search
may read, and `visible` is the number of residents in those classes.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from itertools import compress
from typing import Final, cast

import numpy as np
from numpy.typing import NDArray

from storage.errors import InvalidInput
from storage.filter_columns import conditions_of, has_tags, needs_records
from storage.filters import Filters
from storage.hot.access_mask import AccessMask, UserMask
from storage.hot.columns import ROW_MASK
from storage.hot.reports import HotHit
from storage.hot.state import HotState
from storage.kernels.tables import Part, Scope, Table, count_seen, matching_rows
from storage.kernels.vectors import nearest
from storage.kernels.words import Packed, Postings
from storage.model import Resident
from storage.vectors.linked_index import unit_query
from storage.vectors.signs import MIN_DIMENSION

MAX_K: Final = 1_000
SPARE: Final = 4
"""Further neighbours whose vectors are compared, since cosines by int8 codes are rounded."""
TOO_CLOSE: Final = 0.002
"""Cosines by int8 codes that differ by less may be in the wrong order."""
FETCH_LIMIT: Final = 2_048
"""Above this many neighbours a scan is as fast as the graph."""
NARROW_SHARE: Final = 0.25
"""A viewer who sees less than this share of the residents is served from a list of its rows."""
SELECTIVE_SHARE: Final = 16
"""The field index serves filters that at most 1/16 of the residents pass, or at most
SELECTIVE_ROWS. With more, it is faster to check the best rows of a search."""
SELECTIVE_ROWS: Final = 2_000
_ALWAYS: Final = -(1 << 62)
"""A time at which no memory has expired."""

Rows = NDArray[np.int32]
Vector = NDArray[np.float32]


class Searcher:
    """Searches of one graph. `search`, `touch` and `speakers` take `lock`; the others need it."""

    def __init__(self, state: HotState) -> None:
        self._state = state
        self.lock = state.lock

    def parts(
        self,
        mask: AccessMask,
        filters: Filters,
        words: Sequence[Postings] = (),
        unit: Vector | None = None,
        wanted: int = 0,
        mean_words: float = 0.0,
    ) -> list[Part]:
        """The residents that a viewer sees: the general ones, and those of its user.

        `words` are those of the general residents. The graph helps to find `wanted` neighbours of
        `unit`, unless the search is narrow. `mean_words` is as for `Packed`.
        """
        state = self._state
        parts = []
        residents = state.residents
        table = state.rows.table
        used = state.rows.used
        state.searches += 1
        if unit is not None:
            state.chooser.vector_searches += 1
        conditions = conditions_of(filters) if filters.has_other_filters else []
        indexed = self._looked_up(filters) if needs_records(filters) else None
        seen = mask.of(residents.classes)
        if visible := count_seen(seen, residents.classes.counts):
            passing = matching_rows(table, used, indexed, conditions) if conditions else indexed
            neighbours = None if unit is None else partial(self._near_by_graph, unit, wanted)
            parts.append(self._general(seen, visible, words, neighbours, passing))
        if isinstance(mask, UserMask) and len(own := residents.rows_of_user(mask.user_id)):
            seen = mask.personal.of(residents.classes)
            passing = indexed
            if conditions:
                to_check = own if indexed is None else indexed
                passing = matching_rows(table, used, to_check, conditions)
            own_classes = state.rows.classes.take(own)
            visible = int(np.count_nonzero(seen.take(own_classes)))
            parts.append(
                Part(
                    table,
                    used,
                    seen,
                    visible,
                    [Packed(residents.terms, mean_words)],
                    rows=own,
                    chosen=self._mask_of(passing),
                    records=residents.by_row,
                    is_personal=True,
                )
            )
        return parts

    def _looked_up(self, filters: Filters) -> Rows | None:
        """The rows that can pass the filters that have no condition on a column; None for all."""
        residents = self._state.residents
        rows = self._state.rows
        most = max(SELECTIVE_ROWS, len(residents) // SELECTIVE_SHARE)
        found = residents.fields.rows(filters, most)
        if not filters.any_tags:
            return found
        has_a_tag = np.zeros(rows.used, np.bool_)
        for tag in filters.any_tags:
            has_a_tag[matching_rows(rows.table, rows.used, found, [has_tags([tag])])] = True
        return np.flatnonzero(has_a_tag).astype(np.int32)

    def _general(
        self,
        seen: NDArray[np.int8],
        visible: int,
        words: Sequence[Postings],
        neighbours: Callable[[int], Rows | None] | None,
        rows_passing: Rows | None = None,
    ) -> Part:
        """The rows of the classes that are `seen`. Filters may have listed all that can pass.

        `neighbours` asks the graph, given the number of rows that the search may return.
        """
        state = self._state
        residents = state.residents
        eligible = visible
        rows = near = None
        if rows_passing is not None:
            eligible = min(visible, len(rows_passing))
            if len(rows_passing) <= max(SELECTIVE_ROWS, NARROW_SHARE * state.rows.used):
                rows = rows_passing
        if rows is None and not self._includes_users(seen):  # users' rows are not linked or listed
            if neighbours is not None:
                near = neighbours(eligible)
            if visible < NARROW_SHARE * state.rows.used:
                classes = compress(residents.classes.by_number, seen)
                rows = residents.rows_of_agents({each.agent_id for each in classes if each})
        is_scan_exact = eligible <= state.settings.exact_limit or state.dim < MIN_DIMENSION
        return Part(
            state.rows.table,
            state.rows.used,
            seen,
            visible,
            words,
            rows=rows,
            chosen=self._mask_of(rows_passing),
            near=near,
            records=residents.by_row,
            is_exact=near is None and is_scan_exact,
        )

    def _mask_of(self, rows: Rows | None) -> NDArray[np.bool_] | None:
        if rows is None:
            return None
        mask = np.zeros(self._state.rows.used, np.bool_)
        mask[rows] = True
        return mask

    def _includes_users(self, seen: NDArray[np.int8]) -> bool:
        classes = compress(self._state.residents.classes.by_number, seen)
        return any(each.has_user for each in classes if each)

    def _near_by_graph(self, unit: Vector, wanted: int, visible: int) -> Rows | None:
        """The graph's rows for a search of `wanted` neighbours; None if the scan serves alone.

        The graph supplies at most `ef` that the viewer sees. The short list has the farther ones.
        """
        state = self._state
        index = state.index
        ef = state.ef
        # The graph returns hidden rows too. If half are visible, 10 neighbours take 20 rows.
        count = math.ceil(min(wanted, ef) * index.live / visible)
        is_narrow = visible < NARROW_SHARE * index.live and state.settings.index != "graph"
        if is_narrow or count > FETCH_LIMIT:
            return None
        # This counts without a graph too, since it tells the chooser that one would be of use.
        state.chooser.last_broad_search = state.chooser.vector_searches
        labels = index.nearest(unit, count, ef) if state.has_usable_graph else None
        if labels is None:
            return None
        state.graph_searches += 1
        return (labels & ROW_MASK).astype(np.int32)

    @property
    def table(self) -> Table:
        return self._state.rows.table

    @property
    def records(self) -> Sequence[Resident]:
        """By row; only those of the rows of a search are sure to exist."""
        return cast("Sequence[Resident]", self._state.residents.by_row)

    def rows_of(self, ids: Iterable[bytes]) -> list[int]:
        """The rows of those memories that are resident."""
        return [row for row in map(self._state.residents.row_of, ids) if row is not None]

    def exact_cosines(self, rows: Sequence[int], unit: Vector) -> list[float]:
        """The cosines of residents by their float32 vectors."""
        labels = [*map(self._state.rows.labels.item, rows)]
        return [*map(self._state.index.cosines(labels, unit).__getitem__, labels)]

    def cosines_by_label(self, labels: Sequence[int], unit: Vector) -> dict[int, float]:
        """`exact_cosines` for those of the labels that are still resident, and are not linked.

        Reading vectors from hnswlib would cost a recall as much again as the search of the graph.
        Like cold memories, linked ones therefore keep the cosines of their int8 codes.
        """
        index = self._state.index
        current = self._state.rows.labels.item
        # A label has its row in the low bits, and a row that is used again gets a new label.
        resident = [each for each in labels if current(each & ROW_MASK) == each]
        vectors = index if index.is_flat else index.unlinked
        return vectors.cosines(resident, unit)

    def is_resident(self, memory_id: bytes) -> bool:
        return memory_id in self._state.residents

    def take_moved(self) -> set[bytes] | None:
        """The memories that have entered or left since the last call; None if unknown."""
        moved = self._state.moved
        self._state.moved = set()
        return moved

    @property
    def moved(self) -> int | None:
        """How many memories `take_moved` would return. It needs no lock."""
        moved = self._state.moved
        return None if moved is None else len(moved)

    def note_duration(self, seconds: float) -> None:
        """Report the time of a search by vector. It needs no lock."""
        if self._state.on_search is not None:
            self._state.on_search(seconds)

    def general(
        self, unit: Vector, count: int, from_graph: NDArray[np.int64] | None = None
    ) -> NDArray[np.int64]:
        """The labels of the nearest residents without a user, for measuring the index.

        The search is the scan, unless it is given the labels that a graph has returned.
        """
        state = self._state
        seen = np.array([bool(x and not x.has_user) for x in state.residents.classes.by_number])
        visible = max(state.residents.general, 1)
        near = None if from_graph is None else (from_graph & ROW_MASK).astype(np.int32)
        part = self._general(seen.view(np.int8), visible, (), lambda _: near)
        rows = [row for _, row, _ in nearest(Scope([part], _ALWAYS), unit, count)]
        return state.rows.labels.take(np.array(rows, np.intp))

    def search(
        self, vector: Vector, k: int, *, accept: Callable[[Resident], bool] | None = None
    ) -> list[HotHit]:
        """Up to `k` of all residents by descending cosine; fewer only when fewer are accepted.

        `accept` runs with the lock held. Raises InvalidInput for a bad vector or `k`.
        """
        state = self._state
        begun = time.perf_counter()
        unit = unit_query(vector, state.dim)
        if not 1 <= k <= MAX_K:
            raise InvalidInput(f"k must be between 1 and {MAX_K}")
        with self.lock:
            state.searches += 1
            records = self.records
            visible = len(state.residents)
            if not visible:
                return []
            seen = np.ones(len(state.residents.classes.by_number), np.int8)
            part = self._general(seen, visible, (), partial(self._near_by_graph, unit, k + SPARE))
            scope = Scope([part], _ALWAYS, accept=accept and (lambda _, row: accept(records[row])))
            near = nearest(scope, unit, k + SPARE)
            rows = [row for _, row, _ in near]
            if len(_possibly_best(near, k)) == k + SPARE:  # the tie may go on beyond the spare rows
                rows = _possibly_best(nearest(scope, unit, MAX_K + SPARE), k)
            found = zip((records[row] for row in rows), self.exact_cosines(rows, unit), strict=True)
            hits = [HotHit(record, cosine) for record, cosine in found]
        self.note_duration(time.perf_counter() - begun)
        return sorted(hits, key=lambda hit: -hit.score)[:k]

    def touch(self, ids: Iterable[bytes], now_ms: int) -> None:
        """Count one access for each id, repeated ones too; the least used are evicted first."""
        with self.lock:
            self._state.residents.touch(ids, now_ms, self._state.settings.half_life_ms)

    def speakers(self, words: Collection[str], mask: AccessMask) -> set[str]:
        """The speakers of readable residents who have one of these words in their name."""
        if not self._state.residents.speakers:
            return set()
        with self.lock:
            speakers = self._state.residents.speakers
            classes = self._state.residents.classes
            seen = mask.of(classes)
            found = {who for who, own in speakers.named(words) if any(seen[x] for x in own)}
            if isinstance(mask, UserMask):
                seen = mask.personal.of(classes)
                found.update(who for who, x in speakers.named_of(mask.user_id, words) if seen[x])
            return found


def _possibly_best(near: Sequence[tuple[Part, int, float]], k: int) -> list[int]:
    """The first `k` rows of `nearest`, and those that only rounding may have put behind them."""
    if not near:
        return []
    _, _, last_cosine = near[:k][-1]
    return [row for _, row, cosine in near if last_cosine - cosine < TOO_CLOSE]
