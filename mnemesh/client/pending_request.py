"""Requests that await a reply, for trio and for asyncio.

They wake the waiting task directly: an event would cost a fifth of the client's time for a recall
that searches by vector alone.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod

import trio

from mnemesh.client.attempts import Attempts
from mnemesh.client.exceptions import ClientError
from mnemesh.client.requests import Request
from mnemesh.client.wire import messages


class PendingRequest(ABC):
    """A request that awaits its reply, and the one task waiting for it."""

    __slots__ = ("_number", "_request", "attempts", "error", "is_settled", "parts", "reply")

    def __init__(self, number: int, request: Request, attempts: Attempts) -> None:
        self._number = number
        self._request = request
        self.attempts = attempts
        self.is_settled = False
        self.parts: list[bytes] = []  # of a `Result`
        self.reply: messages.Reply | None = None
        self.error: ClientError | None = None

    def next_frame(self, node_time: int) -> bytes:
        """The frame to send now."""
        return self._request.frame(self._number, self.attempts, node_time)

    def settle(self, reply: messages.Reply | None, error: ClientError | None = None) -> None:
        """Set the reply or the error, and wake the task."""
        self.reply = reply
        self.error = error
        self.is_settled = True
        self._wake()

    @abstractmethod
    async def wait(self) -> None:
        """Wait for `settle`."""

    @abstractmethod
    def _wake(self) -> None: ...


class TrioRequest(PendingRequest):
    """A pending request of a trio task."""

    __slots__ = ("_task",)

    def __init__(self, number: int, request: Request, attempts: Attempts) -> None:
        super().__init__(number, request, attempts)
        self._task: trio.lowlevel.Task | None = None

    async def wait(self) -> None:
        if self.is_settled:
            await trio.lowlevel.checkpoint()
            return
        self._task = trio.lowlevel.current_task()
        await trio.lowlevel.wait_task_rescheduled(self._abort)

    def _wake(self) -> None:
        task = self._task
        self._task = None
        if task is not None:
            trio.lowlevel.reschedule(task)

    def _abort(self, _raise_cancel: object) -> trio.lowlevel.Abort:
        self._task = None
        return trio.lowlevel.Abort.SUCCEEDED


class AsyncioRequest(PendingRequest):
    """A pending request of an asyncio task."""

    __slots__ = ("_settled",)

    def __init__(self, number: int, request: Request, attempts: Attempts) -> None:
        super().__init__(number, request, attempts)
        self._settled: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def wait(self) -> None:
        await self._settled

    def _wake(self) -> None:
        if not self._settled.done():  # already done if the waiter was cancelled
            self._settled.set_result(None)


def pending_request(number: int, request: Request, attempts: Attempts) -> PendingRequest:
    """Create a pending request for the running async library, trio or asyncio."""
    kind = TrioRequest if trio.lowlevel.in_trio_run() else AsyncioRequest
    return kind(number, request, attempts)
