"""Plans and removes the records of a scope: rows, vectors, caches, files.

The plan lists each record to remove as an item, with the HMAC of its id as a Merkle leaf. The rows
of a batch and the marks on their items commit together, so the counts of the certificate match what
was removed. Every function can run again after a crash.

`rid` is a record's id as text. `ctx.checkpoint` marks a point where tests inject a crash.

An erasure counts every record that it found, even if another erasure deleted it first. Counting
each record once would make one erasure wait for another that may be failing.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import aclosing
from functools import partial

import trio
from msgspec import structs

from erasure import users
from erasure.erasure_context import ErasureContext, ErasureRun, ResidueFound, Sample
from erasure.offline import hashes
from erasure.offline.schema import Graph
from erasure.tier_registry import (
    MEMORY_TIERS,
    REMOVAL_ORDER,
    SLOTS,
    TABLE_TIERS,
    VECTORS,
    ExternalTier,
    Target,
    tier_named,
)
from storage.identity.access_list import AccessList
from storage.identity.keyring import KeyStore
from storage.local_node import LocalNode
from storage.model import MemoryId, Scope, ScopeKind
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
from storage.rows.deletion.erasure_items import ErasureItem
from storage.rows.deletion.scopes import Bounds
from storage.rows.knowledge import derived_memories
from storage.rows.privacy import suppressed_texts
from storage.table_registry import GRAPH_PLAN, GRAPH_TABLES, TableTier

SAMPLES = 20
"""Number of memories whose texts and vectors the verification searches for."""
FILES, SNAPSHOTS = "file.", "file.snapshot"


async def plan(ctx: ErasureContext, run: ErasureRun) -> None:
    """Replace the plan, and load some of its memories for the verification."""
    await ctx.db.transact(erasure_items.discard, run.id)
    await extend_plan(ctx, run)
    held = {one.id for one in await ctx.db.read(erasure_items.held, run.id, MEMORY_TIERS)}
    ids = [one for one in (await target_of(ctx, run)).ids if one not in held]
    chosen = random.sample(ids, min(SAMPLES, len(ids)))
    rows = await ctx.db.read_committed(erasures.sample, chosen)
    samples = {row["id"]: Sample(row["id"], row["content"], row["vector"]) for row in rows}
    run.samples = tuple(samples.values())


async def extend_plan(ctx: ErasureContext, run: ErasureRun) -> None:
    """Add the records of the scope that the plan lacks, from every tier."""
    if run.scope is None:
        return
    # `epoched` rows record their scope's epoch (generation), so newer ones can be left alone.
    # `whole_scope` is False when the scope was reopened and has such newer rows.
    tiers = [tier for tier in TABLE_TIERS if tier.epoched or run.whole_scope]
    await ctx.db.transact(plan_rows, run.bounds, run.leaf_key, tiers, run.batch_rows)
    ctx.checkpoint("batch:plan")
    run.target = None
    found = await trio.to_thread.run_sync(_find_in_memory, ctx, run, await target_of(ctx, run))
    await ctx.db.transact(_add_items, run, found)


async def without_empty_graph(
    tx: Tx, bounds: Bounds, tiers: Sequence[TableTier]
) -> Sequence[TableTier]:
    """Most users have no knowledge graph, and one query tells that for all its tiers."""
    found = scopes.select_records(tx, GRAPH_PLAN, bounds, 1, {"place": None})
    async with aclosing(found):
        has_graph = await anext(found, None) is not None
    return tiers if has_graph else [tier for tier in tiers if tier.plan is not GRAPH_PLAN]


async def plan_rows(
    tx: Tx, bounds: Bounds, leaf_key: bytes, tiers: Sequence[TableTier], size: int
) -> None:
    """Add the rows within `bounds` to the plan, in batches of `size`.

    `tiers` are in their order of planning, since later ones refer to planned memories.
    """
    await erasure_items.forget_held(tx, bounds.erasure_id)  # clears the list of legally held rows
    if bounds.user is not None:
        await user_scopes.use_indexes(tx)
        tiers = await without_empty_graph(tx, bounds, tiers)
    for tier in tiers:
        query = tier.plan_for(bounds.user)
        async for rows in scopes.select_records(tx, query, bounds, size, tier.constants):
            leaves = hashes.leaves(leaf_key, tier.name, [rid for rid, _ in rows])
            items = [
                ErasureItem(rid, leaf, action)
                for (rid, action), leaf in zip(rows, leaves, strict=True)
            ]
            await erasure_items.add(tx, bounds.erasure_id, tier.name, items)


async def target_of(ctx: ErasureContext, run: ErasureRun) -> Target:
    """The scope and the planned memories, for tiers outside PostgreSQL."""
    if run.target is None:
        run.target = await ctx.db.read(_read_target, run)
    return run.target


async def _read_target(tx: Tx, run: ErasureRun) -> Target:
    row = run.row
    # The fence is the signed marker of the erasure; `handle` is the keyed hash of the scope's id.
    fence = await tombstones.fence_at(tx, row.kind, row.handle, row.epoch)
    ids = await erasure_items.memories(tx, run.id, run.batch_rows)
    return Target(run.scope, tuple(ids), run.whole_scope, fence)


async def write_tombstones(ctx: ErasureContext, run: ErasureRun) -> None:
    """Insert a tombstone for every planned memory, `batch_rows` per transaction.

    The facts in which other agents have used their words are forgotten then.
    """
    ids = (await target_of(ctx, run)).ids
    for start in range(0, len(ids), run.batch_rows):
        part = ids[start : start + run.batch_rows]
        if run.row.config.get("content_suppression_ms"):  # refuse the same texts for a while
            await ctx.db.transact(
                suppressed_texts.add, ctx.node.identity.private_key, run.row, part
            )
        await ctx.db.transact(insert_tombstones, ctx.node, run, part)
        if run.bounds.project is None:  # which has all of those facts anyway
            await ctx.forget_borrowed(part)
        ctx.checkpoint("batch:tombstones")


async def insert_tombstones(
    tx: Tx, node: LocalNode, run: ErasureRun, ids: Sequence[MemoryId]
) -> None:
    """Insert tombstones for those of `ids` that have a row, dated as the fence.

    From then on they are also kept out of imports.
    """
    is_selection = run.row.kind == ScopeKind.SELECTION
    await erased_imports.mark_memories(tx, node.removal(run.id), ids, is_selection=is_selection)
    await removal_marks.mark_ids(tx, node.removal(run.id), ids, with_present=is_selection)
    if is_selection:
        await removal_marks.mark_notes(tx, node.removal(run.id), ids)
    fence = await tombstones.fence_at(tx, run.row.kind, run.row.handle, run.row.epoch)
    await tombstones.insert_erased(
        tx,
        ids,
        erasure_id=run.id,
        scope_handle=run.row.handle,
        hlc=fence.hlc if fence else 0,
        node_id=node.node_id,
        now=node.wall(),
        is_planned=True,
    )


async def remove_rows(ctx: ErasureContext, run: ErasureRun) -> None:
    """Delete the planned rows in the order of `REMOVAL_ORDER`; legally held memories stay."""
    if run.bounds.selected:
        for name, removed in (await ctx.db.transact(_remove_from_graphs, ctx.node, run)).items():
            ctx.count("rows_removed_total", name, removed)
    left = await ctx.db.read_committed(erasure_items.unremoved, run.id)
    for name in REMOVAL_ORDER:
        for n in left.get(name, ()):
            removed = await ctx.db.transact(_remove_batch, ctx.node, run, tier_named(name), n)
            ctx.count("rows_removed_total", name, removed)
            ctx.checkpoint(f"batch:{name}")
    if run.scope is not None and _has_cards(ctx.access.current, run.scope):
        await ctx.access.reload(ctx.db)


async def clear_memory(ctx: ErasureContext, run: ErasureRun) -> Graph:
    """Remove vectors, links, caches and queues; returns how the hot graph was cleaned.

    The method is stored before the records are marked, since a retry cannot infer it from a graph
    that is already clean.
    """
    target = await target_of(ctx, run)
    mode = Graph.UNTOUCHED
    if ctx.tiers.graph is not None:
        rebuild = run.row.config["graph"] == "rebuild"
        check = trio.from_thread.check_cancelled
        purge = partial(ctx.tiers.graph.purge, rebuild=rebuild, check=check)
        report = await trio.to_thread.run_sync(purge, target.ids)
        ctx.checkpoint(f"batch:{SLOTS}")
        mode = Graph(report.mode)
    if mode is Graph.UNTOUCHED:
        mode = await _former_mode(ctx, run)
    await ctx.db.transact(erasures.set_graph, run.id, mode.value)
    await ctx.db.transact(erasure_items.mark_tiers, run.id, (SLOTS, VECTORS))
    await _clear(ctx, run, target, files=False)
    return mode


async def _former_mode(ctx: ErasureContext, run: ErasureRun) -> Graph:
    """The cleaning method to report when the planned slots are already gone from the hot graph.

    Rebuilds the graph if the settings require it. Slots that were reused, or left out of a
    snapshot, count as overwritten: their links remain.
    """
    if run.row.tiers is not None:
        return Graph(run.row.tiers["graph"])
    if {SLOTS, VECTORS}.isdisjoint(await ctx.db.read(erasure_items.unremoved, run.id)):
        return Graph.UNTOUCHED
    if ctx.tiers.graph is None or run.row.config["graph"] != "rebuild":
        return Graph.OVERWRITTEN
    await trio.to_thread.run_sync(ctx.tiers.graph.rebuild, trio.from_thread.check_cancelled)
    return Graph.REBUILT


async def remove_files(ctx: ErasureContext, run: ErasureRun) -> None:
    """Remove snapshots, exports and the agent's files, its signing key last."""
    await _clear(ctx, run, await target_of(ctx, run), files=True)


