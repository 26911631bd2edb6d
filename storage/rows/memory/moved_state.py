"""The rows that move with an agent besides its memories: sessions, and the marks of removals."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from datetime import datetime
from typing import Annotated, Final

import msgspec
from msgspec import Meta, structs

from storage.model import AgentId, Handle, MemoryId
from storage.postgres.pool import Database, Record, Tx
from storage.postgres.queries import load
from storage.rows.deletion import erased_imports
from storage.rows.deletion.removal_marks import MARK_BYTES

SQL = load("moved_state")
PAGE: Final = 500

Id = Annotated[bytes, Meta(min_length=16, max_length=16)]
Mark = Annotated[bytes, Meta(min_length=MARK_BYTES, max_length=MARK_BYTES)]
Position = Annotated[int, Meta(ge=0, lt=2**31)]
Stamp = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Time = Annotated[datetime, Meta(tz=True)]


class MovedRow(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag_field="kind"):
    """A line of a move file."""


class OwnedRow(MovedRow, frozen=True):
    """One that the erasure of its project or user deletes."""

    project_id: Id | None
    user_id: str | None


class MovedSession(OwnedRow, frozen=True, tag="session"):
    """A row of `sessions`, without what refers to the knowledge graph."""

    key: str
    harness: str | None
    started_at: Time
    active_at: Time
    ended_at: Time | None
    next_position: Position
    summarised_to: Position
    extract: Sequence[Position]
    gets_only_new: bool


class ForgottenText(OwnedRow, frozen=True, tag="forgotten_text"):
    """A row of `forgotten_texts`."""

    write_mark: Mark
    key_mark: Mark | None
    session_mark: Mark | None
    turn_mark: bytes | None  # or the encrypted filters of a forget
    position: Position | None
    said_at: Time | None
    stamp: Stamp
    expires_at: Time


class ForgottenImport(OwnedRow, frozen=True, tag="forgotten_import"):
    """What keeps the text of a forgotten memory out of imports."""

    memory_id: Id
    marks: Sequence[bytes]
    created_at: Time


class ErasedImport(MovedRow, frozen=True, tag="erased_import"):
    """A row of `erased_imports`, which names no owner. That of a mere id has no text's marks."""

    id_mark: Id
    agent_mark: Mark
    owner_mark: Mark | None
    wrapped_key: Annotated[bytes, Meta(min_length=40, max_length=40)] | None
    marks: Annotated[Sequence[bytes], Meta(min_length=1)] | None

    def __post_init__(self) -> None:
        if len({each is None for each in (self.owner_mark, self.wrapped_key, self.marks)}) > 1:
            raise ValueError("owner_mark, wrapped_key and marks belong together")


class RemovalMark(MovedRow, frozen=True, tag="removal_mark"):
    """A row of `removal_marks`."""

    mark: Mark
    stamp: Stamp
    expires_at: Time


_PAGES: Final = {
    MovedSession: SQL.sessions,
    ForgottenText: SQL.texts,
    ForgottenImport: SQL.imports,
    ErasedImport: SQL.erased_imports,
    RemovalMark: SQL.marks,
}
_INSERTS: Final = {
    MovedSession: SQL.put_session,
    ForgottenText: SQL.put_text,
    ForgottenImport: SQL.put_import,
}


async def pages[Row: MovedRow](
    db: Database, kind: type[Row], **whose: object
) -> AsyncIterator[list[Row]]:
    """All rows of one kind; `whose` are the parameters by which its query selects an agent."""

    async def read(tx: Tx, after: object) -> Sequence[Record]:
        return await tx.fetch(_PAGES[kind], after=after, limit=PAGE, **whose)

    after = None
    while rows := await db.read(read, after):
        yield [kind(*values) for _, *values in rows]
        after = rows[-1]["place"]


async def forgotten_ids(
    tx: Tx, agent_id: AgentId, handle: Handle, after: MemoryId
) -> list[MemoryId]:
    """A page of the ids of an agent's forgotten memories; `handle` is the agent's."""
    whose = {"agent_id": agent_id, "handle": handle}
    return [row[0] for row in await tx.fetch(SQL.forgotten_ids, after=after, limit=PAGE, **whose)]


async def put(tx: Tx, agent_id: AgentId, row: OwnedRow) -> None:
    """Store a row of an agent that moves here. Idempotent."""
    await tx.execute(_INSERTS[type(row)], agent_id=agent_id, **structs.asdict(row))


async def put_erased_import(tx: Tx, row: ErasedImport) -> None:
    """Store it without its erasure, whose certificate counts only that node's rows. Idempotent."""
    await tx.execute(erased_imports.SQL.add_texts, erasure_id="", **structs.asdict(row))


async def has_turns(tx: Tx, agent_id: AgentId, session: MovedSession) -> bool:
    """Whether a turn of the session is stored here."""
    whose = {"agent_id": agent_id, "user_id": session.user_id}
    return bool(await tx.fetchval(SQL.has_turns, key=session.key, **whose))


async def sessions_from_turns(tx: Tx, agent_id: AgentId) -> None:
    """Make the sessions of an agent that came without them: from a key, or an earlier release."""
    await tx.execute(SQL.sessions_from_turns, agent_id=agent_id)


async def drop_texts(tx: Tx, agent_id: AgentId) -> None:
    """Delete the marks of the forgotten texts of an agent that has left."""
    await tx.execute(SQL.drop_texts, agent_id=agent_id)


async def deletion_causes(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, str]:
    """Why those of the memories that are soft-deleted were."""
    rows = await tx.fetch(SQL.deletion_causes, ids=list(ids))
    return {row["id"]: row["deleted_cause"] for row in rows}


async def complete_arrived(tx: Tx, causes: Mapping[MemoryId, str | None]) -> None:
    """Give rows that have arrived the cause of their deletion, and work out the order of a chat."""
    await tx.execute(SQL.complete_arrived, ids=[*causes], causes=[*causes.values()])
