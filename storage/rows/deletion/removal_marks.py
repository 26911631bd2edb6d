"""Marks: the keyed hashes that a removal leaves, so that a repeated request does not undo it.

A chat sends its whole history again, and a proxy may deliver a write late. A forget leaves marks of
the text, which recognise exactly that text. An erasure and a deleted session mark only the
session's key, idempotency keys and the owner, except that a selection also marks the texts of its
notes. For imported texts, see `erased_imports.py`.
Its table also has the marks of removed ids that no tombstone names for good. Those move with their
agent, and keep the lines of earlier exports out.

The key of the hashes is not in the database; see `mark_keys.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime, timedelta
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import msgspec

from mnemesh.spool import MAX_AGE_DAYS
from storage.model import AgentId, AgentProfile, Hlc, MemoryId, ProjectId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.deletion.mark_keys import MarkKeys

SQL = load("removal_marks")
WRITE_PERIOD: Final = timedelta(days=1)
"""How long a late or repeated write is recognised."""
QUEUE_PERIOD: Final = timedelta(days=MAX_AGE_DAYS)
"""How long a write can wait in a spool without undoing a forget."""
SESSION_PERIOD: Final = timedelta(days=365)
"""How long a chat can be continued without bringing back its removed turns."""
MARK_BYTES: Final = 12


class Kept(NamedTuple):
    """How long a mark is kept, and with which agent it moves."""

    until: datetime
    agent_mark: bytes


class OwnerMarks(msgspec.Struct, frozen=True):
    """Makes the marks of one agent and user.

    The agent goes by its name, because an erased agent that is added again has a new id.
    """

    node_key: bytes
    agent_name: str
    user_id: str | None

    @classmethod
    def of(cls, keys: MarkKeys, agent_name: str, user_id: str | None) -> OwnerMarks:
        """For an agent of this node."""
        return cls(*keys.of_writes(agent_name), user_id)

    def agent(self) -> bytes:
        """Stands for the agent, whatever the user."""
        return msgspec.structs.replace(self, user_id=None)._hash("agent")

    def until(self, expiry: datetime) -> Kept:
        """What is stored with a mark of this owner."""
        return Kept(expiry, self.agent())

    def owner(self) -> bytes:
        """Stands for any write of this owner."""
        return self._hash("owner")

    def imports(self) -> bytes:
        """Stands for the erased texts that this owner had imported; see `erased_imports.py`."""
        return self._hash("imports")

    def memory(self, memory_id: MemoryId) -> bytes:
        """Stands for an id that a memory of the agent has had, whatever the user."""
        return self.masked(self.agent() + memory_id, size=16)

    def session(self, key: str) -> bytes:
        """Stands for any turn of a session."""
        return self._hash("session", key)

    def idempotency_key(self, key: str) -> bytes:
        """Stands for any write with that key."""
        return self._hash("key", key)

    def write(self, scope_label: str | None, source_id: str | None, digest: bytes) -> bytes:
        """Stands for a write of the text with this digest."""
        return self._hash("write", scope_label, source_id, digest)

    def turn(self, session: str, digest: bytes) -> bytes:
        """Stands for a message with that text, anywhere in a session."""
        return self._hash("turn", session, digest)

    def forgets(self, *, all_users: bool) -> bytes:
        """Stands for the forgets by filters of this owner, or of all the agent's users."""
        owner = msgspec.structs.replace(self, user_id=None) if all_users else self
        return owner._hash("forgets", all_users)

    def masked(self, digest: bytes, *, size: int) -> bytes:
        """Stands for a digest against which nobody without the key may test a guess."""
        return blake2b(digest, key=self.node_key, digest_size=size).digest()

    def _hash(self, *fields: object) -> bytes:
        data = msgspec.json.encode((self.agent_name, self.user_id, *fields))
        return blake2b(data, key=self.node_key, digest_size=MARK_BYTES).digest()


class Removal(NamedTuple):
    """When something is removed, and the keys for its marks."""

    keys: MarkKeys
    stamp: Hlc
    now: datetime
    erasure_id: str = ""

    def marks_of(self, row: Record) -> OwnerMarks:
        return OwnerMarks.of(self.keys, row["agent"], row["user_id"])


class OwnedId(NamedTuple):
    """The id of a memory, with its agent."""

    agent_id: AgentId
    memory_id: MemoryId


class SessionRemovals(NamedTuple):
    """What has been removed from a session."""

    erased_stamp: Hlc | None
    """When it last lost turns that cannot be recognised; None if it never did."""
    has_forgotten: bool


