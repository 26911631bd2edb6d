"""The transactions of walks: the steps of many diffs in one commit, and their acknowledgements.

A batch takes the same locks and makes the same checks as a single copy, but only commits the steps
about which nothing special is known. The others are few, such as new versions and copies of deleted
memories, and go through `persist_one`, which also says why it refuses one.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import cache
from itertools import compress

import msgspec

from gossip.cores.walk_events import CopyStorage, Persist, RecordDelivery, Refusal
from gossip.drivers.copies.inbound import (
    Inbound,
    Outdated,
    as_memory,
    check_not_deleted,
    diff_row,
    has_home,
    lock_and_check,
    seen_row,
    store_diff,
)
from gossip.hooks import Announced
from gossip.replica import Replica
from storage.errors import ScopeErased, Tombstoned
from storage.identity import clock
from storage.identity.records import or_none
from storage.local_node import LocalNode
from storage.model import AgentId, MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.memory import memories, new_memories
from storage.rows.memory.memories import StoredMemory
from storage.rows.memory.new_memories import NewMemory
from storage.rows.mesh import deliveries, diffs, outbox
from storage.rows.mesh.deliveries import PeerDelivery

UNANSWERED = frozenset({"intent", "served", "timeout"})
"""Delivery statuses that any ack replaces, however late it arrives. `intent` is recorded before a
walk sends a copy, `served` when the peer pulls one. The ack `relayed` means that the peer keeps
it only for forwarding."""
KEPT = frozenset({"stored", "dup"})
"""Statuses that mean the peer has the memory. They replace any other status, such as the refusal of
a second copy while the content of the first was being fetched."""
FINAL_REFUSALS = frozenset({Refusal.TOMBSTONED, Refusal.SERVED_TOMBSTONED, Refusal.FENCED})
"""Refusals after which no new version is sent again; FENCED: its agent or project was erased."""


class Step(msgspec.Struct, frozen=True, eq=False):
    """What a walk commits for one diff at this node."""

    inbound: Inbound
    persist: Persist
    content: str | None  # the text, if the memory is to be stored
    is_own: bool  # this node signed the diff and sends it out

    @property
    def text(self) -> str | None:
        """The text to store."""
        return self.content if self.persist.storage is CopyStorage.STORE else None


class Committed(msgspec.Struct, frozen=True):
    """The steps that a batch committed, by memory, and the memories that it stored."""

    ids: Collection[MemoryId] = ()
    stored: Sequence[StoredMemory] = ()


async def persist_own(tx: Tx, replica: Replica, steps: Sequence[Step]) -> Committed:
    """Commit the steps of this node's diffs that are the current versions of their memories.

    The rows are locked first, so a concurrent deletion either sees the new holders or has already
    removed the row.
    """
    versions = await diffs.lock_versions(tx, [step.persist.memory_id for step in steps])
    current = [step for step in steps if versions.get(step.persist.memory_id) == step.inbound.hlc]
    is_open = await in_open_scopes(tx, replica, [step.inbound for step in current])
    current = list(compress(current, is_open))
    deleted = await tombstones.existing(tx, list(versions))
    current = [step for step in current if step.persist.memory_id not in deleted]
    await _save(tx, replica.node, current)
    return Committed({step.persist.memory_id for step in current})


async def persist_new(tx: Tx, replica: Replica, steps: Sequence[Step]) -> Committed:
    """Commit the steps of peers' diffs whose memories have left no trace on this node yet."""
    committed = await store_new(tx, replica, [(step.inbound, step.text) for step in steps])
    await _save(tx, replica.node, [one for one in steps if one.persist.memory_id in committed.ids])
    return committed


async def store_new(
    tx: Tx, replica: Replica, copies: Sequence[tuple[Inbound, str | None]]
) -> Committed:
    """Store those copies whose memories are unknown here; one without a text is only checked.

    Each must be of another memory. As in `lock_and_check`, writers of tombstones and fences are
    blocked until the commit.
    """
    is_open = await in_open_scopes(tx, replica, [inbound for inbound, _ in copies])
    await tombstones.lock_shared(tx)
    unknown = await diffs.unknown_memories(tx, [inbound.record.memory for inbound, _ in copies])
    is_local = cache(replica.node.keys.has_agent)
    now = replica.node.wall()
    checked: set[MemoryId] = set()
    new: list[NewMemory] = []
    for inbound, text in compress(copies, is_open):
        record = inbound.record
        if record.memory not in unknown or record.kind == "revise" or is_local(record.agent):
            continue
        if not has_home(replica, record):
            continue
        if text is None:
            checked.add(record.memory)
            continue
        memory = as_memory(replica, inbound, text, now, is_home=False)
        diff = diff_row(replica, inbound, now)
        if diff.origin_node == memory.origin_node:  # else the agent has moved since
            new.append(NewMemory(memory, inbound.vector, None, diff))
    added = await new_memories.insert_copies(tx, replica.model, new) if new else set()
    new = [each for each in new if each.memory.id in added]
    await replica.hooks.deliver(
        tx, [Announced(one.memory, one.diff.diff_id, one.diff.q8) for one in new if one.diff]
    )
    return Committed(
        checked | added,
        [StoredMemory(one.memory, one.vector) for one in new if one.vector is not None],
    )


