"""At startup, rewrites timestamps that this node issued while its clock was over 60 s ahead.

Peers, or the kernel's clock synchronisation status, must confirm that the clock was ahead, since a
clock that is now behind looks the same. Peers reject such timestamps, so they have none of these
versions. Replicas of other nodes' memories with such timestamps are deleted, unless a legal hold
keeps them; anti-entropy fetches them again from their owners, whose clocks were also wrong.

`PARK_MS` is those 60 s: a timestamp up to that far ahead is only deferred, and can be accepted
later.
"""

from __future__ import annotations

import logging
from datetime import timedelta

from gossip.drivers.copies import revision
from node.memory.context import WriteContext
from node.memory.writing.versions import announcement
from storage.identity import clock
from storage.model import Hlc
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.knowledge import derived_memories
from storage.rows.local import node_state
from storage.rows.local.node_state import CLOCK_AHEAD
from storage.rows.maintenance import restamp
from storage.rows.memory import memories
from storage.rows.mesh import withdrawals

log = logging.getLogger(__name__)

PAGE = 200
"""Memories that are changed in one transaction."""
RESTAMP_WINDOW = clock.from_millis(1_000)
"""New timestamps fall in the next second: after all correct ones, yet accepted by peers."""


async def replace_future_stamps(context: WriteContext) -> bool:
    """Restamp future-dated records at startup; False if there are none.

    Safe to retry after a crash. The caller then lowers the clock's persisted upper bound.
    """
    node = context.node
    now_ms = clock.wall_ms(context.now)
    ahead_ms = clock.millis(node.clock.last) - now_ms
    if ahead_ms <= clock.PARK_MS:
        return False
    is_known = await context.db.read(node_state.get, CLOCK_AHEAD)
    if not is_known and clock.largest_error_ms() is None:
        return False
    log.warning(
        "the clock was %s ahead when this node last ran; its memories since then get new stamps",
        timedelta(seconds=ahead_ms // 1000),
    )
    latest = clock.from_millis(now_ms) + RESTAMP_WINDOW
    node.clock.set_back(latest - RESTAMP_WINDOW)
    while await context.db.transact(
        _restamp_page, context, latest, timedelta(milliseconds=ahead_ms)
    ):
        node.clock.set_back(node.clock.last + PAGE)
    await context.db.transact(restamp.unstamp_held, latest)  # under a legal hold: timestamp 0
    while await context.db.transact(_drop_copies, context, latest):
        continue
    await context.db.transact(_drop_rest, context, latest)
    await context.access.reload(context.db)
    node.clock.set_back(latest)
    return True


async def _restamp_page(tx: Tx, context: WriteContext, latest: Hlc, ahead: timedelta) -> int:
    """Give up to 200 memories new timestamps from the clock; returns the count."""
    node = context.node
    now = context.now()
    base = node.clock.last
    ids = await restamp.restamp_memories(tx, node.node_id, latest, base, ahead, now, PAGE)
    await withdrawals.drop(tx, ids)  # records that tell peers a memory is no longer shared
    live = await memories.with_vectors(tx, ids, context.embedder.model_id)
    vectors = {each.memory.id: each.vector for each in live}
    for row in await memories.by_ids(tx, ids):
        # To announce is to send peers a diff, one signed version of a memory.
        if row.announced_at is None or not node.keys.has_agent(row.agent_id):
            continue
        if row.is_shared and row.id in vectors:
            diff = announcement(context, row, vectors[row.id], "revise", now)
            await revision.announce(tx, node, [diff])
        elif not row.is_shared:
            await revision.withdraw(tx, node, [row])
    return len(ids)


async def _drop_copies(tx: Tx, context: WriteContext, latest: Hlc) -> int:
    ids = await restamp.memories_after(tx, latest, PAGE)
    async with derived_memories.purging(tx, ids):
        return len(await tombstones.purge(tx, ids, context.now()))


async def _drop_rest(tx: Tx, context: WriteContext, latest: Hlc) -> None:
    await restamp.drop_withdrawals(tx, latest)
    await restamp.limit_deletions(tx, latest)  # caps the timestamps of deletion records
    await restamp.drop_cards(tx, latest)
