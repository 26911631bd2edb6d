"""Lets an agent's run go on while its node is down, for adapters that only add to a prompt.

A node that is slow is waited for, as long as it answers probes on a connection of their own. One
that is stopped, paused, cut off or without its database costs one call up to four seconds. Later
calls in the process are then skipped, until a probe finds the node ready again.
"""

from __future__ import annotations

import asyncio
import math
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import closing, suppress
from typing import Final, TypeVar

from mnemesh.adapters.common import destination_of, in_thread, warn
from mnemesh.client import BlockingClient, Client, ClientError, NodeUnavailable
from mnemesh.client.attempts import RETRY_LIMIT_S
from mnemesh.client.blocking_socket import dial
from mnemesh.client.connection import Destination
from mnemesh.client.conversations import setting
from mnemesh.client.dialing import is_permanent
from mnemesh.client.repeatable import TRANSIENT

T = TypeVar("T")

OUTAGE_CODES: Final = (*TRANSIENT, "deadline", "embedding_unavailable")
RETRY_S: Final = 2.5
"""Seconds for which a call is sent again, so that a short interruption loses nothing."""
CHECK_S: Final = 0.5
"""Seconds between the probes for a slow call, and that a call waits for one during an outage."""
MIN_WAIT_S: Final = 0.1
"""Seconds that a call waits even for an old probe, which a node may just be answering."""
MAX_SILENT_CHECKS: Final = 6
"""Checks in a row without a sign of life, after which a call is given up."""


class OutageGuard:
    """Makes the calls of one adapter. During an outage a call gives None, or raises if `strict`.

    `loss` says in a warning what the run has to do without. Any other error is raised.
    """

    def __init__(self, client: Client | BlockingClient, *, strict: bool) -> None:
        self._destination = destination_of(client)
        self._strict = strict

    def call(self, work: Callable[[], T], loss: str) -> T | None:
        """The result of calls of a blocking client."""
        try:
            return self.required(work)
        except ClientError as error:
            if not _is_outage(error):
                raise
            self._report(error, loss)
            return None

    def required(self, work: Callable[[], T]) -> T:
        """Like `call`, but raises during an outage, for a caller that reports every error."""
        node = _state_of(self._destination)
        if node.outage is not None:
            probe, wait_s = node.probe(self._destination)
            wait([probe], wait_s)
        if outage := node.outage:
            raise NodeUnavailable(outage)
        checks = node.checks(self._destination)
        with setting(RETRY_LIMIT_S, RETRY_S):
            running = in_thread(work)
        try:
            while wait([running], CHECK_S).not_done:
                next(checks)
            return running.result()
        except ClientError as error:
            if _is_outage(error):
                node.outage = str(error)
            raise

    async def acall(self, work: Callable[[], Awaitable[T]], loss: str) -> T | None:
        """The result of calls of an awaitable client."""
        node = _state_of(self._destination)
        if node.outage is not None:
            probe, wait_s = node.probe(self._destination)
            with suppress(TimeoutError):  # the probe goes on in its thread
                await asyncio.wait_for(asyncio.wrap_future(probe), wait_s)
        if outage := node.outage:
            self._report(NodeUnavailable(outage), loss)
            return None
        checks = node.checks(self._destination)
        with setting(RETRY_LIMIT_S, RETRY_S):
            running = asyncio.ensure_future(work())
        try:
            while (await asyncio.wait([running], timeout=CHECK_S))[1]:
                next(checks)
            return running.result()
        except ClientError as error:
            if not _is_outage(error):
                raise
            node.outage = str(error)
            self._report(error, loss)
            return None
        finally:
            running.cancel()

    def _report(self, error: ClientError, loss: str) -> None:
        if self._strict:
            raise error
        warn(f"{loss}, because the node is unavailable ({error})")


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


def _is_outage(error: ClientError) -> bool:
    """Whether the node is out of reach for now, as opposed to a refusal or a wrong setup."""
    is_unavailable = isinstance(error, NodeUnavailable) or error.code in OUTAGE_CODES
    return is_unavailable and not is_permanent(error)
