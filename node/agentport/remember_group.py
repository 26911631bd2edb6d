"""Remember requests that arrive together on a connection and are stored in one commit.

Each request has its own reply and can be cancelled until the commit begins. A task, a deadline and
a socket write per request would cost more than storing the memory.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeAlias

import trio

from mnemesh.client.wire import messages
from node.agentport import views
from node.agentport.envelopes import WriteTerms
from node.agentport.message_table import memory_input
from node.api.operation import Call
from node.memory.operations.writes import RememberInput, remember_group
from node.memory.writing.writer import RememberResult
from storage.errors import MnemeshError

GroupReply: TypeAlias = messages.Remembered | messages.Failed


class RememberGroup:
    """Remember requests of one agent. `scope` is for the task that runs `store`."""

    def __init__(self, call: Call) -> None:
        self.requests: list[messages.Remember] = []
        self._bytes = 0
        self.scope = trio.CancelScope()
        self.agent = call.connection_agent
        self.terms = WriteTerms(call.seen, call.is_general)
        self._call = call
        self._started = False
        self._cancelled: set[int] = set()

    def add(self, request: messages.Remember, size: int) -> GroupedRemember:
        """Add a request of `size` bytes; call it before `store`."""
        self.requests.append(request)
        self._bytes += size
        return GroupedRemember(self, request.id)

    def cancel(self, request_id: int) -> None:
        """Cancel a request: it gets no reply, and is not stored unless its commit has started.

        Cancels `scope` when `store` runs and no request is left.
        """
        self._cancelled.add(request_id)
        if self._started and len(self._cancelled) == len(self.requests):
            self.scope.cancel()

    def failures(self, error: Exception) -> list[GroupReply]:
        """The error as the reply to each request that is not cancelled."""
        return self._not_cancelled([views.failed(request.id, error) for request in self.requests])

    async def store(self) -> list[GroupReply]:
        """Store the requests; returns the replies to those that are not cancelled.

        An invalid request gets an error as its reply. Raises errors of the whole group.
        """
        self._started = True
        self._call.admit(len(self.requests), self._bytes)  # checks access and rate limit
        services = self._call.services
        replies: list[GroupReply] = []
        inputs: list[RememberInput] = []
        valid: list[messages.Remember] = []
        for request in self.requests:
            try:
                inputs.append(memory_input(request.draft))
                valid.append(request)
            except MnemeshError as error:
                replies.append(views.failed(request.id, error))
        results = await remember_group(
            self._call, inputs, lambda index: valid[index].id in self._cancelled
        )
        for request, result in zip(valid, results, strict=True):
            if isinstance(result, RememberResult):
                replies.append(views.remembered(services, request, result))
            elif result is not None:
                replies.append(views.failed(request.id, result))
        return self._not_cancelled(replies)

    def _not_cancelled(self, replies: Sequence[GroupReply]) -> list[GroupReply]:
        return [reply for reply in replies if reply.id not in self._cancelled]


class GroupedRemember:
    """One request of a group, with the `cancel` of a `trio.CancelScope`."""

    def __init__(self, group: RememberGroup, request_id: int) -> None:
        self._group = group
        self._request_id = request_id

    def cancel(self) -> None:
        """Cancel the request."""
        self._group.cancel(self._request_id)
