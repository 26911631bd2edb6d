"""Keeps the indexes and caches of a process equal to rows that another process writes.

A *pass* (`advance`) applies what was committed since the previous one. It finds that by a
PostgreSQL snapshot, which says which transactions had ended. Every row enters the hot graph under
one lock, and is read after the snapshot that the mirror has reached. Whatever changes it later is
therefore found by a later pass.

A failover can lose the last transactions, including some that a pass has applied. A *beat* is the
heartbeat that this process commits each second (`follower.py`). A new primary that has a beat also
has everything before it, so each beat *settles* the passes that preceded it:

    pass 1, pass 2, beat, pass 3, failover
    The mirror goes back to the snapshot of pass 2, and reads the rows of pass 3 again.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import msgspec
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


class Progress(msgspec.Struct, frozen=True):
    """How far a mirror has followed the rows."""

    snapshot: str | None = None
    passes: int = 0


class Mirror:
    """Follows the rows into the hot graph, the cold index and the caches of access rights."""

    def __init__(self, services: Services, run: bytes) -> None:
        self._services = services
        self._run = run
        self._residency = services.index.residency
        self.lock = trio.StrictFIFOLock()
        """Held from reading rows until they are in the graph."""
        self.progress = Progress()
        """Where the next pass begins."""
        self._settled = Progress()
        """Where it begins after a failover."""
        self._applied_in_pass: dict[MemoryId, int] = {}
        """The rows whose change a failover could still undo, with the number of their last pass."""
        self._ids_to_reread: list[MemoryId] = []
        self._generation: Mark | None = None
        """An early mark of the database, which a restore or a new generation voids."""
        self._stale_topics = set(TOPICS)
        self._topics_snapshot: str | None = None
        """Changes up to here were noted in `_stale_topics`, even if their pass then failed."""
        self._topics_read_at = time.monotonic()
        self._hidden: frozenset[MemoryId] = frozenset()
        self._left_cold_at = -math.inf
        """When a pass last found too many rows to apply, which is the sign of an import."""
        self._next_fill_at = -math.inf
        self._hashed_labels = np.empty(0, np.int64)
        self._id_hashes = np.empty(0, np.int64)
        """The hash of the id of each resident in `_hashed_labels`, in the same order."""

    async def begin(self) -> None:
        """Note where to follow from; call it before any row is loaded."""
        found = await self._services.db.read_committed(cold_rows.changes, None)
        self.progress = self._settled = Progress(found.snapshot)
        self._generation = found.newest_mark

    def settle(self, progress: Progress) -> None:
        """Note that a beat was committed after the mirror had come this far."""
        self._settled = progress
        self._applied_in_pass = {
            memory_id: number
            for memory_id, number in self._applied_in_pass.items()
            if number > progress.passes
        }

    async def rewind(self) -> None:
        """Follow from the settled state again, since a new primary reuses later transaction ids."""
        async with self.lock:
            self.progress = Progress(self._settled.snapshot, self.progress.passes)
            self._ids_to_reread = list(self._applied_in_pass)
            self._topics_snapshot = None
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
            self._note_stale_topics(state)
            await self._reload_topics()
            this_pass = self.progress.passes + 1
            written = list(dict.fromkeys((*self._ids_to_reread, *found.written)))
            if written or len(found.deleted):
                services.db.writes += 1  # makes the cold index catch up before its next search
                self._applied_in_pass |= dict.fromkeys(written, this_pass)
                await self._apply(written, found.deleted)
            self.progress = Progress(found.snapshot, this_pass)
            self._ids_to_reread = []
        return state.beat or 0

    async def _read_changes(self, tx: Tx) -> tuple[followers.Followed, cold_rows.RowChanges]:
        """Read the last beat and then the changed rows, so that the rows include that beat."""
        state = await followers.followed(tx, self._run, self._topics_snapshot)
        since = self.progress.snapshot
        return state, await cold_rows.changes(tx, since, self._generation, state.snapshot)

    def _note_stale_topics(self, state: followers.Followed) -> None:
        now = time.monotonic()
        may_lack_notes = now - self._topics_read_at > TOPICS_KEPT_S
        self._stale_topics.update(TOPICS if may_lack_notes else state.topics)
        self._topics_snapshot = state.snapshot
        self._topics_read_at = now

    async def _reload_topics(self) -> None:
        services = self._services
        stale = self._stale_topics
        db = services.db
        if "tokens" in stale:
            services.authority.revoke(await db.read(issued_tokens.revoked, services.local.wall()))
        if "access" in stale:
            await services.access.reload(db)
            await load_records(db, services.agents.roster, services.access.current)
        if "agents" in stale:
            await services.registry.read()
        if "graphs" in stale:
            services.index.graph_owners |= await db.read(graphs.owners)
        if "hidden" in stale:
            hidden = await db.read(_read_hidden, services.local)
            await self._forget(hidden - self._hidden)
            self._hidden = hidden
        stale.clear()

    async def _apply(self, written: Sequence[MemoryId], deleted: Keys) -> None:
        residency = self._residency
        if len(deleted):
            await self._forget(await trio.to_thread.run_sync(self._residents_of, deleted))
        if len(written) > MAX_APPLIED_ROWS:
            self._left_cold_at = time.monotonic()
            # The graph refuses a memory that it has removed, until `_receive` lets it back in.
            removed = list(filter(residency.was_removed, written))
            await residency.make_cold(written)
            written = removed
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

    def _residents_of(self, deleted: Keys) -> list[MemoryId]:
        """The residents among deleted rows, which the database names only by a hash of their id."""
        self._update_id_hashes()
        labels = self._hashed_labels[np.isin(self._id_hashes, deleted)]
        found = self._residency.graph.lookup.records(labels)
        return [each.id for each in found if each is not None]

    def _update_id_hashes(self) -> None:
        """Hash the ids of new residents, and drop the hashes of those that have left.

        A label is the graph's number for a resident. It is never reused, so its hash stays valid.
        """
        lookup = self._residency.graph.lookup
        live_labels = lookup.all_labels()
        is_kept = np.isin(self._hashed_labels, live_labels, assume_unique=True)
        new_labels = np.setdiff1d(live_labels, self._hashed_labels, assume_unique=True)
        # An empty id keeps the place of a resident that has left meanwhile.
        new_ids = [each.id if each else b"" for each in lookup.records(new_labels)]
        self._hashed_labels = np.concatenate((self._hashed_labels[is_kept], new_labels))
        self._id_hashes = np.concatenate((self._id_hashes[is_kept], keys_of_ids(new_ids)))

    async def fill(self) -> None:
        """Load cold rows while the graph has room, and those that recalls have asked for."""
        services = self._services
        residency = self._residency
        db = services.db
        graph = residency.graph
        model = residency.model
        async with self.lock:
            await residency.load_wanted(db)
        if not residency.can_fill or self._is_importing() or time.monotonic() < self._next_fill_at:
            return
        cold_marks = residency.state.marks  # tells `loaded` whether rows became cold meanwhile
        ceiling = graph.stats().ceiling
        now = services.local.wall()
        # Asking for one row more than fits shows whether any must stay cold.
        ids = await db.read(memories.load_order, model, now, ceiling + 1)
        cold = [each for each in ids if each not in graph and each not in self._hidden]
        room = max(ceiling - len(graph), 0)
        cold = cold[:room]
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
        residency.state.loaded(cold_marks, has_cold=has_other_models or is_missing)
        self._next_fill_at = time.monotonic() + (REFILL_S if residency.has_cold else 0)

    def _is_importing(self) -> bool:
        return time.monotonic() - self._left_cold_at < IMPORT_GAP_S


async def _read_hidden(tx: Tx, node: LocalNode) -> frozenset[MemoryId]:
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
    is_still_closed = row.open_epoch is None and await erasures.is_newest(tx, row)
    scope: Scope | None
    if row.user is not None:
        scope = row.user if is_still_closed else None  # a user who has returned keeps new data
    else:
        scope = Scope(ScopeKind(row.kind), row.ext_id) if row.ext_id else None
    target = Target(scope, tuple(sorted(ids)), whole_scope=is_still_closed)
    return target, row.config["graph"] == "rebuild"
