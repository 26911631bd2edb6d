"""Stores the copies of peers: those of walks and repair, new versions, and second copies.

`store_new` checks and stores a batch of unknown memories in one statement, and a batch of new
versions in another. The copies that these leave out are few, such as those of deleted or withdrawn
memories. They go through `store_alone`, which also says why it refuses one.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from functools import cache, partial
from typing import Final, TypeAlias

import msgspec

from gossip.drivers.copies import revision
from gossip.drivers.copies.inbound import (
    Inbound,
    as_memory,
    diff_row,
    has_home,
    home_of,
    lock_and_check,
    store_diff,
)
from gossip.hooks import Announced
from gossip.replica import Replica
from storage.errors import MnemeshError, ScopeErased
from storage.group_commit import CommitItem, GroupCommit
from storage.model import Memory, MemoryId, NodeId
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows
from storage.rows.memory import memories, new_memories, revisions
from storage.rows.memory.memories import StoredMemory
from storage.rows.memory.new_memories import NewMemory
from storage.rows.mesh import deliveries, walk_steps
from storage.rows.mesh.walk_steps import WalkStep

MAX_GROUPED: Final = 16
"""Batches up to this size share a commit. Larger ones would make single memories wait."""


class Incoming(msgspec.Struct, frozen=True, eq=False):
    """A verified diff, with what this node commits for it."""

    inbound: Inbound
    text: str | None  # None if the memory is only forwarded
    sender: NodeId | None  # None if this node gives a branch of the walk to another peer
    step: WalkStep | None = None  # None outside a walk


class _Committed(msgspec.Struct, frozen=True):
    by_batch: list[set[Incoming]]
    stored: list[StoredMemory]


_Batch: TypeAlias = Sequence[Incoming]


async def store_new(replica: Replica, copies: Sequence[Incoming]) -> set[Incoming]:
    """Commit and index the copies that are new here; returns those.

    One copy that the database rejects leaves all of them out. Raises only temporary errors.
    """
    is_local = cache(replica.node.keys.has_agent)
    batch = [
        each
        for each in copies
        if _is_plain(replica, each.inbound) and not is_local(each.inbound.record.agent)
    ]
    if not batch:
        return set()
    replica.db.check_space()
    item = CommitItem[_Batch, set[Incoming]](batch, is_dropped=lambda: False)
    commits = replica.copy_commits if len(batch) <= MAX_GROUPED else GroupCommit()
    await commits.submit([item], partial(_commit, replica), partial(_publish, replica))
    if item.error is not None:
        raise item.error
    return item.result or set()


async def store_alone(replica: Replica, copy: Incoming) -> StoredMemory | None:
    """Commit and index any copy; returns its memory if this version is stored and new.

    Raises ScopeErased, Tombstoned, Outdated and Conflict; nothing has changed then.
    """
    replica.db.check_space()
    stored = await replica.db.transact(_check_and_store, replica, copy)
    if stored is not None:
        await replica.hooks.stored([stored])
    return stored


def _is_plain(replica: Replica, inbound: Inbound) -> bool:
    """Whether a diff fits a batch, which has one model and origin for a row and its diff."""
    record = inbound.record
    return (
        record.model == replica.model
        and has_home(replica, record)
        and home_of(replica, record) == record.origin != replica.node.node_id
    )


async def _commit(replica: Replica, batches: Sequence[_Batch]) -> _Committed:
    first: dict[MemoryId, Incoming] = {}
    for batch in batches:
        for each in batch:
            first.setdefault(each.inbound.record.memory, each)
    try:
        ids, stored = await replica.db.transact(_insert, replica, [*first.values()])
    except MnemeshError as error:
        if error.retryable:
            raise
        return _Committed([set() for _ in batches], [])  # `store_alone` finds the cause
    done = {first[each] for each in ids}
    return _Committed([done.intersection(batch) for batch in batches], stored)


async def _publish(replica: Replica, committed: _Committed) -> list[set[Incoming]]:
    if committed.stored:
        await replica.hooks.stored(committed.stored)
    return committed.by_batch


async def _insert(
    tx: Tx, replica: Replica, copies: Sequence[Incoming]
) -> tuple[set[MemoryId], list[StoredMemory]]:
    """The memories that passed the guard, and those of them that were stored."""
    now = replica.node.wall()
    wanted = {each.inbound.record.memory: each for each in copies if each.text is not None}
    new = {key: _as_new(replica, each, now) for key, each in wanted.items()}
    revised = [key for key, each in wanted.items() if each.inbound.record.kind == "revise"]
    stored = await memories.by_ids(tx, revised, lock=True) if revised else []
    older = {row.id: row for row in stored if _is_plain_successor(row, new[row.id].memory)}
    rewritten = {key for key, row in older.items() if row.content != new[key].memory.content}
    rows = [each.inbound.as_earlier_row() for each in copies]
    # Both statements get all scopes, so that the first one takes all locks in their order.
    scopes = earlier_rows.memory_scopes(replica.node.scopes.handle_key, rows)
    steps = [each.step for each in copies if each.step is not None]

    ids: set[MemoryId] = set()
    if versions := [new[key] for key in older]:
        ids = await new_memories.replace_copies(
            tx, replica.model, versions, scopes, steps, rewritten
        )
        for key in ids:
            revisions.log_edit(tx, older[key], new[key].memory)
    if len(older) < len(copies):
        unknown = [each for key, each in new.items() if key not in older]
        ids |= await new_memories.insert_copies(tx, replica.model, unknown, scopes, steps)
    # Only now does the removal of a member wait for this transaction.
    if not all(_is_plain(replica, each.inbound) for each in copies):
        raise ScopeErased("a memory's home left the project")

    added = [(each.inbound, new[key].memory) for key, each in wanted.items() if key in ids]
    announced = [
        Announced(memory, inbound.diff_id, inbound.q.raw, has_new_text=memory.id in rewritten)
        for inbound, memory in added
    ]
    await replica.hooks.deliver(tx, announced)
    # This node may have relayed an older version even if it has not stored that.
    owed = [wanted[key].inbound.as_version(wanted[key].sender) for key in revised if key in ids]
    await revision.send_to_holders(tx, replica.node, owed)
    return ids, [StoredMemory(memory, inbound.vector) for inbound, memory in added]


def _as_new(replica: Replica, copy: Incoming, now: datetime) -> NewMemory:
    assert copy.text is not None
    memory = as_memory(replica, copy.inbound, copy.text, now, is_home=False)
    return NewMemory(memory, copy.inbound.vector, diff=diff_row(replica, copy.inbound, now))


def _is_plain_successor(old: Memory, new: Memory) -> bool:
    """Whether a version is newer than a row, and neither changes its owners nor brings it back."""
    owners = old.agent_id, old.project_id, old.user_id
    is_current = old.deleted_at is None and not old.is_ended
    return (
        is_current and old.hlc < new.hlc and owners == (new.agent_id, new.project_id, new.user_id)
    )


async def _check_and_store(tx: Tx, replica: Replica, copy: Incoming) -> StoredMemory | None:
    await lock_and_check(tx, replica, copy.inbound)
    if copy.step is not None:
        await walk_steps.save(tx, [copy.step])
    if copy.text is None:
        return None
    stored = await store_diff(tx, replica, copy.inbound, copy.text, sender=copy.sender)
    is_home = stored is not None and stored.memory.origin_node == replica.node.node_id
    if is_home and copy.sender is not None:
        # A restored home has lost its record of the copy, which a deletion must reach.
        record = copy.inbound.record
        await deliveries.put_holder(
            tx, record.memory, copy.sender, record.project, record.agent, state="stored"
        )
    return stored
