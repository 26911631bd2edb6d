"""Relays: links between members that cannot dial each other, through a member that both reach.

The relay joins a circuit of each of its two direct links and copies bytes between them. The two
ends run the ordinary TLS handshake through it, so the relay can neither read nor change what it
carries, and the rest of gossip treats the result as any other link. A node asks a neighbour for a
circuit when it needs one, and asks another if that is refused.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from gossip.cores.limits import TokenBucket
from gossip.drivers.links import transport
from gossip.drivers.links.channel import LinkError, PeerChannel
from gossip.drivers.links.circuits import Circuit, CircuitMessage, Circuits
from gossip.drivers.links.handshake import Connection
from gossip.drivers.links.links import Links, PeerUnreachable
from gossip.settings import LimitSettings
from gossip.wire.codec import WireError
from gossip.wire.messages import CircuitOpen
from storage.model import NodeId


@dataclass(slots=True)
class _Neighbour:
    """A peer with a direct link that can carry circuits."""

    circuits: Circuits
    nursery: trio.Nursery  # for the circuits that it opened
    handler: transport.Handler
    sent: TokenBucket  # the bytes that this node forwards for it


@dataclass(slots=True)
class Relays:
    """Both roles of a node: an end of relayed links, and a relay for others."""

    links: Links
    limits: Callable[[], LimitSettings]
    carried: int = 0  # links of other nodes that run through this one
    _neighbours: dict[PeerChannel, _Neighbour] = field(default_factory=dict)

    @property
    def buffered(self) -> int:
        """Bytes that wait in all circuits."""
        links = (each.circuits for each in self._neighbours.values())
        return sum(circuit.buffered for each in links for circuit in each.open.values())

    def neighbours(self) -> list[PeerChannel]:
        """The links that can carry circuits, oldest first."""
        return [each for each in self._neighbours if not each.closed]

    def in_use(self) -> list[NodeId]:
        """The neighbours whose links carry circuits now."""
        return [link.peer_id for link, each in self._neighbours.items() if each.circuits.open]

    def candidates(self, target: NodeId) -> list[PeerChannel]:
        """The links to members that may be able to relay to `target`, oldest first."""
        projects = self.links.projects_of(target)
        return [
            each
            for each in self.neighbours()
            if each.peer_id != target and not each.shared_projects.isdisjoint(projects)
        ]

    async def dial(self, target: NodeId, through: PeerChannel) -> PeerChannel:
        """An open link to `target`, which the caller closes. Raises as `transport.dial`."""
        if through not in self._neighbours:
            raise PeerUnreachable("link_ended")
        circuit = self._neighbours[through].circuits.connect(target)
        try:
            return await transport.connect(_connection(circuit, through), self.links, target)
        except (LinkError, WireError) as error:
            if circuit.end_reason in (None, "closed"):
                raise
            raise PeerUnreachable(circuit.end_reason) from error

    async def serve(
        self,
        channel: PeerChannel,
        handler: transport.Handler,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Carry circuits on a link until it ends; `handler` runs the links that end here.

        Returns at once for a link that is itself relayed.
        """
        if channel.relay is not None:
            task_status.started()
            return
        circuits = Circuits(channel)
        rate = self.limits().peer_bytes_per_s
        async with trio.open_nursery() as nursery:
            sent = TokenBucket(rate, rate, _mono_ms())
            self._neighbours[channel] = _Neighbour(circuits, nursery, handler, sent)
            try:
                task_status.started()
                await circuits.run()
            finally:
                del self._neighbours[channel]

    def take(self, channel: PeerChannel, message: CircuitMessage) -> None:
        """Handle a message of a link. Never blocks. Raises UnexpectedMessage."""
        source = self._neighbours.get(channel)
        if source is None:
            return
        if not isinstance(message, CircuitOpen):
            source.circuits.take(message)
            return
        circuit = source.circuits.accept(message)
        if len(source.circuits.open) > self.links.limits.circuits:
            circuit.close("relay_full")
        elif message.target == self.links.pinned.identity.node_id:
            connection = _connection(circuit, channel)
            source.nursery.start_soon(transport.accept, connection, self.links, source.handler)
        elif (target := self._onward(channel, message.target)) is None:
            circuit.close("no_route")
        elif (
            self.carried >= self.limits().relayed_links
            or len(target.circuits.open) >= self.links.limits.circuits
        ):
            circuit.close("relay_full")
        else:
            self.carried += 1
            onward = target.circuits.connect(message.target)
            source.nursery.start_soon(self._carry, source, circuit, target, onward)

    def _onward(self, source: PeerChannel, target: NodeId) -> _Neighbour | None:
        """The direct link to `target`, if all three nodes are members of one project."""
        for channel in self.links.live(target) if target != source.peer_id else ():
            if channel in self._neighbours and channel.shared_projects & source.shared_projects:
                return self._neighbours[channel]
        return None

    async def _carry(
        self, source: _Neighbour, incoming: Circuit, target: _Neighbour, onward: Circuit
    ) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._copy, incoming, onward, source.sent)
                nursery.start_soon(self._copy, onward, incoming, target.sent)
        finally:
            self.carried -= 1
            incoming.close("link_ended")
            onward.close("link_ended")

    async def _copy(self, source: Circuit, target: Circuit, sent: TokenBucket) -> None:
        """Copy one direction. While this waits, the source gets no credit and must wait too."""
        # If the target is closed, the other direction delivers its last bytes and ends the source.
        with suppress(trio.BrokenResourceError):
            with trio.CancelScope() as progress:
                progress.deadline = trio.current_time() + self.links.limits.idle_s
                async for chunk in source:
                    await target.send_all(chunk)
                    rate = self.limits().peer_bytes_per_s
                    sent.set_rates(rate, rate)
                    if pause_ms := sent.charge(len(chunk), _mono_ms()):
                        await trio.sleep(pause_ms / 1_000)
                    progress.deadline = trio.current_time() + self.links.limits.idle_s
            source.close("idle")  # keeps the reason of a circuit that has ended
            target.close(source.end_reason or "closed")


def _connection(circuit: Circuit, through: PeerChannel) -> Connection:
    name = through.peer_id.hex()
    return Connection(circuit, circuit.close, address=name, source=name, relay=through.peer_id)


def _mono_ms() -> int:
    return round(trio.current_time() * 1_000)
