"""Makes the active node wait for its readers before it acknowledges a deletion.

A reader answers only under a lease. To renew it, the reader notes the time, commits a beat, and
applies all that was committed before that beat. So after a deletion it is enough to wait, for each
reader, until it has answered a new token or the lease of its present beat has run out: any later
beat shows it the deletion. A reader answers when it has caught up, or has given its lease up.
Both sides measure durations on their own clocks and compare no times.
With synchronous replication a former primary cannot commit a beat, and a new one has every beat.

A reader that only checked the primary before each request would not be safe, because a former
primary still answers queries.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Sequence
from typing import Final

import trio

from node.process.shared_call import SharedCall
from storage.postgres.pool import Database
from storage.rows.local import followers
from storage.rows.local.followers import FollowerRow, Replica

DRIFT: Final = 1.02
"""How much slower the clock of a follower may run."""
FIRST_POLL_S, LAST_POLL_S = 0.002, 0.1
ERASURE_S: Final = 60.0
"""Seconds that an erasure waits for a running follower to clear its memory and files."""
REPLAY_S: Final = 2.0
"""Seconds that an erasure waits for connected replicas."""
ROLES: Final = {"reader": "reader", "standby": "standby", "active": "former active node"}
MAX_NAME: Final = 120


class Barrier:
    """What the active node knows of its followers. For the trio thread."""

    def __init__(self, db: Database) -> None:
        self.run = secrets.token_bytes(16)
        """The id of this process among the followers."""
        self.known: Sequence[FollowerRow] = ()
        """The other processes at the last `poll`."""
        self._db = db
        self._seen: dict[bytes, tuple[int, float]] = {}
        """For each follower a beat, and a time at which its lease has surely ended."""
        self.wait = SharedCall(self._wait)
        """Return once no reader can answer without all that is committed now."""

    async def poll(self) -> Sequence[FollowerRow]:
        """Read all followers, and mark those whose lease has ended, so that nobody waits again."""
        rows = await self._db.read_committed(followers.all_followers)
        self._seen = {row.run: self._seen[row.run] for row in rows if row.run in self._seen}
        for row in rows:
            if row.lease_ms and time.monotonic() > self._lease_end(row):
                await self._db.transact(followers.expire, row.run, row.beat)
        self.known = [row for row in rows if row.run != self.run]
        return rows

    def _lease_end(self, row: FollowerRow) -> float:
        seen = self._seen.get(row.run)
        if seen is None or seen[0] != row.beat:
            seen = self._seen[row.run] = row.beat, time.monotonic() + DRIFT * row.lease_ms / 1000
        return seen[1]

    async def _wait(self) -> None:
        token = secrets.token_bytes(16)
        asked = await self._db.read_committed(followers.ask, token)  # one statement, which commits
        ends = {row.run: self._lease_end(row) for row in asked}

        def may_be_behind(row: FollowerRow) -> bool:
            is_running = row.lease_ms > 0 and time.monotonic() <= ends.get(row.run, 0.0)
            return is_running and row.answered != token

        if asked:
            await self._until_none(may_be_behind)

    async def _until_none(self, is_awaited: Callable[[FollowerRow], bool]) -> None:
        pause = FIRST_POLL_S
        while True:
            await trio.sleep(pause)
            if not any(map(is_awaited, await self.poll())):
                return
            pause = min(1.5 * pause, LAST_POLL_S)

    async def confirm_erasure(self, erasure_id: str) -> tuple[list[str], list[str]]:
        """Have the followers clear an erasure whose rows are gone, and ask how far replicas are.

        Returns descriptions of those that have confirmed it, and of those that have not.
        """
        db = self._db
        lsn = (await db.read_committed(followers.position)).lsn
        asked = await db.read_committed(followers.ask_erasure, self.run, erasure_id)
        runs = {row.run for row in asked}
        pending: set[str] = set()
        if asked:
            await self.wait()
            with trio.move_on_after(ERASURE_S):
                await self._until_none(lambda row: erasure_id in row.erasing and row.lease_ms > 0)
            rows = await self.poll()
            left = [row for row in rows if row.run in runs and erasure_id not in row.erasing]
            # An earlier process in the same workspace had the same files.
            cleared = {row.name: row for row in left}
            runs -= {row.run for row in left}
            waiting = {row.run for row in rows if row.lease_ms}
            pending = {
                _place(row)
                for row in asked
                if row.run in runs and (row.name not in cleared or row.run in waiting)
            }
            asked = [*cleared.values()]
        confirmed = [
            f"{place}: erased, as it confirmed" for place in {*map(_place, asked)} - pending
        ]
        unconfirmed = [f"{place}: pending, it has not confirmed the erasure" for place in pending]
        for replica in await self._replicas(lsn):
            (confirmed if replica.has_replayed else unconfirmed).append(_describe(replica))
        return confirmed, unconfirmed

    async def _replicas(self, lsn: int | None) -> list[Replica]:
        deadline = trio.current_time() + REPLAY_S
        while True:
            found = await self._db.read_committed(followers.replicas, lsn)
            is_awaited = any(each.is_connected and each.has_replayed is False for each in found)
            if not is_awaited or trio.current_time() >= deadline:
                return found
            await trio.sleep(LAST_POLL_S)


def _place(row: FollowerRow) -> str:
    name = row.name if len(row.name) <= MAX_NAME else f"{row.name[:60]}...{row.name[-57:]}"
    return f"memory and index files of {ROLES[row.role]} {name}"


def _describe(replica: Replica) -> str:
    if not replica.is_connected:
        state = "pending, it is not connected"
    elif replica.has_replayed is None:
        state = "unknown whether it has replayed the deletion"
    elif replica.has_replayed:
        state = "has replayed the deletion; its files were not searched"
    else:
        state = "pending, it has not replayed the deletion"
    return f"database replica {replica.name[:MAX_NAME] or 'without a name'}: {state}"
