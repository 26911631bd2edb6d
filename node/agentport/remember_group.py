"""Remember requests that arrive together on a connection and are stored in one commit.

Each request has its own reply and can be cancelled until the commit begins. A task, a deadline and
a socket write per request would cost more than storing the memory.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias

import msgspec
import trio

from mnemesh.client.wire import messages
from node.agentport.failures import failed
from node.agentport.invoke import read_input
from node.api.operation import Call
from node.api.results import encode
from node.api.route import JSON
from node.memory.operations.results import stored_memory
from node.memory.operations.writes import RememberInput, remember, remember_group
from node.memory.writing.writer import RememberResult
from storage.errors import MnemeshError

GroupReply: TypeAlias = messages.Result | messages.Failed


class _OneMemory(msgspec.Struct):
    """An input of `remember` without the fields that need a commit of their own."""

    chunks: None = None
    messages: None = None
    facts: None = None
    hints: None = None
    captured_at: None = None
    unless_erased_since: None = None


_one_memory: Final = msgspec.json.Decoder(_OneMemory)


def can_share_commit(request: messages.Invoke) -> bool:
    """Whether a request stores one memory, and nothing else."""
    if request.operation != remember.name or request.run_began_ms is not None:
        return False
    try:
        _one_memory.decode(request.input)
    except (msgspec.DecodeError, ValueError, RecursionError):  # it runs, or is refused, alone
        return False
    return True


class RememberGroup:
    """Remember requests of one agent, with the same time and mark.

    `scope` is for the task that runs `store`.
    """

    def __init__(self, call: Call) -> None:
        self.requests: list[messages.Invoke] = []
        self._bytes = 0
        self.scope = trio.CancelScope()
        self._call = call
        self._started = False
        self._cancelled: set[int] = set()

    def add(self, request: messages.Invoke) -> GroupedRemember:
        """Add a request; call it before `store`."""
        self.requests.append(request)
        self._bytes += len(request.input)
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
        return self._not_cancelled([failed(request.id, error) for request in self.requests])

    async def store(self) -> list[GroupReply]:
        """Store the requests; returns the replies to those that are not cancelled.

        An invalid request gets an error as its reply. Raises errors of the whole group.
        """
        self._started = True
        self._call.admit(len(self.requests), self._bytes)  # checks access and rate limit
        services = self._call.services
        replies: list[GroupReply] = []
        inputs: list[RememberInput] = []
        valid: list[messages.Invoke] = []
        for request in self.requests:
            try:
                inputs.append(self._input(request))
                valid.append(request)
            except MnemeshError as error:
                replies.append(failed(request.id, error))
        results = await remember_group(
            self._call, inputs, lambda index: valid[index].id in self._cancelled
        )
        for request, result in zip(valid, results, strict=True):
            if isinstance(result, RememberResult):
                body = encode(stored_memory(services, result))
                replies.append(messages.Result(request.id, JSON, body))
            elif result is not None:
                replies.append(failed(request.id, result))
        return self._not_cancelled(replies)

    def _input(self, request: messages.Invoke) -> RememberInput:
        """The input with the request's user, so that different users can share a commit."""
        given: RememberInput = read_input(remember, request.input)
        call = self._call.for_user(request.users.user_id if request.users else None)
        given.user_id = call.for_input(given).user_id
        return given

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
