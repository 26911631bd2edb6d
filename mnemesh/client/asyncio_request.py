"""How a task of asyncio waits for a reply."""

from __future__ import annotations

import asyncio

from mnemesh.client.attempts import Attempts
from mnemesh.client.pending_request import PendingRequest
from mnemesh.client.requests import Request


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
