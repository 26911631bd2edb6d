"""Audits the hot graph (the in-memory vector index) and the cold index while the node serves.

Everything is compared with the rows, page by page. Differences are reported only if a second
comparison confirms them, since a write may be in progress. A repair changes the indexes and the
vectors, never the memories.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from node.admin.doctor import cold_audit
from node.embed.embedder import embed_each
from node.index.context import IndexContext
from storage.model import Memory, MemoryId, Resident, id_text
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory
from storage.rows.search import resident_rows
from storage.rows.search.resident_rows import ResidentState
from storage.words.user_words import resident_of

log = logging.getLogger(__name__)

PAGE: Final = 500
"""Rows that are compared per batch."""
MAX_ORPHANS: Final = 100_000
"""Maximum vectors without a row, or with the wrong owner, that one audit reports."""
EXAMPLES: Final = 5
"""Example ids per kind of difference in a report."""
RECHECK_DELAY_S: Final = 0.3
"""Seconds until the second comparison, longer than a commit takes to reach the graph."""
HALF_ERROR: Final = 2e-3
"""Largest rounding error of a unit vector's component in half precision."""

NO_ROW: Final = "resident_without_row"
DELETED: Final = "resident_of_deleted_row"
TOMBSTONED: Final = "resident_tombstoned"
FENCED: Final = "resident_of_closed_epoch"  # written before its agent or project was erased
VECTOR_DELETED: Final = "resident_without_vector_row"
OLD_TEXT: Final = "resident_with_old_text"
METADATA: Final = "resident_with_wrong_metadata"
SUPERSEDED: Final = "resident_with_wrong_superseded"
VECTOR: Final = "resident_with_wrong_vector"
INDEX: Final = "index_with_wrong_vector"
ORPHANED_LABEL: Final = "index_label_without_resident"  # a label is an id in the HNSW index
UNEMBEDDED: Final = "row_without_vector"
ORPHAN: Final = "vector_without_row"
MISFILED: Final = "vector_under_another_scope"  # wrong agent or project
COLD: Final = "cold_flag"  # the flag that some rows are only in PostgreSQL (cold) is wrong
KINDS: Final = (
    NO_ROW,
    DELETED,
    TOMBSTONED,
    FENCED,
    VECTOR_DELETED,
    OLD_TEXT,
    METADATA,
    SUPERSEDED,
    VECTOR,
    INDEX,
    ORPHANED_LABEL,
    UNEMBEDDED,
    ORPHAN,
    MISFILED,
    COLD,
    *cold_audit.KINDS,
)


@dataclass(slots=True)
class AuditReport:
    """Numbers of compared memories, and of differences by kind."""

    residents: int = 0
    rows: int = 0
    cold: int = 0
    """Unexpired rows that are not resident."""
    drift: dict[str, int] = field(default_factory=dict)
    repaired: dict[str, int] = field(default_factory=dict)
    examples: dict[str, list[MemoryId]] = field(default_factory=dict)

    @property
    def left(self) -> int:
        """Differences that were not repaired."""
        return sum(self.drift.values()) - sum(self.repaired.values())

    def as_dict(self) -> dict[str, object]:
        """The body of the HTTP response."""
        return {
            "residents": self.residents,
            "rows": self.rows,
            "cold": self.cold,
            "drift": self.drift,
            "repaired": self.repaired,
            "left": self.left,
            "examples": {k: [id_text(one) for one in ids] for k, ids in self.examples.items()},
        }


@dataclass(slots=True)
class _Findings:
    by_kind: dict[str, set[MemoryId]] = field(default_factory=lambda: defaultdict(set))
    rows: int = 0
    """Live rows (neither deleted nor erased) with a vector."""
    cold: int = 0
    orphaned_labels: int = 0
    evicted: int = 0
    wrong_flag: bool = False
    """Whether `Residency.has_cold` disagrees with `cold`."""

    def keep_common(self, earlier: _Findings) -> None:
        """Drop the differences that an earlier comparison did not find."""
        for kind, ids in self.by_kind.items():
            ids.intersection_update(earlier.by_kind.get(kind, ()))
        self.orphaned_labels = min(self.orphaned_labels, earlier.orphaned_labels)
        self.wrong_flag &= earlier.wrong_flag


