"""Circuits: byte streams that share one link with its own messages.

Flow control is by credit, as in SSH channels. A sender may be one window ahead of what the other
end has read, so the link's reader always has room for what arrives and never waits for a circuit.
One task writes for all circuits of a link, one chunk of each in turn; a circuit's user can
therefore be cancelled at any time without cutting a frame of the link.
"""

from __future__ import annotations

import math
from itertools import count
from typing import TypeAlias

import trio

from gossip.drivers.links.channel import PeerChannel, UnexpectedMessage
from gossip.wire.field_limits import CIRCUIT_WINDOW, MAX_CIRCUIT_CHUNK
from gossip.wire.messages import CircuitClose, CircuitCredit, CircuitData, CircuitOpen
from storage.local_node import Notifier
from storage.model import NodeId

CircuitMessage: TypeAlias = CircuitOpen | CircuitData | CircuitCredit | CircuitClose


class Circuit(trio.abc.Stream):
    """One end of a circuit. One task may send and one may receive at a time."""

    def __init__(self, link: Circuits, number: int) -> None:
        self.number = number
        self.end_reason: str | None = None
        self._link = link
        self._received = bytearray()
        self._read = 0  # bytes read for which no credit was returned yet
        self._credit = CIRCUIT_WINDOW
        self._readable = Notifier()
        self._writable = Notifier()

    @property
    def buffered(self) -> int:
        """Bytes that arrived and were not read yet."""
        return len(self._received)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        rest = memoryview(data)
        while rest:
            await self.wait_send_all_might_not_block()
            size = min(len(rest), self._credit, MAX_CIRCUIT_CHUNK)
            self._credit -= size
            await self._link.write(CircuitData(self.number, bytes(rest[:size]))).wait()
            rest = rest[size:]

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.checkpoint_if_cancelled()
        while self.end_reason is None and not self._credit:
            await self._writable.event.wait()
        if self.end_reason is not None:
            raise trio.BrokenResourceError(f"the circuit is closed ({self.end_reason})")

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """The next bytes; empty once the circuit is closed and everything was read."""
        if self._received or self.end_reason is not None:
            await trio.lowlevel.checkpoint()
        while not self._received and self.end_reason is None:
            await self._readable.event.wait()
        data = bytes(self._received[: max_bytes or MAX_CIRCUIT_CHUNK])
        del self._received[: len(data)]
        self._read += len(data)
        if self._read >= CIRCUIT_WINDOW // 2 and self.end_reason is None:
            self._link.write(CircuitCredit(self.number, self._read))
            self._read = 0
        return data

    def close(self, reason: str = "closed") -> None:
        """Close both directions; what was sent before still arrives. Idempotent."""
        if self.end_reason is None:
            self._link.write(CircuitClose(self.number, reason))
            self.end(reason)
        self._received.clear()

    async def aclose(self) -> None:
        self.close()
        await trio.lowlevel.checkpoint()

    def take(self, message: CircuitData | CircuitCredit | CircuitClose) -> None:
        """Apply a message of the other end; one that exceeds the window closes the circuit."""
        match message:
            case CircuitData() if self.buffered + self._read + len(message.chunk) <= CIRCUIT_WINDOW:
                self._received += message.chunk
                self._readable.notify()
            case CircuitCredit() if self._credit + message.size <= CIRCUIT_WINDOW:
                self._credit += message.size
                self._writable.notify()
            case CircuitClose():
                self.end(message.reason)
            case _:
                self.close("window")

    def end(self, reason: str) -> None:
        """Record that the circuit is closed, and wake its tasks."""
        self.end_reason = reason
        self._link.open.pop(self.number, None)
        self._readable.notify()
        self._writable.notify()


class Circuits:
    """The circuits of one link. The node that dialled the link opens the odd numbers."""

    def __init__(self, channel: PeerChannel) -> None:
        self.channel = channel
        self.open: dict[int, Circuit] = {}
        self._numbers = count(1 if channel.outbound else 2, 2)
        # Holds at most one chunk per circuit, because a sender waits until its chunk is written.
        self._queue, self._queued = trio.open_memory_channel[tuple[CircuitMessage, trio.Event]](
            math.inf
        )
        self._ended = False

    def connect(self, target: NodeId) -> Circuit:
        """A new circuit to `target`. There is no confirmation: a refusal closes it."""
        circuit = self._add(next(self._numbers))
        self.write(CircuitOpen(circuit.number, target))
        return circuit

    def accept(self, message: CircuitOpen) -> Circuit:
        """This end of a circuit that the peer opened. Raises UnexpectedMessage."""
        if message.circuit in self.open or message.circuit % 2 == self.channel.outbound:
            raise UnexpectedMessage()
        return self._add(message.circuit)

    def take(self, message: CircuitData | CircuitCredit | CircuitClose) -> None:
        """Pass a message to its circuit, unless that was closed meanwhile. Never blocks."""
        if (circuit := self.open.get(message.circuit)) is not None:
            circuit.take(message)

    def write(self, message: CircuitMessage) -> trio.Event:
        """Queue a message; the event is set when it was sent or the link has ended."""
        done = trio.Event()
        if self._ended:
            done.set()
        else:
            self._queue.send_nowait((message, done))
        return done

    async def run(self) -> None:
        """Send until the link ends, then end all circuits. Raises LinkError."""
        try:
            async for message, done in self._queued:
                try:
                    await self.channel.send(message)
                finally:
                    done.set()
        finally:
            self._ended = True
            for circuit in [*self.open.values()]:
                circuit.end("link_ended")
            for _ in range(self._queued.statistics().current_buffer_used):
                self._queued.receive_nowait()[1].set()

    def _add(self, number: int) -> Circuit:
        circuit = self.open[number] = Circuit(self, number)
        if self._ended:
            circuit.end("link_ended")
        return circuit
