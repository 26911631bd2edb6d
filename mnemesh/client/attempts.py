"""Gives all attempts of a write the same time, so that a late one cannot undo a removal."""

from __future__ import annotations

from typing import Final

from mnemesh.client.repeatable import MAX_RESTARTS
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import HEADER, encode
from mnemesh.generated.repeatable import READS

ENVELOPE_BYTES: Final = 16
"""The most that `Timed` adds to a frame."""
_WRITES: Final = (
    messages.Remember,
    messages.RememberBatch,
    messages.RememberMessages,
    messages.PutItems,
)


def may_store(request: messages.NumberedRequest) -> bool:
    """Whether a request may store a text."""
    if isinstance(request, messages.Invoke):
        return request.operation not in READS
    return isinstance(request, _WRITES)


class Attempts:
    """The attempts of one call."""

    _seen: int | None = None
    _sent = 0  # copies of the request that may have been stored
    _restarts = 0

    def frame(self, request: bytes, node_time: int | None) -> bytes:
        """The frame of the next attempt. `node_time` is None for a node of an earlier release."""
        if not self._sent:
            self._seen = node_time
        self._sent += 1
        if node_time is None:
            return request
        return encode(messages.Timed(self._seen or 0, request[HEADER:]))

    def begin_anew(self) -> bool:
        """After a `Late` reply: whether the call may be made again, with the node's new time.

        That is safe only if the refused attempt was the sole one. Otherwise an earlier attempt may
        have stored exactly what was removed since.
        """
        if self._sent != 1 or self._restarts == MAX_RESTARTS:
            return False
        self._sent = 0
        self._restarts += 1
        return True
