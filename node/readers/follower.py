"""A process that follows the rows of the active node: a reader, or a waiting standby.

Each second, a follower commits a heartbeat (a beat), and then applies all changes up to that beat
(a pass). This renews its lease. While the lease lasts, the active node acknowledges no deletion
that the follower has not applied; see `node/process/barrier.py`.

Before each request, a reader also asks PostgreSQL's primary for its position and catches up with
that goal, so that an agent reads its own writes. Deletions do not depend on this step, so it is
skipped while the primary cannot be reached.
"""

from __future__ import annotations

import logging
import math
import platform
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import trio

from node.process import heap_trim
from node.process.periodic import every
from node.process.roles import Role
from node.process.shared_call import SharedCall
from node.readers import link
from node.readers.connections import ReaderDatabase, Session
from node.readers.mirror import Mirror, clear_erasure
from node.runtime import app
from node.runtime.failover import StartAgain
from node.services import Services
from storage.errors import MnemeshError, Unavailable
from storage.local_node import Notifier
from storage.postgres.asyncio_thread import AsyncioThreadClosed
from storage.postgres.connector import NotConnected, Target
from storage.postgres.database_errors import DatabaseUnavailable
from storage.postgres.pool import Tx
from storage.rows.local import followers, generations, node_state
from storage.rows.local.followers import History, Position
from storage.rows.local.generations import Mark

log = logging.getLogger(__name__)

BEAT_S: Final = 1.0
RETRY_S: Final = 0.2
WAIT_S: Final = 2.0
"""Seconds that a request waits for the follower to catch up."""
REPLAY_S: Final = 1.0
"""Seconds that a pass waits for a replica to catch up with the primary."""
REPLAY_POLL_S: Final = 0.004
SNAPSHOT_S: Final = 30.0
BEHIND: Final = "the reader is behind the database"
LINK_S: Final = 3.0


