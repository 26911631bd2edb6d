"""The one check for rows that were made earlier and are stored now.

A row may have waited in a file, in a queue or on another node while its agent, project or user was
erased, or while the memory itself was deleted. Every way in for such rows describes them as
`EarlierRow` and calls `refusals`; `tests/unit/erasure/test_ways_in.py` fails for one that does not.

Gossip is too frequent for these queries, so it passes `memory_scopes` to the SQL function
`undeleted_memories` in the statement that stores. That function lets nothing pass that `refusals`
would refuse, and `refusals` decides about the rest.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime
from functools import cache
from typing import NamedTuple, Self

import msgspec

from storage.errors import ScopeErased, Tombstoned
from storage.identity import clock
from storage.model import AgentId, Handle, Hlc, MemoryId, ProjectId, Scope, ScopeKind, to_ms
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion import tombstones
from storage.user_scope import scopes_of_user

SQL = load("earlier_rows")


class EarlierRow(msgspec.Struct, frozen=True, kw_only=True):
    """What is known about the origin of a row; each field is one way to recognise deleted data."""

    epochs: Sequence[tuple[Scope, int]] = ()
    """Its agent and project, each with the generation that it was written in."""
    made: Hlc = 0
    scopes: Sequence[Scope] = ()
    """The scopes that must not have been erased since it was `made`."""
    is_of_member: bool = False
    """Whether another node accepted it. That node erases what it accepted after an erasure's fence,
    and sends tombstones for it, so only rows from before the fence are refused."""
    by_name: bool = False
    """Whether it names its agent by name, so that an erased agent of that name counts too."""
    memories: Sequence[tuple[MemoryId, Sequence[Scope]]] = ()
    """Its ids, each with the agent and project that a tombstone must name to be valid."""

    @classmethod
    def of_member(
        cls,
        memory_id: MemoryId,
        made: Hlc,
        *,
        agent_id: AgentId,
        agent_epoch: int,
        project_id: ProjectId,
        project_epoch: int,
        user_id: str | None,
    ) -> Self:
        """A version of a shared memory, which its home has accepted."""
        agent, project = owners(agent_id, project_id)
        return cls(
            epochs=[(agent, agent_epoch), (project, project_epoch)],
            made=made,
            scopes=[agent, project, *scopes_of_user(agent_id, project_id, user_id)],
            is_of_member=True,
            memories=[(memory_id, [agent, project])],
        )

    @classmethod
    def captured(
        cls, agent_id: AgentId, project_id: ProjectId | None, user_id: str | None, at: datetime
    ) -> Self:
        """Data that was collected at a time, such as a turn or a query, and is not stored yet."""
        scopes = [*owners(agent_id, project_id), *scopes_of_user(agent_id, project_id, user_id)]
        return cls(made=clock.from_millis(max(to_ms(at), 0)), scopes=scopes, by_name=True)


class MemoryScope(NamedTuple):
    """The SQL type `memory_scope`: an agent, project or user that a memory's version belongs to."""

    memory_id: MemoryId
    hlc: Hlc
    kind: str
    ext_id: bytes | None  # None for a user, like the epoch
    handle: Handle
    epoch: int | None


class _Erased(NamedTuple):
    """The erasures of one scope; a timestamp is -1 where there is none."""

    epoch: int  # the last one that was erased, or 0
    fenced: Hlc  # when the newest erasure began, on the node that began it
    ended: Hlc  # when the newest erasure of a user ended on this node
    is_running: bool
    namesake: Hlc  # when another agent of the same name was last erased

    def covers(self, row: EarlierRow) -> bool:
        if row.is_of_member:
            return row.made <= self.fenced
        until = max(self.fenced, self.ended, self.namesake if row.by_name else -1)
        return self.is_running or row.made <= until


def owners(agent_id: AgentId, project_id: ProjectId | None) -> list[Scope]:
    """The scope of an agent, and that of its project if it has one."""
    agent = Scope(ScopeKind.AGENT, agent_id)
    return [agent] if project_id is None else [agent, Scope(ScopeKind.PROJECT, project_id)]


def memory_scopes(mesh_key: bytes, rows: Iterable[EarlierRow]) -> list[MemoryScope]:
    """The argument of `undeleted_memories`, for rows that were made by `EarlierRow.of_member`."""
    handle = cache(lambda scope: scope.handle(mesh_key))
    found = []
    for row in rows:
        ((memory_id, _),) = row.memories
        epochs = dict(row.epochs)
        for scope in row.scopes:
            epoch = epochs.get(scope)
            raw_id = None if epoch is None else scope.id
            found.append(MemoryScope(memory_id, row.made, scope.kind, raw_id, handle(scope), epoch))
    return found


async def refusals(
    tx: Tx, mesh_key: bytes, rows: Sequence[EarlierRow]
) -> dict[int, ScopeErased | Tombstoned]:
    """Why rows must not be stored, by position.

    Takes no lock. To keep an erasure from overtaking its commit, the caller first locks the rows'
    agents and projects (`Scopes.epochs_for_write`) or calls `tombstones.lock_shared`.
    """
    named = {scope for row in rows for scope in (*row.scopes, *(one for one, _ in row.epochs))}
    erased = await _erasures(tx, mesh_key, named)
    ids = [memory_id for row in rows for memory_id, _ in row.memories]
    stones: dict[MemoryId, list[tuple[Handle, ProjectId | None]]] = {}
    for memory_id, agent, project_id in await tombstones.of_memories(tx, ids) if ids else ():
        stones.setdefault(memory_id, []).append((agent, project_id))
    found: dict[int, ScopeErased | Tombstoned] = {}
    for position, row in enumerate(rows):
        ended = [scope for scope, epoch in row.epochs if epoch <= erased[scope].epoch]
        ended += [scope for scope in row.scopes if erased[scope].covers(row)]
        if ended:
            found[position] = ScopeErased(f"the {ended[0].kind} was erased after this was written")
        elif any(
            _names(mesh_key, whose, *stone)
            for memory_id, whose in row.memories
            for stone in stones.get(memory_id, ())
        ):
            found[position] = Tombstoned("the memory was deleted")
    return found


async def check(tx: Tx, mesh_key: bytes, row: EarlierRow) -> None:
    """`refusals` for one row. Raises ScopeErased, Tombstoned."""
    for error in (await refusals(tx, mesh_key, [row])).values():
        raise error


async def _erasures(tx: Tx, mesh_key: bytes, scopes: Collection[Scope]) -> dict[Scope, _Erased]:
    by_handle = {scope.handle(mesh_key): scope for scope in scopes}
    kinds = [scope.kind.value for scope in by_handle.values()]
    rows = await tx.fetch(SQL.erasures, kinds=kinds, handles=list(by_handle)) if scopes else ()
    return {by_handle[handle]: _Erased(*facts) for handle, *facts in rows}


def _names(
    mesh_key: bytes, scopes: Sequence[Scope], agent: Handle, project_id: ProjectId | None
) -> bool:
    """False for a tombstone that another agent or project made for the id of a memory."""
    return all(
        scope.id == project_id
        if scope.kind is ScopeKind.PROJECT
        else scope.handle(mesh_key) == agent
        for scope in scopes
    )