async def persist_one(tx: Tx, replica: Replica, step: Step) -> StoredMemory | None:
    """Commit any step; returns the memory if it is stored and new.

    Raises ScopeErased, Tombstoned and Outdated; nothing has changed then.
    """
    inbound = step.inbound
    if step.is_own:
        rows = await memories.by_ids(tx, [step.persist.memory_id], lock=True)
        if not rows:
            raise Tombstoned()
        if rows[0].hlc != inbound.hlc:
            raise Outdated()
        await check_not_deleted(tx, replica, inbound)
    else:
        await lock_and_check(tx, replica, inbound)
    await _save(tx, replica.node, [step])
    if step.text is None:
        return None
    return await store_diff(tx, replica, inbound, step.text, sender=step.persist.sender)


async def in_open_scopes(tx: Tx, replica: Replica, inbounds: Sequence[Inbound]) -> list[bool]:
    """For each diff, whether no erasure covers it; agents and projects stay locked against one.

    A fence refuses everything up to a timestamp, so the oldest diff of each author stands for all.
    """
    oldest: dict[tuple[object, ...], Inbound] = {}
    for inbound in sorted(inbounds, key=lambda inbound: inbound.hlc):
        oldest.setdefault(_author(inbound), inbound)
    closed = set()
    for author, inbound in oldest.items():
        try:
            await check_not_deleted(tx, replica, inbound)
        except ScopeErased:
            closed.add(author)
        except Tombstoned:  # checked last; the caller looks for the tombstones of all
            continue
    return [_author(inbound) not in closed for inbound in inbounds]


def _author(inbound: Inbound) -> tuple[object, ...]:
    record = inbound.record
    user = or_none(record.meta.user_id)
    return record.agent, record.project, record.agent_epoch, record.project_epoch, user


async def _save(tx: Tx, node: LocalNode, steps: Sequence[Step]) -> None:
    """Write the state of the walks, their planned sends and the possible holders."""
    await diffs.save_walks(tx, [seen_row(step.persist.seen) for step in steps])
    planned: list[tuple[PeerDelivery, AgentId]] = []
    for step in steps:
        diff_id = step.inbound.diff_id
        record = step.inbound.record
        for intent in step.persist.intents:
            delivery = PeerDelivery(diff_id, record.memory, record.project, intent.peer, "intent")
            planned.append((delivery, record.agent))
    await deliveries.record_for_peers(tx, [delivery for delivery, _ in planned], node.wall())
    await deliveries.put_possible_holders(tx, planned)


async def record_outcomes(tx: Tx, node: LocalNode, outcomes: Sequence[RecordDelivery]) -> list[str]:
    """Append delivery rows and update the holders; returns the statuses that changed something."""
    last = await deliveries.last_to_peers(tx, [(each.diff_id, each.peer) for each in outcomes])
    rows: list[PeerDelivery] = []
    states = {}
    for outcome in outcomes:
        key = (outcome.diff_id, outcome.peer)
        status = outcome.status
        if key not in last:
            continue
        before, version = last[key]
        if before.status == status or (status == "timeout" and before.status != "intent"):
            continue
        if before.status not in UNANSWERED and (before.status in KEPT or status not in KEPT):
            continue
        rows.append(msgspec.structs.replace(before, status=status))
        last[key] = rows[-1], version
        was_served = before.status == "served"
        if status in KEPT:
            states[before.memory_id, outcome.peer] = "stored"
        elif status == "refused" or (status == "relayed" and was_served):
            states.setdefault((before.memory_id, outcome.peer), "none")
        is_final = status != "refused" or outcome.reason in FINAL_REFUSALS
        if was_served and version is not None and is_final:
            await outbox.mark_revised(
                tx, outcome.peer, before.memory_id, clock.to_bytes(version), node.wall()
            )
    await deliveries.record_for_peers(tx, rows, node.wall())
    await deliveries.set_holder_states(tx, states)
    return [row.status for row in rows]
