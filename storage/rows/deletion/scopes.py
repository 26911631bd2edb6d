"""Scopes in the database: whether an agent or project accepts writes, and which rows are its own.

Every writer of content checks the row of `scopes` inside its transaction and reads it FOR SHARE. An
erasure that closes the epoch takes the row FOR UPDATE, so it waits for running writers, and later
ones see it closed.

An erasure uses the queries `plan_*` and `remove_*`. The verification finds the tables in the system
catalog instead, so that it does not repeat an omission of the erasure. Identifiers in generated
statements come from the catalog and must match `[a-z_][a-z0-9_]*`.
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Mapping, Sequence
from datetime import datetime
from functools import cache
from typing import Any, NamedTuple, Self, TypeAlias

import msgspec

from storage.errors import NotHome, ScopeErased
from storage.identity.access_list import AccessList
from storage.model import (
    AgentId,
    Handle,
    Hlc,
    MemoryId,
    NodeId,
    ProjectId,
    Scope,
    ScopeKind,
    name_key,
    scope_handle,
)
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import Query, compile_query, load
from storage.rows.deletion import earlier_rows, user_scopes
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.user_scope import UserScope

SQL = load("scopes")
SCOPE_COLUMNS = (
    "agent_id",
    "project_id",
    "scope_id",
    "scope_handle",
    "owner_id",
    "about_agent_id",
    "user_id",
)
_NAME = re.compile(r"[a-z_][a-z0-9_]{0,62}\Z")


class ScopeRow(msgspec.Struct, frozen=True):
    """A scope with its epochs; `ext_id` is the raw id, None after an erasure."""

    scope_id: int
    kind: str
    ext_id: bytes | None
    handle: Handle
    open_epoch: int | None
    closed_epoch: int


class Move(msgspec.Struct, frozen=True):
    """An agent that moved to the node `home`, whose gossip about it is newer than `hlc`."""

    agent_id: AgentId
    handle: Handle
    name_handle: Handle | None
    home: NodeId
    hlc: Hlc  # hybrid logical clock timestamp


class Epochs(msgspec.Struct, frozen=True):
    """The epochs that a row is written under; `project` is 0 without a project."""

    agent: int
    project: int


class ExpectedEpoch(msgspec.Struct, frozen=True):
    """The epoch that a writer read before; its INSERT checks that it is still open."""

    kind: str
    handle: Handle
    epoch: int


ScopeKey: TypeAlias = tuple[AgentId, ProjectId | None]
"""Agent and project of a new memory."""


class OpenEpochs(NamedTuple):
    """The epochs for a new memory, as a writer read them, and the condition of its INSERT."""

    written: Epochs
    expected: list[ExpectedEpoch]


def drop_epochs(epochs: dict[ScopeKey, OpenEpochs], scope_id: bytes) -> None:
    """Drop the cached epochs of an erased or removed agent or project; from any thread."""
    for key in [*epochs]:
        if scope_id in key:
            epochs.pop(key, None)


class Scopes(msgspec.Struct, frozen=True):
    """The scopes of one mesh. `handle_key` is the HMAC key of their handles."""

    handle_key: bytes

    async def epochs_for_write(
        self, tx: Tx, agent_id: AgentId, project_id: ProjectId | None
    ) -> Epochs:
        """The open epochs for a local write; inserts the scopes on their first write.

        Raises ScopeErased when the agent or the project was erased and not reopened, NotHome when
        the agent moved to another node.
        """
        agent = await self._open(tx, Scope(ScopeKind.AGENT, agent_id))
        project = 0
        if project_id is not None:
            project = await self._open(tx, Scope(ScopeKind.PROJECT, project_id))
        return Epochs(agent, project)

    def expected(
        self, agent_id: AgentId, project_id: ProjectId | None, epochs: Epochs
    ) -> list[ExpectedEpoch]:
        """The check of `epochs_for_write` as parameters, for an INSERT that does it itself."""
        scopes = [(Scope(ScopeKind.AGENT, agent_id), epochs.agent)]
        if project_id is not None:
            scopes.append((Scope(ScopeKind.PROJECT, project_id), epochs.project))
        return [
            ExpectedEpoch(scope.kind.value, scope.handle(self.handle_key), epoch)
            for scope, epoch in scopes
        ]

    async def check_not_deleted(
        self,
        tx: Tx,
        *,
        agent_id: AgentId,
        project_id: ProjectId,
        epochs: Epochs,
        hlc: Hlc,
        memory_id: MemoryId,
        user_id: str | None = None,
    ) -> None:
        """Check that content of these scopes may exist, before a node stores or sends it.

        Raises ScopeErased when its epoch is closed here or a fence (the signed record of an
        erasure) refuses its epoch or timestamp, Tombstoned when the memory is tombstoned.
        """
        owners = earlier_rows.owners(agent_id, project_id)
        for scope in owners:  # an erasure of either waits for the commit
            await self._share(tx, scope.kind, scope.id, scope.handle(self.handle_key))
        row = EarlierRow.of_member(
            memory_id,
            hlc,
            agent_id=agent_id,
            agent_epoch=epochs.agent,
            project_id=project_id,
            project_epoch=epochs.project,
            user_id=user_id,
        )
        await earlier_rows.check(tx, self.handle_key, row)

    async def lock(self, tx: Tx, scope: Scope) -> ScopeRow:
        """The scope, inserted if missing, locked against writers until commit."""
        handle = scope.handle(self.handle_key)
        return await self.lock_by_handle(tx, scope.kind.value, handle, scope.id)

    async def lock_handle(self, tx: Tx, kind: str, handle: Handle) -> ScopeRow | None:
        """A scope by its handle, locked against writers until commit."""
        row = await tx.fetchrow(SQL.lock_scope, kind=kind, handle=handle)
        return ScopeRow(**dict(row)) if row else None

    async def lock_by_handle(
        self, tx: Tx, kind: str, handle: Handle, raw_id: bytes | None
    ) -> ScopeRow:
        """As `lock`, for a scope that a peer names; `raw_id` is None when it is unknown here."""
        await tx.execute(SQL.ensure_scope, kind=kind, ext_id=raw_id, handle=handle)
        row = await self.lock_handle(tx, kind, handle)
        if row is None:
            raise ScopeErased("the scope has no row")
        return row

    def name_handle(self, kind: str, name: str) -> Handle:
        """The keyed hash of an agent's or project's name, which is kept after its erasure."""
        raw = name_key(name).encode("utf-8", "surrogatepass")
        return scope_handle(self.handle_key, f"{kind}-name", raw)

    async def save_name(self, tx: Tx, scope: Scope, name: str) -> None:
        """Store the hash of the scope's name, by which its erasure is found. Idempotent."""
        await tx.execute(
            SQL.set_name,
            handle=scope.handle(self.handle_key),
            name_handle=self.name_handle(scope.kind, name),
        )

    async def find(self, tx: Tx, scope: Scope) -> ScopeRow | None:
        """The scope by its raw id, None when nothing was written for it here."""
        row = await tx.fetchrow(SQL.scope_by_ext_id, kind=scope.kind.value, ext_id=scope.id)
        return ScopeRow(**dict(row)) if row else None

    async def follow_reopenings(self, tx: Tx, access: AccessList) -> None:
        """Reopen the projects whose access list has a newer epoch than an erasure closed.

        A project whose erasure has not reached this node is skipped, unless it has no rows here.
        """
        for project in access.projects.values():
            if project.epoch > 1:
                row = await self.lock(tx, Scope(ScopeKind.PROJECT, project.project_id))
                await tx.execute(
                    SQL.follow_reopening,
                    scope_id=row.scope_id,
                    ext_id=project.project_id,
                    epoch=project.epoch,
                )

    async def _open(self, tx: Tx, scope: Scope) -> int:
        row = await self._share(tx, scope.kind, scope.id, scope.handle(self.handle_key))
        if row["open_epoch"] is None:
            raise ScopeErased()
        if row["moved_to"] is not None:
            raise NotHome()
        return int(row["open_epoch"])

    async def _share(self, tx: Tx, kind: str, raw_id: bytes, handle: Handle) -> Record:
        row = await tx.fetchrow(SQL.share_scope, kind=kind, handle=handle)
        if row is None:
            await tx.execute(SQL.ensure_scope, kind=kind, ext_id=raw_id, handle=handle)
            row = await tx.fetchrow(SQL.share_scope, kind=kind, handle=handle)
        if row is None:
            raise ScopeErased("the scope has no row")
        return row


