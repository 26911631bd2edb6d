"""Forgets the facts of one agent that use the words of a colleague who is being erased.

An erasure covers one agent or one of its users, but a language model may have read that agent's
turns beside those of a colleague. A forget needs none of this, since it follows every derivation.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from erasure import tombstone
from node.memory.context import WriteContext
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.rows.knowledge import derived_memories
from storage.rows.maintenance import model_jobs
from storage.rows.memory import memories

ACTOR: Final = "erasure"


async def forget_borrowed(context: WriteContext, erased: Sequence[MemoryId]) -> None:
    """Forget what other agents have derived from memories that have their tombstones."""

    async def work(tx: Tx) -> None:
        if not await derived_memories.lock_graphs(tx, erased):
            return
        await derived_memories.blank_operations_of_colleagues(tx, erased)
        ids = await derived_memories.borrowed_by_colleagues(tx, erased)
        if not ids:
            return
        await model_jobs.read_again(tx, lost=ids, gone=erased)
        rows = await memories.by_ids(tx, ids, lock=True)
        done = await tombstone.forget(tx, context.node, context.access.current, rows, actor=ACTOR)
        tx.changes.tombstones = {**done.tombstones}

    await context.publisher.commit(work)
