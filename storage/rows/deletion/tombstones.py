"""Rows of `tombstones` and `fences`, which refuse late copies of deleted memories.

A tombstone covers one memory, a fence an erased scope: an agent, a project or a set of memories.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import asdict, dataclass, fields, replace
from datetime import datetime

import msgspec

from storage.model import AgentId, Handle, Hlc, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("tombstones")


@dataclass(frozen=True, slots=True)
class Tombstone:
    """A new tombstone: the memory of this agent and project is deleted permanently.

    `wire` is the signed record that is sent to peers. `purged_at` is None while the row of the
    memory exists.
    """

    memory_id: MemoryId
    agent_handle: Handle
    project_id: ProjectId | None
    hlc: Hlc
    origin_node: NodeId
    home_node: NodeId
    cause: str
    created_at: datetime
    erasure_id: str | None = None
    wire: bytes | None = None
    purged_at: datetime | None = None


class TombstoneStatus(msgspec.Struct, frozen=True):
    """A stored tombstone; `recv_seq` is its number in this node's sequence of deletions."""

    memory_id: MemoryId
    cause: str
    origin_node: NodeId
    home_node: NodeId
    hlc: Hlc
    purged_at: datetime | None
    recv_seq: int
    wire: bytes | None


class Applied(msgspec.Struct, frozen=True):
    """What `apply` did with a tombstone."""

    is_new: bool
    had_row: bool
    is_purged: bool  # the row was deleted
    peers: Sequence[NodeId]  # those that may have a copy


class Fence(msgspec.Struct, frozen=True):
    """Refuses rows of a scope up to an epoch or up to a timestamp, permanently."""

    scope_kind: str
    scope_handle: Handle
    epoch_floor: int
    hlc_floor: Hlc
    erasure_id: str
    wire: bytes
    hlc: Hlc
    projects: Sequence[ProjectId]  # the projects whose members receive it
    home: NodeId | None = None  # the agent's home, or the node that chose the set; project: None


async def lock(tx: Tx) -> None:
    """Block other transactions that insert tombstones or store content of peers, until commit."""
    await tx.execute(SQL.lock_recv_seq)


async def lock_shared(tx: Tx) -> None:
    """Block transactions that insert tombstones, until commit; shared among writers of content."""
    await tx.execute(SQL.share_recv_seq)


async def insert(tx: Tx, tombstone: Tombstone) -> int | None:
    """Insert a tombstone; returns its `recv_seq`, or None when it is known."""
    await lock(tx)
    seq = await tx.fetchval(SQL.insert_tombstone, **asdict(tombstone))
    if seq is None:
        return None
    tx.log_deletion("tombstones", [tombstone])
    return int(seq)


async def insert_all(tx: Tx, tombstones: Sequence[Tombstone]) -> list[int]:
    """Insert tombstones; returns the indexes of the new ones. Known ones stay as they are."""
    if not tombstones:
        return []
    await lock(tx)
    rows = await tx.fetch(SQL.insert_tombstones, **_columns(tombstones))
    new = [row["place"] - 1 for row in rows]
    if new:
        tx.log_deletion("tombstones", [tombstones[index] for index in new])
    return new