async def audit_graph(context: IndexContext, *, repair: bool = False) -> AuditReport:
    """Compare all memories; with `repair`, also repair the differences."""
    found = await _compare_twice(context)
    report = AuditReport(len(context.residency.graph), found.rows, found.cold)
    report.drift = _counts(found)
    report.examples = {kind: sorted(ids)[:EXAMPLES] for kind, ids in found.by_kind.items() if ids}
    if repair and report.drift:
        await _repair(context, found)
        left = _counts(await _compare_twice(context))
        report.repaired = {
            kind: count - left.get(kind, 0)
            for kind, count in report.drift.items()
            if count > left.get(kind, 0)
        }
    level = logging.WARNING if report.drift else logging.INFO
    log.log(level, "audit of the graph", extra={"data": report.drift})
    return report


def _counts(found: _Findings) -> dict[str, int]:
    counts = {kind: len(found.by_kind.get(kind, ())) for kind in KINDS}
    counts[ORPHANED_LABEL] = found.orphaned_labels
    counts[COLD] = int(found.wrong_flag)
    return {kind: count for kind, count in counts.items() if count}


async def _compare_twice(context: IndexContext) -> _Findings:
    """The differences that persist across two comparisons."""
    found = await _compare_all(context)
    if _counts(found):
        await trio.sleep(RECHECK_DELAY_S)
        earlier = found
        found = await _compare_all(context)
        found.keep_common(earlier)
    return found


async def _compare_all(context: IndexContext) -> _Findings:
    found = _Findings()
    residency = context.residency
    before = residency.graph.stats()
    found.evicted = before.evicted_total
    seen = await _compare_rows(context, found)
    others = [one.id for one in residency.graph.residents() if one.id not in seen]
    suspects = set(others).union(*found.by_kind.values())
    if suspects:
        found.by_kind.clear()
        await _compare_again(context, sorted(suspects), found)
    faulty = await trio.to_thread.run_sync(
        residency.graph.faulty, [one.id for one in residency.graph.residents()]
    )
    found.by_kind[INDEX].update(faulty)
    found.orphaned_labels = await _orphaned_labels(context, drop=False)
    await _check_tables(context, found)
    found.by_kind.update(await cold_audit.compare(context))
    after = residency.graph.stats()
    same = after.changes_total == before.changes_total and not residency.state.is_filling
    found.wrong_flag = same and (found.cold > 0) != residency.has_cold
    return found


async def _orphaned_labels(context: IndexContext, *, drop: bool) -> int:
    graph = context.residency.graph
    return await trio.to_thread.run_sync(lambda: graph.orphaned_labels(drop=drop))


async def _compare_rows(context: IndexContext, found: _Findings) -> set[MemoryId]:
    """Compare all live rows with their in-memory copies; returns the row ids."""
    seen: set[MemoryId] = set()
    after: MemoryId | None = None
    model = context.residency.model
    while page := await context.db.read(resident_rows.live_page, model, after, PAGE):
        after = page[-1].memory.id
        seen.update(row.memory.id for row in page)
        await trio.to_thread.run_sync(_compare, context, page, found)
    found.rows = len(seen)
    return seen


async def _compare_again(context: IndexContext, ids: Sequence[MemoryId], found: _Findings) -> None:
    model = context.residency.model
    for part in _batches(ids):
        rows = await context.db.read(memories.with_vectors, part, model)
        cold = found.cold
        await trio.to_thread.run_sync(_compare, context, rows, found)
        found.cold = cold
        live = {row.memory.id for row in rows}
        gone = [one for one in part if one not in live and one in context.residency.graph]
        for memory_id, state in (await context.db.read(resident_rows.states, gone)).items():
            found.by_kind[_kind_of_missing(state)].add(memory_id)


def _kind_of_missing(state: ResidentState) -> str:
    if state.tombstoned:
        return TOMBSTONED
    if not state.has_row:
        return NO_ROW
    if state.deleted:
        return DELETED
    return FENCED if state.fenced else VECTOR_DELETED


