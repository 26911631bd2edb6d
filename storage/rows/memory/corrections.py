"""What successors name as replaced, and the marks that follow."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Final, NamedTuple

import msgspec

from storage.model import AgentId, Memory, MemoryId, ProjectId, may_own
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.users import UserId

SQL = load("corrections")


class Mark(NamedTuple):
    """What supersedes a memory, and since when."""

    successor: MemoryId | None
    since: datetime | None
    is_own: bool = False
    """Whether the home signs the mark: the successor is its agent's, or names a former id."""


CURRENT: Final = Mark(None, None)


class Verdict(msgspec.Struct, frozen=True):
    """How a memory is marked, and the mark of the successor that is in force."""

    id: MemoryId
    agent_id: AgentId
    is_live: bool
    expires_at: datetime | None  # of the successor
    present: Mark
    due: Mark
    is_final: bool  # it is a user's, and its last successor was forgotten or erased


async def involved(tx: Tx) -> tuple[dict[MemoryId, tuple[MemoryId, ...]], set[MemoryId]]:
    """What each successor names, and the memories that are marked because of one."""
    await tx.execute(memories.SQL.plan_by_index)
    rows = await tx.fetch(SQL.involved)
    ids = {row["id"]: row["id"] for row in rows}  # many successors name the same memory
    claims = {
        row["id"]: tuple(ids.get(one, one) for one in row["corrects"])
        for row in rows
        if row["corrects"]
    }
    return claims, {row["id"] for row in rows if row["is_marked"]}


async def verdicts(tx: Tx, ids: Sequence[MemoryId], now: datetime) -> list[Verdict]:
    """The verdicts on those of the memories that are stored and not superseded for good."""
    return [
        Verdict(
            row["id"],
            row["agent_id"],
            row["is_live"],
            row["expires_at"],
            Mark(row["superseded_by"], row["superseded_at"], row["replaced"]),
            Mark(row["successor"], row["since"], row["is_own"]),
            row["is_final"],
        )
        for row in await tx.fetch(SQL.verdicts, ids=list(ids), now=now)
        if not _is_ended_by_its_agent(row)
    ]


def _is_ended_by_its_agent(row: Record) -> bool:
    """Whether it has a final mark that waits for no colleague's correction."""
    is_final = row["superseded_by"] is not None and not (row["corrected"] or row["replaced"])
    return is_final and may_own(row["agent_id"], row["superseded_by"])


async def removed(tx: Tx, ids: Collection[MemoryId]) -> set[MemoryId]:
    """Those of the corrections that this node has had, and that were removed."""
    return {row["id"] for row in await tx.fetch(SQL.removed, ids=list(ids))} if ids else set()


async def mark(tx: Tx, marks: Mapping[MemoryId, Mark]) -> None:
    """Set the marks of locked rows; their versions stay."""
    if marks:
        successors, times, own = map(list, zip(*marks.values(), strict=True))
        await tx.execute(SQL.mark, ids=[*marks], successors=successors, times=times, own=own)
        tx.changes.marked.update(marks)


async def take_mark_of_home(tx: Tx, version: Memory) -> None:
    """Give a locked row the final mark that a version from its home has, or none."""
    await mark(tx, {version.id: Mark(version.superseded_by, version.superseded_at, is_own=True)})
    await tx.execute(SQL.keep_ended, ids=[version.id])


async def unnamed(tx: Tx, now: datetime) -> dict[MemoryId, list[MemoryId]]:
    """The memories that came here superseded, by their live successor; the oldest come first."""
    await tx.execute(memories.SQL.plan_by_index)
    found: dict[MemoryId, list[MemoryId]] = {}
    for memory_id, successor in await tx.fetch(SQL.unnamed, now=now):
        found.setdefault(successor, []).append(memory_id)
    return found


async def confirm_arrived(tx: Tx, rows: Sequence[Memory]) -> None:
    """Let the corrections that an import or a move has brought be undone, as at their origin."""
    ids = {name for row in rows for name in row.corrects}
    ids |= {row.id for row in rows if row.superseded_by is not None}
    if ids:
        await tx.execute(SQL.confirm_arrived, ids=sorted(ids))


async def set_names(tx: Tx, memory_id: MemoryId, names: Sequence[MemoryId]) -> None:
    """Change what a memory names, without a new version."""
    await set_all_names(tx, {memory_id: names})


async def set_all_names(tx: Tx, names: Mapping[MemoryId, Sequence[MemoryId]]) -> None:
    """`set_names` for several memories in one round trip."""
    rows = [{"id": memory_id, "names": [*each] or None} for memory_id, each in names.items()]
    await tx.executemany(SQL.set_names, rows)
    tx.changes.marked.update(names)  # the index reads the names from their rows


async def earlier_versions(
    tx: Tx, ids: Sequence[MemoryId], *, with_derived: bool = True
) -> list[MemoryId]:
    """The memories of any agent that these have superseded, also in several steps."""
    rows = await tx.fetch(SQL.earlier_versions, ids=list(ids)) if ids else []
    return [row["id"] for row in rows if with_derived or not row["is_derived"]]


async def superseded_only_by(
    tx: Tx, ids: Sequence[MemoryId], gone: Sequence[MemoryId], now: datetime
) -> list[MemoryId]:
    """Those of `ids` that are current again once the memories `gone` are removed."""
    if not ids:
        return []
    rows = await tx.fetch(SQL.superseded_only_by, ids=list(ids), gone=list(gone), now=now)
    return [row["id"] for row in rows]


async def own_successors(tx: Tx, memory: Memory) -> list[MemoryId]:
    """The memories of the same agent that name it, deleted ones included."""
    rows = await tx.fetch(SQL.own_successors, id=memory.id, agent_id=memory.agent_id)
    return [row["id"] for row in rows]


async def claims(
    tx: Tx, ids: Collection[MemoryId], now: datetime
) -> list[tuple[MemoryId, ProjectId | None, UserId | None, AgentId]]:
    """What the corrections of any of these memories name, with their project, user and agent."""
    rows = await tx.fetch(SQL.claims, ids=list(ids), now=now)
    return [
        (one, row["project_id"], row["user_id"], row["agent_id"])
        for row in rows
        for one in row["corrects"]
    ]


async def siblings(
    tx: Tx, ids: Collection[MemoryId], named: Collection[MemoryId], now: datetime
) -> list[Memory]:
    """The current shared corrections of the `named` memories, and of what `ids` replace."""
    rows = await tx.fetch(SQL.siblings, ids=list(ids), named=list(named), now=now)
    return [*map(memories.from_row, rows)]


async def keep_ended(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Let replaced memories stay superseded when their successor is gone."""
    if ids:
        await tx.execute(SQL.keep_ended, ids=list(ids))
        tx.log_deletion("ended", list(ids))
