"""Hides rows from reads, inside a transaction: soft-deleted or expired memories.

Peers get a withdrawal message and delete their copies. A restored memory keeps its id.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from gossip.drivers.copies import revision
from node.memory.derivations import Derivations
from storage.local_node import LocalNode
from storage.memory_changes import Cause
from storage.model import Hlc, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.memory import history, imported, memories
from storage.rows.privacy import restrictions
from storage.rows.search import cluster_rows

SOURCE_DELETED: Final = "Its source was deleted"


async def soft_delete_rows(
    tx: Tx,
    node: LocalNode,
    derivations: Derivations,
    rows: Sequence[Memory],
    cause: Cause,
    *,
    actor: str,
    reason: str | None = None,
) -> list[MemoryId]:
    """`hide_rows` for rows and the memories derived from them; returns the ids of both.

    Derived memories get the cause SOURCE, also those among `rows`, and so return with their source.
    The same goes for the earlier wordings of a section.
    """
    wordings = await imported.earlier_wordings(tx, rows)
    texts = [*rows, *await memories.lock_live(tx, wordings)] if wordings else rows
    derived = await derivations.descendants(tx, texts)
    await derivations.deleted(tx, texts, derived, actor)
    derived = [*derived, *wordings]
    facts = await memories.lock_live(tx, derived) if derived else []
    fact_ids = {row.id for row in facts}
    sources = [row for row in rows if row.id not in fact_ids]
    deleted = await hide_rows(tx, node, sources, cause, actor=actor, reason=reason)
    deleted += await hide_rows(tx, node, facts, Cause.SOURCE, actor=actor, reason=SOURCE_DELETED)
    await restrictions.keep_deleted(tx, derived)
    return deleted


async def delete_again(
    tx: Tx, node: LocalNode, ids: Sequence[MemoryId], *, actor: str, reason: str | None = None
) -> None:
    """Let a caller's deletion override the cause of hidden rows, so no recovery returns them."""
    if changed := await memories.set_cause(tx, ids, Cause.CALLER):
        await history.record_deletions(
            tx, changed, now=node.wall(), changed_by=actor, reason=reason
        )


async def hide_rows(
    tx: Tx, node: LocalNode, rows: Sequence[Memory], cause: Cause, *, actor: str, reason: str | None
) -> list[MemoryId]:
    """Soft-delete live rows of this node that this transaction has locked; returns their ids.

    Raises NotHome when this node has no key to sign the withdrawal of a memory that peers may have.
    """
    if not rows:
        return []
    version = node.clock.now()
    shared = [replace(row, hlc=version) for row in rows if row.is_shared]
    if len(shared) > 1:
        await cluster_rows.mark_dirty_with(tx, [row.id for row in shared])
    deleted = await _soft_delete(tx, node, rows, cause, actor, reason, version)
    await revision.withdraw(tx, node, shared)
    return deleted


async def hide_copies(
    tx: Tx, node: LocalNode, rows: Sequence[Memory], cause: Cause, *, actor: str, reason: str
) -> None:
    """Soft-delete locked copies of other nodes' memories, here only and without a new version."""
    await _soft_delete(tx, node, rows, cause, actor, reason)


async def expire_rows(
    tx: Tx, node: LocalNode, derivations: Derivations, rows: Sequence[Memory], *, actor: str
) -> list[MemoryId]:
    """`soft_delete_rows` for expired rows.

    Replicas of other nodes' memories are hidden without a withdrawal: each node expires them
    itself, at the expiry time that came with the copy.
    """
    own: list[Memory] = []
    others: list[Memory] = []
    for row in rows:
        (own if node.keys.has_agent(row.agent_id) else others).append(row)
    deleted = await soft_delete_rows(
        tx, node, derivations, own, Cause.EXPIRY, actor=actor, reason="expired"
    )
    return deleted + await _soft_delete(tx, node, others, Cause.EXPIRY, actor, "expired")


async def _soft_delete(
    tx: Tx,
    node: LocalNode,
    rows: Sequence[Memory],
    cause: Cause,
    actor: str,
    reason: str | None,
    version: Hlc | None = None,
) -> list[MemoryId]:
    if not rows:
        return []
    now = node.wall()
    ids = [row.id for row in rows]
    deleted = await memories.soft_delete(tx, ids, now, actor, cause, version)
    await history.record_deletions(tx, ids, now=now, changed_by=actor, reason=reason)
    return deleted
