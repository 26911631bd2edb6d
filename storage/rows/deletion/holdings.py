"""Inventory of an agent's data, or of given memories: counts, copies at peers, legal holds."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from operator import attrgetter

import msgspec

from storage.model import AgentId, Holder, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.mesh import deliveries

SQL = load("holdings")
MAX_HOLDS = 1_000
"""Most legal holds in a report."""


class MemoryCount(msgspec.Struct, frozen=True):
    """The number of memories with the same agent, kind, visibility, project and state."""

    agent_id: AgentId
    kind: str
    visibility: str
    project_id: ProjectId | None
    state: str  # live, restricted (GDPR Art. 18), deleted, expired, archived or superseded
    n: int
    oldest: datetime  # `created_at`
    newest: datetime
    expiring: int  # how many have an expiry time


class PeerCopies(msgspec.Struct, frozen=True):
    """Memories at a peer, as far as this node knows."""

    peer_id: NodeId
    stored: int
    possible: int  # sent without an answer, or shared in a project of which the peer is a member


class LegalHold(msgspec.Struct, frozen=True):
    """An open legal hold that covers some of the memories."""

    hold_id: int
    ground: str  # its legal basis
    placed_by: str
    placed_at: datetime
    covers: str  # agent, project or memory


class Inventory(msgspec.Struct, frozen=True):
    """The inventory of a set of memories: counts, copies at peers and legal holds."""

    groups: Sequence[MemoryCount] = ()
    copies: Sequence[PeerCopies] = ()
    holds: Sequence[LegalHold] = ()


async def inventory(
    tx: Tx, agent: AgentId | None, ids: Sequence[MemoryId], now: datetime, own: NodeId
) -> Inventory:
    """The inventory of an agent's memories and of those with these ids, on the node `own`."""
    return Inventory(
        await memories(tx, agent, ids, now),
        await _with_unrecorded(tx, await copies(tx, agent, ids), agent, ids, own),
        await holds(tx, agent, ids),
    )


async def memories(
    tx: Tx, agent: AgentId | None, ids: Sequence[MemoryId], now: datetime
) -> list[MemoryCount]:
    """Memories on this node: those of an agent, and those with these ids."""
    rows = await tx.fetch(SQL.memories, agent=agent, ids=list(ids), now=now)
    return [MemoryCount(**dict(row)) for row in rows]


async def copies(tx: Tx, agent: AgentId | None, ids: Sequence[MemoryId]) -> list[PeerCopies]:
    """Peers to which this node sent memories of the agent or of `ids`, by node id."""
    rows = await tx.fetch(SQL.copies, agent=agent, ids=list(ids))
    return [PeerCopies(**dict(row)) for row in rows]


async def _with_unrecorded(
    tx: Tx,
    recorded: Sequence[PeerCopies],
    agent: AgentId | None,
    ids: Sequence[MemoryId],
    own: NodeId,
) -> list[PeerCopies]:
    """A node records only what it sends itself, but members also get copies from each other."""
    rows = await tx.fetch(SQL.unrecorded_copies, agent=agent, ids=list(ids), own=own)
    stored = Counter[NodeId]()
    possible = Counter[NodeId]()
    for each in (*recorded, *(PeerCopies(**dict(row)) for row in rows)):
        stored[each.peer_id] += each.stored
        possible[each.peer_id] += each.possible
    return [PeerCopies(peer, stored[peer], possible[peer]) for peer in sorted(stored)]


async def holders(tx: Tx, memory_id: MemoryId) -> list[Holder]:
    """The peers that were sent a memory, by node id; `purged` once they confirmed its deletion."""
    remaining = {each.peer_id for each in await copies(tx, None, [memory_id])}
    return [
        each
        if each.peer_id in remaining or each.state == "none"
        else msgspec.structs.replace(each, state="purged")
        for each in sorted(await deliveries.holders_of(tx, [memory_id]), key=attrgetter("peer_id"))
    ]


async def holds(tx: Tx, agent: AgentId | None, ids: Sequence[MemoryId]) -> list[LegalHold]:
    """The first 1,000 open legal holds that cover memories of the agent or of `ids`."""
    rows = await tx.fetch(SQL.holds, agent=agent, ids=list(ids), limit=MAX_HOLDS)
    return [LegalHold(**dict(row)) for row in rows]