async def hide_user(ctx: ErasureContext, run: ErasureRun) -> None:
    """Hide the user's memories from all readers, and add them to the bounds of the run."""
    if run.bounds.user is None:
        return
    ids, _ = await ctx.db.read_committed(users.split_memories, ctx.node, run.bounds.user)
    await trio.to_thread.run_sync(hide_ids, ctx, run.id, ids)
    for start in range(0, len(ids), run.batch_rows):
        await ctx.db.transact(users.tombstone, ctx, run, ids[start : start + run.batch_rows])
    run.bounds = structs.replace(run.bounds, selected=sorted({*run.bounds.selected, *ids}))


def hide_scope(ctx: ErasureContext, erasure_id: str, scope: Scope) -> None:
    """Exclude the scope's memories from graph searches, and note their ids for the plan.

    Call it in a worker thread.
    """
    if ctx.tiers.graph is not None:
        hide_ids(ctx, erasure_id, ctx.tiers.graph.ids_of_scope(scope.id))


def hide_ids(ctx: ErasureContext, erasure_id: str, ids: Sequence[MemoryId]) -> None:
    """As `hide_scope`, for selected memories and the older ones of a scope that was reopened."""
    graph = ctx.tiers.graph
    if graph is None:
        return
    present = frozenset(one for one in ids if one in graph)
    ctx.hidden[erasure_id] = ctx.hidden.get(erasure_id, frozenset()) | present
    graph.hide(present)


