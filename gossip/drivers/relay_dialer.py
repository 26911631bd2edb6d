"""Opens a relayed link to each member that has no link.

Direct dials get a head start of one round and continue meanwhile; a direct link then replaces the
relayed one (`Links.close_duplicate`). Both ends try, so the one that reaches a relay last succeeds
at once, however long the other's back-off has grown.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

import trio

from gossip.cores.redial import Redials
from gossip.drivers.channel import PeerChannel
from gossip.drivers.relays import Relays
from gossip.drivers.transport import Handler
from storage.errors import MnemeshError
from storage.model import NodeId

log = logging.getLogger(__name__)

ROUND_S: Final = 1.0
TRIES: Final = 3
"""Relays that are asked in one attempt: the newest neighbour, then random ones."""


@dataclass(slots=True)
class RelayDialer:
    """Decides when to ask which neighbours for a circuit."""

    relays: Relays
    handler: Handler
    is_wanted: Callable[[NodeId], bool]  # whether a member should have a link
    rng: random.Random
    _redials: Redials = field(init=False)
    _active: set[NodeId] = field(default_factory=set)  # members with a running attempt or link

    def __post_init__(self) -> None:
        self._redials = Redials(self.rng)

    async def run(self) -> None:
        """Look for members without a link each second, until cancelled."""
        links = self.relays.links
        missed: set[NodeId] = set()
        known: set[PeerChannel] = set()
        async with trio.open_nursery() as nursery:
            while True:
                neighbours = set(self.relays.neighbours())
                if neighbours - known:  # it may reach members that the others do not
                    self._redials.reset()
                missing = {each for each in links.pinned.nodes if not links.live(each)}
                for peer in sorted((missing & missed) - self._active, key=self._redials.waited_ms):
                    if self._is_due(peer):
                        if not self._redials.take(_mono_ms()):
                            break
                        self._active.add(peer)
                        nursery.start_soon(self._run_link, peer)
                missed, known = missing, neighbours
                await trio.sleep(ROUND_S)

    def _is_due(self, peer: NodeId) -> bool:
        return (
            self._redials.due([peer], _mono_ms())
            and self.is_wanted(peer)
            and bool(self.relays.candidates(peer))
        )

    async def connect(self, peer: NodeId) -> PeerChannel | None:
        """A relayed link, which the caller closes; None if no relay helps or a link has opened."""
        others = self.relays.candidates(peer)
        newest = [others.pop()] if others else []
        for relay in newest + self.rng.sample(others, min(len(others), TRIES - 1)):
            if self.relays.links.live(peer):
                break
            try:
                return await self.relays.dial(peer, relay)
            except MnemeshError as error:
                data = {"peer": peer, "address": relay.address}
                log.debug("a relay does not reach a peer: %s", error, extra={"data": data})
        return None

    async def _run_link(self, peer: NodeId) -> None:
        """Connect and run the handler until the link ends. Raises only Cancelled."""
        lasted_ms = 0
        try:
            if (channel := await self.connect(peer)) is not None:
                opened_ms = _mono_ms()
                try:
                    await self.handler(channel)
                finally:
                    await channel.aclose()
                lasted_ms = _mono_ms() - opened_ms
        except Exception:
            log.exception("dialling a peer through a relay failed; it is dialled again")
        finally:
            self._active.discard(peer)
        self._redials.ended([peer], lasted_ms, _mono_ms())


def _mono_ms() -> int:
    return round(trio.current_time() * 1_000)