async def lock_memories(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Lock the knowledge graphs and rows of memories, and then do as `lock`."""
    await tx.execute(SQL.lock_memories, ids=list(ids))


async def apply(
    tx: Tx, tombstones: Sequence[Tombstone], now: datetime, changed_by: str, *, are_checked: bool
) -> dict[int, Applied]:
    """Insert a peer's tombstones and `purge` their plain copies in one statement; by index.

    Call `lock_memories` first. Unless the tombstones `are_checked`, the statement leaves out those
    that may name the wrong agent or project.
    """
    rows = await tx.fetch(
        SQL.apply, **_columns(tombstones), now=now, changed_by=changed_by, are_checked=are_checked
    )
    applied = {place - 1: Applied(*facts) for place, *facts in rows}
    new = [
        replace(tombstones[index], purged_at=None if each.had_row else now)
        for index, each in applied.items()
        if each.is_new
    ]
    if new:
        tx.log_deletion("tombstones", new)
    if gone := [tombstones[index].memory_id for index, each in applied.items() if each.is_purged]:
        tx.log_deletion("purged", gone)
        tx.changes.purge(gone)
    return applied


async def peers_with_copies(
    tx: Tx, agents: Mapping[MemoryId, Handle]
) -> dict[MemoryId, Sequence[NodeId]]:
    """The holders of memories, each given with its agent, and the peers that sent them here."""
    rows = await tx.fetch(SQL.peers_with_copies, ids=[*agents], handles=[*agents.values()])
    return {row["memory_id"]: row["peers"] for row in rows}


def _columns(tombstones: Sequence[Tombstone]) -> dict[str, list[object]]:
    names = [each.name for each in fields(Tombstone)]
    return {name: [getattr(each, name) for each in tombstones] for name in names}


async def insert_erased(
    tx: Tx,
    ids: Sequence[MemoryId],
    *,
    erasure_id: str,
    scope_handle: Handle,
    hlc: Hlc,
    node_id: NodeId,
    now: datetime,
    is_planned: bool = False,
) -> None:
    """Insert tombstones for the memories of an erasure that still exist.

    They have no signed record, because the fence of the erasure covers them. With `is_planned` the
    rows are on the erasure's stored list of records to delete, so `purged_at` is set at once:
    updating it later took a fifth of the removal. Idempotent; an older tombstone stays.
    """
    if ids:
        await lock(tx)
        values = {
            "ids": list(ids),
            "erasure_id": erasure_id,
            "scope_handle": scope_handle,
            "hlc": hlc,
            "node_id": node_id,
            "now": now,
        }
        await tx.execute(SQL.insert_erased, **values, purged_at=now if is_planned else None)
        if not is_planned:  # a repeated erasure makes its plan again
            tx.log_deletion("erased", values)


async def ids_of_erasure(tx: Tx, erasure_id: str, size: int) -> AsyncIterator[list[MemoryId]]:
    """Memories that an erasure has tombstoned or selected, sorted, in groups of `size`."""
    async for rows in tx.pages(SQL.ids_of_erasure, size, erasure_id=erasure_id):
        yield [row["memory_id"] for row in rows]


async def select_memories(tx: Tx, ids: Sequence[MemoryId], erasure_id: str) -> None:
    """Record memories as selected for an erasure, even if another one tombstoned them."""
    await tx.execute(SQL.select_memories, ids=list(ids), erasure_id=erasure_id)
    tx.log_deletion("selected", {"ids": list(ids), "erasure_id": erasure_id})


async def selected_memories(tx: Tx, erasure_id: str) -> list[MemoryId]:
    """The memories selected for an erasure, until their tombstones are garbage-collected."""
    rows = await tx.fetch(SQL.selected_memories, erasure_id=erasure_id)
    return [row["memory_id"] for row in rows]


async def signed_of_selection(
    tx: Tx, erasure_id: str, projects: Sequence[ProjectId]
) -> list[bytes]:
    """The signed tombstones of selected memories in these projects."""
    rows = await tx.fetch(SQL.signed_of_selection, erasure_id=erasure_id, projects=list(projects))
    return [row["wire"] for row in rows]


async def count_evidence(
    tx: Tx,
    erasure_id: str,
    agent: AgentId | None,
    project: ProjectId | None,
    selected: Sequence[MemoryId],
) -> tuple[int, int]:
    """(tombstones, records of copies held by or sent to peers) that remain after an erasure."""
    row = await tx.fetchrow(
        SQL.count_evidence,
        erasure_id=erasure_id,
        agent=agent,
        project=project,
        selected=list(selected),
    )
    return (int(row["tombstones"]), int(row["copies"])) if row else (0, 0)


async def newer(tx: Tx, project_id: ProjectId, home: NodeId, hlc: Hlc) -> bool:
    """Whether a memory that `home` wrote and shared with peers was deleted after a timestamp."""
    return bool(await tx.fetchval(SQL.newer, project_id=project_id, home=home, hlc=hlc))


async def existing(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of `ids` that are tombstoned."""
    return {row["memory_id"] for row in await tx.fetch(SQL.existing, ids=list(ids))}


async def known(
    tx: Tx, keys: Sequence[tuple[MemoryId, Handle, ProjectId]]
) -> set[tuple[MemoryId, Handle, ProjectId]]:
    """Those of the given (memory, agent handle, project) that are tombstoned."""
    ids, handles, projects = ([key[n] for key in keys] for n in range(3))
    rows = await tx.fetch(SQL.known, ids=ids, handles=handles, projects=projects)
    return {(row["memory_id"], row["agent_handle"], row["project_id"]) for row in rows}


async def any_erased(tx: Tx, ids: Sequence[MemoryId]) -> bool:
    """Whether an erasure has removed any of the memories."""
    return bool(await tx.fetchval(SQL.any_erased, ids=list(ids)))


async def of_memories(
    tx: Tx, ids: Sequence[MemoryId]
) -> list[tuple[MemoryId, Handle, ProjectId | None]]:
    """(memory, agent handle, project) of the tombstones with these ids."""
    rows = await tx.fetch(SQL.of_memories, ids=list(ids))
    return [(row["memory_id"], row["agent_handle"], row["project_id"]) for row in rows]


async def drop_others(tx: Tx, key: tuple[MemoryId, Handle, ProjectId]) -> None:
    """Delete a memory's tombstones that name another agent or project than its actual one."""
    await tx.execute(SQL.delete_others, memory_id=key[0], agent_handle=key[1], project_id=key[2])


async def get(tx: Tx, memory_id: MemoryId) -> TombstoneStatus | None:
    """The tombstone of a memory."""
    row = await tx.fetchrow(SQL.by_id, id=memory_id)
    return TombstoneStatus(**dict(row)) if row else None


async def under_hold(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of the given memories that are under an open legal hold and must not be purged."""
    return {row["id"] for row in await tx.fetch(SQL.under_hold, ids=list(ids))}


async def purge(
    tx: Tx,
    ids: Sequence[MemoryId],
    now: datetime,
    *,
    changed_by: str | None = None,
) -> list[MemoryId]:
    """Delete memories with vectors, signed versions and history texts; returns those that existed.

    Their tombstones are marked as purged. With `changed_by`, each deletion is recorded in the
    history. The reasons given for earlier changes are deleted too, since they may quote the texts.
    """
    rows = await tx.fetch(SQL.purge, ids=list(ids), now=now, changed_by=changed_by)
    gone = [row["id"] for row in rows]
    if gone:
        tx.log_deletion("purged", gone)
        tx.changes.purge(gone)
    return gone


async def mark_purged(tx: Tx, ids: Sequence[MemoryId], now: datetime) -> None:
    """Record that the rows of tombstoned memories were deleted."""
    await tx.execute(SQL.mark_purged, ids=list(ids), now=now)


async def unpurged(tx: Tx, no_notice_since: datetime, limit: int) -> list[MemoryId]:
    """Tombstoned memories whose rows a crash left behind, oldest tombstone first.

    Those of an erasure count only if their tombstone arrived before `no_notice_since` and no notice
    (a peer's request to erase) has started the erasure here.
    """
    rows = await tx.fetch(SQL.unpurged, no_notice_since=no_notice_since, limit=limit)
    return [row["memory_id"] for row in rows]


async def page(tx: Tx, project_id: ProjectId, after: int, limit: int) -> list[tuple[int, bytes]]:
    """(recv_seq, signed record) of tombstones, withdrawals and fences of a project, in order."""
    rows = await tx.fetch(SQL.page, project_id=project_id, after=after, limit=limit)
    return [(row["recv_seq"], row["wire"]) for row in rows]


async def last_seq(tx: Tx) -> int:
    """The highest `recv_seq` of a tombstone, withdrawal or fence, 0 without one."""
    return int(await tx.fetchval(SQL.last_seq))


async def after(
    tx: Tx, seq: int, limit: int
) -> list[tuple[int, MemoryId, Handle | None, AgentId | None]]:
    """(recv_seq, memory, agent's handle or id) of tombstones and withdrawals, in order."""
    return [
        (row["recv_seq"], row["memory_id"], row["agent_handle"], row["agent_id"])
        for row in await tx.fetch(SQL.after, seq=seq, limit=limit)
    ]


async def acked_by(tx: Tx, memory_id: MemoryId, peer: NodeId, before: datetime) -> bool:
    """Whether a peer acknowledged the tombstone of a memory before that time."""
    return bool(await tx.fetchval(SQL.acked_by, id=memory_id, peer=peer, before=before))


async def count_pending(tx: Tx) -> int:
    """The number of tombstones that at least one peer has not acknowledged."""
    return int(await tx.fetchval(SQL.count_pending))


async def insert_fence(tx: Tx, fence: Fence) -> int | None:
    """Insert a fence; returns its `recv_seq`, or None when the epoch has one."""
    await lock(tx)
    seq = await tx.fetchval(
        SQL.insert_fence,
        scope_kind=fence.scope_kind,
        scope_handle=fence.scope_handle,
        epoch_floor=fence.epoch_floor,
        hlc_floor=fence.hlc_floor,
        erasure_id=fence.erasure_id,
        wire=fence.wire,
        hlc=fence.hlc,
        projects=list(fence.projects),
        home=fence.home,
    )
    if seq is None:
        return None
    tx.log_deletion("fence", fence)
    return int(seq)


async def fence_at(tx: Tx, kind: str, handle: Handle, epoch: int) -> Fence | None:
    """The fence of one epoch of a scope."""
    row = await tx.fetchrow(SQL.fence_at, kind=kind, handle=handle, epoch=epoch)
    return Fence(**dict(row)) if row else None


async def count_fences(tx: Tx, home: NodeId | None) -> int:
    """The number of fences with this `home`; None: of agents without a known home."""
    return int(await tx.fetchval(SQL.count_fences, home=home))


async def count_scope_fences(tx: Tx, kind: str, handle: bytes) -> int:
    """The number of fences of one agent or project."""
    return int(await tx.fetchval(SQL.count_scope_fences, kind=kind, handle=handle))


async def fenced_after(tx: Tx, project_id: ProjectId, home: NodeId, hlc: Hlc) -> bool:
    """Whether an agent of `home` was erased in a project after a timestamp."""
    return bool(await tx.fetchval(SQL.fenced_after, project_id=project_id, home=home, hlc=hlc))


async def fence_covers(
    tx: Tx,
    *,
    agent_handle: Handle,
    agent_epoch: int,
    project_handle: Handle | None,
    project_epoch: int,
    hlc: Hlc,
) -> bool:
    """Whether a fence of the agent or the project refuses these epochs or this timestamp."""
    return bool(
        await tx.fetchval(
            SQL.fence_covers,
            agent_handle=agent_handle,
            agent_epoch=agent_epoch,
            project_handle=project_handle,
            project_epoch=project_epoch,
            hlc=hlc,
        )
    )
