"""An open link to a peer: typed messages in both directions, every wait with a deadline.

Made by `gossip/drivers/links/handshake.py` after both hellos were accepted. An incomplete frame, an
invalid message or a Bye closes the link. Only Hello, Accepted and Bye are interpreted here.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass

import trio

from gossip.wire.codec import WireError, decode, encode
from gossip.wire.field_limits import MAX_FRAME
from gossip.wire.frames import FrameReader, StreamEnded, write_frame, write_frames
from gossip.wire.hello import shared_projects
from gossip.wire.messages import Accepted, Bye, Hello, Message
from storage.errors import MnemeshError
from storage.model import NodeId, ProjectId


class LinkError(MnemeshError):
    """The link to a peer failed."""

    code = "link"
    retryable = True

    def __init__(self, reason: str) -> None:
        super().__init__(f"{(type(self).__doc__ or '').splitlines()[0]} ({reason})")
        self.reason = reason


class LinkClosed(LinkError):
    """The link is closed."""

    code = "link_closed"


class LinkBusy(LinkError):
    """Too many messages wait for this peer; the link stays open."""

    code = "link_busy"


class UnexpectedMessage(WireError):
    """The message is not valid in this state of the link."""

    code = "out_of_turn"


@dataclass(frozen=True, slots=True)
class ChannelLimits:
    """Timeouts in seconds, and limits on connections and waiting senders."""

    connect_s: float = 5.0  # until TCP is connected
    handshake_s: float = 5.0  # for TLS and both hellos
    frame_s: float = 10.0  # from the first to the last byte of a frame
    idle_s: float = 90.0  # without a frame until the link is closed
    send_s: float = 15.0  # for one message, including the wait for other senders
    bye_s: float = 1.0  # for the Bye before a close
    half_open: int = 32  # connections without an accepted hello, in total
    half_open_per_source: int = 16  # the same from one address
    per_peer: int = 4  # links to one node
    waiting_senders: int = 64  # tasks that may wait to send
    circuits: int = 128  # relayed links that one direct link carries


def error_codes(group: BaseExceptionGroup[MnemeshError]) -> Iterator[str]:
    """The codes of all errors in a group, nested groups included."""
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from error_codes(error)
        else:
            yield error.code


class PeerChannel:
    """An accepted link. One task may receive at a time; any number may send.

    The peer's acks carry `own_nonce`, this node's acks carry `peer_nonce`. `received_at` is the
    trio time of the last frame. `closed_for` is the reason if this node initiated the close.
    `relay` is the member through which the link runs, None for a direct link.
    """

    def __init__(
        self,
        stream: trio.abc.Stream,
        reader: FrameReader,
        *,
        peer_id: NodeId,
        hello: Hello,
        own: Hello,
        outbound: bool,
        address: str,
        relay: NodeId | None,
        allowed: Callable[[], Collection[ProjectId]],
        limits: ChannelLimits,
        close_socket: Callable[[], None],
        ended: Callable[[PeerChannel], None],
        may_serve: Callable[[], bool] = lambda: True,
    ) -> None:
        self.peer_id = peer_id
        self.hello = hello
        self.own = own
        self.outbound = outbound
        self.address = address
        self.relay = relay
        self.opened_at = self.received_at = trio.current_time()
        self._stream = stream
        self._reader = reader
        reader.read_ahead()
        self._allowed = allowed
        self._limits = limits
        self._close_socket = close_socket
        self._ended = ended
        self._may_serve = may_serve
        self._writing = trio.Lock()
        self._end_reason: str | None = None
        self.closed_for: str | None = None

    def __repr__(self) -> str:
        return f"<PeerChannel {self.place} {self._end_reason or 'open'}>"

    @property
    def place(self) -> str:
        """`to HOST:PORT` if this node dialled the peer, `from HOST:PORT`, or `via NODE`."""
        if self.relay is not None:
            return f"via {self.relay.hex()[:8]}"
        return f"{'to' if self.outbound else 'from'} {self.address}"

    @property
    def own_nonce(self) -> bytes:
        return self.own.nonce

    @property
    def peer_nonce(self) -> bytes:
        return self.hello.nonce

    @property
    def closed(self) -> bool:
        return self._end_reason is not None

    @property
    def end_reason(self) -> str | None:
        """Why either side closed the link; None while it is open."""
        return self._end_reason and (self.closed_for or self._end_reason)

    @property
    def shared_projects(self) -> frozenset[ProjectId]:
        """Projects in both hellos whose access list names the peer now."""
        return shared_projects(self.hello, self.own, self._allowed())

    async def send(self, message: Message) -> None:
        """Send one message; returns when the kernel has its last byte.

        Raises Unsendable before anything is sent, LinkBusy when more than 64 senders wait or 15 s
        pass, and LinkClosed. A send that is cancelled within its frame closes the link.
        """
        await self.send_all([message])

    async def send_all(self, messages: Sequence[Message]) -> None:
        """As `send`, in few writes. Other senders wait no longer than for one large frame."""
        frames: list[bytes] = []
        size = 0
        for message in messages:
            frame = encode(message)
            if size + len(frame) > MAX_FRAME:
                await self._send_frames(frames)
                frames = []
                size = 0
            frames.append(frame)
            size += len(frame)
        if frames:
            await self._send_frames(frames)

    async def _send_frames(self, frames: Sequence[bytes]) -> None:
        self._check_open()
        if self._writing.statistics().tasks_waiting >= self._limits.waiting_senders:
            raise LinkBusy("senders")
        with trio.move_on_after(self._limits.send_s) as scope:
            async with self._writing:
                self._check_open()
                await self._write(frames)
        if scope.cancelled_caught:
            self._check_open()
            raise LinkBusy("turn")

    async def receive(self) -> Message:
        """The next message, never a Hello, Accepted or Bye. Cancelling loses nothing.

        Raises LinkClosed with the reason of either side, or `ended`. Raises WireError, after a Bye,
        for an invalid message and a missed deadline.
        """
        self._check_open()
        try:
            frame = await self._reader.read(
                frame_s=self._limits.frame_s, idle_s=self._limits.idle_s
            )
            message = decode(frame)
            if isinstance(message, Hello | Accepted):
                raise UnexpectedMessage()
        except StreamEnded:
            self._end("ended")
            raise LinkClosed(self._end_reason or "ended") from None
        except WireError as error:
            await self.aclose(error.code)
            raise
        self.received_at = trio.current_time()
        if isinstance(message, Bye):
            self._end(message.reason)
            raise LinkClosed(message.reason)
        return message

    async def aclose(self, reason: str = "closing") -> None:
        """Send Bye within 1 s, also when cancelled, and close. Idempotent."""
        if not self.closed:
            self.closed_for = self.closed_for or reason
            with trio.move_on_after(self._limits.bye_s, shield=True):
                async with self._writing:
                    await self._send_bye(reason)
        self._end(reason)

    def abort(self, reason: str) -> None:
        """Close at once without a Bye; waiting tasks get LinkClosed(reason)."""
        self._end(reason)

    async def _send_bye(self, reason: str) -> None:
        if not self.closed:
            try:
                await write_frame(self._stream, encode(Bye(reason)), self._limits.bye_s)
            except WireError:
                self._end(reason)

    async def _write(self, frames: Sequence[bytes]) -> None:
        whole = False
        try:
            await write_frames(self._stream, frames, self._limits.send_s)
            whole = True
        except WireError as error:
            self._end(error.code)
            raise LinkClosed(self._end_reason or error.code) from None
        finally:
            if not whole:
                self._end("send_cut")

    def _end(self, reason: str) -> None:
        if self._end_reason is None:
            self._end_reason = reason
            self._close_socket()
            self._ended(self)

    def _check_open(self) -> None:
        if not self._may_serve():
            self._end("closing")
        if self._end_reason is not None:
            raise LinkClosed(self._end_reason)