async def by_handle(tx: Tx, kind: str, handle: Handle) -> ScopeRow | None:
    """A scope by its handle, not locked."""
    row = await tx.fetchrow(SQL.scope_by_handle, kind=kind, handle=handle)
    return ScopeRow(**dict(row)) if row else None


async def close_epoch(tx: Tx, scope_id: int, epoch: int) -> None:
    """Close the epochs of a locked scope up to `epoch`. Irreversible."""
    await tx.execute(SQL.close_epoch, scope_id=scope_id, epoch=epoch)


async def reopen(tx: Tx, scope_id: int, raw_id: bytes) -> int | None:
    """Open the next epoch of a closed scope; None when it is open."""
    epoch = await tx.fetchval(SQL.reopen, scope_id=scope_id, ext_id=raw_id)
    return int(epoch) if epoch is not None else None


async def clear_raw_id(tx: Tx, scope_id: int) -> None:
    """Remove the raw id of a closed scope, unless a legal hold needs it; the handle stays."""
    await tx.execute(SQL.clear_ext_id, scope_id=scope_id)


async def by_name(tx: Tx, name_handle: Handle) -> ScopeRow | None:
    """The newest scope with this `Scopes.name_handle`, also a removed or erased one."""
    row = await tx.fetchrow(SQL.scope_by_name, name_handle=name_handle)
    return ScopeRow(**dict(row)) if row else None


