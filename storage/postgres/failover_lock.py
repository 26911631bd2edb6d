"""The database lock of a node with standbys: PostgreSQL's advisory lock, a lease and a fence.

The advisory lock alone does not tell a successor when its predecessor has stopped serving, and a
paused process keeps it. So the holder also renews a lease, by committing a change of the one row in
`node_lease`, and serves only for `seconds` from before that commit. A standby takes the lock once
it has seen the row unchanged for longer. Each side uses its own clock, for durations only. With
synchronous replication a deposed primary cannot commit, so no lease is renewed there.

Every holder has a new term. Each of its connections holds a shared advisory lock on that term, and
checks the term after taking it. A successor raises the term, then ends all sessions with the lock
of another one. From then on no transaction of an earlier term can commit, and no statement has to
pay for a check.

The fence holds even if a clock stands still, as in a frozen virtual machine.
"""

from __future__ import annotations

import asyncio
import secrets
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

import asyncpg

from storage.errors import StartRefused
from storage.postgres.connector import NotConnected, Target, dial, place_of
from storage.postgres.database_errors import DRIVER_ERRORS, translate
from storage.postgres.node_lock import (
    EXPIRY_S,
    LOCK_CLASS,
    POLL_S,
    RELEASE_S,
    DatabaseInUse,
    NodeLock,
    elapsed,
    holder_name,
    name_session,
    process_name,
    try_lock,
)
from storage.settings import DatabaseSettings

FENCE_CLASS: Final = LOCK_CLASS + 1
"""The first key of the shared locks; the second is the term."""
RENEW_S: Final = 0.5
"""Seconds between renewals, or a quarter of a short lease."""
MARGIN_S: Final = 0.5
"""Seconds that a standby waits beyond the lease, for clocks that run at different rates."""
HEAD_START_S: Final = 2.0
"""Seconds by which the heir of a lease precedes other standbys."""
RESTART_S: Final = 20.0
"""Seconds for which standbys leave the lock to a holder that starts again within its process."""
ANSWER_S: Final = 1.5
"""Seconds for a server to accept a connection, before all servers are tried again."""
WATCH_S: Final = 0.2
STATEMENT_S: Final = 5.0

_READ: Final = "SELECT term, holder, heir, name, seconds, renewals FROM public.node_lease"
_CREATE: Final = "INSERT INTO public.node_lease DEFAULT VALUES ON CONFLICT DO NOTHING"
_CLAIM: Final = """
UPDATE public.node_lease SET term = term + 1, holder = $3, heir = '', name = $4, seconds = $5
WHERE term = $1 AND renewals = $2
"""
_RENEW: Final = """
UPDATE public.node_lease SET renewals = renewals + 1, seconds = $3 WHERE term = $1 AND holder = $2
"""
_DEPOSE: Final = """
UPDATE public.node_lease SET holder = '', heir = $1, renewals = renewals + 1 WHERE holder <> $1 AND heir <> $1
"""  # noqa: E501
_JOIN_TERM: Final = "SELECT pg_advisory_lock_shared($1, $2)"
_END_SESSIONS: Final = """
SELECT count(pg_terminate_backend(pid)) FROM pg_locks
WHERE locktype = 'advisory' AND classid = $1 AND objid <= $2 AND objsubid = 2
  AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
"""
_ONE_ROW: Final = "UPDATE 1"


class Lease(NamedTuple):
    """The row of `node_lease`."""

    term: int
    holder: str
    heir: str
    name: str
    seconds: float
    renewals: int


def new_holder() -> str:
    """A random id, which a process keeps when it starts its node again."""
    return secrets.token_hex(16)


