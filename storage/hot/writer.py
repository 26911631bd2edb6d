"""The writes of a hot graph: insert, evict, hide, forget (overwrite the vectors).

Each write holds the graph's lock for only a few rows at a time, so that searches run in between.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, fields, replace
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.errors import InvalidInput
from storage.foreground import pause, slices
from storage.hot.columns import first_heat, heat_after_access, plan_eviction
from storage.hot.reports import InsertReport, LimitsReport
from storage.hot.settings import RELOADABLE, HotSettings
from storage.hot.state import HotState
from storage.model import EXEMPT_KINDS, Resident
from storage.row_table import ROW, describe
from storage.vectors.linked_index import unit_rows

REMOVE_ROWS: Final = 64
"""Rows removed per lock acquisition, about 1 ms."""
SPARE_DIVISOR: Final = 1_024
"""A full graph evicts 1/1024 of its ceiling in advance, so that not every insert has to evict."""
MAX_SLICE: Final = 64
"""Maximum rows of a slice: the rows written per lock acquisition."""
MIN_INSERTED: Final = 16
"""Minimum rows of a slice into new slots while no search runs. hnswlib uses one thread for 8 rows
or fewer, and a slice that waits for the GIL takes just as long with one row."""
IDLE_S: Final = 0.004
"""Target seconds of holding the lock while no search runs."""
BUSY_S: Final = 0.001
"""Target seconds of holding the lock while searches run."""

_Batch: TypeAlias = Sequence[tuple[Resident, NDArray[np.float32], np.void]]


class SliceSize:
    """The number of rows to write before the lock is released again; guarded by the lock.

    As many as take BUSY_S when there were searches since the last slice, else IDLE_S: at least 1,
    and at most MAX_SLICE or twice the last slice.
    """

    def __init__(self) -> None:
        self._searches = 0
        self._last_rows = 1
        self._row_s = IDLE_S

    def rows(self, searches: int, least_idle: int = 1) -> int:
        """Rows of the next slice; `searches` is the graph's counter."""
        idle = searches == self._searches
        self._searches = searches
        fitting = int((IDLE_S if idle else BUSY_S) / self._row_s)
        return max(least_idle if idle else 1, min(fitting, 2 * self._last_rows, MAX_SLICE))

    @contextmanager
    def timed(self, rows: int) -> Iterator[None]:
        """Measure a slice of this many rows."""
        begun = time.perf_counter()
        yield
        if rows:
            self._last_rows = rows
            self._row_s = max(time.perf_counter() - begun, 1e-6) / rows


@dataclass(slots=True)
class _Tally:
    inserted: int = 0
    updated: int = 0
    evicted: list[bytes] = field(default_factory=list)
    refused: list[bytes] = field(default_factory=list)
    labels: dict[bytes, int] = field(default_factory=dict)