async def set_move(tx: Tx, scope_id: int, home: NodeId | None, hlc: Hlc | None) -> None:
    """Refuse local writes of an agent that moves to another node; None: it is hosted here."""
    agent_id = await tx.fetchval(SQL.set_move, scope_id=scope_id, home=home, hlc=hlc)
    if agent_id is not None:
        tx.log_deletion("moved", (agent_id, home, hlc))


async def moves(tx: Tx) -> dict[AgentId, Move]:
    """Agents that moved to another node."""
    return {row["agent_id"]: Move(**dict(row)) for row in await tx.fetch(SQL.moves)}


async def unnamed_agents(tx: Tx) -> list[AgentId]:
    """Agents of this node without the hash of their name."""
    return [row["agent_id"] for row in await tx.fetch(SQL.unnamed_agents)]


async def erased_agents(tx: Tx) -> set[Handle]:
    """Handles of erased agents and of their names."""
    rows = await tx.fetch(SQL.erased_agents)
    found = {row["handle"] for row in rows} | {row["name_handle"] for row in rows}
    return found - {None}


async def has_erasures(tx: Tx) -> bool:
    """Whether `change_mesh` would be refused."""
    return bool(await tx.fetchval(SQL.has_erasures))


async def change_mesh(tx: Tx, handle_key: bytes) -> bool:
    """Replace the handles of all scopes by those under another mesh's key.

    False, and nothing changes, when a scope was erased here: its certificate has the old handle.
    """
    rows = await tx.fetch(SQL.all_scopes)
    if any(row["closed_epoch"] > 0 or row["ext_id"] is None for row in rows):
        return False
    for row in rows:
        user = user_scopes.stored_scope(row["owner_kind"], row["owner_id"], row["user_digest"])
        handle = (user or Scope(ScopeKind(row["kind"]), row["ext_id"])).handle(handle_key)
        await tx.execute(SQL.set_handle, scope_id=row["scope_id"], handle=handle)
    return True


class Bounds(msgspec.Struct, frozen=True):
    """The rows of an erasure: those of an agent or project up to an epoch, or selected ones."""

    erasure_id: str
    agent: AgentId | None
    project: ProjectId | None
    epoch: int
    selected: Sequence[MemoryId] = ()
    user: UserScope | None = None  # `selected` are their memories

    @classmethod
    def of(
        cls, scope: Scope | None, erasure_id: str, epoch: int, selected: Sequence[MemoryId] = ()
    ) -> Self:
        """The rows of a scope up to an epoch; none for a scope of None."""
        if scope is None:
            return cls(erasure_id, None, None, epoch)
        user = scope if isinstance(scope, UserScope) else None
        return cls(erasure_id, scope.agent_id, scope.project_id, epoch, selected, user)


class ScopedTable(msgspec.Struct, frozen=True):
    """A table with its columns that refer to a scope or to a memory."""

    name: str
    scope_columns: tuple[str, ...]
    memory_columns: tuple[str, ...]


async def select_records(
    tx: Tx, query: Query, bounds: Bounds, size: int, constants: Mapping[str, Any]
) -> AsyncGenerator[list[tuple[str, str]]]:
    """(record id, planned action) of all records of one tier, each once, in groups of `size`."""
    values = {
        "erasure_id": bounds.erasure_id,
        "agent": bounds.agent,
        "project": bounds.project,
        "epoch": bounds.epoch,
        "selected": list(bounds.selected),
        "user": bounds.user and bounds.user.digest,
        "owner": bounds.user and bounds.user.owner.id,
        **constants,
    }
    async for rows in tx.pages(query, size, **{name: values[name] for name in query.params}):
        yield [(row["rid"], row["plan"]) for row in rows]


async def delete_records(tx: Tx, query: Query, rids: Sequence[str]) -> int:
    """Delete records of one tier; returns the number of rows."""
    return await tx.execute(query, rids=list(rids))


async def scoped_tables(tx: Tx) -> list[ScopedTable]:
    """Every table that refers to a scope or a memory, from the system catalog."""
    rows = await tx.fetch(SQL.scoped_tables, columns=list(SCOPE_COLUMNS))
    return [
        ScopedTable(row["name"], tuple(row["scope_columns"]), tuple(row["memory_columns"]))
        for row in rows
    ]