class FailoverLock(NodeLock):
    """A lock that a process can wait for; until it is taken, connections are read-only."""

    def __init__(
        self, target: Target, settings: DatabaseSettings, holder: str, lease_s: float
    ) -> None:
        super().__init__(target, settings)
        self.is_waiting = True
        self._holder = holder
        self._lease_s = lease_s
        self._quick = replace(settings, connect_timeout=ANSWER_S)
        self._stored_term = 0

    async def take_unless_used(self) -> str | None:
        """Take the lock and return None, or return the name of the running process that has it."""
        return await self._wait(is_patient=False)

    async def take_when_free(self) -> None:
        """Wait for the lock, however long, also through outages of the database."""
        await self._wait(is_patient=True)

    async def take_again(self) -> asyncpg.Connection:
        """As in NodeLock; raises DatabaseInUse if another process has had the lease since."""
        session = None
        try:
            session = await self._open_session()
            while (lease := await _read(session)).holder == self._holder:
                if await self._claim(session, lease):
                    self.reason = "the node is comparing the database with its own files"
                    return session
                await asyncio.sleep(POLL_S)
            raise DatabaseInUse("another process has taken over")
        except (NotConnected, *DRIVER_ERRORS) as error:
            raise NotConnected(self._note(error), is_transient=True) from None
        finally:
            self._close_unless_held(session)

    async def depose(self) -> None:
        """End the lease of the active process, and be the first to get it. Raises NotConnected."""
        session = None
        try:
            session = await self._open_session()
            await session.execute(_DEPOSE, self._holder)
        except DRIVER_ERRORS as error:
            raise NotConnected(self._note(error), is_transient=True) from None
        finally:
            self._close_unless_held(session)

    async def dial(self, **session: Any) -> asyncpg.Connection:
        """A read-only connection while waiting, else one of this term. Raises NotConnected."""
        is_waiting = self.is_waiting
        term = self._stored_term
        if is_waiting:
            connection = await dial(self.target, self._settings, **session)
        else:
            connection = await super().dial(**session)
        try:
            if is_waiting:
                await connection.execute("SET default_transaction_read_only = on")
                return connection
            await connection.execute(_JOIN_TERM, FENCE_CLASS, term)
            if (await _read(connection))[:2] == (term, self._holder):
                return connection
            raise NotConnected("another process has taken over", is_transient=True)
        except BaseException:
            connection.terminate()
            raise

    async def hand_over(self, *, restarts: bool) -> None:
        """Release the lock: to a standby at once, or if this process `restarts`, to itself."""
        session = self._session
        self._is_confirmed = False
        if self._heart is not None:
            self._heart.cancel()
            await asyncio.wait([self._heart])
        if session is not None:
            with suppress(*DRIVER_ERRORS):  # then the lease runs out
                seconds = RESTART_S if restarts else 0.0
                await session.execute(
                    _RENEW, self._stored_term, self._holder, seconds, timeout=RELEASE_S
                )
        await self.release()

    async def _wait(self, *, is_patient: bool) -> str | None:
        while True:
            session = None
            try:
                session = await self._open_session()
                user = await self._watch(session, is_patient)
            except (NotConnected, *DRIVER_ERRORS) as error:
                reason = self._note(error)
            else:
                await self.confirm()
                return user
            finally:
                self._close_unless_held(session)
            if not is_patient:
                raise NotConnected(reason, is_transient=True)
            if session is not None:  # the pool's connections may lead to the former primary
                self.term += 1
                self.on_loss()
            await asyncio.sleep(WATCH_S)

    async def _watch(self, session: asyncpg.Connection, is_patient: bool) -> str | None:
        """The wait begins anew on each session, so a living holder survives a new primary."""
        seen = await _read(session)
        since = elapsed()
        while True:
            overdue_s = elapsed() - since - self._wait_s(seen)
            if overdue_s >= 0 and await self._claim(session, seen):
                return None
            if overdue_s > HEAD_START_S and not is_patient:  # a command, or a node without the key
                return await holder_name(session)
            await asyncio.sleep(WATCH_S if overdue_s < -WATCH_S else POLL_S)
            lease = await _read(session, ANSWER_S)
            if lease != seen:
                if lease.seconds and not is_patient:
                    return lease.name
                seen = lease
                since = elapsed()

    def _wait_s(self, lease: Lease) -> float:
        if lease.holder == self._holder or not lease.seconds:
            return 0.0
        return lease.seconds + MARGIN_S + (0 if lease.heir in ("", self._holder) else HEAD_START_S)

    async def _claim(self, session: asyncpg.Connection, lease: Lease) -> bool:
        """Begin the next term, unless the lock is taken or the lease is no longer `lease`."""
        if await _read(session) != lease:
            return False
        await _end_sessions(session, lease.term)
        if not await try_lock(session, 0):
            return False
        asked = elapsed()
        term = lease.term + 1
        values = lease.term, lease.renewals, self._holder, process_name(), self._lease_s
        await session.execute(_JOIN_TERM, FENCE_CLASS, term)
        if await session.execute(_CLAIM, *values) != _ONE_ROW:
            await session.execute("SELECT pg_advisory_unlock_all()")
            return False
        while await _end_sessions(session, lease.term):  # noqa: ASYNC110 - the server has no event
            await asyncio.sleep(POLL_S / 10)
        await self._adopt(session, asked + self._lease_s)
        self._stored_term = term
        self.is_waiting = False
        return True

    async def _beat(self, session: asyncpg.Connection) -> None:
        with suppress(*DRIVER_ERRORS):  # `take_again` reports the cause
            while True:
                asked = elapsed()
                if not await self._renew(session):
                    break
                self._until = asked + self._lease_s
                await asyncio.sleep(min(RENEW_S, self._lease_s / 4))
        self._session_ended(session)

    async def _renew(self, session: asyncpg.Connection) -> bool:
        """Commit a renewal. A slow one is awaited, unless another server has become the primary."""
        search = asyncio.create_task(self._look_for_new_primary())
        try:
            values = self._stored_term, self._holder, self._lease_s
            status = await session.execute(_RENEW, *values, timeout=EXPIRY_S + self._lease_s)
        finally:
            search.cancel()
        return bool(status == _ONE_ROW)

    async def _look_for_new_primary(self) -> None:
        while True:
            await asyncio.sleep(MARGIN_S)
            with suppress(NotConnected):  # `dial` drops the lock if it finds one
                (await self._dial_holder(self._quick, statement_cache_size=0)).terminate()

    async def _open_session(self) -> asyncpg.Connection:
        session = await dial(self.target, self._quick, command_timeout=STATEMENT_S)
        try:
            await name_session(session, EXPIRY_S + int(self._lease_s))
        except BaseException:
            session.terminate()
            raise
        return session

    def _close_unless_held(self, session: asyncpg.Connection | None) -> None:
        if session is not None and session is not self._session:
            session.terminate()

    def _note(self, error: BaseException) -> str:
        if isinstance(error, NotConnected):
            self.reason = error.reason
        else:
            self.reason = f"{place_of(self.target)} cannot be locked: {translate(error)}"
        return self.reason


async def _read(session: asyncpg.Connection, timeout_s: float = STATEMENT_S) -> Lease:
    while (row := await session.fetchrow(_READ, timeout=timeout_s)) is None:
        await session.execute(_CREATE)
    return Lease(*row)


async def _end_sessions(session: asyncpg.Connection, term: int) -> int:
    """Tell the sessions of all terms up to this one to end; returns how many there still were."""
    try:
        return int(await session.fetchval(_END_SESSIONS, FENCE_CLASS, term))
    except asyncpg.InsufficientPrivilegeError:
        raise StartRefused(
            "the database sessions of the former active node cannot be ended: use the same "
            "database role for all processes, or grant pg_signal_backend to this one"
        ) from None
