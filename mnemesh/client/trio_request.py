"""How a task of trio waits for a reply."""

from __future__ import annotations

import trio

from mnemesh.client.attempts import Attempts
from mnemesh.client.pending_request import PendingRequest
from mnemesh.client.requests import Request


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