async def missing_tables(tx: Tx, names: Sequence[str]) -> list[str]:
    """Those of the given tables that do not exist."""
    return [row["name"] for row in await tx.fetch(SQL.missing_tables, names=list(names))]


async def replace_ids(
    tx: Tx, table: str, column: str, olds: Sequence[bytes], news: Sequence[bytes]
) -> None:
    """Replace scope ids in a column of a table."""
    await tx.execute(_replacement(table, column), olds=list(olds), news=list(news))


async def count_by_id(tx: Tx, table: str, column: str, raw_id: bytes) -> int:
    """The number of rows with a scope id in a column."""
    query = _count(table, column, "= :id")
    return int(await tx.fetchval(query, id=raw_id))


async def count_others(
    tx: Tx, table: str, column: str, raw_id: bytes, memory_column: str, held: Sequence[MemoryId]
) -> int:
    """As `count_by_id`, without the rows of `held`, the memories under a legal hold."""
    _check_names(memory_column)
    query = _count(table, column, f'= :id AND "{memory_column}" <> ALL (:held::bytea[])')
    return int(await tx.fetchval(query, id=raw_id, held=list(held)))


async def count_by_memory(
    tx: Tx, columns: Sequence[tuple[str, str]], ids: Sequence[MemoryId]
) -> dict[str, int]:
    """The number of rows with one of these memories in each (table, column), by table."""
    if not columns:
        return {}
    row = await tx.fetchrow(_count_each(tuple(columns)), ids=list(ids))
    return {name: int(value) for name, value in row.items()} if row else {}


async def count_references(tx: Tx, ids: Sequence[MemoryId]) -> tuple[int, int]:
    """The deliveries of these memories to agents, and the logged searches that found any."""
    ((delivered, found),) = await tx.fetch(SQL.count_references, ids=list(ids))
    return delivered, found


async def count_marks(tx: Tx, erasure_id: str) -> int:
    """The number of marks on an erasure's diffs (gossiped memory versions).

    A mark records that the diff's memory is part of a summary of similar memories.
    """
    return int(await tx.fetchval(SQL.count_marks, erasure_id=erasure_id))


async def count_profiles(tx: Tx, erasure_id: str) -> int:
    """The number of interest profiles that an erased agent's home made before the erasure."""
    return int(await tx.fetchval(SQL.count_profiles, erasure_id=erasure_id))


async def count_live(tx: Tx, ids: Sequence[MemoryId]) -> int:
    """The number of these memories that viewers can see."""
    return int(await tx.fetchval(SQL.count_live, ids=list(ids)))


async def count_words(tx: Tx, ids: Sequence[MemoryId], queries: Sequence[str]) -> int:
    """The number of these memories that any of these `tsquery` finds."""
    return int(await tx.fetchval(SQL.count_words, ids=list(ids), queries=list(queries)))


async def count_canaries(
    tx: Tx, canaries: Sequence[bytes], *, intent_seq: int, since: datetime
) -> dict[str, int]:
    """By table, the rows with an erased text (canary) written since the erasure began."""
    row = await tx.fetchrow(
        SQL.count_canaries,
        canaries=list(canaries),
        intent_seq=intent_seq,  # the erasure's first entry in the audit log
        since=since,
    )
    return {name: int(value) for name, value in row.items()} if row else {}


@cache
def _replacement(table: str, column: str) -> Query:
    _check_names(table, column)
    text = (
        f'UPDATE "{table}" t SET "{column}" = ids.new '  # noqa: S608
        "FROM unnest(:olds::bytea[], :news::bytea[]) AS ids (old, new) "
        f'WHERE t."{column}" = ids.old'
    )
    return compile_query(f"replace_{table}", text)


def _check_names(*names: str) -> None:
    for name in names:
        if not _NAME.match(name):
            raise ValueError("not a plain name of a table or column")


@cache
def _count_each(columns: tuple[tuple[str, str], ...]) -> Query:
    parts = []
    for table, column in columns:
        _check_names(table, column)
        parts.append(
            f'(SELECT count(*) FROM "{table}" WHERE "{column}" = ANY (:ids::bytea[])) AS "{table}"'  # noqa: S608
        )
    return compile_query("count_by_memory", f"SELECT {', '.join(parts)}")


@cache
def _count(table: str, column: str, condition: str) -> Query:
    _check_names(table, column)
    text = f'SELECT count(*) FROM "{table}" WHERE "{column}" {condition}'  # noqa: S608
    return compile_query(f"count_{table}", text)
