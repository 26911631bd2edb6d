"""Keeps the indexes and caches of a process equal to rows that another process writes.

Every row enters the hot graph under one lock, and is read after the snapshot that the mirror has
reached. Whatever changes it later is therefore found by a later pass.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import numpy as np
import trio

from erasure import removal, users
from erasure.erasure_context import ResidueFound, State, reached
from erasure.tier_registry import Target
from gossip.drivers.members.roster_exchange import load_records
from node.index.residency import IMPORT_GAP_S
from node.runtime.failover import StartAgain
from node.services import Services
from storage.cold.segment import Keys, keys_of_ids
from storage.local_node import LocalNode
from storage.memory_changes import MemoryChanges, Version
from storage.model import MemoryId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasure_items, erasures, tombstones
from storage.rows.knowledge import graphs
from storage.rows.local import followers, issued_tokens
from storage.rows.local.generations import Mark
from storage.rows.memory import memories
from storage.rows.search import cold_rows
from storage.words.user_words import resident_of

TOPICS: Final = frozenset({"access", "agents", "graphs", "hidden", "tokens"})
"""The caches that are reloaded as a whole when the database notes a change to their tables."""
TOPICS_KEPT_S: Final = 600.0
"""After this long without a pass, such notes may have been dropped, so all caches are reloaded."""
PAGE_ROWS: Final = 200
"""Rows that enter the graph at a time; a request waits for at most one page."""
MAX_APPLIED_ROWS: Final = 400
"""Changed rows above which a pass leaves them cold, to be loaded by `fill`."""
REFILL_S: Final = 5.0
"""Seconds after a `fill` that left rows cold before the next one."""
IDS_PER_QUERY: Final = 5_000


class Mirror:
    """Follows the rows into the hot graph, the cold index and the caches of access rights."""

    def __init__(self, services: Services, run: bytes) -> None:
        self._services = services
        self._run = run
        self._residency = services.index.residency
        self.lock = trio.StrictFIFOLock()
        """Held from reading rows until they are in the graph."""
        self._snapshot: str | None = None
        self._generation: Mark | None = None
        """An early mark of the database, which a restore or a new generation voids."""
        self._topics_snapshot: str | None = None
        self._stale_topics = set(TOPICS)
        self._passed_at = time.monotonic()
        self._hidden: frozenset[MemoryId] = frozenset()
        self._settled_snapshot: str | None = None
        """A PostgreSQL snapshot that survives a failover, since a beat was committed after it."""
        self._unsettled: dict[MemoryId, int] = {}
        """The rows that were applied after it, with the number of their pass."""
        self._ids_to_reread: list[MemoryId] = []
        self._passes = 0
        self._deferred_at = -math.inf
        self._fill_at = -math.inf
        self._labels = np.empty(0, np.int64)
        self._keys = np.empty(0, np.int64)

    async def begin(self) -> None:
        """Note where to follow from; call it before any row is loaded."""
        found = await self._services.db.read_committed(cold_rows.changes, None)
        self._snapshot = self._settled_snapshot = found.snapshot
        self._generation = found.newest_mark

    @property
    def mark(self) -> tuple[str | None, int]:
        """The present state, for `settle`."""
        return self._snapshot, self._passes

    def settle(self, mark: tuple[str | None, int]) -> None:
        """Note that a beat was committed after this state was reached."""
        self._settled_snapshot, passes = mark
        self._unsettled = {key: at for key, at in self._unsettled.items() if at > passes}

    async def rewind(self) -> None:
        """Follow from the settled state again, since a new primary reuses later transaction ids."""
        async with self.lock:
            self._snapshot = self._settled_snapshot
            self._topics_snapshot = None
            self._ids_to_reread = list(self._unsettled)
            self._stale_topics = set(TOPICS)

    async def advance(self) -> int:
        """Apply what the server has committed; returns the follower's beat that this includes.

        Raises StartAgain if changes are missing, and what the database raises.
        """
        services = self._services
        async with self.lock:
            state, found = await services.db.read_committed(self._read_changes)
            if not found.is_complete:
                raise StartAgain("the database no longer has all changes since the last pass")
            self._generation = self._generation or found.newest_mark
            is_late = time.monotonic() - self._passed_at > TOPICS_KEPT_S
            self._stale_topics.update(TOPICS if is_late else state.topics)
            self._topics_snapshot = state.snapshot
            self._passed_at = time.monotonic()
            await self._reload_topics()
            written = list(dict.fromkeys((*self._ids_to_reread, *found.written)))
            if written or len(found.deleted):
                services.db.writes += 1  # makes the cold index catch up before its next search
                self._unsettled |= dict.fromkeys(written, self._passes + 1)
                await self._apply(written, found.deleted)
            self._snapshot = found.snapshot
            self._ids_to_reread = []
            self._passes += 1
        return state.beat or 0

    async def _read_changes(self, tx: Tx) -> tuple[followers.Followed, cold_rows.RowChanges]:
        """Read the last beat and then the changed rows, so that the rows include that beat."""
        state = await followers.followed(tx, self._run, self._topics_snapshot)
        return state, await cold_rows.changes(tx, self._snapshot, self._generation, state.snapshot)

    async def _reload_topics(self) -> None:
        services = self._services
        stale = self._stale_topics
        db = services.db
        if "tokens" in stale:
            services.authority.revoke(await db.read(issued_tokens.revoked, services.local.wall()))
        if "access" in stale:
            await services.access.reload(db)
            await load_records(db, services.agents.roster, services.access.current)
            services.agents.name_changes += 1
        if "agents" in stale:
            await services.registry.read()
        if "graphs" in stale:
            services.index.graph_owners |= await db.read(graphs.owners)
        if "hidden" in stale:
            hidden = await db.read(_hidden, services.local)
            await self._forget(hidden - self._hidden)
            self._hidden = hidden
        stale.clear()

    async def _apply(self, written: Sequence[MemoryId], deleted: Keys) -> None:
        residency = self._residency
        if len(deleted):
            await self._forget(await trio.to_thread.run_sync(self._residents_of, deleted))
        if len(written) > MAX_APPLIED_ROWS:
            self._deferred_at = time.monotonic()
            removed = list(filter(residency.was_removed, written))
            await residency.make_cold(written)
            written = removed  # only `_receive` lets them back in
        for start in range(0, len(written), PAGE_ROWS):
            ids = written[start : start + PAGE_ROWS]
            rows = await self._live_rows(ids)
            await self._receive(filter(self._differs, rows))
            await self._forget(set(ids) - {row.memory.id for row in rows})

    def _differs(self, row: memories.StoredMemory) -> bool:
        """False if only columns have changed that the graph does not hold."""
        graph = self._residency.graph
        node_id = self._services.local.node_id
        if row.memory.id not in graph or not row.vector.any():
            return True
        return not graph.holds(resident_of(row.memory, node_id), row.vector)

    async def _live_rows(self, ids: Sequence[MemoryId]) -> list[memories.StoredMemory]:
        db = self._services.db
        model = self._residency.model
        rows = await db.read_committed(memories.with_vectors, ids, model)
        return [row for row in rows if row.memory.id not in self._hidden]

    async def _forget(self, ids: Collection[MemoryId]) -> None:
        await self._services.index.publisher.follow(MemoryChanges(purged={*ids}))

    async def _receive(self, rows: Iterable[memories.StoredMemory]) -> None:
        received = [Version(row.memory, row.vector) for row in rows]
        await self._services.index.publisher.follow(MemoryChanges(received=received))

    def _residents_of(self, keys: Keys) -> list[MemoryId]:
        """The residents whose ids have these hashes. Hashes each resident once."""
        lookup = self._residency.graph.lookup
        live = lookup.all_labels()
        is_kept = np.isin(self._labels, live, assume_unique=True)
        new = np.setdiff1d(live, self._labels, assume_unique=True)
        ids = [each.id if each else b"" for each in lookup.records(new)]
        self._labels = np.concatenate((self._labels[is_kept], new))
        self._keys = np.concatenate((self._keys[is_kept], keys_of_ids(ids)))
        found = lookup.records(self._labels[np.isin(self._keys, keys)])
        return [each.id for each in found if each is not None]

    async def fill(self) -> None:
        """Load cold rows while the graph has room, and those that recalls have asked for."""
        services = self._services
        residency = self._residency
        db = services.db
        graph = residency.graph
        model = residency.model
        async with self.lock:
            await residency.load_wanted(db)
        if not residency.can_fill or self._is_importing() or time.monotonic() < self._fill_at:
            return
        marks = residency.state.marks
        ceiling = graph.stats().ceiling
        now = services.local.wall()
        ids = await db.read(memories.load_order, model, now, ceiling + 1)
        cold = [each for each in ids if each not in graph and each not in self._hidden]
        cold = cold[: max(ceiling - len(graph), 0)]
        with graph.growing_to(len(graph) + len(cold)):
            for start in range(0, len(cold), PAGE_ROWS):
                if self._is_importing():
                    return
                async with self.lock:
                    page = [each for each in cold[start : start + PAGE_ROWS] if each not in graph]
                    await self._receive(await self._live_rows(page))
        has_other_models = await db.read(memories.has_other_vectors, model, now)
        # A row that was deleted meanwhile needs another round.
        is_missing = any(each not in graph and each not in self._hidden for each in ids)
        residency.state.loaded(marks, has_cold=has_other_models or is_missing)
        self._fill_at = time.monotonic() + (REFILL_S if residency.has_cold else 0)

    def _is_importing(self) -> bool:
        return time.monotonic() - self._deferred_at < IMPORT_GAP_S


async def _hidden(tx: Tx, node: LocalNode) -> frozenset[MemoryId]:
    """The memories that must not be read although their rows exist."""
    ids = await followers.hidden(tx)
    for erasure_id, _, _ in await erasures.open_ids(tx):
        row = await erasures.get(tx, erasure_id)
        if row is not None and not reached(row.state, State.REMOVED):
            ids += await tombstones.selected_memories(tx, erasure_id)
            ids += await users.planned_memories(tx, node, row)
    return frozenset(ids)


async def clear_erasure(services: Services, erasure_id: str) -> None:
    """Remove an erasure whose rows are gone from memory and files, and search them again.

    Uses the tiers of the active node's own erasures. Raises ResidueFound and OSError.
    """
    target, rebuilds = await services.db.read(_erasure_target, erasure_id)
    residency = services.index.residency
    snapshots = services.workers.snapshots
    graph = residency.graph
    check = trio.from_thread.check_cancelled

    def clear() -> None:
        if snapshots.has_forgotten:  # a late follower may no longer learn the ids
            snapshots.drop(snapshots.folder.file_names())
        graph.purge(target.ids, rebuild=False, check=check)
        if rebuilds:
            graph.rebuild(check)
        for tier in services.erasure.tiers.memory:
            removal.remove_from_tier(tier, target, tier.enumerate(target))
        if graph.occupants(target.ids) or any(each in graph for each in target.ids):
            raise ResidueFound("erased records are still found: hot graph")

    services.search.last_walks.clear()
    await trio.to_thread.run_sync(clear)


async def _erasure_target(tx: Tx, erasure_id: str) -> tuple[Target, bool]:
    """What an erasure removed, and whether it rebuilds the graph."""
    row = await erasures.get(tx, erasure_id)
    if row is None:  # a restore has dropped it
        return Target(None, ()), False
    pages = tombstones.ids_of_erasure(tx, erasure_id, IDS_PER_QUERY)
    ids = {each async for page in pages for each in page}
    if not reached(row.state, State.VERIFIED):
        ids.update(await erasure_items.memories(tx, erasure_id, IDS_PER_QUERY))
    scope = row.user or (Scope(ScopeKind(row.kind), row.ext_id) if row.ext_id else None)
    is_still_closed = row.open_epoch is None and await erasures.is_newest(tx, row)
    if row.user is not None and not is_still_closed:
        scope = None  # the user has returned
    target = Target(scope, tuple(sorted(ids)), is_still_closed)
    return target, row.config["graph"] == "rebuild"