def _has_cards(access: AccessList, scope: Scope) -> bool:
    """Whether the access list has cards (signed records of agents' keys) of the scope."""
    if scope.kind is ScopeKind.AGENT:
        return any(scope.id in project.cards for project in access.projects.values())
    return scope.id in access.projects and bool(access.projects[scope.id].cards)


def external_tiers(ctx: ErasureContext) -> list[ExternalTier]:
    """The caches, queues and files outside PostgreSQL and the hot graph."""
    return [*ctx.tiers.memory, _agent_key(ctx.node.keys)]


def remove_from_tier(tier: ExternalTier, target: Target, rids: Collection[str]) -> None:
    """Remove records from a tier and check that none remain, for callers that do not verify.

    Raises ResidueFound otherwise. Call it in a worker thread.
    """
    if rids:
        tier.remove(target, rids)
    left = tier.count(target)
    if left:
        raise ResidueFound(f"{tier.name}: {left} records remain after the removal")


def _agent_key(keys: KeyStore) -> ExternalTier:
    """The tier of an agent's signing key, including temporary files left by a crash."""

    def found(target: Target) -> list[str]:
        agent = target.whole_agent
        if agent is None:
            return []
        return [name for name in keys.agent_files() if agent.hex() in name]

    def remove(target: Target, _: Collection[str]) -> None:
        if target.whole_agent is not None:
            keys.remove_agent(target.whole_agent)

    def count(target: Target) -> int:
        agent = target.whole_agent
        return 0 if agent is None else sum(agent.hex() in name for name in keys.agent_files())

    return ExternalTier("file.agent", found, remove, count)


def _find_in_memory(
    ctx: ErasureContext, run: ErasureRun, target: Target
) -> dict[str, Collection[str]]:
    """Record ids in the hot graph, caches, queues and files, by tier; hides the memories.

    Snapshots are read when they are removed, since that takes long.
    """
    found: dict[str, Collection[str]] = {}
    graph = ctx.tiers.graph
    if graph is not None:
        hidden = ctx.hidden.get(run.id, frozenset())
        # Occupants are the ids whose vector is still in a slot, live or deleted.
        found[SLOTS] = [one.hex() for one in graph.occupants(target.ids)]
        found[VECTORS] = [one.hex() for one in target.ids if one in hidden or one in graph]
        graph.hide(target.ids)
    for tier in external_tiers(ctx):
        if tier.name != SNAPSHOTS:
            found[tier.name] = {*found.get(tier.name, ()), *tier.enumerate(target)}
    return found