class ForgottenTurn(NamedTuple):
    """What is left of a turn; `position` is None once another turn may have taken its place."""

    mark: bytes
    position: int | None
    said_at: datetime | None
    stamp: Hlc


async def mark_forgotten(tx: Tx, removal: Removal, ids: Sequence[MemoryId]) -> None:
    """Leave the marks of memories that this transaction is about to purge."""
    texts: list[dict[str, Any]] = []
    kept: dict[bytes, Kept] = {}
    logged: dict[bytes, Kept] = {}
    rows = await tx.fetch(SQL.memories, ids=list(ids))
    await _add_ids(tx, removal, [(row, each) for row in rows for each in row["former_ids"] or ()])
    for row in rows:
        age = removal.now - (row["deleted_at"] or removal.now)
        if age > WRITE_PERIOD and not row["is_turn"]:  # only a write from a queue can be that late
            if age < QUEUE_PERIOD and not row["is_erased"]:
                texts += _marks_of_texts(removal, row)
            continue
        without_text = _marks_without_text(removal, row, with_owner=True)
        if row["is_erased"]:  # a legal hold has kept its row until now
            kept |= without_text
            continue
        logged |= without_text
        texts += _marks_of_texts(removal, row)
        if row["idempotency_key"]:
            mark = removal.marks_of(row).idempotency_key(row["idempotency_key"])
            kept[mark] = without_text[mark]
    await tx.executemany(SQL.add_texts, texts)
    await add(tx, removal, kept)
    # The log of deletions outlasts erasures, so it gets none of these marks of texts. A database
    # that loses this transaction treats the memories as erased instead.
    log_only(tx, removal, logged)
    if repeated := [row["id"] for row in rows if row["is_repeated"]]:
        await mark_repeats(tx, removal, ids=repeated)


async def mark_repeats(
    tx: Tx, removal: Removal, *, ids: Sequence[MemoryId] = (), events: Sequence[int] = ()
) -> None:
    """Mark the idempotency keys of the repeats of these memories, or of these history events."""
    expiries = {}
    for row in await tx.fetch(SQL.keys_of_repeats, ids=list(ids), events=list(events)):
        marks = removal.marks_of(row)
        kept = marks.until(removal.now + WRITE_PERIOD)
        expiries[marks.idempotency_key(row["idempotency_key"])] = kept
    await add(tx, removal, expiries)


async def mark_erased(
    tx: Tx, removal: Removal, ids: Sequence[MemoryId], *, with_owner: bool
) -> None:
    """Leave the marks of memories that an erasure is about to delete."""
    expiries: dict[bytes, Kept] = {}
    for row in await tx.fetch(SQL.keys_of_memories, ids=list(ids)):
        expiries |= _marks_without_text(removal, row, with_owner=with_owner)
    await add(tx, removal, expiries)


async def mark_notes(tx: Tx, removal: Removal, ids: Sequence[MemoryId]) -> None:
    """Mark the texts of a selection's notes, which no fence of their owner keeps out of a queue."""
    expiries: dict[bytes, Kept] = {}
    for row in await tx.fetch(SQL.memories, ids=list(ids)):
        if not row["is_turn"]:  # the mark of its session covers a turn
            kept = removal.marks_of(row).until(removal.now + QUEUE_PERIOD)
            expiries |= {each["write_mark"]: kept for each in _marks_of_texts(removal, row)}
    await add(tx, removal, expiries)


async def mark_ids(
    tx: Tx, removal: Removal, ids: Sequence[MemoryId], *, with_present: bool
) -> None:
    """Mark the former ids of memories that an erasure is about to delete. Idempotent."""
    rows = await tx.fetch(SQL.ids_of_memories, ids=list(ids), with_present=with_present)
    await _add_ids(tx, removal, [(row, each) for row in rows for each in row["ids"]])


async def mark_lines(tx: Tx, removal: Removal, graphs: Sequence[int]) -> None:
    """Mark the imported lines of graphs that an erasure is about to delete. Idempotent."""
    rows = await tx.fetch(SQL.lines_of_graphs, graphs=list(graphs))
    await _add_ids(tx, removal, [(row, each) for row in rows for each in row["ids"]])


async def mark_graph_rows(tx: Tx, removal: Removal, ids: Collection[OwnedId]) -> None:
    """Mark the ids of rows of a graph that are deleted or archived on purpose."""
    agents = await tx.fetch(SQL.graph_agents, ids=[*{each.agent_id for each in ids}])
    by_id = {row["agent_id"]: row for row in agents}
    await _add_ids(tx, removal, [(by_id[agent], one) for agent, one in ids if agent in by_id])


