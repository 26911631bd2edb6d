"""The rows by which the active node and its readers and standbys keep track of each other."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from storage.errors import Unavailable
from storage.model import MemoryId
from storage.postgres.database_errors import DatabaseUnavailable
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.local import generations, node_state
from storage.rows.memory.memories import split_ids

SQL = load("followers")
CHANNEL: Final = "mnemesh_followers"
"""Notified when followers are asked for something."""


class FollowerRow(NamedTuple):
    """One start of a process that keeps copies of the rows."""

    run: bytes
    name: str
    """Its host and folder."""
    role: str
    beat: int
    lease_ms: int
    """How long the beat is valid; 0 once that time has passed."""
    answered: bytes | None
    erasing: list[str]


class Renewal(NamedTuple):
    """The reply to a beat."""

    previous: int
    asked: bytes | None
    erasing: list[str]
    started: datetime
    """When the server started, which tells servers apart."""


class Position(NamedTuple):
    """What a primary has committed."""

    snapshot: str
    lsn: int | None
    """None on a managed server that does not tell it."""
    started: datetime


class History(NamedTuple):
    """The history that a primary writes; a promotion starts a new timeline."""

    database: str
    timeline: str
    is_synchronous: bool

    def continues(self, earlier: History) -> bool:
        """Whether it is known to contain every commit that was acknowledged on an earlier one."""
        has_all_commits = self.timeline == earlier.timeline or earlier.is_synchronous
        return self.database == earlier.database and has_all_commits


class Followed(NamedTuple):
    """The state of the server that a follower reads."""

    snapshot: str
    beat: int | None
    topics: list[str]


class Replica(NamedTuple):
    """A replica of the database server, or the replication slot of one that is not connected."""

    name: str
    has_replayed: bool | None
    is_connected: bool


async def register(tx: Tx, run: bytes, name: str, role: str, previous: bytes | None = None) -> None:
    """Add a process, before it copies any row; `previous` is one that is known to have ended."""
    await tx.execute(SQL.register, run=run, name=name, role=role, previous=previous)


async def renew(
    tx: Tx, run: bytes, beat: int, lease_ms: int, answered: bytes | None, erased: Collection[str]
) -> Renewal | None:
    """Record a beat with what the follower has done; None if its row is gone."""
    row = await tx.fetchrow(
        SQL.renew, run=run, beat=beat, lease_ms=lease_ms, answered=answered, erased=list(erased)
    )
    return None if row is None else Renewal(*row)


async def publish(tx: Tx, key: str, record: bytes) -> None:
    """Store the active node's record, and wake the followers."""
    await node_state.put(tx, key, record)
    await tx.execute(SQL.wake)


async def expire(tx: Tx, run: bytes, beat: int | None) -> None:
    """Note that the lease of a beat has ended, or with None that of any beat."""
    await tx.execute(SQL.expire, run=run, beat=beat)


async def inherit(tx: Tx, run: bytes, name: str) -> None:
    """Take over the rows of earlier processes in a workspace whose leases have ended."""
    await tx.execute(SQL.inherit, run=run, name=name)


async def confirm(tx: Tx, run: bytes, erased: Collection[str]) -> None:
    """Note that a process has cleared its copies of these erasures."""
    await tx.execute(SQL.confirm, run=run, erased=list(erased))


async def retire(tx: Tx, name: str) -> None:
    """Forget a workspace whose files were destroyed."""
    await tx.execute(SQL.retire, name=name)


async def all_followers(tx: Tx) -> list[FollowerRow]:
    """All processes, by name."""
    return _rows(await tx.fetch(SQL.all_followers))


async def ask(tx: Tx, token: bytes) -> list[FollowerRow]:
    """Ask the readers that may have a lease to answer a token; returns them."""
    return _rows(await tx.fetch(SQL.ask, token=token))


async def ask_erasure(tx: Tx, run: bytes, erasure_id: str) -> list[FollowerRow]:
    """Ask all processes but `run` to confirm an erasure; returns them."""
    return _rows(await tx.fetch(SQL.ask_erasure, run=run, erasure_id=erasure_id))


def _rows(rows: Sequence[Record]) -> list[FollowerRow]:
    return [FollowerRow(*(row[name] for name in FollowerRow._fields)) for row in rows]


async def position(tx: Tx) -> Position:
    """The position of the primary. Raises DatabaseUnavailable on a replica."""
    return Position(*_of_primary(await tx.fetchrow(SQL.position)))


async def history(tx: Tx) -> History:
    """The history of the primary. Raises DatabaseUnavailable on a replica."""
    return History(*_of_primary(await tx.fetchrow(SQL.history)))


def _of_primary(row: Record | None) -> Record:
    if row is None:
        raise DatabaseUnavailable("the server is no longer the primary")
    return row


async def last_beat(tx: Tx, run: bytes) -> int:
    """The last beat of a follower that the server has; 0 without one."""
    return int(await tx.fetchval(SQL.beat, run=run) or 0)


async def followed(tx: Tx, run: bytes, since: str | None) -> Followed:
    """The beat of a follower, and the topics that have changed since a snapshot."""
    return Followed(*await generations.fetch_changes(tx, SQL.followed, since, run=run))


async def has_replayed(tx: Tx, lsn: int | None) -> bool:
    """Whether the server has the primary's log up to a position. Raises Unavailable."""
    found: bool | None = await tx.fetchval(SQL.has_replayed, lsn=lsn)
    if found is None:
        raise Unavailable(
            "readers.replica needs pg_current_wal_flush_lsn and pg_last_wal_replay_lsn, which "
            "the server refuses; remove the setting to read from the primary"
        )
    return found


async def hidden(tx: Tx) -> list[MemoryId]:
    """The memories that a tombstone or a fence hides while their rows exist."""
    return split_ids(await tx.fetchval(SQL.hidden))


async def drop_topics(tx: Tx) -> None:
    """Drop old notes of changed topics."""
    await tx.execute(SQL.drop_topics)


async def replicas(tx: Tx, lsn: int | None) -> list[Replica]:
    """The replicas of the primary, and whether each has replayed its log up to a position."""
    return [Replica(*row) for row in await tx.fetch(SQL.replicas, lsn=lsn)]
