"""Stores new versions of memories, and signs their announcements to peers."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

import numpy as np
from numpy.typing import NDArray

from gossip.cores.affinity import quantise_stored
from gossip.cores.traits import Traits
from gossip.drivers.copies import diff_signing, revision
from node.memory.context import WriteContext
from storage.identity.records import DiffKind
from storage.model import Memory, MemoryId, Visibility
from storage.postgres.pool import Tx
from storage.rows.memory import memories, revisions
from storage.rows.mesh.diffs import DiffRow


async def revise(
    tx: Tx, context: WriteContext, old: Memory, new: Memory, vector: NDArray[np.float32] | None
) -> Memory:
    """Store a new version of a locked row under its id; returns the row.

    Peers get the new version, or its withdrawal when it is not shared any more. `vector` is that of
    the new text, None for a memory without one. Call it last in a transaction, since the recipients
    stay locked. Raises ScopeErased, NotHome.
    """
    now = context.now()
    node = context.node
    epochs = await node.scopes.epochs_for_write(tx, old.agent_id, old.project_id)
    is_announced = (
        vector is not None
        and new.deleted_at is None
        and new.visibility is Visibility.GLOBAL
        and new.project_id in context.access.current.projects
    )
    new = replace(
        new,
        announced_at=old.announced_at or (now if is_announced else None),
        updated_at=now,
        origin_node=node.node_id,
        agent_epoch=epochs.agent,
        project_epoch=epochs.project,
        hlc=node.clock.now(),
    )
    await memories.change(tx, new)
    if new.deleted_at is None and old.deleted_at is None:
        tx.changes.revise(new, vector)
    elif new.deleted_at is None:
        tx.changes.restore(new)
    revisions.log_edit(tx, old, new)
    if new.visibility is not old.visibility:
        tx.log_deletion("visibility", (new.id, new.visibility.value))
    has_new_text = (new.content, new.storage_form) != (old.content, old.storage_form)
    if has_new_text:
        await context.derivations.reworded(tx, new)
    if vector is None and has_new_text:
        await memories.purge_vectors(tx, [new.id])
    if vector is not None and (has_new_text or new.visibility is not old.visibility):
        is_public = new.visibility is Visibility.GLOBAL and new.user_id is None
        shared_with = new.project_id if is_public else None
        (cluster,) = context.clusters.place([vector], shared_with)
        await memories.replace_vectors(tx, new, context.embedder.model_id, vector, cluster)
    diff = None
    if vector is not None and is_announced:
        diff = announcement(context, new, vector, "revise" if old.announced_at else "add", now)
        await revision.announce(tx, node, [diff])
    elif old.is_shared:
        await revision.withdraw(tx, node, [new])
    announced = context.deliveries.announced(new, vector, diff, has_new_text=has_new_text)
    if announced is not None and new.deleted_at is None:
        await context.deliveries.deliver(tx, [announced])
    return new


async def announce_in_place(tx: Tx, context: WriteContext, ids: Sequence[MemoryId]) -> None:
    """Tell peers of shared rows that this transaction has given a new version and no new text.

    Raises NotHome.
    """
    if not ids:
        return
    now = context.now()
    stored = await memories.with_vectors(tx, ids, context.embedder.model_id)
    signed = [announcement(context, each.memory, each.vector, "revise", now) for each in stored]
    await revision.announce(tx, context.node, signed)
    if without_vector := {*ids} - {each.memory.id for each in stored}:  # no diff can have these
        await revision.withdraw(tx, context.node, await memories.by_ids(tx, [*without_vector]))


def announcement(
    context: WriteContext,
    memory: Memory,
    vector: NDArray[np.float32],
    kind: DiffKind,
    now: datetime,
) -> DiffRow:
    """The gossip message (diff) that announces a memory, signed with its agent's key.

    Raises NotHome unless the agent belongs to this node.
    """
    settings = context.settings
    q8 = quantise_stored(vector).raw
    traits = Traits.of_memory(memory)
    return diff_signing.sign_diff(
        context.node,
        memory,
        vector,
        kind,
        model=context.embedder.model_id,
        # The budget for forwarding it from peer to peer.
        energy=context.walk_energy(memory.project_id, q8, traits) if memory.project_id else 0,
        ttl_ms=settings.ttl_ms,
        hop_max=settings.hop_max,
        grace_ms=settings.diff_grace_ms,
        now=now,
    )
