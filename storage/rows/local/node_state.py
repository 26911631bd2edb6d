"""Rows of `node_state`: keys with binary values, and the reserve of the hybrid logical clock.

The reserve is a persisted, exclusive upper bound on the node's timestamps, up to 4 s ahead of the
wall clock. It is raised within a second of a new timestamp, else every 3 s, first in the database,
then in a file beside the ledger. After a crash the clock starts at the reserve, so no timestamp is
issued twice, and peers accept the next ones, which are less than 5 s ahead. A database whose
reserve is below that of the file was restored from a backup; the node refuses to start, because
later deletions are missing in it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import trio

from storage.durable_files import write_file
from storage.errors import StartRefused
from storage.identity.clock import HybridClock, from_bytes, from_millis, millis, to_bytes, wall_ms
from storage.model import Hlc, MemoryId, NodeId, to_ms
from storage.postgres.pool import Database, Tx
from storage.postgres.queries import load

SQL = load("node_state")
AHEAD_MS = 4_000
"""Milliseconds that a raised reserve is ahead of the wall clock."""
LEAST_AHEAD_MS = 1_500
"""An idle node raises its reserve when it is fewer milliseconds ahead; checked each second."""
FILE_NAME = "hlc"
"""The file with the copy of the reserve."""
ENFORCED_TTLS = "enforced_ttls"
"""The TTLs that retention last used, as JSON, by which a start recognises a shortened one."""
SEEN_RULES = "seen_rules"
"""A digest of the retention rules, as JSON, by which a start recognises changed ones."""
CLOCK_CHECK = "clock check"
"""The name of the run in which a peer or the operator has last confirmed the clock."""
CLOCK_AHEAD = "clock_ahead"
"""The key that has a value while most peers' clocks are more than 60 s behind this node's."""
RESTORED = "restored"
"""The key that exists from a restore until the node has fetched the deletions of its peers."""
UNCOMPARED = "uncompared"
"""The key that exists from a restore until the node has fetched the memories of its peers."""
SERVES_OUTDATED = "serves_outdated"
"""The key that exists once the operator has decided to use a node that went back."""
UNREPLAYED = "unreplayed"
"""The key that exists from a restore with a keyring until the node has repeated its journal."""
UNKNOWN_DELETIONS = "unknown_deletions"
"""The key that exists from a restore that cannot know all later deletions until the operator
accepts that. Its value is FROM_PEERS once other members have sent theirs."""
FROM_PEERS = b"peers"
KNOWN_UNTIL = "deletions_known_until"
"""The key with the time of the last change of the keyring that a restore has used."""
LAST_RUN = "last_run:"
"""The prefix of the keys with the time at which a piece of periodic work was last completed."""
TICKETS = "ticket:"
"""The prefix of the keys of issued tickets."""
USED_TICKETS = "used_ticket:"
"""The prefix of the keys of the tickets with which this node has joined."""
DELIVERY_FLOOR = "delivery_floor"
"""The key with the number, as text, from which all feeds count since the last restore."""
GAP = 1_000_000_000
"""Upper bound on a node's deletions, or a feed's deliveries, between a backup and its restore."""
ORDER_GAP = 1_000
"""The same for its holds or restrictions, whose numbers people type."""
NUMBERS_PER_MS = 1_000
"""Upper bound on the diffs, deletion records or deliveries that a node stores in a millisecond."""


class DatabaseRestored(StartRefused):
    """The database is older than the node's own files."""

    code = "database_restored"


class DatabaseTaken(StartRefused):
    """The database belongs to another node."""

    code = "database_taken"


class ClockStart(msgspec.Struct, frozen=True):
    """The first timestamp after a start, and the wall time at which the node last ran, in ms."""

    start: Hlc
    last_seen_ms: int | None


class ClockReserve(msgspec.Struct, frozen=True):
    """The durable reserve of a running clock."""

    end: Hlc
    last: Hlc
    """The clock's newest timestamp when the reserve was raised."""

    def is_due(self, last: Hlc, now_ms: int) -> bool:
        """Whether to raise the reserve: after new timestamps, near its end, or a clock set back.

        New timestamps raise it so that a backup from before a deletion has a lower reserve than the
        file.
        """
        ahead_ms = millis(self.end) - now_ms
        return last != self.last or not LEAST_AHEAD_MS <= ahead_ms <= AHEAD_MS


class ServerState(msgspec.Struct, frozen=True):
    """The state of the PostgreSQL server, for status reports."""

    version: str
    fsync: bool  # whether commits survive a crash of the machine
    standby: bool  # whether it takes no writes
    ahead_s: float  # its clock minus that of this machine
    encoding: str = "UTF8"  # of the database


