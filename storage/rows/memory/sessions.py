"""Rows of sessions, and of the contexts that their prompts received.

These rows hold no text. Turns and summaries are memories, so they share the deletion, holds,
quotas and export of all memories.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

import msgspec

from storage.memory_changes import Cause
from storage.model import EPOCH, AgentId, Hlc, Memory, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion import removal_marks
from storage.rows.deletion.removal_marks import Removal
from storage.rows.memory import memories
from storage.rows.memory.memories import from_row

SQL = load("sessions")
SUMMARY: Final = "session-summary"
"""The source type of the memory that is a session's summary."""


class SessionKey(msgspec.Struct, frozen=True):
    """What identifies a session: its owner, and the key that the caller chose."""

    agent_id: AgentId
    project_id: ProjectId | None
    user_id: str | None
    key: str

    @property
    def identity(self) -> tuple[AgentId, ProjectId | None, str | None, str]:
        """The same for a key and for the row of its session."""
        return self.agent_id, self.project_id, self.user_id, self.key


class Session(SessionKey, frozen=True):
    """A row of `sessions`."""

    id: bytes
    harness: str | None
    started_at: datetime
    active_at: datetime
    ended_at: datetime | None
    next_position: int
    summarised_to: int
    """`next_position` when the stored summary was last replaced."""
    extract: Sequence[int]
    """Positions of the turns that the extractive summary quotes."""
    checkpoint: Sequence[bytes]
    """Ids of the entities that it is about; some may no longer exist."""
    reviewed_at: datetime | None
    """When the knowledge graph last learnt from its contexts."""
    gets_only_new: bool = False
    """Whether it was last continued with new messages alone."""


class Fingerprint(msgspec.Struct, frozen=True):
    """What a turn is recognised by when it is sent again."""

    position: int | None
    who: str | None
    digest: bytes | None
    said_at: datetime | None
    is_removed: bool
    stamp: Hlc  # when it was stored, or forgotten


class Activity(NamedTuple):
    """What a start or an append changes in the row of its session."""

    key: SessionKey
    at: datetime
    harness: str | None
    next_position: int
    gets_only_new: bool | None = None  # None keeps the session's value


class KeyedTurn(NamedTuple):
    """A turn that was found by its idempotency key."""

    id: MemoryId
    digest: bytes | None
    is_deleted: bool


class EarlierAttempt(NamedTuple):
    """What an append of new messages has to know about its session."""

    end: int
    turns: dict[str, KeyedTurn]
    removed_keys: set[bytes]
    """The marks of those idempotency keys whose turns were forgotten or erased."""
    erased_stamp: Hlc | None
    """When the session last lost turns without a trace."""
    forgotten_stamp: Hlc | None
    """When a turn with one of the texts was last forgotten."""


class StoredEnding(NamedTuple):
    """The last turns of a session; the three lists have an entry for each."""

    next_position: int | None
    """None if the session has no row."""
    has_removals: bool
    positions: list[int]
    digests: list[bytes | None]
    speakers: list[str | None]


class PageCursor(NamedTuple):
    """The place after a session in a list, as that list was ordered at `as_of`."""

    as_of: datetime
    at: datetime
    id: bytes


class LoggedContext(msgspec.Struct, frozen=True):
    """A context that a prompt received; `ids`, `sections` and `matched` are parallel."""

    session_id: bytes
    position: int
    tokens: int
    max_tokens: int
    items: int
    created_at: datetime
    ids: Sequence[MemoryId]
    sections: Sequence[str | None]
    """None for a memory that matched the prompt but was not in the context."""
    matched: Sequence[bool]


class MemoryUse(msgspec.Struct, frozen=True):
    """Whether a session's contexts contained a memory, and how many prompts matched its words."""

    memory_id: MemoryId
    was_injected: bool
    hits: int


def _named(key: SessionKey) -> dict[str, Any]:
    return {name: getattr(key, name) for name in SessionKey.__struct_fields__}


async def get(tx: Tx, key: SessionKey) -> Session | None:
    """The session with this owner and key."""
    rows = await tx.fetch(SQL.get, **_named(key))
    return Session(**dict(rows[0])) if rows else None