async def _add_items(tx: Tx, run: ErasureRun, found: Mapping[str, Collection[str]]) -> None:
    for name, rids in found.items():
        distinct = [*dict.fromkeys(rids)]
        for start in range(0, len(distinct), run.batch_rows):
            part = distinct[start : start + run.batch_rows]
            items = list(map(ErasureItem, part, hashes.leaves(run.leaf_key, name, part)))
            await erasure_items.add(tx, run.id, name, items)


async def _remove_batch(tx: Tx, node: LocalNode, run: ErasureRun, tier: TableTier, n: int) -> int:
    """Delete the rows of a batch that are under no legal hold; returns their number."""
    await erasures.begin_removal(tx)
    rids = await erasure_items.batch(tx, run.id, tier.name, n)
    await _leave_marks(tx, node, run, tier, rids)
    if tier.name in MEMORY_TIERS:
        held = {
            one.hex() for one in await tombstones.under_hold(tx, list(map(bytes.fromhex, rids)))
        }
        if held:
            await erasure_items.hold(tx, run.id, tier.name, n, held)
            rids = [rid for rid in rids if rid not in held]
        await tombstones.mark_purged(tx, list(map(bytes.fromhex, rids)), node.wall())
    await scopes.delete_records(tx, tier.remove, rids)
    await erasure_items.mark_removed(tx, run.id, tier.name, n)
    return len(rids)


async def _leave_marks(
    tx: Tx, node: LocalNode, run: ErasureRun, tier: TableTier, rids: Sequence[str]
) -> None:
    """Keep an open chat, a late write or an import from storing these rows again."""
    if tier.name == "pg.memory_history":
        await erased_imports.keep_forgotten(tx, node.removal(run.id), [*map(int, rids)])
        await removal_marks.mark_repeats(tx, node.removal(run.id), events=[*map(int, rids)])
    if tier.name == "pg.graphs":
        await removal_marks.mark_lines(tx, node.removal(run.id), [*map(int, rids)])
    if tier.name not in ("pg.sessions", "pg.memories"):
        return
    ids = [bytes.fromhex(rid) for rid in rids]
    if tier.name == "pg.sessions":
        await removal_marks.mark_sessions(tx, node.removal(run.id), ids)
    else:
        with_owner = run.bounds.user is None  # a user's scope records the time of the erasure
        await removal_marks.mark_erased(tx, node.removal(run.id), ids, with_owner=with_owner)


async def _remove_from_graphs(tx: Tx, node: LocalNode, run: ErasureRun) -> Counter[str]:
    """Delete the knowledge graph rows of selected memories; returns the number of rows by tier.

    Orphaned entities are deleted too, as after any permanent deletion. This must be one
    transaction: after a crash in between, no row would refer to them.
    """
    await erasures.begin_removal(tx)
    held = await tombstones.under_hold(tx, run.bounds.selected)
    named = await derived_memories.unlink(tx, run.bounds.selected, held)
    left = await erasure_items.unremoved(tx, run.id)
    removed: Counter[str] = Counter()
    for name in (f"pg.{table}" for table in GRAPH_TABLES):
        for n in left.get(name, ()):
            removed[name] += await _remove_batch(tx, node, run, tier_named(name), n)
    orphans = await derived_memories.erase(tx, named)
    await _add_items(tx, run, orphans)
    await erasure_items.mark_tiers(tx, run.id, list(orphans))
    return removed + Counter({name: len(rids) for name, rids in orphans.items()})


async def _clear(ctx: ErasureContext, run: ErasureRun, target: Target, *, files: bool) -> None:
    """Clear the file tiers, or else caches and queues, including records added since the plan."""
    tiers = [one for one in external_tiers(ctx) if one.name.startswith(FILES) == files]
    for tier in tiers:
        rids = await trio.to_thread.run_sync(tier.enumerate, target)
        if rids:
            await ctx.db.transact(_add_items, run, {tier.name: rids})
            await trio.to_thread.run_sync(tier.remove, target, rids)
        ctx.checkpoint(f"batch:{tier.name}")
    await ctx.db.transact(erasure_items.mark_tiers, run.id, [tier.name for tier in tiers])
