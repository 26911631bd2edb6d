"""A call of an operation, and the frames of its attempts. No IO."""

from __future__ import annotations

from typing import Final, NamedTuple

from mnemesh.client.attempts import Attempts
from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import encode
from mnemesh.client.wire.messages import Users

MAX_INPUT: Final = messages.MAX_FRAME - 4_096
"""Maximum bytes of an input, which leaves room for the other fields of its message."""


class Actor(NamedTuple):
    """For whom a client acts; None leaves the agent or the users to the connection."""

    agent: bytes | None = None
    users: Users | None = None


class Request(NamedTuple):
    """An operation with its input as JSON."""

    operation: str
    input: bytes = b"{}"
    actor: Actor = Actor()
    is_repeatable: bool = True
    run_began_ms: int | None = None

    def frame(self, number: int, attempts: Attempts, node_time: int) -> bytes:
        """The frame of the next attempt."""
        seen = attempts.time_to_send(node_time)
        return encode(
            messages.Invoke(
                number, self.operation, self.input, *self.actor, seen, self.run_began_ms
            )
        )


def checked_input(text: bytes) -> bytes:
    """An input that fits a frame. Raises InvalidArgument."""
    if len(text) > MAX_INPUT:
        raise InvalidArgument(
            f"the request cannot be sent: its {len(text)} bytes exceed the limit of {MAX_INPUT}"
        )
    return text