async def get_many(tx: Tx, keys: Sequence[SessionKey]) -> list[Session]:
    """Those of the sessions that exist."""
    return [Session(**dict(row)) for row in await tx.fetch(SQL.get_many, **_arrays(keys))]


def _arrays(keys: Sequence[SessionKey]) -> dict[str, Any]:
    return {
        "agent_ids": [each.agent_id for each in keys],
        "project_ids": [each.project_id for each in keys],
        "user_ids": [each.user_id for each in keys],
        "keys": [each.key for each in keys],
    }


async def open_sessions(tx: Tx, activities: Sequence[Activity]) -> list[Session]:
    """Create or reopen distinct sessions. The caller has checked that the owners accept writes."""
    rows = await tx.fetch(
        SQL.open,
        **_arrays([each.key for each in activities]),
        harnesses=[each.harness for each in activities],
        times=[each.at for each in activities],
        next_positions=[each.next_position for each in activities],
        gets_only_new=[each.gets_only_new for each in activities],
    )
    opened = [Session(**dict(row)) for row in rows]
    by_identity = {each.identity: each for each in opened}
    return [by_identity[each.key.identity] for each in activities]


async def endings(
    tx: Tx, asked: Sequence[tuple[SessionKey, bytes, int]], now: datetime
) -> list[StoredEnding]:
    """How sessions end, given the key, the removal mark and the first wanted position of each."""
    keys, marks, firsts = zip(*asked, strict=True)
    rows = await tx.fetch(SQL.endings, **_arrays(keys), marks=marks, firsts=firsts, now=now)
    return [StoredEnding(*row) for row in rows]


async def close(tx: Tx, session_id: bytes, at: datetime, extract: Sequence[int]) -> Session | None:
    """End a session; None if it was deleted."""
    rows = await tx.fetch(SQL.close, id=session_id, at=at, extract=list(extract))
    return Session(**dict(rows[0])) if rows else None


async def mark_summarised(tx: Tx, session_id: bytes) -> None:
    """Record that the stored summary covers all turns so far."""
    await tx.execute(SQL.mark_summarised, id=session_id)


async def set_checkpoint(tx: Tx, session_id: bytes, entities: Sequence[bytes]) -> None:
    """Replace the ids of the entities that a session is about."""
    await tx.execute(SQL.set_checkpoint, id=session_id, entities=list(entities))


async def page(
    tx: Tx, owner: SessionKey, limit: int, offset: int = 0, all_users: bool = False
) -> list[Session]:
    """The sessions of an owner, the most recently active first; `owner.key` is not used."""
    rows = await tx.fetch(
        SQL.page_of_all_users if all_users else SQL.page,
        agent_id=owner.agent_id,
        project_id=owner.project_id,
        **({} if all_users else {"user_id": owner.user_id}),
        limit=limit,
        offset=offset,
    )
    return [Session(**dict(row)) for row in rows]


async def page_after(
    tx: Tx, owner: SessionKey, cursor: PageCursor, limit: int, all_users: bool
) -> list[tuple[Session, PageCursor]]:
    """The sessions after a cursor, each with its own cursor."""
    await tx.execute(memories.SQL.plan_for_values)
    rows = await tx.fetch(
        SQL.page_after,
        agent_id=owner.agent_id,
        project_id=owner.project_id,
        user_id=owner.user_id,
        all_users=all_users,
        limit=limit,
        **cursor._asdict(),
    )
    found = []
    for row in rows:
        fields = dict(row)
        listed_at = fields.pop("listed_at")
        found.append((Session(**fields), PageCursor(cursor.as_of, listed_at, row["id"])))
    return found


async def idle(tx: Tx, before: datetime, limit: int) -> list[Session]:
    """Open sessions without activity since `before`."""
    return [Session(**dict(row)) for row in await tx.fetch(SQL.idle, before=before, limit=limit)]


async def next_position(tx: Tx, key: SessionKey) -> int:
    """The position after the last turn, even one that is deleted or that `remember` stored."""
    position: int = await tx.fetchval(SQL.next_position, **_named(key))
    return position