class Writer:
    """Changes the residents of a graph within its limits. Thread-safe."""

    def __init__(self, state: HotState) -> None:
        self._state = state
        self._slice = SliceSize()

    def insert(
        self,
        residents: Sequence[Resident],
        vectors: NDArray[np.float32],
        *,
        only_absent: bool = False,
    ) -> InsertReport:
        """Make memories resident; `vectors` has the shape (n, dim).

        A resident with the same id is replaced, or kept with `only_absent`; of an id given twice
        the last one counts. Above the ceiling the coldest are evicted. New residents of
        EXEMPT_KINDS (never evicted) are refused while these fill half of the ceiling, and an older
        version of a refused one is removed. Takes 0.3 ms per memory, and 3 ms when it reuses slots.
        Raises InvalidInput before any change, and IndexFault, after which part of the batch is
        missing.
        """
        state = self._state
        units = unit_rows(vectors, state.dim)
        if len(residents) != len(units):
            raise InvalidInput(f"vectors has {len(units)} rows for {len(residents)} residents")
        last = {resident.id: position for position, resident in enumerate(residents)}
        described = describe(residents)
        batch = [(residents[at], units[at], described[at]) for at in last.values()]
        tally = _Tally()
        done = 0
        while done < len(batch):
            with state.write_lock, state.lock:
                part = batch[done : done + self._insert_rows()]
                done += len(part)
                if only_absent:
                    part = [each for each in part if each[0].id not in state.residents]
                with self._slice.timed(len(part)):
                    self._insert_slice(part, batch[done : done + REMOVE_ROWS], tally)
        return InsertReport(
            tally.inserted, tally.updated, tuple(tally.evicted), tuple(tally.refused), tally.labels
        )

    def reuses_slots(self) -> bool:
        """Whether the next insert reuses a dead slot: 3 ms per memory instead of 0.3 ms."""
        return not self._state.index.has_slots(1)

    def plan_eviction(self, now_ms: int) -> list[bytes]:
        """Ids to evict now, coldest first: above the ceiling or idle, at most `settings.batch`."""
        state = self._state
        with state.lock:
            used = state.rows.used
            settings = state.settings
            excess = len(state.residents) - settings.ceiling
            if excess <= 0 and settings.idle_ms is None:
                return []
            heats = state.rows.heat[:used].copy()
            last_ms = state.rows.last_ms[:used].copy()
            evictable = state.rows.evictable[:used].copy()
            labels = state.rows.labels[:used].copy()
        rows = plan_eviction(
            heats,
            last_ms,
            evictable,
            excess=excess,
            idle_until_ms=None if settings.idle_ms is None else now_ms - settings.idle_ms,
            cap=settings.batch,
        )
        with state.lock:
            return state.residents.ids(labels[rows])

    def evict(self, ids: Iterable[bytes]) -> int:
        """Remove residents, except those of EXEMPT_KINDS; returns the number removed.

        Their vectors stay in dead slots, as after `hide`.
        """
        state = self._state
        evicted = 0
        for part in parts_of(ids):
            with state.lock:
                for memory_id in part:
                    entry = state.residents.get(memory_id)
                    if entry is not None and entry.resident.kind not in EXEMPT_KINDS:
                        state.remove(memory_id)
                        state.evicted += 1
                        evicted += 1
        return evicted

    def hide(self, ids: Iterable[bytes]) -> int:
        """Remove residents of any kind; no search that starts afterwards finds them.

        Returns the number removed. Their vectors stay in dead slots until an insert reuses the
        slot, `forget`, or a rebuild.
        """
        hidden = 0
        for part in parts_of(ids):
            with self._state.lock:
                for memory_id in part:
                    hidden += self._state.remove(memory_id)
        return hidden

    def hide_expired(self, now_ms: int) -> int:
        """`hide` the residents expired by then; returns their number. For a worker thread."""
        state = self._state
        hidden = 0
        with state.lock:
            labels = state.residents.labels_of(lambda each: each.expires)
        for start in range(0, len(labels), REMOVE_ROWS):
            pause()
            with state.lock:
                for each in state.residents.records(labels[start : start + REMOVE_ROWS]):
                    if each is not None and (each.expires_ms or 0) <= now_ms:
                        hidden += state.remove(each.id)
        return hidden

    def forget(self, ids: Iterable[bytes]) -> int:
        """`hide` the memories and overwrite their vectors, including those in dead slots.

        Returns the number of memories that had a vector. A running rebuild overwrites its copies
        before the new index is searched. Raises IndexFault; idempotent, so the caller can retry.
        """
        state = self._state
        chosen = list(dict.fromkeys(ids))
        self.hide(chosen)
        forgotten = done = 0
        while done < len(chosen):
            pause()
            with state.lock:
                part = chosen[done : done + self._slice.rows(state.searches)]
                done += len(part)
                for memory_id in part:
                    state.remove(memory_id)
                with self._slice.timed(len(part)):
                    forgotten += state.index.erase_dead_slots(part, state.settings.threads)
        return forgotten

    def set_limits(self, settings: HotSettings) -> LimitsReport:
        """Apply the RELOADABLE settings, and evict up to `settings.batch` for a lower ceiling.

        The others are refused. Raises InvalidInput, with nothing changed, when residents of
        EXEMPT_KINDS fill more than half of the new ceiling.
        """
        state = self._state
        settings = settings.for_dimension(state.dim)
        with state.write_lock, state.lock:
            old = state.settings
            changed = {
                f.name
                for f in fields(HotSettings)
                if getattr(old, f.name) != getattr(settings, f.name)
            }
            refused = changed - RELOADABLE
            applied = changed - refused
            new = replace(old, **{name: getattr(settings, name) for name in applied})
            exempt = state.residents.exempt
            if exempt > new.ceiling // 2:
                raise InvalidInput(
                    f"ceiling {new.ceiling} must be at least twice the {exempt} exempt memories"
                )
            state.settings = new
            state.index.limit = new.slot_limit
        return LimitsReport(frozenset(applied), frozenset(refused), self.evict_excess(new.batch))

    def evict_excess(self, most: int = 4 * REMOVE_ROWS) -> tuple[bytes, ...]:
        """Evict up to `most` of the residents above a lowered ceiling; returns their ids."""
        state = self._state
        with state.lock:
            excess = len(state.residents) - state.settings.ceiling
            return tuple(state.evict_coldest(min(excess, most))) if excess > 0 else ()

    def _insert_rows(self) -> int:
        """Rows of the next slice; at most the half of the ceiling that is never exempt."""
        ceiling = self._state.settings.ceiling
        least = MIN_INSERTED if self._state.index.has_slots(MIN_INSERTED) else 1
        return min(self._slice.rows(self._state.searches, least), ceiling - ceiling // 2)

    def _insert_slice(self, part: _Batch, following: _Batch, tally: _Tally) -> None:
        """Insert `part`; an eviction makes room for `following` too, which it then cannot evict."""
        state = self._state
        now_ms = state.now_ms()
        half_life = state.settings.half_life_ms
        half = state.settings.ceiling // 2
        residents: list[Resident] = []
        units: list[NDArray[np.float32]] = []
        described: list[np.void] = []
        heats: list[float] = []
        updated = exempt = 0
        for resident, unit, columns in part:
            new_heat = first_heat(now_ms, half_life)
            row = state.residents.row_of(resident.id)
            if row is not None:
                new_heat = heat_after_access(float(state.rows.heat[row]), now_ms, half_life)
                state.remove(resident.id)
            if resident.kind in EXEMPT_KINDS:
                if state.residents.exempt + exempt >= half:
                    tally.refused.append(resident.id)
                    continue
                exempt += 1
            updated += row is not None
            residents.append(resident)
            units.append(unit)
            described.append(columns)
            heats.append(new_heat)
        coming = sum(
            each.kind not in EXEMPT_KINDS and each.id not in state.residents
            for each, *_ in following
        )
        excess = len(residents) + coming - max(state.settings.ceiling - len(state.residents), 0)
        if excess > 0:
            tally.evicted += state.evict_coldest(excess + state.settings.ceiling // SPARE_DIVISOR)
        if residents:
            labels = state.add(residents, np.array(units), np.array(described, ROW), heats, now_ms)
            tally.labels.update(zip((each.id for each in residents), labels, strict=True))
            tally.evicted += state.evict_long_texts()
        state.changes += len(residents)
        tally.updated += updated
        tally.inserted += len(residents) - updated
        state.inserted += len(residents) - updated


def parts_of(ids: Iterable[bytes]) -> Iterator[Sequence[bytes]]:
    """The ids in groups, one per lock acquisition; background work pauses between them."""
    return slices(list(ids), REMOVE_ROWS)
