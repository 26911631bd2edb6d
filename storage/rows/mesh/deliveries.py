"""Rows of `deliveries` and `holders`: memories sent to peers, and their copies.

`feeds.py` has the deliveries to agents.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import TypeAlias

import msgspec

from storage.model import AgentId, Hlc, Holder, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Database, Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.rows.mesh.diffs import SignedDiff

SQL = load("deliveries")

FEW_ANSWERS = 64
"""Up to so many answers cost less than planning their statement again."""

HolderStates: TypeAlias = Mapping[tuple[MemoryId, NodeId], str]


class RecordedDelivery(msgspec.Struct, frozen=True):
    """A copy that was sent, or the answer to it."""

    diff_id: bytes | None
    to_agent: bool
    recipient: bytes  # id of an agent of this node, or of a peer
    status: str
    at: datetime


class PeerDelivery(msgspec.Struct, frozen=True):
    """A diff that is sent to a peer, or the peer's answer."""

    diff_id: bytes
    memory_id: MemoryId
    project_id: ProjectId
    peer: NodeId
    status: str


async def record_served(tx: Tx, peer: NodeId, served: Sequence[SignedDiff], now: datetime) -> None:
    """Record deliveries and a possible holder, before diffs are sent outside a walk."""
    if served:
        await tx.execute(
            SQL.record_served,
            diff_ids=[each.diff_id for each in served],
            memory_ids=[each.memory_id for each in served],
            project_ids=[each.project_id for each in served],
            agent_ids=[each.agent_id for each in served],
            peer=peer,
            at=now,
        )


async def record_answers(
    db: Database, answers: Sequence[PeerDelivery], states: HolderStates, now: datetime
) -> None:
    """Commit the answers of peers in order, with the states of copies that follow from them."""
    arguments = {
        "diff_ids": [each.diff_id for each in answers],
        "answered_ids": [each.memory_id for each in answers],
        "project_ids": [each.project_id for each in answers],
        "senders": [each.peer for each in answers],
        "statuses": [each.status for each in answers],
        "at": now,
        **_state_arguments(states),
    }
    if len(answers) > FEW_ANSWERS:
        await db.transact(_record_many_answers, arguments)
    elif answers:
        await db.autocommit(SQL.record_answers, **arguments)


async def _record_many_answers(tx: Tx, arguments: Mapping[str, object]) -> None:
    # A plan from before the burst, when the table was small, compares every row with every answer.
    await tx.execute(memories.SQL.plan_for_values)
    await tx.execute(SQL.record_answers, **arguments)


async def last_to_peers(
    tx: Tx, keys: Sequence[tuple[bytes, NodeId]]
) -> dict[tuple[bytes, NodeId], tuple[PeerDelivery, Hlc | None]]:
    """The newest delivery of each (diff, peer) that has one, and the version of a `served` diff.

    The version is None when the diff was replaced or dropped.
    """
    rows = await tx.fetch(
        SQL.last_to_peers, diff_ids=[key[0] for key in keys], peers=[key[1] for key in keys]
    )
    return {
        (diff_id, peer): (PeerDelivery(diff_id, memory_id, project_id, peer, status), version)
        for diff_id, memory_id, project_id, peer, status, version in rows
    }


async def put_holder(
    tx: Tx,
    memory_id: MemoryId,
    peer_id: NodeId,
    project_id: ProjectId,
    agent_id: AgentId,
    *,
    state: str,
) -> None:
    """Record that a peer has or may have a copy; `stored` is not lowered to `possible`."""
    await tx.execute(
        SQL.upsert_holder,
        memory_id=memory_id,
        peer_id=peer_id,
        project_id=project_id,
        agent_id=agent_id,
        state=state,
    )


async def set_holder_states(tx: Tx, states: HolderStates) -> None:
    """Set the states of copies as their peers reported them."""
    if states:
        await tx.execute(SQL.set_holder_states, **_state_arguments(states))


def _state_arguments(states: HolderStates) -> dict[str, Sequence[object]]:
    return {
        "memory_ids": [memory_id for memory_id, _ in states],
        "peers": [peer for _, peer in states],
        "states": list(states.values()),
    }


async def holders_of(tx: Tx, ids: Sequence[MemoryId]) -> list[Holder]:
    """All copies of these memories at peers."""
    rows = await tx.fetch(SQL.holders_of, ids=list(ids))
    return [Holder(**dict(row)) for row in rows]


async def deliveries_of(tx: Tx, memory_id: MemoryId, limit: int) -> list[RecordedDelivery]:
    """The newest deliveries of a memory, oldest first."""
    rows = await tx.fetch(SQL.deliveries_of, memory_id=memory_id, limit=limit)
    return [RecordedDelivery(**dict(row)) for row in reversed(rows)]


async def count_holders(tx: Tx) -> int:
    """The number of copies at peers."""
    return int(await tx.fetchval(SQL.count_holders))