async def earlier_attempt(
    tx: Tx,
    key: SessionKey,
    session_mark: bytes,
    keys: Sequence[str],
    key_marks: Sequence[bytes],
    text_marks: Sequence[bytes],
    now: datetime,
) -> EarlierAttempt:
    """What a session has, or had, of turns with these idempotency keys and texts."""
    rows = await tx.fetch(
        SQL.earlier_attempt,
        **_named(key),
        session_mark=session_mark,
        keys=keys,
        key_marks=key_marks,
        text_marks=text_marks,
        now=now,
    )
    return EarlierAttempt(
        end=rows[0]["next_position"],
        turns={
            row["idempotency_key"]: KeyedTurn(row["id"], row["digest"], row["is_deleted"])
            for row in rows
            if row["id"] is not None
        },
        removed_keys=set(rows[0]["removed_keys"]),
        erased_stamp=rows[0]["erased_stamp"],
        forgotten_stamp=rows[0]["forgotten_stamp"],
    )


async def repeated_messages(tx: Tx, turn_ids: Sequence[MemoryId]) -> list[Memory]:
    """The turns that say the same as these turns of a user, as after a retry."""
    return [from_row(row) for row in await tx.fetch(SQL.repeated_messages, ids=list(turn_ids))]


async def abandoned_copies(tx: Tx, turn_ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The earlier copies of turns that an edit has stored again."""
    return [row[0] for row in await tx.fetch(SQL.abandoned_copies, ids=list(turn_ids))]


async def compaction_summaries(tx: Tx, turn_ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The summaries that a coding assistant has written of conversations with these turns."""
    return [row[0] for row in await tx.fetch(SQL.compaction_summaries, ids=list(turn_ids))]


async def rewind(tx: Tx, key: SessionKey, position: int) -> list[MemoryId]:
    """Free the positions from this one on for new turns; returns the current turns there.

    The caller supersedes those. Until it has, they still count as the session's turns. Deleted
    turns there now count as deleted by the caller, so that no recovery brings them back.
    """
    await tx.execute(SQL.rewind_contexts, **_named(key), position=position)
    await tx.execute(SQL.rewind, **_named(key), position=position)
    rows = await tx.fetch(SQL.release_turns, **_named(key), position=position)
    await memories.set_cause(tx, [row["id"] for row in rows if row["is_deleted"]], Cause.CALLER)
    return [row["id"] for row in rows if row["is_current"]]


async def edits(tx: Tx, key: SessionKey, first: int, last: int) -> dict[int, int]:
    """For each edit from position `first` to `last`, the number of turns that it has replaced."""
    rows = await tx.fetch(SQL.edits, **_named(key), first=first, last=last)
    return {row[0]: row[1] for row in rows}


async def is_held(tx: Tx, key: SessionKey) -> bool:
    """Whether a legal hold covers a session or one of its memories."""
    return bool(await tx.fetchval(SQL.is_held, **_named(key)))


async def fingerprints(tx: Tx, key: SessionKey, unread: range, now: datetime) -> list[Fingerprint]:
    """The stored turns, except those at the `unread` positions."""
    rows = await tx.fetch(
        SQL.fingerprints, **_named(key), unread_from=unread.start, unread_to=unread.stop, now=now
    )
    return [Fingerprint(*row) for row in rows]


class GivenTurn(NamedTuple):
    """A turn with the digest of its text as it was sent."""

    id: MemoryId
    who: str | None
    digest: bytes
    said_at: datetime
    is_removed: bool


async def given_turns(
    tx: Tx,
    key: SessionKey,
    now: datetime,
    since: datetime | None = None,
    until: datetime | None = None,
) -> list[GivenTurn]:
    """All turns by time, or those that were given a time within a period."""
    rows = await tx.fetch(SQL.given_turns, **_named(key), since=since, until=until, now=now)
    return [GivenTurn(*row) for row in rows]


async def is_of_a_user(tx: Tx, key: SessionKey) -> bool:
    """Whether the agent has a session with this key for any user."""
    return bool(await tx.fetchval(SQL.is_of_a_user, agent_id=key.agent_id, key=key.key))


async def concurrent(
    tx: Tx, key: SessionKey, harness: str, since: datetime, until: datetime
) -> list[SessionKey]:
    """The owner's other sessions of a program that were going on during a period."""
    rows = await tx.fetch(SQL.concurrent, **_named(key), harness=harness, since=since, until=until)
    return [SessionKey(key.agent_id, key.project_id, key.user_id, row["key"]) for row in rows]


async def turns(tx: Tx, key: SessionKey, now: datetime, limit: int, first: int = 0) -> list[Memory]:
    """Readable turns in their order, from position `first`."""
    rows = await tx.fetch(SQL.turns, **_named(key), first=first, now=now, limit=limit)
    return [from_row(row) for row in rows]


async def count_turns(tx: Tx, ids: Sequence[bytes], now: datetime) -> dict[bytes, int]:
    """The number of readable turns, by session id."""
    return {row[0]: row[1] for row in await tx.fetch(SQL.count_turns, ids=list(ids), now=now)}


async def summary_rows(tx: Tx, ids: Sequence[bytes], now: datetime) -> dict[bytes, list[Memory]]:
    """By session id: the turns that its extractive summary quotes, then its stored summaries."""
    found: dict[bytes, list[Memory]] = {}
    for row in await tx.fetch(SQL.summary_rows, ids=list(ids), now=now):
        found.setdefault(row["session_id"], []).append(from_row(row))
    return found


async def mentioned(tx: Tx, key: SessionKey, limit: int) -> list[bytes]:
    """Ids of the entities that the turns mention most often."""
    return [row[0] for row in await tx.fetch(SQL.mentioned, **_named(key), limit=limit)]


async def delete(tx: Tx, removal: Removal, ids: Sequence[bytes]) -> None:
    """Delete sessions and the record of their contexts, but not their memories."""
    await removal_marks.mark_sessions(tx, removal, ids)
    await tx.execute(SQL.delete, ids=list(ids))
    tx.log_deletion("sessions", list(ids))


async def delete_of_agent(tx: Tx, agent_id: AgentId) -> None:
    """Delete the sessions of an agent that has left this node."""
    await tx.execute(SQL.delete_of_agent, agent_id=agent_id)


async def delete_empty_of_agent(tx: Tx, removal: Removal, agent_id: AgentId) -> None:
    """Delete the sessions of an agent that have no memory left, even if they have not ended."""
    if rows := await tx.fetch(SQL.empty_of_agent, agent_id=agent_id):
        await delete(tx, removal, [row["id"] for row in rows])


async def drop_empty(tx: Tx, removal: Removal, limit: int) -> int:
    """Delete sessions that have ended and have no memory left; returns their number."""
    rows = await tx.fetch(SQL.lock_empty, before=removal.now, limit=limit)
    if not rows:
        return 0
    had_turns = [row["id"] for row in rows if row["next_position"]]
    await removal_marks.mark_sessions(tx, removal, had_turns, keep_texts=True)
    return await tx.execute(SQL.delete, ids=[row["id"] for row in rows])


async def insert_contexts(tx: Tx, contexts: Sequence[LoggedContext]) -> None:
    """Record contexts, without the sessions and memories that were deleted meanwhile."""
    await tx.executemany(SQL.insert_context, map(msgspec.structs.asdict, contexts))


async def contexts(
    tx: Tx, session_id: bytes, first: int, last: int, limit: int
) -> list[LoggedContext]:
    """The last `limit` contexts from position `first` to `last`, oldest first."""
    rows = await tx.fetch(SQL.contexts, id=session_id, first=first, last=last, limit=limit)
    return [LoggedContext(**dict(row)) for row in reversed(rows)]


async def uses(tx: Tx, session_id: bytes, since: datetime = EPOCH) -> list[MemoryUse]:
    """How each memory figured in the contexts that a session received after `since`."""
    return [MemoryUse(**dict(row)) for row in await tx.fetch(SQL.uses, id=session_id, since=since)]


async def drop_contexts(tx: Tx, before: datetime, limit: int) -> int:
    """Delete the records of contexts from before a time; returns their number."""
    return await tx.execute(SQL.delete_contexts, before=before, limit=limit)
