"""Routes replies from the reader task of a peer link to the task that sent the request.

Queues hold 4 replies. A full queue blocks the reader, which applies backpressure to the peer.
Replies without a request are dropped.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

import trio

from gossip.cores.limits import QuestionRates
from gossip.cores.officer_call import OfficerCall
from gossip.cores.round_trip import RoundTrips
from gossip.wire.messages import Tell
from storage.local_node import Notifier
from storage.model import Hlc, NodeId, ProjectId

REPLY_S = 20.0
QUEUE_SIZE = 4


class PendingReplies[A]:
    """The replies to one kind of request over one link."""

    def __init__(self) -> None:
        self._send: trio.MemorySendChannel[A] | None = None
        self._receive: trio.MemoryReceiveChannel[A] | None = None

    @property
    def expected(self) -> bool:
        """Whether a request is open."""
        return self._send is not None

    @contextmanager
    def expecting(self) -> Iterator[None]:
        """Accept replies within this context; one task at a time."""
        self._send, self._receive = trio.open_memory_channel[A](QUEUE_SIZE)
        try:
            yield
        finally:
            self._receive.close()
            self._send = self._receive = None

    async def put(self, reply: A) -> bool:
        """Queue a reply, blocking while the queue is full; False when no request is open."""
        if self._send is None:
            return False
        try:
            await self._send.send(reply)
        except trio.BrokenResourceError:
            return False
        return True

    async def get(self) -> A:
        """The next reply. Raises trio.TooSlowError after 20 s."""
        assert self._receive is not None  # only inside `expecting`
        with trio.fail_after(REPLY_S):
            return await self._receive.receive()


@dataclass(slots=True)
class FetchTracker:
    """Tracks the diffs requested by one `Fetch` until each is settled: stored or refused."""

    _requested: set[bytes] = field(default_factory=set)
    _unsettled: set[bytes] = field(default_factory=set)
    _kept: int = 0
    _settled: trio.Event = field(default_factory=trio.Event)

    def start(self, ids: Sequence[bytes]) -> None:
        """Expect these diffs and no others."""
        self._requested, self._unsettled, self._kept = set(ids), set(), 0
        self._settled = trio.Event()

    def claim(self, diff_id: bytes) -> bool:
        """Record the arrival of a diff; False if it was not requested or is a duplicate."""
        if diff_id not in self._requested:
            return False
        self._requested.remove(diff_id)
        self._unsettled.add(diff_id)
        return True

    def settle(self, diff_id: bytes, kept: bool) -> None:
        """Record that a received diff was stored (`kept`) or refused."""
        if diff_id in self._unsettled:
            self._unsettled.remove(diff_id)
            self._kept += kept
            if not self._unsettled:
                self._settled.set()
                self._settled = trio.Event()

    async def wait(self, seconds: float) -> int:
        """Wait up to `seconds` until all received diffs are settled; returns the number stored."""
        with trio.move_on_after(seconds):
            while self._unsettled:
                await self._settled.wait()
        self._requested = set()
        return self._kept


@dataclass(frozen=True, slots=True)
class RunningCall:
    """A data protection officer's request that awaits the answer of a member."""

    member: NodeId
    call: OfficerCall
    changed: Notifier = field(default_factory=Notifier)


@dataclass(slots=True)
class RunningQuestion:
    """A distributed search query that awaits the answers of members."""

    project: ProjectId
    began: Hlc
    scope: trio.CancelScope
    awaited: set[NodeId] = field(default_factory=set)
    """Members that have not answered."""
    ended: trio.Event = field(default_factory=trio.Event)
    events: deque[tuple[NodeId, Tell | None]] = field(default_factory=deque)
    """Unprocessed (member, answer) pairs; the answer is None if the link closed."""
    arrived: trio.Event = field(default_factory=trio.Event)

    async def end(self) -> None:
        """Cancel the question, and wait until its answers are discarded."""
        self.scope.cancel()
        await self.ended.wait()

    def put(self, member: NodeId, answer: Tell | None) -> None:
        """Queue the first answer of a queried member; other answers are dropped."""
        if member in self.awaited:
            self.awaited.remove(member)
            self.events.append((member, answer))
            self.arrived.set()


@dataclass(slots=True)
class Calls:
    """This node's open questions and officers' calls, and the limits on those of its peers."""

    questions: dict[bytes, RunningQuestion] = field(default_factory=dict)  # by request id
    of_officers: dict[bytes, RunningCall] = field(default_factory=dict)  # by request id
    trips: RoundTrips = field(default_factory=RoundTrips)  # of questions
    rates: QuestionRates = field(default_factory=QuestionRates)

    def forget(self, peer: NodeId) -> None:
        """Drop what is known about a node that is no longer a member."""
        self.trips.forget(peer)
        self.rates.forget(peer)