async def server_state(tx: Tx) -> ServerState:
    """The present state of the server."""
    row = await tx.fetchrow(SQL.server_state)
    assert row is not None
    ahead = row["now"] - datetime.now(UTC)
    return ServerState(
        row["version"], row["fsync"], row["standby"], ahead.total_seconds(), row["encoding"]
    )


class DatabaseFacts(msgspec.Struct, frozen=True):
    """The database's metadata at the time of a backup; `snapshot` is for pg_dump."""

    snapshot: str
    postgresql: int  # such as 180004
    schema: int  # newest migration
    compat: int  # oldest schema version whose code can use the database
    memories: int
    owner: str  # the node's id and location
    mesh_id: str


async def get(tx: Tx, key: str) -> bytes | None:
    """The value of a key, None when it was never set."""
    value = await tx.fetchval(SQL.get, key=key)
    return bytes(value) if value is not None else None


async def put(tx: Tx, key: str, value: bytes) -> None:
    """Insert or replace the value of a key."""
    await tx.execute(SQL.put, key=key, value=value)


async def drop(tx: Tx, key: str) -> None:
    """Delete a key, if it exists."""
    await tx.execute(SQL.drop, key=key)


async def with_prefix(tx: Tx, prefix: str) -> dict[str, bytes]:
    """The keys that start with `prefix`, and their values."""
    return {row["key"]: row["value"] for row in await tx.fetch(SQL.with_prefix, prefix=prefix)}


async def database_bytes(tx: Tx) -> int:
    """The size of the database on disk."""
    return int(await tx.fetchval(SQL.database_bytes))


async def is_writable(tx: Tx) -> bool:
    """Whether the server accepts writes; outside of read-only transactions."""
    return bool(await tx.fetchval(SQL.is_writable))


async def probe_space(tx: Tx) -> None:
    """Make the server write a temporary file of 8 MB. Raises NoSpace."""
    await tx.execute(SQL.sort_on_disk)
    await tx.execute(SQL.probe_space)


async def describe(tx: Tx) -> DatabaseFacts:
    """The facts for a backup, with an exported snapshot of this transaction."""
    return DatabaseFacts(**dict(await tx.fetchrow(SQL.describe) or {}))


async def mark_restored(tx: Tx, *, catch_up: bool) -> None:
    """Prepare a restored database for its next start.

    With `catch_up`, the node serves only after it has the deletions of its peers. Without it, any
    such wait (quarantine) that an earlier start began ends.
    """
    await skip_lost_numbers(tx)
    await tx.fetch(SQL.skip_order_numbers, gap=ORDER_GAP)
    await tx.execute(SQL.drop_prefix, prefix=TICKETS)  # they may have been used or revoked since
    if catch_up:
        await put(tx, RESTORED, b"1")
    else:
        await caught_up(tx)
        await drop(tx, UNCOMPARED)
        await tx.execute(SQL.drop_join_quarantines)
        if await tx.execute(SQL.drop_final_quarantines):
            await put(tx, SERVES_OUTDATED, b"1")


async def skip_lost_numbers(tx: Tx) -> None:
    """Make sure that an older database reuses no number that peers or watchers have seen.

    The floor of deliveries follows the clock, so that two restores of one backup get different
    ones. It fits into a JavaScript number until the year 2255. The database may be of any release,
    so `feeds.skip_lost` applies the floor at the next start.
    """
    await tx.fetchval(SQL.skip_numbers, gap=GAP)
    earlier_floor = int(await get(tx, DELIVERY_FLOOR) or 0)
    now_ms = to_ms(datetime.now(UTC))
    floor = max(earlier_floor + GAP, now_ms * NUMBERS_PER_MS)
    await put(tx, DELIVERY_FLOOR, b"%d" % floor)


async def number_from_time(tx: Tx, now_ms: int) -> None:
    """Go on with sequence numbers that no earlier run can have used, since they follow the clock.

    A disk image that was put back would otherwise number new records below the marks of its peers.
    """
    await tx.fetchval(SQL.raise_numbers, least=now_ms * NUMBERS_PER_MS)


async def lacks_memories(tx: Tx, ids: Sequence[MemoryId]) -> bool:
    """Whether one of these memories has neither a row nor a record of its deletion."""
    return bool(await tx.fetchval(SQL.lacks_memories, ids=list(ids)))


async def went_back(tx: Tx) -> bool:
    """Whether the node has learnt that it is older than deletions which its peers discarded."""
    return bool(await tx.fetchval(SQL.has_final_quarantine))


async def caught_up(tx: Tx) -> None:
    """Record that the node has the deletions of its peers."""
    await tx.execute(SQL.drop, key=RESTORED)


async def claim_database(db: Database, node_id: NodeId, place: str) -> None:
    """Make this node the owner of the database, unless it has one.

    `place` describes where the node runs, for error messages. Raises DatabaseTaken when another
    node is the owner.
    """
    await db.transact(claim, node_id, place)


