"""Opens a relayed link to each member that should have a link and has none.

Direct dials get a head start of one round and continue meanwhile; a direct link then replaces the
relayed one (`Links.close_duplicate`). Both ends of a standing link try, so the one that reaches a
relay last succeeds at once, however long the other's back-off has grown.

A failed attempt is this node's form of SWIM's indirect probe: together with a failed dial, it tells
the failure detector that the member is unreachable.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

import trio

from gossip.cores.overlay import DECLINED, IDLE
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.relays import Relays
from gossip.drivers.links.transport import Handler
from gossip.drivers.members.membership import REDIAL_REASON
from gossip.members import Members, mono_ms
from gossip.replica import Replica
from storage.errors import MnemeshError
from storage.model import NodeId

log = logging.getLogger(__name__)

ROUND_S: Final = 1.0
TRIES: Final = 3
"""Neighbours that are asked in one attempt besides the member's own relays."""
RELAY_DIAL_S: Final = 3.0
"""How long an attempt waits for a link to one of the member's own relays."""


@dataclass(slots=True)
class RelayDialer:
    """Decides when to ask which neighbours for a circuit."""

    replica: Replica
    members: Members
    relays: Relays
    handler: Handler
    is_banned: Callable[[NodeId], bool]
    unreachable: Callable[[NodeId], None]
    rng: random.Random
    _active: set[NodeId] = field(default_factory=set)  # members with a running attempt or link

    async def run(self) -> None:
        """Look for missing links each second, and at once when one is wanted, until cancelled."""
        members = self.members
        links = self.relays.links
        redials = self.members.relay_dials
        since: dict[NodeId, int] = {}
        known: set[PeerChannel] = set()
        async with trio.open_nursery() as nursery:
            while True:
                due = members.dial_due.event
                mono = mono_ms()
                neighbours = set(self.relays.neighbours())
                if neighbours - known:  # it may reach members that the others do not
                    redials.reset()
                wanted = members.overlay.wanted(mono) & links.pinned.nodes
                since = {each: since.get(each, mono) for each in wanted if not links.live(each)}
                for peer in sorted(since.keys() - self._active, key=redials.waited_ms):
                    on_demand = not members.overlay.is_standing(peer)
                    has_waited = mono - since[peer] >= ROUND_S * 1_000
                    if (
                        (has_waited or (on_demand and not members.working_addresses(peer)))
                        and redials.due([peer], mono)
                        and redials.take(mono, on_demand=on_demand)
                    ):
                        self._active.add(peer)
                        nursery.start_soon(self._run_link, peer)
                known = neighbours
                await self.replica.pause(ROUND_S, ROUND_S, due)

    async def connect(self, peer: NodeId) -> PeerChannel | None:
        """A relayed link, which the caller closes; None if no relay helps or a link has opened."""
        named = self._named_relays(peer)
        others = self.relays.candidates(peer)
        first = [each for each in others if each.peer_id in named]
        others = [each for each in others if each not in first]
        newest = [others.pop()] if others else []
        for relay in first + newest + self.rng.sample(others, min(len(others), TRIES - 1)):
            if (channel := await self._through(relay, peer)) is not None:
                return channel
        for node_id in named - {each.peer_id for each in first}:
            dialled = None
            if not self.relays.links.live(peer):
                with trio.move_on_after(RELAY_DIAL_S):
                    dialled = await self.members.connect(node_id)
            if dialled is not None and (channel := await self._through(dialled, peer)) is not None:
                return channel
        return None

    def _named_relays(self, peer: NodeId) -> set[NodeId]:
        presence = self.members.liveness.presence(peer)
        prefixes = presence.relays if presence else ()
        return {each for each in self.members.liveness.live() if each[:4] in prefixes} - {peer}

    async def _through(self, relay: PeerChannel, peer: NodeId) -> PeerChannel | None:
        if self.relays.links.live(peer):
            return None
        try:
            return await self.relays.dial(peer, relay)
        except MnemeshError as error:
            data = {"peer": peer, "address": relay.address}
            log.debug("a relay does not reach a peer: %s", error, extra={"data": data})
            return None

    async def _run_link(self, peer: NodeId) -> None:
        """Connect and run the handler until the link ends. Raises only Cancelled."""
        members = self.members
        lasted_ms = 0
        try:
            if self.is_banned(peer):
                self.unreachable(peer)
            elif (channel := await self.connect(peer)) is not None:
                opened_ms = mono_ms()
                try:
                    await self.handler(channel)
                finally:
                    await channel.aclose()
                if channel.end_reason in (IDLE, DECLINED, REDIAL_REASON):
                    members.relay_dials.forget(peer)
                    return
                lasted_ms = mono_ms() - opened_ms
            elif members.route_failed(peer, relayed=True):
                self.unreachable(peer)
        except Exception:
            log.exception("dialling a peer through a relay failed; it is dialled again")
        finally:
            self._active.discard(peer)
        members.relay_dials.ended([peer], lasted_ms, mono_ms())