async def unmark_graph_row(tx: Tx, keys: MarkKeys, row: OwnedId) -> None:
    """Undo `mark_graph_rows` for a row that is active again."""
    for agent in await tx.fetch(SQL.agent_names, ids=[row.agent_id]):
        await drop_ids(tx, [OwnerMarks.of(keys, agent["name"], None).memory(row.memory_id)])


async def drop_ids(tx: Tx, marks: Sequence[bytes]) -> None:
    """Delete marks of ids, and log that. Idempotent."""
    await tx.execute(SQL.drop_ids, marks=list(marks))
    tx.log_deletion("unmarked_ids", marks)


async def mark_agent(tx: Tx, removal: Removal, agent: AgentProfile, *, is_purged: bool) -> None:
    """Mark the id of a removed agent under its name, for a later agent of that name. Idempotent.

    A purge instead marks the imported lines of its graphs, and its id without a name, as an
    export has it.
    """
    owner = OwnerMarks.of(removal.keys, agent.name, None)
    ids = [agent.id]
    if is_purged:
        await store_ids(tx, removal.erasure_id, [(removal.keys.of_id(agent.id), None)])
        ids = [row[0] for row in await tx.fetch(SQL.lines_of_agent, agent_id=agent.id)]
    await store_ids(tx, removal.erasure_id, [(owner.memory(each), owner.agent()) for each in ids])


async def is_any_purged(tx: Tx, keys: MarkKeys, agent_ids: Sequence[AgentId]) -> bool:
    """Whether one of these agents was purged on this node."""
    return bool(await tx.fetch(SQL.marked_ids, marks=[*map(keys.of_id, agent_ids)]))


async def _add_ids(tx: Tx, removal: Removal, ids: Sequence[tuple[Record, MemoryId]]) -> None:
    owners = [(removal.marks_of(row), memory_id) for row, memory_id in ids]
    marks = [(owner.memory(memory_id), owner.agent()) for owner, memory_id in owners]
    await store_ids(tx, removal.erasure_id, marks)


async def store_ids(tx: Tx, erasure_id: str, marks: Sequence[tuple[bytes, bytes | None]]) -> None:
    """Store and log marks of ids, each with that of the agent that it moves with. Idempotent."""
    if marks:
        of_ids, of_agents = map(list, zip(*marks, strict=True))
        await tx.execute(SQL.add_ids, marks=of_ids, agent_marks=of_agents, erasure_id=erasure_id)
        tx.log_deletion("imported_ids", (erasure_id, marks))


async def removed_ids(tx: Tx, keys: MarkKeys, ids: Collection[OwnedId]) -> set[OwnedId]:
    """Those of the ids that a removal has marked, here or on an earlier home of their agent."""
    agents = await tx.fetch(SQL.agent_names, ids=[*{each.agent_id for each in ids}])
    owners = {row["agent_id"]: OwnerMarks.of(keys, row["name"], None) for row in agents}
    by_mark = {owners[x.agent_id].memory(x.memory_id): x for x in ids if x.agent_id in owners}
    return {by_mark[mark] for (mark,) in await tx.fetch(SQL.marked_ids, marks=[*by_mark])}


async def mark_sessions(
    tx: Tx, removal: Removal, ids: Sequence[bytes], *, keep_texts: bool = False
) -> None:
    """Leave a mark for each session that is about to be deleted.

    Unless it should `keep_texts`, that mark replaces those of the session's forgotten turns. Only
    those can tell the last exchange of an old history from a new one.
    """
    rows = await tx.fetch(SQL.sessions, ids=list(ids))
    expiries = {}
    for row in rows:
        marks = removal.marks_of(row)
        expiries[marks.session(row["key"])] = marks.until(removal.now + SESSION_PERIOD)
    if not keep_texts:
        await tx.execute(SQL.drop_texts_of_sessions, marks=list(expiries))
    await add(tx, removal, expiries)


def _marks_without_text(removal: Removal, row: Record, *, with_owner: bool) -> dict[bytes, Kept]:
    """The marks of a memory's owner, idempotency key and session, each with its expiry."""
    marks = removal.marks_of(row)
    expiries = {}
    if with_owner:
        expiries[marks.owner()] = marks.until(removal.now + WRITE_PERIOD)
    if row["idempotency_key"]:
        expiries[marks.idempotency_key(row["idempotency_key"])] = marks.until(
            removal.now + WRITE_PERIOD
        )
    if row["is_turn"] and row["sequence"]:
        expiries[marks.session(row["sequence"])] = marks.until(removal.now + SESSION_PERIOD)
    return expiries