async def claim(tx: Tx, node_id: NodeId, place: str) -> None:
    """`claim_database` within a transaction."""
    await tx.execute(SQL.put_new, key="owner", value=f"{node_id.hex()} {place}".encode())
    await check_owner(tx, node_id)


async def is_claimed(tx: Tx) -> bool:
    """Whether a node owns the database; False also before the first migration."""
    return await tx.fetchval(SQL.has_schema) and await get(tx, "owner") is not None


async def check_owner(tx: Tx, node_id: NodeId) -> None:
    """Raise DatabaseTaken when another node owns the database."""
    owner, _, where = (await get(tx, "owner") or b"").decode().partition(" ")
    if owner and owner != node_id.hex():
        raise DatabaseTaken(
            f"the database belongs to node {owner} ({where}): each node needs a database of its own"
        )


async def read_reserve(db: Database, folder: Path) -> ClockStart:
    """The clock's start: above the reserve and every stored timestamp. Raises DatabaseRestored."""
    reserve, newest, last_seen = await db.read(_stamps)
    kept = reserve_in_file(folder)
    if kept > reserve:
        raise DatabaseRestored(
            f"the database ends at {_text(reserve)} but this node's files at {_text(kept)}: it was "
            "restored from a backup, and deletions since then are missing from it. Restore the "
            "newer state, or run `mnemesh restore --finish` to get the deletions from the other "
            "nodes"
        )
    return ClockStart(max(reserve, newest), last_seen)


def reserve_in_file(folder: Path) -> Hlc:
    """The copy of the reserve; 0 without one."""
    path = folder / FILE_NAME
    return from_bytes(path.read_bytes()) if path.exists() else 0


async def stored_reserve(tx: Tx) -> Hlc:
    """The reserve in the database; 0 without one."""
    reserve = await get(tx, "hlc_reserve")
    return from_bytes(reserve) if reserve else 0


async def adopt_reserve(tx: Tx, reserve: Hlc) -> None:
    """Raise the reserve of an older database to that of the file."""
    await put(tx, "hlc_reserve", to_bytes(max(reserve, await stored_reserve(tx))))


async def extend_reserve(
    db: Database, clock: HybridClock, folder: Path, wall: Callable[[], datetime]
) -> ClockReserve:
    """Raise the reserve to 4 s ahead of the wall clock, durably. Called from trio."""
    now_ms = wall_ms(wall)
    last = clock.last
    reserve = max(from_millis(now_ms + AHEAD_MS), last + 1)
    seen = now_ms.to_bytes(8, "big")
    await db.autocommit(SQL.put_clock, reserve=to_bytes(reserve), seen=seen)
    await trio.to_thread.run_sync(write_file, folder / FILE_NAME, to_bytes(reserve))
    return ClockReserve(reserve, last)


async def lower_reserve(db: Database, clock: HybridClock, folder: Path, now_ms: int) -> None:
    """Lower the reserve after the clock was set back; the file first, or a restore is assumed."""
    await trio.to_thread.run_sync(write_file, folder / FILE_NAME, to_bytes(clock.last))
    await db.transact(_lower, clock.last + 1, now_ms)


async def _lower(tx: Tx, reserve: Hlc, now_ms: int) -> None:
    seen = now_ms.to_bytes(8, "big")
    await tx.execute(SQL.put_clock, reserve=to_bytes(reserve), seen=seen)
    await put(tx, CLOCK_AHEAD, b"")


async def last_seen_ms(tx: Tx) -> int | None:
    """The wall time at which the node last ran on this database; None if it never did."""
    seen = await get(tx, "last_seen_wall")
    return int.from_bytes(seen, "big") if seen else None


async def _stamps(tx: Tx) -> tuple[Hlc, Hlc, int | None]:
    newest = await tx.fetchval(SQL.newest_stamp)
    return (
        await stored_reserve(tx),
        int(newest or 0),
        await last_seen_ms(tx),
    )


def _text(stamp: Hlc) -> str:
    return datetime.fromtimestamp(millis(stamp) / 1000).astimezone().isoformat(timespec="seconds")


async def migrated_from(tx: Tx, version: int) -> datetime | None:
    """When the database left a schema up to `version`; None if it was created with a later one."""
    at: datetime | None = await tx.fetchval(SQL.migrated_from, version=version)
    return at


async def last_run(tx: Tx, name: str) -> datetime | None:
    """When the last complete run of some periodic work began."""
    value = await get(tx, LAST_RUN + name)
    return None if value is None else datetime.fromisoformat(value.decode())


async def set_last_run(tx: Tx, name: str, at: datetime) -> None:
    """Record a complete run."""
    await put(tx, LAST_RUN + name, at.isoformat().encode())
