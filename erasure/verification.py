"""Searches for copies after a removal, and finalises the counts that the documents state.

One hit prevents the certificate. The search uses other paths than the removal: counts over all
tables of the catalog, the views and indexes that readers use, the search of the hot graph, and the
bytes of ledger, outbox and document rows.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from operator import attrgetter
from typing import Self

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from erasure import users
from erasure.erasure_context import ErasureContext, ErasureRun, ResidueFound, State, reached
from erasure.offline import hashes
from erasure.offline.schema import FENCE, Graph
from erasure.parts import Retained, Tier, Verification
from erasure.removal import external_tiers, target_of
from erasure.tier_registry import (
    MEMORY_TIERS,
    Target,
    check_catalog,
    memory_counts,
    scope_counts,
    tier_named,
    user_tables,
)
from storage.errors import InvalidInput
from storage.foreground import pause, slices
from storage.hot.graph import HotGraph
from storage.model import OWNERS, MemoryId, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import (
    erased_imports,
    erasure_items,
    erasures,
    removal_marks,
    scopes,
    tombstones,
    user_scopes,
)
from storage.rows.deletion.erasure_items import HELD, LEAF_BYTES, LeafBatch, split
from storage.rows.deletion.scopes import ScopedTable
from storage.rows.privacy import orders, suppressed_texts
from storage.text.terms import all_of
from storage.user_scope import UserScope

MIN_CANARY_BYTES = 48
"""A canary is an erased text that is scanned for. A shorter one may occur in unrelated rows."""
PAGE_BYTES = 256 * LEAF_BYTES
"""Bytes of the Merkle leaves (keyed hashes of record ids) that are hashed per batch."""
RESIDENTS_PER_BATCH = 4_096
NEIGHBOURS = 10
"""Results per vector search; none of them may be an erased memory."""
_INTEREST = "legitimate-interest"
_FOREVER = "permanent"
_UNTIL_STABLE = "tombstones stable"
"""A tombstone is stable when it is old and all members have acknowledged it."""
_UNTIL_RELEASE = "release"


@dataclass(slots=True)
class _Counts:
    """Searches made, and copies found by read path (`hits`) and by location (`residue`)."""

    paths: set[str] = field(default_factory=set)
    probes: int = 0
    hits: dict[str, int] = field(default_factory=dict)
    residue: dict[str, int] = field(default_factory=dict)

    def add_hits(self, path: str, probes: int, hits: int) -> None:
        self.paths.add(path)
        self.probes += probes
        if hits:
            self.hits[path] = self.hits.get(path, 0) + hits

    def add_residue(self, place: str, probes: int, left: int) -> None:
        self.paths.add(place)
        self.probes += probes
        if left:
            self.residue[place] = self.residue.get(place, 0) + left


async def verify(ctx: ErasureContext, run: ErasureRun) -> Verification:
    """Search everywhere for the scope and the memories planned for removal.

    Raises ResidueFound with the names of the locations, never with content.
    """
    counts = _Counts()
    target = await target_of(ctx, run)
    graph = ctx.tiers.graph
    tables = await ctx.db.read(check_catalog)
    kept = await ctx.db.read(_read_kept, run)
    await ctx.db.read(_count_scope, run, tables, kept, counts)
    if target.user is not None:
        await ctx.db.read(_count_user, ctx, target.user, tables, kept, counts)
    for ids in _batches(target.ids, run.batch_rows):
        gone = [one for one in ids if one not in kept.ids]
        await ctx.db.read(_count_ids, ids, gone, tables, kept, counts)
        if graph is not None:
            slots = await trio.to_thread.run_sync(graph.occupants, ids)  # ids still in a slot
            counts.add_residue("hot graph slots", len(ids), len(slots))
        for probe in ctx.tiers.probes:
            counts.add_hits(probe.name, len(gone), await probe.hits(gone))
    if graph is not None:
        left = await trio.to_thread.run_sync(_count_residents, graph, target)
        counts.add_residue("hot graph records", 1, left)
    for tier in external_tiers(ctx):
        counts.add_residue(tier.name, 1, await trio.to_thread.run_sync(tier.count, target))
    await _search_samples(ctx, run, frozenset(target.ids), counts)
    scanned = await _scan_bytes(ctx, run, counts)
    if counts.hits or counts.residue:
        for name, n in (*counts.hits.items(), *counts.residue.items()):
            ctx.count("residues_total", name, n)
        places = ", ".join(sorted({*counts.hits, *counts.residue}))
        raise ResidueFound(f"erased records are still found: {places}")
    return Verification(len(counts.paths), counts.probes, hits=0, residue=0, scanned=scanned)


def searched_places(ctx: ErasureContext, tables: Sequence[ScopedTable]) -> set[str]:
    """The names of all places in which `verify` can find residue."""
    scoped = [*scope_counts(tables, "agent_id"), *scope_counts(tables, "project_id")]
    return {
        *(f"rows of {table}" for table, _ in scoped),
        *(f"rows of {table} by memory" for table, _ in memory_counts(tables)),
        *(probe.name for probe in ctx.tiers.probes),
        *(tier.name for tier in external_tiers(ctx)),
        *("rows of deliveries", "rows of profiles", "marks of diffs", "deliveries to agents"),
        *("hits of logged recalls", "list", "full text", "vector"),
        *("hot graph slots", "hot graph records", "bytes of hot graph slots"),
        *("bytes of ledger", "bytes of outbox", "bytes of documents"),
    }


class _Kept(msgspec.Struct, frozen=True):
    """Memories under a legal hold, and the tables that keep rows of them."""

    ids: frozenset[MemoryId]
    tables: frozenset[str]


async def _read_kept(tx: Tx, run: ErasureRun) -> _Kept:
    tables = {tier_named(name).table for name in await erasure_items.count_held(tx, run.id)}
    held = await erasure_items.held(tx, run.id, MEMORY_TIERS)
    if held and run.bounds.selected:  # pairs of ids, which are deleted with the memory's row
        tables |= {"derived_memories", "memory_entity_mentions"}
    return _Kept(frozenset(one.id for one in held), frozenset(tables))


async def _count_scope(
    tx: Tx, run: ErasureRun, tables: Sequence[ScopedTable], kept: _Kept, counts: _Counts
) -> None:
    # Marks record what was done with diffs, the signed versions of memories.
    counts.add_residue("marks of diffs", 1, await scopes.count_marks(tx, run.id))
    if run.scope is None or not run.whole_scope or isinstance(run.scope, UserScope):
        return
    owner = "agent_id" if run.scope.agent_id else "project_id"
    memory_columns = dict(memory_counts(tables))
    for table, column in scope_counts(tables, owner):
        if table in kept.tables:
            memory_column = memory_columns[table]
            held = sorted(kept.ids)
            left = await scopes.count_others(tx, table, column, run.scope.id, memory_column, held)
        else:
            left = await scopes.count_by_id(tx, table, column, run.scope.id)
        counts.add_residue(f"rows of {table}", 1, left)
    if run.scope.agent_id:
        left = await scopes.count_by_id(tx, "deliveries", "recipient", run.scope.id)
        counts.add_residue("rows of deliveries", 1, left)
        # Profiles list the interests of nodes.
        counts.add_residue("rows of profiles", 1, await scopes.count_profiles(tx, run.id))


async def _count_user(
    tx: Tx,
    ctx: ErasureContext,
    user: UserScope,
    tables: Sequence[ScopedTable],
    kept: _Kept,
    counts: _Counts,
) -> None:
    _, after_fence = await users.split_memories(tx, ctx.node, user)
    memory_columns = dict(memory_counts(tables))
    staying = [*kept.ids, *after_fence]
    for table in user_tables(tables):
        memory_column = memory_columns.get(table.name)
        left = await user_scopes.count_rows(tx, table.name, user, memory_column, staying)
        counts.add_residue(f"rows of {table.name}", 1, left)


async def _count_ids(
    tx: Tx,
    ids: Sequence[MemoryId],
    gone: Sequence[MemoryId],
    tables: Sequence[ScopedTable],
    kept: _Kept,
    counts: _Counts,
) -> None:
    """Count the rows that refer to `ids`; `gone` is the subset that is under no legal hold."""
    columns = memory_counts(tables)
    keeping = [(table, column) for table, column in columns if table in kept.tables]
    others = [(table, column) for table, column in columns if table not in kept.tables]
    for part, wanted in ((others, ids), (keeping, gone)):
        for table, left in (await scopes.count_by_memory(tx, part, wanted)).items():
            counts.add_residue(f"rows of {table} by memory", len(wanted), left)
    counts.add_hits("list", len(ids), await scopes.count_live(tx, ids))
    delivered, found = await scopes.count_references(tx, ids)
    counts.add_residue("deliveries to agents", len(ids), delivered)
    counts.add_residue("hits of logged recalls", len(ids), found)


def _count_residents(graph: HotGraph, target: Target) -> int:
    ids = frozenset(target.ids)
    if target.user is not None:  # by id: users are erased too often to read all residents
        return sum(one in graph for one in ids)
    # The empty id matches no resident, whereas None would match all that have no project.
    scope = target.scope.id if target.scope is not None and target.whole_scope else b""
    return sum(
        1
        for part in slices(graph.residents(), RESIDENTS_PER_BATCH)
        for one in part
        if one.id in ids or one.agent_id == scope or one.project_id == scope
    )


async def _search_samples(
    ctx: ErasureContext, run: ErasureRun, erased: frozenset[MemoryId], counts: _Counts
) -> None:
    """Search by text and vector for the samples: erased memories kept in RAM for this check."""
    if not run.samples:
        return
    ids = [sample.memory_id for sample in run.samples]
    texts = [sample.text for sample in run.samples]
    queries = await trio.to_thread.run_sync(lambda: [*filter(None, map(all_of, texts))])
    hits = await ctx.db.read(scopes.count_words, ids, queries)
    counts.add_hits("full text", len(texts), hits)
    graph = ctx.tiers.graph
    # These searches read all slots. A user's residents are only ever read by id, as checked above.
    if graph is not None and run.bounds.user is None:
        searches, hits = await trio.to_thread.run_sync(_search_graph, graph, run, erased)
        counts.add_hits("vector", searches, hits)
        vectors = {one.memory_id: one.vector for one in run.samples if one.vector is not None}
        left = await trio.to_thread.run_sync(graph.dead_copies, vectors)
        counts.add_residue("bytes of hot graph slots", len(vectors), left)


def _search_graph(graph: HotGraph, run: ErasureRun, erased: frozenset[MemoryId]) -> tuple[int, int]:
    searches = hits = 0
    for sample in run.samples:
        if sample.vector is None:
            continue
        pause()
        try:
            near = graph.search(sample.vector, NEIGHBOURS)
        except InvalidInput:
            continue  # the vector of another model was never in this graph
        searches += 1
        hits += sum(hit.resident.id in erased for hit in near)
    return searches, hits


async def _scan_bytes(ctx: ErasureContext, run: ErasureRun, counts: _Counts) -> tuple[str, ...]:
    texts = [sample.text.encode("utf-8") for sample in run.samples]
    canaries = [text for text in texts if len(text) >= MIN_CANARY_BYTES]
    if not canaries:
        return ()
    found = await ctx.db.read(
        scopes.count_canaries,
        canaries,
        intent_seq=run.row.intent_seq,  # the ledger entry that began the erasure
        since=run.row.started_at,
    )
    documents = await ctx.db.read(erasures.documents, run.id)
    found["documents"] = sum(text in one.envelope for one in documents for text in canaries)
    for place, left in found.items():
        counts.add_residue(f"bytes of {place}", len(canaries), left)
    return tuple(sorted(found))


def _batches(ids: Sequence[MemoryId], size: int) -> Iterator[Sequence[MemoryId]]:
    for start in range(0, len(ids), size):
        yield ids[start : start + size]


@dataclass(slots=True)
class TierRecords:
    """The distinct records of one tier, and the Merkle roots over their leaves."""

    by_plan: Counter[str] = field(default_factory=Counter)
    left: int = 0  # records in batches that are not removed yet
    leaves: bytes = b""  # in ascending order, without those under a hold
    removal: hashes.SortedRoot = field(default_factory=hashes.SortedRoot)  # over `leaves`
    plan: hashes.SortedRoot = field(default_factory=hashes.SortedRoot)  # over all

    @classmethod
    def of(cls, batches: Sequence[LeafBatch]) -> Self:
        """Count the leaves of one tier. Takes 2 µs per leaf; call it in a worker thread.

        A record in several batches is counted under the alphabetically first planned action.
        """
        ordered = sorted(batches, key=attrgetter("plan"))
        sizes = [len(each.leaves) // LEAF_BYTES for each in ordered]
        leaves, batch_of_leaf = _distinct_leaves(ordered, sizes)
        distinct_counts = np.bincount(batch_of_leaf, minlength=len(ordered)).tolist()
        made = cls()
        for batch, size, distinct in zip(ordered, sizes, distinct_counts, strict=True):
            made.by_plan[batch.plan] += distinct
            if not batch.removed and batch.plan != HELD:
                made.left += size
        is_batch_freed = np.array([each.plan != HELD for each in ordered], np.bool_)
        is_leaf_freed = is_batch_freed[batch_of_leaf]
        made.leaves = leaves[is_leaf_freed].tobytes()
        made.removal = _root_over(made.leaves)
        # Without a hold, both roots cover the same leaves, so they are hashed only once.
        made.plan = _root_over(leaves.tobytes()) if made.by_plan[HELD] else made.removal
        return made


def _distinct_leaves(
    batches: Sequence[LeafBatch], sizes: Sequence[int]
) -> tuple[NDArray[np.bytes_], NDArray[np.intp]]:
    """The distinct leaves in ascending order, and for each the index of its first batch.

    `sizes` are the batches' numbers of leaves. The comments follow the batches [b, c] and [a, b].
    """
    joined = b"".join(each.leaves for each in batches)
    leaf_at = np.frombuffer(joined, f"S{LEAF_BYTES}")  # [b, c, a, b]
    leaves, first_positions = np.unique(leaf_at, return_index=True)  # [a, b, c] and [2, 0, 1]
    batch_at = np.repeat(np.arange(len(batches)), sizes)  # [0, 0, 1, 1]
    return leaves, batch_at[first_positions]  # [a, b, c] and [1, 0, 0]


def _root_over(leaves: bytes) -> hashes.SortedRoot:
    root = hashes.SortedRoot()
    for start in range(0, len(leaves), PAGE_BYTES):
        pause()
        root.extend(list(split(leaves[start : start + PAGE_BYTES])))
    return root


def _count_records(planned: dict[str, list[LeafBatch]]) -> defaultdict[str, TierRecords]:
    """The planned records by tier, empty for tiers without any. Consumes `planned`."""
    found: defaultdict[str, TierRecords] = defaultdict(TierRecords)
    while planned:
        tier, batches = planned.popitem()
        found[tier] = TierRecords.of(batches)
    return found


async def finalize_counts(
    ctx: ErasureContext, run: ErasureRun, graph: Graph, verification: Verification
) -> None:
    """Store the counts for the certificate or a peer's receipt, and set the state `verified`.

    Counts and roots come from the plan (the records found, each with its action), of which only the
    leaves are kept. `graph` is how the hot graph was cleaned. Raises ResidueFound when a planned
    record was not removed.
    """
    planned = await ctx.db.read_committed(erasure_items.leaves, run.id)
    found = await trio.to_thread.run_sync(_count_records, planned)
    left = sum(one.left for one in found.values())
    if left:
        raise ResidueFound(f"{left} records of the plan are not removed")
    level_and_method = ctx.tiers.treatments(graph, keys_in_rows=ctx.node.keys.is_shared)
    tiers = {name: _tier(found[name], *each) for name, each in level_and_method.items()}
    leaves = {name: one.leaves for name, one in found.items() if one.leaves}
    await ctx.db.transact(_set_verified, run, tiers, leaves, graph, verification, ctx.node.wall())


async def _set_verified(
    tx: Tx,
    run: ErasureRun,
    tiers: dict[str, Tier],
    leaves: dict[str, bytes],
    graph: Graph,
    verification: Verification,
    now: datetime,
) -> None:
    row = await erasures.lock(tx, run.id)
    if row is None or reached(row.state, State.VERIFIED):
        return
    await erasure_items.keep_leaves(tx, run.id, leaves)
    await erasure_items.discard(tx, run.id)
    retained = await _retained(tx, run)
    await erasures.set_verified(
        tx,
        run.id,
        completed_at=now,
        verification={
            "done": verification.as_json(),
            "retained": [one.as_json() for one in retained],
            "unconfirmed": list(verification.unconfirmed),
        },
        tiers={
            "graph": graph.value,
            "tiers": {
                name: tier.as_json() | {"plan_root": tier.plan_root.hex()}
                for name, tier in tiers.items()
            },
        },
        plan_root=hashes.top_root({k: (one.found, one.plan_root) for k, one in tiers.items()}),
        removal_root=hashes.top_root({k: (one.n, one.root) for k, one in tiers.items()}),
    )


def _tier(records: TierRecords, level: str, how: str) -> Tier:
    """`level` is how thoroughly the records were removed (`L0` to `L3`), `how` is the method."""
    kept = records.by_plan[HELD]
    return Tier(
        found=records.plan.n,
        removed=records.by_plan["remove"],
        recomputed=records.by_plan["recompute"],
        dropped=records.by_plan["drop"],  # summaries with too few inputs left to recompute
        retained=kept,
        after=kept,
        level=level,
        how=how,
        root=records.removal.root,
        plan_root=records.plan.root,
    )


async def _retained(tx: Tx, run: ErasureRun) -> list[Retained]:
    # The fence is the signed record that blocks writes of the erased epoch (generation of an agent
    # or project), or of a selection (set of memories).
    refused = "refuses the erased epoch" if run.row.kind in OWNERS else "refuses late copies"
    kept = [Retained(FENCE, 1, refused, _INTEREST, _FOREVER)]
    if run.row.name_handle is not None:
        what = "keyed hash of the name"
        kept.append(Retained(what, 1, "finds this erasure by name", _INTEREST, _FOREVER))
    if run.row.name_until is not None:
        what = "encrypted name"
        until = run.row.name_until.date().isoformat()
        kept.append(Retained(what, 1, "names it in this node's list", _INTEREST, until))
    suppresses = run.row.config.get("content_suppression_ms")
    if suppresses and (texts := await suppressed_texts.of_erasure(tx, run.row)):
        count, expiry = texts
        what = "keyed hashes of texts"
        until = expiry.date().isoformat()
        kept.append(Retained(what, count, "refuse the same texts", _INTEREST, until))
    if marks := await removal_marks.of_erasure(tx, run.id):
        count, expiry = marks
        of_notes = "notes, " if run.row.kind == ScopeKind.SELECTION else ""
        what = f"keyed hashes of {of_notes}session keys, request keys and owners"
        until = expiry.date().isoformat()
        kept.append(Retained(what, count, "refuse repeated requests", _INTEREST, until))
    of_ids, of_texts = await erased_imports.of_erasure(tx, run.id)
    for what, count in (("memory ids", of_ids), ("imported texts", of_texts)):
        if count:
            why = "refuse another import"
            kept.append(Retained(f"keyed hashes of {what}", count, why, _INTEREST, _FOREVER))
    kept += await _retained_by_holds(tx, run)
    scope = run.scope
    if scope is None:
        return kept
    if scope.kind is not ScopeKind.SELECTION and (held := await user_scopes.count_held(tx, scope)):
        what = "plain hashes of user ids"
        why = "find what a legal hold on the user covers"
        kept.append(Retained(what, held, why, "legal", _UNTIL_RELEASE))
    if placed := await orders.count_with_users(tx, scope):
        what = "user ids in holds and restrictions"
        kept.append(
            Retained(what, placed, "apply and end them on all nodes", "legal", "order ends")
        )
    tombs, copies = await tombstones.count_evidence(
        tx, run.id, scope.agent_id, scope.project_id, run.bounds.selected
    )
    if tombs:
        kept.append(Retained("tombstones", tombs, "refuse late copies", _INTEREST, _UNTIL_STABLE))
    if copies:  # which peers have copies, and so get a notice (request to erase them)
        what = "holder and delivery rows of peers"
        kept.append(Retained(what, copies, "address the notices", "gdpr-19", _UNTIL_STABLE))
    if scope.kind is ScopeKind.PROJECT:
        what = "project name, key and access list"
        kept.append(Retained(what, 1, "verify signatures", _INTEREST, _FOREVER))
    return kept


async def _retained_by_holds(tx: Tx, run: ErasureRun) -> list[Retained]:
    """Counts of retained memories by legal hold, and of their history events."""
    held = await erasure_items.held(tx, run.id, MEMORY_TIERS)
    held_by_tier = await erasure_items.count_held(tx, run.id)
    events = sum(held_by_tier.values()) - len(held)
    by_hold = Counter((one.hold_id, one.ground) for one in held)
    kept = []
    for (hold_id, ground), count in by_hold.items():
        why = f"hold {hold_id or 'released'}"
        kept.append(Retained("held records", count, why, ground or "legal", _UNTIL_RELEASE))
    if events:
        kept.append(Retained("events of held records", events, "history", "legal", _UNTIL_RELEASE))
    return kept
