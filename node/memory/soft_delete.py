"""Hides rows from reads, inside a transaction: soft-deleted, expired or superseded memories.

Peers get a withdrawal message and delete their copies. A restored memory keeps its id.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from gossip.drivers.copies import revision
from storage.local_node import LocalNode
from storage.model import Hlc, Memory, MemoryId, id_text
from storage.postgres.pool import Tx
from storage.rows.knowledge import derived_memories, entity_links
from storage.rows.knowledge.entity_links import SOURCE_DELETED
from storage.rows.memory import history, memories
from storage.rows.privacy import restrictions
from storage.rows.search import cluster_rows


async def soft_delete_rows(
    tx: Tx,
    node: LocalNode,
    rows: Sequence[Memory],
    *,
    actor: str,
    reason: str | None = None,
) -> list[MemoryId]:
    """`hide_rows` for rows and the memories derived from them; returns the ids of both.

    Derived links are archived. All derived facts get the reason SOURCE_DELETED, by which `recover`
    tells them from those that were deleted separately.
    """
    if not rows:
        return []
    ids = [row.id for row in rows]
    derived = await derived_memories.descendants(tx, ids)
    await entity_links.end_with_sources(tx, [*ids, *derived], node.wall(), actor, SOURCE_DELETED)
    facts = await memories.lock_live(tx, derived) if derived else []
    fact_ids = {row.id for row in facts}
    sources = [row for row in rows if row.id not in fact_ids]
    deleted = await hide_rows(tx, node, sources, actor=actor, reason=reason)
    if facts:
        deleted += await hide_rows(tx, node, facts, actor=actor, reason=SOURCE_DELETED)
    await restrictions.keep_deleted(tx, derived)
    return deleted


async def hide_rows(
    tx: Tx, node: LocalNode, rows: Sequence[Memory], *, actor: str, reason: str | None
) -> list[MemoryId]:
    """Soft-delete live rows of this node that this transaction has locked; returns their ids.

    Raises NotHome when this node has no key to sign the withdrawal of a memory that peers may have.
    """
    version = node.clock.now()
    shared = [replace(row, hlc=version) for row in rows if row.is_shared]
    if len(shared) > 1:
        await cluster_rows.mark_dirty_with(tx, [row.id for row in shared])
    deleted = await _soft_delete(tx, node, rows, actor, reason, version)
    await revision.withdraw(tx, node, shared)
    return deleted


async def expire_rows(
    tx: Tx, node: LocalNode, rows: Sequence[Memory], *, actor: str
) -> list[MemoryId]:
    """`soft_delete_rows` for expired rows.

    Replicas of other nodes' memories are hidden without a withdrawal: each node expires them
    itself, at the expiry time that came with the copy.
    """
    own: list[Memory] = []
    others: list[Memory] = []
    for row in rows:
        (own if node.keys.has_agent(row.agent_id) else others).append(row)
    deleted = await soft_delete_rows(tx, node, own, actor=actor, reason="expired")
    return deleted + await _soft_delete(tx, node, others, actor, "expired")


async def supersede_rows(
    tx: Tx,
    node: LocalNode,
    rows: Sequence[Memory],
    successors: Mapping[MemoryId, MemoryId],
    *,
    actor: str,
    at: datetime | None = None,
) -> None:
    """Mark live rows of this node, locked by this transaction, as superseded by `successors`.

    `at` is as in `memories.supersede`. Raises NotHome as `soft_delete_rows`.
    """
    now = node.wall()
    version = node.clock.now()
    shared = [replace(row, hlc=version) for row in rows if row.is_shared]
    await memories.supersede(tx, successors, now, actor, version, at)
    for row in rows:
        changed = {"superseded_by": id_text(successors[row.id])}
        await history.record(tx, row, "updated", now=now, changed_by=actor, metadata=changed)
    await revision.withdraw(tx, node, shared)


async def _soft_delete(
    tx: Tx,
    node: LocalNode,
    rows: Sequence[Memory],
    actor: str,
    reason: str | None,
    version: Hlc | None = None,
) -> list[MemoryId]:
    if not rows:
        return []
    now = node.wall()
    ids = [row.id for row in rows]
    deleted = await memories.soft_delete(tx, ids, now, actor, version)
    await history.record_deletions(tx, ids, now=now, changed_by=actor, reason=reason)
    return deleted