def uptime() -> float:
    """Seconds on a clock that also counts while the machine is suspended."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def follower_name(folder: Path) -> str:
    """How certificates name the process whose indexes are in a folder."""
    return f"{platform.node()}:{folder}"


class Goal(NamedTuple):
    """A position of the primary to catch up with. Goals are numbered as they are asked for."""

    number: int
    position: Position


class Follower:
    """Follows the rows into `services`. For the trio thread, unless a method says otherwise."""

    def __init__(self, services: Services, primary: Target) -> None:
        self.services = services
        self.active = link.ActiveNode(services.authority)
        self.run_id = secrets.token_bytes(16)
        self.fault: str | None = "starting"
        """Why the last beat failed; names no server."""
        self._role = services.lifecycle.role
        self._name = follower_name(services.workspace.hot.parent)
        self._lease_ms = services.reloader.current.readers.lease
        self._mirror = Mirror(services, self.run_id)
        self._in_asyncio = services.asyncio_thread.call
        token = trio.lowlevel.current_trio_token()
        self._beat_session = Session(primary, lambda: token.run_sync_soon(self._beat_due.notify))
        self._position_session = Session(primary)

        self._beat_due = Notifier()
        self._pass_due = Notifier()
        self._pass_done = Notifier()
        self._lease_renewed = Notifier()

        self._beat = 0
        """The number of the last beat that was sent."""
        self._committed_beat = 0
        self._seen_beat = 0
        """The last beat that a pass has seen, and with it everything that was committed before."""
        self._lease_end = -math.inf
        self._primary_started: datetime | None = None
        """When the primary started, which tells one primary from the next."""
        self._is_cut_off = False
        """Whether the primary was unreachable at the last attempt."""
        self._are_keys_due = False

        self._goal_count = 0
        self._wanted_goal: Goal | None = None
        self._reached_goal: Goal | None = None
        self._failed_passes = 0
        self._is_behind = False
        """Whether the last pass has failed."""

        self._served_request: bytes | None = None
        """The last request to catch up that was served. The next beat tells the active node."""
        self._erasures_to_clear: list[str] = []
        self._cleared_erasures: set[str] = set()
        self._ask = SharedCall(self._ask_primary)
        self._ask_from_trio = SharedCall(partial(self._in_asyncio, self._ask))

    # --- for requests --------------------------------------------------------------------------

    @property
    def has_lease(self) -> bool:
        """Whether every acknowledged deletion is applied here. From any thread."""
        return uptime() < self._lease_end

    @property
    def refusal(self) -> str | None:
        """Why the reader answers nothing itself, or None. From any thread."""
        record = self.active.record
        if record is not None and record.refusal is not None:
            return record.refusal
        if self.has_lease and (self._is_cut_off or not self._is_behind):
            return None
        return self.fault or BEHIND

    async def is_current(self) -> bool:
        """Catch up for a request that has arrived; False if it must not be answered here."""
        if self.refusal is not None or self._is_cut_off:
            return self.refusal is None
        goal = await self._ask_from_trio()
        has_caught_up = self._has_reached(goal) or await self._reach_soon(goal)
        return has_caught_up and self.has_lease

    async def is_current_on_loop(self) -> bool:
        """`is_current` for the asyncio thread."""
        if self.refusal is not None or self._is_cut_off:
            return self.refusal is None
        goal = await self._ask()
        to_trio = self.services.asyncio_thread.to_trio
        has_caught_up = self._has_reached(goal) or await to_trio(self._reach_soon, goal)
        return has_caught_up and self.has_lease

    async def _ask_primary(self) -> Goal | None:
        if self._is_cut_off:
            return None
        began = uptime()
        with suppress(NotConnected):
            return await self._position(self._position_session)
        if uptime() - began < RETRY_S:  # only the connection may be gone
            with suppress(NotConnected):
                return await self._position(self._position_session)
        self._is_cut_off = True  # until the next beat
        return None

    async def _position(self, session: Session) -> Goal:
        self._goal_count += 1
        return Goal(self._goal_count, await session.run(followers.position))

    def _has_reached(self, goal: Goal | None) -> bool:
        reached = self._reached_goal
        if goal is None:
            return True
        if reached is None:
            return False
        had = reached.position
        now = goal.position
        is_same = had.snapshot == now.snapshot and had.started == now.started
        return is_same or reached.number >= goal.number

    async def _reach_soon(self, goal: Goal | None) -> bool:
        with trio.move_on_after(WAIT_S):
            return goal is None or await self._reach(goal)
        return False

    async def _reach(self, goal: Goal) -> bool:
        """Wait for a pass that reaches the goal; False if one fails."""
        if self._wanted_goal is None or self._wanted_goal.number < goal.number:
            self._wanted_goal = goal
            self._pass_due.notify()
        failures = self._failed_passes
        while self._reached_goal is None or self._reached_goal.number < goal.number:
            await self._pass_done.event.wait()
            if self._failed_passes != failures:
                return False
        return True

    # --- in the background ---------------------------------------------------------------------

    async def register(self) -> None:
        """Make the follower known, before it loads any row. Raises what the database raises."""
        # This process has the lock of the workspace, so the one that wrote the file has ended.
        file = trio.Path(self.services.workspace.daemon / "follower")
        previous = await file.read_bytes() if await file.exists() else None
        arguments = self.run_id, self._name, self._role, previous
        await self._in_asyncio(self._beat_session.run, followers.register, *arguments)
        await file.write_bytes(self.run_id)
        self._commit_marks(partial(self._in_asyncio, self._beat_session.run, generations.add_mark))
        await self._in_asyncio(
            self._beat_session.run, generations.add_mark
        )  # one for the mirror to compare
        await self._mirror.begin()

    def _commit_marks(self, commit: Callable[[], Awaitable[Mark]] | None) -> None:
        """Choose how the saved indexes get their marks; a standby's own connections only read."""
        self.services.workers.snapshots.marks.commit = commit
        self.services.index.cold.marks.commit = commit

    async def load(self) -> None:
        """Load the indexes from their files, and catch up with the rows."""
        await app.load_indexes(self.services)
        self.services.workers.snapshots.skip_loading()  # only the mirror may add rows
        await self._mirror.advance()

    async def wait_ready(self) -> None:
        """Return once the follower has a lease, and an active node had time to open its link."""
        with trio.move_on_after(LINK_S):
            while self.active.record is None or self.active.record.address is None:
                await self._lease_renewed.event.wait()
        while not self.has_lease:
            await self._lease_renewed.event.wait()

    async def run(self) -> None:
        """Follow until cancelled. Raises StartAgain if the indexes may differ from the rows."""
        services = self.services
        search = services.search
        repeat = partial(every, health=services.local.health)
        work = {
            "words": (1.0, search.residency.keep_words),
            "cold memories": (1.0, self._mirror.fill),
            "cold index": (1.0, search.cold.tick),
            "snapshots": (SNAPSHOT_S, self._save_snapshot),
            "heap": (heap_trim.INTERVAL_S, heap_trim.HeapTrim().tick),
        }
        search.cold.drops_deletions = False
        try:
            async with trio.open_nursery() as nursery:
                for name, (seconds, tick) in work.items():
                    interval = partial(float, seconds)
                    nursery.start_soon(partial(repeat, interval, tick, name=name, first_after=0.0))
                with services.local.in_background():
                    nursery.start_soon(services.workers.eviction.run)
                nursery.start_soon(self._clear_erasures)
                nursery.start_soon(self._pass_when_due)
                await self._keep_beating()
        finally:
            self._lease_end = -math.inf
            search.cold.drops_deletions = True

    async def hand_over(self) -> None:
        """The last pass of a standby that has become the active node, after `run` has ended."""
        await self._commit_beat()
        await self._mirror.advance()

    async def _pass_when_due(self) -> None:
        while True:
            due = self._pass_due.event
            goal = self._wanted_goal
            if goal is None:
                await due.wait()
                continue
            try:
                await self._catch_up_to(goal)
            except StartAgain:
                raise
            except (MnemeshError, OSError) as error:
                self._is_behind = True
                self._wanted_goal = None
                self._failed_passes += 1
                self._note_failure(error)
            else:
                self._is_behind = False
                self._reached_goal = goal
                if self._wanted_goal is goal:
                    self._wanted_goal = None
            self._pass_done.notify()

    async def _catch_up_to(self, goal: Goal) -> None:
        db = self.services.db
        if goal.position.started != self._primary_started:
            self._beat_due.notify()
            raise Unavailable("the primary has changed")
        deadline = trio.current_time() + REPLAY_S
        while self.services.reloader.current.readers.replica and self._role is Role.READER:
            if await db.read_committed(followers.has_replayed, goal.position.lsn):
                break
            if trio.current_time() >= deadline:
                raise Unavailable("the replica is behind the primary")
            await trio.sleep(REPLAY_POLL_S)
        if self._are_keys_due and self.services.shared is not None:
            self._are_keys_due = False
            await self.services.shared.refresh()
        self._seen_beat = await self._mirror.advance()

    async def _keep_beating(self) -> None:
        while True:
            woken = self._beat_due.event
            pause = min(BEAT_S, self._lease_ms / 4_000)
            try:
                if not await self._beat_once():
                    continue
            except StartAgain:
                raise
            except MnemeshError as error:
                self._note_failure(error)
                pause = RETRY_S
            with trio.move_on_after(pause):
                await woken.wait()

    async def _beat_once(self) -> bool:
        """Renew the lease; False if the active node waits for another beat at once."""
        began = uptime()
        renewal = await self._commit_beat()
        self._are_keys_due = True
        goal = await self._in_asyncio(self._position, self._beat_session)
        history, record = await self._in_asyncio(self._beat_session.run, _read_active)
        self.active.update(record)
        has_reached = await self._reach_soon(goal)
        if not has_reached or self._seen_beat < self._beat:
            # Give up the lease, so that the deletion which has asked need not wait for it.
            if self._served_request != renewal.asked:
                self._lease_end = -math.inf
                self._served_request = renewal.asked
            raise Unavailable(self.fault if self._is_behind else BEHIND)
        db = self.services.db
        if isinstance(db, ReaderDatabase):
            db.last_beat = self.run_id, self._beat
        checked = self.active.checked
        if checked is not None and not history.continues(checked):
            self._lease_end = -math.inf
            raise Unavailable("the active node has yet to check the database for lost deletions")
        if self.fault is not None:
            log.info("following the database")
        self._lease_end = began + self._lease_ms / 1000
        self.fault = None
        self._erasures_to_clear = renewal.erasing
        db.clear_fault(DatabaseUnavailable.code)
        self._lease_renewed.notify()
        is_answered = self._served_request == renewal.asked
        self._served_request = renewal.asked
        return is_answered

    async def _commit_beat(self) -> followers.Renewal:
        """Commit a beat, and deal with a change of the primary."""
        self._beat += 1
        before_beat = self._mirror.progress
        erased = set(self._cleared_erasures)
        db = self.services.db
        arguments = self.run_id, self._beat, self._lease_ms, self._served_request, erased
        try:
            renewal = await self._in_asyncio(self._beat_session.run, followers.renew, *arguments)
        except NotConnected:
            self._is_cut_off = True
            raise
        if renewal is None or renewal.previous < self._committed_beat:
            self._lease_end = -math.inf
            snapshots = self.services.workers.snapshots
            await trio.to_thread.run_sync(snapshots.drop, snapshots.folder.file_names())
            raise StartAgain("the database has gone back in time")
        self._committed_beat = self._beat
        self._cleared_erasures -= erased
        if self._primary_started in (None, renewal.started):
            self._mirror.settle(before_beat)
        else:
            if isinstance(db, ReaderDatabase):
                db.last_beat = self.run_id, self._beat
            self.services.asyncio_thread.run_soon(self._position_session.close)
            await self._in_asyncio(db.reconnect)
            await self._mirror.rewind()
        self._primary_started = renewal.started
        self._is_cut_off = False
        return renewal

    def _note_failure(self, error: Exception) -> None:
        if self.fault is None:
            reason = error.reason if isinstance(error, NotConnected) else str(error)
            log.warning("the database cannot be followed", extra={"data": {"problem": reason}})
        self.fault = str(error) if isinstance(error, MnemeshError) else "a file cannot be written"

    async def _clear_erasures(self) -> None:
        """Clear what the active node asks for, and what earlier processes here were asked for."""
        health = self.services.local.health
        inherited_at = -math.inf
        while True:
            await self._lease_renewed.event.wait()
            with health.attempt("erasures"):
                for erasure_id in set(self._erasures_to_clear) - self._cleared_erasures:
                    await clear_erasure(self.services, erasure_id)
                    self._cleared_erasures.add(erasure_id)
                    self._beat_due.notify()
                if uptime() - inherited_at >= self._lease_ms / 1000:
                    await self._in_asyncio(
                        self._beat_session.run, followers.inherit, self.run_id, self._name
                    )
                    inherited_at = uptime()

    async def _save_snapshot(self) -> None:
        """Write a snapshot of the hot graph if one is due.

        A whole beat passes after its stamp is taken, so the graph has all changes up to that stamp.
        """
        snapshots = self.services.workers.snapshots
        stamp = await snapshots.stamp()
        for _ in range(2):  # the first may have begun before the stamp
            await self._lease_renewed.event.wait()
        if snapshots.is_due(is_quiet=True) and not self.services.index.residency.can_fill:
            check = trio.from_thread.check_cancelled
            await trio.to_thread.run_sync(partial(snapshots.write_now, check=check, stamp=stamp))

    async def close(self) -> None:
        """End the lease, so that no deletion waits for it, and close the sessions."""
        self._commit_marks(None)
        self._lease_end = -math.inf
        with suppress(NotConnected):  # then the lease runs out
            await self._in_asyncio(self._beat_session.run, followers.expire, self.run_id, None)
        for session in (self._beat_session, self._position_session):
            self.services.asyncio_thread.run_soon(session.close)


async def _read_active(tx: Tx) -> tuple[History, bytes | None]:
    return await followers.history(tx), await node_state.get(tx, link.STATE_KEY)


@asynccontextmanager
async def open_follower(services: Services, primary: Target) -> AsyncIterator[Follower]:
    """A registered follower. Call `load`, then `run`."""
    follower = Follower(services, primary)
    try:
        await follower.register()
        yield follower
    finally:
        with trio.CancelScope(shield=True), suppress(AsyncioThreadClosed):
            await follower.close()
