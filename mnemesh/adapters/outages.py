"""Lets an agent's run go on while its node is down, for adapters that only add to a prompt.

A node that is slow is waited for, as long as it answers probes on a connection of their own. One
that is stopped, paused, cut off or without its database costs one call up to four seconds. Later
calls in the process are then skipped, until a probe finds the node ready again. Writes wait in the
spool meanwhile.
"""

from __future__ import annotations

import asyncio
import math
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import closing, contextmanager
from functools import partial
from typing import Final, TypeVar

from mnemesh.adapters.common import destination_of, in_thread, warn
from mnemesh.adapters.spool import BARRED, Spool
from mnemesh.adapters.writes import Owner, Write
from mnemesh.client import BlockingClient, Client, ClientError, NodeUnavailable, SpoolFull
from mnemesh.client.attempts import RETRY_LIMIT_S
from mnemesh.client.blocking_socket import dial
from mnemesh.client.conversations import setting
from mnemesh.client.destination import Destination
from mnemesh.client.faults import is_permanent
from mnemesh.client.repeatable import TRANSIENT
from mnemesh.spool import REJECTED

T = TypeVar("T")

OUTAGE_CODES: Final = (*TRANSIENT, "deadline", "embedding_unavailable")
RETRY_S: Final = 2.5
"""Seconds for which a read is sent again, so that it outlasts a short interruption."""
WRITE_RETRY_S: Final = 0.25
"""The same for a write, which is safe from the end of its host only once it is in the spool."""
CATCH_UP_S: Final = 0.5
"""Seconds that a call waits for the earlier writes of its owner, which it should see."""
CHECK_S: Final = 0.5
"""Seconds between the probes for a slow call, and that a call waits for one during an outage."""
MIN_WAIT_S: Final = 0.1
"""Seconds that a call waits even for an old probe, which a node may just be answering."""
MAX_SILENT_CHECKS: Final = 6
"""Checks in a row without a sign of life, after which a call is given up."""


class OutageGuard:
    """Makes the calls of one adapter, each for an owner. If it is `strict`, it raises every error.

    Otherwise a read gives None while the node is down or bars the client, and a write that the node
    may still accept waits in the spool. `loss` and `subject` name them in a warning.
    """

    def __init__(self, client: Client | BlockingClient, *, strict: bool) -> None:
        self._destination = destination_of(client)
        self._strict = strict
        self._spool = Spool(self._destination)

    def call(self, owner: Owner, work: Callable[[], T], loss: str) -> T | None:
        """The result of reads of a blocking client."""
        try:
            return self.required(owner, work)
        except ClientError as error:
            self._report(error, loss)
            return None

    async def acall(self, owner: Owner, work: Callable[[], Awaitable[T]], loss: str) -> T | None:
        """The result of reads of an awaitable client."""
        try:
            await self._aprepare(owner)
            return await self._await(work, RETRY_S)
        except ClientError as error:
            self._report(error, loss)
            return None

    def required(self, owner: Owner, work: Callable[[], T]) -> T:
        """Like `call`, but raises every error, for a caller that reports them."""
        self._prepare(owner)
        return self._run(work, RETRY_S)

    def store(self, write: Write, send: Callable[[], T], subject: str) -> T | None:
        """The result of `send`, which makes the write, or None if that waits. Raises SpoolFull."""
        try:
            self._check_order(self._prepare(write))
            return self._run(send, RETRY_S if self._strict else WRITE_RETRY_S)
        except ClientError as error:
            self._keep(write, error, subject)
            return None

    def store_note(self, write: Write, send: Callable[[], T]) -> T | None:
        """Like `store`, for a model's note. It waits only in an outage; the model gets refusals."""
        try:
            return self.required(write, send)
        except ClientError as error:
            if not _keeps_out(error):
                raise
            self._keep(write, error, "a note")
            return None

    async def astore(self, write: Write, client: Client, subject: str) -> None:
        """Make a write with an awaitable client for its owner. Raises SpoolFull."""
        try:
            self._check_order(await self._aprepare(write))
            await self._await(write.call_on(client), RETRY_S if self._strict else WRITE_RETRY_S)
        except ClientError as error:
            await asyncio.wrap_future(in_thread(partial(self._keep, write, error, subject)))
        except asyncio.CancelledError:  # the host may be stopping, so this cannot wait for a thread
            if not self._strict:
                self._spool.add(write)
            raise

    def _prepare(self, owner: Owner) -> bool:
        """Raise NodeUnavailable during an outage, and send the owner's waiting writes.

        Returns whether some still wait.
        """
        node = _state_of(self._destination)
        if node.outage is not None:
            probe, wait_s = node.probe(self._destination)
            wait([probe], wait_s)
        if outage := node.outage:
            raise NodeUnavailable(outage)
        if not self._spool.has_writes_of(owner):
            return False
        wait([in_thread(partial(self._spool.send, owner))], CATCH_UP_S)
        return self._spool.has_writes_of(owner)

    async def _aprepare(self, owner: Owner) -> bool:
        if _state_of(self._destination).outage is None and self._spool.is_empty():
            return False
        return await asyncio.wrap_future(in_thread(partial(self._prepare, owner)))

    def _check_order(self, has_waiting_writes: bool) -> None:
        if has_waiting_writes and not self._strict:
            raise ClientError("earlier writes are still waiting")

    def _run(self, work: Callable[[], T], retry_s: float) -> T:
        node = _state_of(self._destination)
        checks = node.checks(self._destination)
        with setting(RETRY_LIMIT_S, retry_s):
            running = in_thread(work)
        with node.noting_outage():
            while wait([running], CHECK_S).not_done:
                next(checks)
            return running.result()

    async def _await(self, work: Callable[[], Awaitable[T]], retry_s: float) -> T:
        node = _state_of(self._destination)
        checks = node.checks(self._destination)
        with setting(RETRY_LIMIT_S, retry_s):
            running = asyncio.ensure_future(work())
        try:
            with node.noting_outage():
                while (await asyncio.wait([running], timeout=CHECK_S))[1]:
                    next(checks)
                return running.result()
        finally:
            running.cancel()

    def _report(self, error: ClientError, loss: str) -> None:
        if self._strict or not _keeps_out(error):
            raise error
        warn(f"{loss}, because the node is unavailable ({error})")

    def _keep(self, write: Write, error: ClientError, subject: str) -> None:
        # A program can be told that its token lacks a right. A host's plugin has nobody to tell.
        is_mistake = error.code == "forbidden" and write.project is None
        if self._strict or is_mistake or error.code in REJECTED:
            raise error
        try:
            self._spool.add(write)
        except SpoolFull as full:
            raise SpoolFull(f"{subject} was not stored ({error}), and {full}") from error
        warn(f"{subject} waits in the spool ({error})")


