"""Reassembles a member's chunked reply to a request of a local officer. No IO.

    call = OfficerCall(now)
    step = call.handle(piece, now)

The driver passes in each chunk, calls `handle(Wake(), now)` at the time of the last `WakeAt`, and
is done at `Answered` or `Unanswered`.
"""

from __future__ import annotations

from typing import Final, NamedTuple, TypeAlias

from gossip.cores.ask import Wake, WakeAt
from gossip.cores.moment import Moment
from gossip.wire.messages import OfficerStatus, OfficerTell

MAX_ANSWER: Final = 8 << 20
"""Maximum size of a whole answer, in bytes."""
SILENT_MS: Final = 60_000
"""Timeout for the next chunk; the first one follows a search of the whole store."""
MOST_MS: Final = 300_000
"""Timeout for the whole answer."""
NOT_ALLOWED: Final = (
    "it does not allow searches by this node's compliance officers; see erasure.officer_nodes"
)
REASONS: Final = {
    OfficerStatus.BUSY: "it is busy; try again",
    OfficerStatus.REFUSED: NOT_ALLOWED,
    OfficerStatus.INVALID: "it rejected one of the search conditions",
    OfficerStatus.ERROR: "it could not do this; see that node's log",
}


class LinkEnded(NamedTuple):
    """The link to the member ended."""


class Answered(NamedTuple):
    """The whole answer."""

    data: bytes


class Unanswered(NamedTuple):
    """The request failed, with a human-readable reason."""

    why: str


CallEvent: TypeAlias = OfficerTell | LinkEnded | Wake
CallStep: TypeAlias = WakeAt | Answered | Unanswered


class OfficerCall:
    """The state of one request to one member."""

    def __init__(self, now: Moment) -> None:
        self._end_ms = now.mono_ms + MOST_MS
        self._pieces: list[bytes] = []
        self._size = 0
        self.step: CallStep = WakeAt(now.mono_ms + SILENT_MS)
        """The latest result of `handle`."""

    def handle(self, event: CallEvent, now: Moment) -> CallStep:
        """The next step; events after the final one are ignored."""
        if isinstance(self.step, WakeAt):
            self.step = self._next(event, now, self.step)
        return self.step

    def _next(self, event: CallEvent, now: Moment, waiting: WakeAt) -> CallStep:
        match event:
            case LinkEnded():
                return Unanswered("the connection was closed")
            case Wake():
                is_late = now.mono_ms >= waiting.mono_ms
                return Unanswered("it did not answer in time") if is_late else waiting
        if event.status is not OfficerStatus.OK:
            return Unanswered(REASONS[event.status])
        self._size += len(event.chunk)
        if self._size > MAX_ANSWER:
            return Unanswered("its response is too large")
        self._pieces.append(event.chunk)
        if event.last:
            return Answered(b"".join(self._pieces))
        return WakeAt(min(now.mono_ms + SILENT_MS, self._end_ms))