def _compare(context: IndexContext, rows: Iterable[StoredMemory], found: _Findings) -> None:
    """Compare rows with their residents and record differences; runs in a worker thread."""
    graph = context.residency.graph
    for row in rows:
        memory_id = row.memory.id
        resident = graph.get(memory_id)
        vector = graph.vector(memory_id)
        if resident is None or vector is None:
            expires_at = row.memory.expires_at
            found.cold += expires_at is None or expires_at > context.now()
            continue
        wanted = resident_of(row.memory, context.node.node_id)
        if resident.content != wanted.content:
            found.by_kind[OLD_TEXT].add(memory_id)
        elif resident.superseded != wanted.superseded:
            found.by_kind[SUPERSEDED].add(memory_id)
        elif _as_stored(resident) != _as_stored(wanted):
            found.by_kind[METADATA].add(memory_id)
        if _differ(vector, row.vector):
            found.by_kind[VECTOR].add(memory_id)


def _as_stored(resident: Resident) -> Resident:
    """The resident with its importance rounded to float32, as the table stores it."""
    return msgspec.structs.replace(resident, importance=float(np.float32(resident.importance)))


def _differ(indexed: NDArray[np.float32], stored: NDArray[np.float32]) -> bool:
    norm = float(np.linalg.norm(stored))
    return norm == 0 or float(np.abs(indexed - stored / norm).max()) > HALF_ERROR


async def _check_tables(context: IndexContext, found: _Findings) -> None:
    model = context.residency.model
    after: MemoryId | None = None
    while page := await context.db.read(resident_rows.without_vector, model, after, PAGE):
        after = page[-1].id
        found.by_kind[UNEMBEDDED].update(memory.id for memory in page)
    found.by_kind[ORPHAN].update(await context.db.read(resident_rows.orphans, MAX_ORPHANS))
    found.by_kind[MISFILED].update(
        await context.db.read(resident_rows.with_wrong_owner, MAX_ORPHANS)
    )


async def _repair(context: IndexContext, found: _Findings) -> None:
    by_kind = found.by_kind
    residency = context.residency
    if found.wrong_flag:
        residency.state.compared(has_cold=found.cold > 0)
    for part in _batches(sorted(by_kind[ORPHAN])):
        await context.db.transact(resident_rows.drop_orphans, part)
    for part in _batches(sorted(by_kind[MISFILED])):
        await context.db.transact(resident_rows.correct_owner, part)
    for part in _batches(sorted(by_kind[UNEMBEDDED])):
        await _embed(context, part)
    if found.orphaned_labels:
        await _orphaned_labels(context, drop=True)
    context.cold.reindex(set().union(*(by_kind[kind] for kind in (*cold_audit.KINDS, UNEMBEDDED))))
    others = (ORPHAN, MISFILED, *cold_audit.KINDS)
    to_reload = set().union(*(by_kind[kind] for kind in KINDS if kind not in others))
    for part in _batches(sorted(to_reload)):
        await residency.refresh(context.db, part)
    if residency.graph.stats().evicted_total != found.evicted:
        residency.state.mark_cold()


async def _embed(context: IndexContext, ids: Sequence[MemoryId]) -> None:
    """Add the missing vectors. A memory whose text the model refuses stays a finding."""
    rows = await context.db.read(memories.by_ids, ids)
    vectors, _ = await embed_each(context.embedder, {row.id: row.searched_text for row in rows})
    made = {row.id: (row, vectors[row.id]) for row in rows if row.id in vectors}
    await context.db.transact(_add_vectors, context.residency.model, made)


async def _add_vectors(
    tx: Tx,
    model: str,
    made: dict[MemoryId, tuple[Memory, NDArray[np.float32]]],
) -> None:
    """Insert vectors of rows whose content did not change meanwhile."""
    await tombstones.lock_shared(tx)
    states = await resident_rows.states(tx, list(made))
    for row in await memories.by_ids(tx, list(made), lock=True):
        memory, vector = made[row.id]
        state = states[row.id]
        if row.content == memory.content and not (
            row.deleted_at or state.tombstoned or state.fenced
        ):
            await memories.insert_vector(tx, row, model, vector)


def _batches(ids: Sequence[MemoryId]) -> Iterable[Sequence[MemoryId]]:
    return (ids[start : start + PAGE] for start in range(0, len(ids), PAGE))