class _NodeState:
    """What one process knows about a node, whichever client or adapter has found it out."""

    def __init__(self) -> None:
        self.outage: str | None = None
        """The cause, from a failed call until a probe succeeds."""
        self._answers = 0  # probes that have found the node alive
        self._starting = threading.Lock()
        self._probe: Future[None] | None = None
        self._probe_began = -math.inf

    def probe(self, destination: Destination) -> tuple[Future[None], float]:
        """The probe that is running, or else a new one, and the seconds to wait for it."""
        with self._starting:
            if self._probe is None or self._probe.done():
                self._probe_began = time.monotonic()
                self._probe = in_thread(lambda: self._ask(destination))
            return self._probe, max(MIN_WAIT_S, self._probe_began + CHECK_S - time.monotonic())

    @contextmanager
    def noting_outage(self) -> Iterator[None]:
        """Encloses a call, whose failure may begin an outage."""
        try:
            yield
        except ClientError as error:
            if _is_outage(error):
                self.outage = str(error)
            raise

    def checks(self, destination: Destination) -> Iterator[None]:
        """A step for each time that a call has waited CHECK_S. Raises NodeUnavailable in the end.

        It counts steps and not seconds, since a blocked event loop says nothing about the node.
        """
        silent_checks = 0
        while silent_checks < MAX_SILENT_CHECKS:
            answers = self._answers
            self.probe(destination)
            yield
            silent_checks = silent_checks + 1 if self._answers == answers else 0
        addresses = ", ".join(map(str, destination.addresses))
        raise NodeUnavailable(f"no answer from {addresses}")

    def _ask(self, destination: Destination) -> None:
        try:
            with closing(dial(destination)) as opened:
                opened.check_ready()
        except ClientError as error:
            if _is_outage(error):  # after any other refusal, a call can get its own
                return
        self._answers += 1
        self.outage = None


_STATES: Final[dict[tuple[object, ...], _NodeState]] = {}


def _state_of(destination: Destination) -> _NodeState:
    key = (os.getpid(), *map(str, destination.addresses))  # a forked process has no probes running
    return _STATES.get(key) or _STATES.setdefault(key, _NodeState())


def _keeps_out(error: ClientError) -> bool:
    """Whether every other call of the client would fail too."""
    return _is_outage(error) or error.code in BARRED


def _is_outage(error: ClientError) -> bool:
    """Whether the node is out of reach for now, as opposed to a refusal or a wrong setup."""
    is_unavailable = isinstance(error, NodeUnavailable) or error.code in OUTAGE_CODES
    return is_unavailable and not is_permanent(error)
