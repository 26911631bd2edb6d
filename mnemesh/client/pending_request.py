"""A request that awaits its reply; there is a subclass for trio, and one for asyncio.

Each wakes the waiting task directly: an event would cost a fifth of the client's time for a recall
that searches by vector alone.
"""

from __future__ import annotations

from abc import ABC, abstractmethod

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