def _marks_of_texts(removal: Removal, row: Record) -> list[dict[str, Any]]:
    """A row of `forgotten_texts` for each text that a memory has had."""
    marks = removal.marks_of(row)
    session = row["sequence"]
    key = row["idempotency_key"]
    is_turn = row["is_turn"] and session is not None
    return [
        {
            "agent_id": row["agent_id"],
            "project_id": row["project_id"],
            "user_id": row["user_id"],
            "write_mark": marks.write(row["scope_label"], row["source_id"], digest),
            "key_mark": marks.idempotency_key(key) if key else None,
            "session_mark": marks.session(session) if session else None,
            "turn_mark": marks.turn(session, digest) if is_turn else None,
            "position": row["position"] if is_turn and digest == row["digest"] else None,
            "said_at": row["said_at"] if is_turn else None,
            "stamp": removal.stamp,
            "expires_at": removal.now + (SESSION_PERIOD if is_turn else QUEUE_PERIOD),
        }
        for digest in {row["digest"], *row["digests"]}
    ]


def _entry(removal: Removal, expiries: Mapping[bytes, Kept]) -> dict[str, Any]:
    return {
        "erasure_id": removal.erasure_id,
        "stamp": removal.stamp,
        "marks": list(expiries),
        "expiries": [each.until for each in expiries.values()],
        "agent_marks": [each.agent_mark for each in expiries.values()],
    }


async def add(tx: Tx, removal: Removal, expiries: Mapping[bytes, Kept]) -> None:
    """Store marks, or renew them."""
    if expiries:
        await store(tx, _entry(removal, expiries))


def log_only(tx: Tx, removal: Removal, expiries: Mapping[bytes, Kept]) -> None:
    """Log marks that only a database gets which has lost this transaction."""
    if expiries:
        tx.log_deletion("marks", _entry(removal, expiries))


async def store(tx: Tx, entry: Mapping[str, Any]) -> None:
    """Store marks, given as in the log of deletions. Idempotent."""
    columns = {"agent_marks": [], **entry}  # an entry from before 0.7 has none
    await tx.execute(SQL.add, **columns)
    tx.log_deletion("marks", entry)


async def removed_since(tx: Tx, seen: Mapping[bytes, Hlc]) -> Hlc | None:
    """The stamp of the newest removal with one of the marks, from the time given for that mark."""
    stamp: Hlc | None = await tx.fetchval(
        SQL.removed_since, marks=list(seen), seen=list(seen.values())
    )
    return stamp


async def repeated_keys(
    tx: Tx, key_marks: Sequence[bytes], write_marks: Sequence[bytes], now: datetime
) -> list[int]:
    """The indexes of the writes that repeat a removed memory under its idempotency key."""
    rows = await tx.fetch(SQL.repeated_keys, keys=key_marks, writes=write_marks, now=now)
    return [row[0] for row in rows]


async def of_session(tx: Tx, session_mark: bytes) -> SessionRemovals:
    """What has been removed from a session."""
    (row,) = await tx.fetch(SQL.of_session, mark=session_mark)
    return SessionRemovals(*row)


async def forgotten_turns(
    tx: Tx,
    session_mark: bytes,
    project_id: ProjectId | None,
    unread: range,
    turn_marks: Sequence[bytes],
) -> list[ForgottenTurn]:
    """A session's forgotten turns outside the `unread` positions, and all with the given marks."""
    rows = await tx.fetch(
        SQL.forgotten_turns,
        mark=session_mark,
        project_id=project_id,
        unread_from=unread.start,
        unread_to=unread.stop,
        marks=turn_marks,
    )
    return [ForgottenTurn(*row) for row in rows]


async def free_positions(tx: Tx, session_mark: bytes, position: int) -> None:
    """Let other turns take the places of a session's forgotten turns, from a position on."""
    await tx.execute(SQL.free_positions, mark=session_mark, position=position)


async def of_erasure(tx: Tx, erasure_id: str) -> tuple[int, datetime] | None:
    """The number of marks that an erasure has left, and their last expiry; None without any."""
    ((count, expiry),) = await tx.fetch(SQL.of_erasure, erasure_id=erasure_id)
    return (count, expiry) if count else None


async def drop_expired_texts(tx: Tx, before: datetime, limit: int) -> int:
    """Delete up to `limit` expired marks of texts; returns their number."""
    return await tx.execute(SQL.drop_expired_texts, before=before, limit=limit)


async def drop_expired(tx: Tx, before: datetime, limit: int) -> int:
    """Delete up to `limit` of the other expired marks; returns their number."""
    return await tx.execute(SQL.drop_expired, before=before, limit=limit)
