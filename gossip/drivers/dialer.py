"""Keeps a connection (link) to each member with a known address and each configured address.

Dead members are dialled too, after the others. A configured address is dialled until its node id is
known, afterwards only while there is no link to that node. A relayed link does not count.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass, field
from typing import TypeAlias

import trio

from gossip.cores.limits import PeerGrade
from gossip.cores.liveness import PeerState
from gossip.cores.redial import Redials
from gossip.drivers.membership import REDIAL_REASON
from gossip.drivers.transport import Handler, dial
from gossip.gossip_context import GossipContext
from storage.errors import MnemeshError, system_reason
from storage.model import NodeId

log = logging.getLogger(__name__)

DIAL_INTERVAL_S = 1.0
"""Seconds between checks for missing links."""

Target: TypeAlias = tuple[NodeId | str, str, NodeId | None]
"""Key (node id, or else the configured address), address, node id if known."""


@dataclass(slots=True)
class Dialer:
    """Finds the missing links of this node, and dials them."""

    mesh: GossipContext
    redials: Redials = field(init=False)
    active: set[NodeId | str] = field(default_factory=set)  # targets with a running dial or link
    node_at: dict[str, NodeId] = field(default_factory=dict)  # node id behind a configured address
    tried_ms: dict[tuple[NodeId, str], int] = field(default_factory=dict)  # last dial of an address

    def __post_init__(self) -> None:
        self.redials = Redials(self.mesh.rng)

    def targets(self) -> list[Target]:
        """The links that are missing and due: live members first, then the shortest back-offs."""
        mesh = self.mesh
        found: list[Target] = []
        known: set[str] = set()
        tried, self.tried_ms = self.tried_ms, {}
        for node_id in sorted(mesh.access.current.nodes()):
            addresses = mesh.roster.addresses_of(node_id, mesh.access.current)
            known.update(addresses)
            if addresses and node_id != mesh.node.node_id:
                # One that has not failed, else each in turn.
                turns = {
                    at: tried.get((node_id, at), 0) if at in mesh.dial_faults else -1
                    for at in addresses
                }
                found.append((node_id, min(turns, key=turns.__getitem__), node_id))
                keys = tried.keys() & {(node_id, at) for at in addresses}
                self.tried_ms |= {key: tried[key] for key in keys}
        if mesh.access.current.projects and mesh.settings.peers:
            own = {mesh.address(), *mesh.bound}  # `bound`: the listening addresses
            found += [
                (address, address, self.node_at.get(address))
                for address in mesh.settings.peers
                if address not in known and address not in own
            ]
        return sorted((each for each in found if self._missing(each)), key=self._urgency)

    def _missing(self, target: Target) -> bool:
        key, address, peer = target
        is_new = key == peer and (peer, address) not in self.tried_ms  # its back-off was elsewhere
        is_due = is_new or self.redials.due(_redial_keys(key, peer), self.mesh.mono_ms())
        if key in self.active or not is_due:
            return False
        if peer is None:
            return True
        return not self.mesh.links.is_direct(peer) and (
            self.mesh.grade(peer) is not PeerGrade.DISCONNECT  # banned for its low score
        )

    def _urgency(self, target: Target) -> tuple[bool, int, float]:
        key, _, peer = target
        dead = peer is not None and self.mesh.liveness.state(peer) is PeerState.DEAD
        return dead, self.redials.waited_ms(key), self.mesh.rng.random()

    async def run_link(
        self, key: NodeId | str, address: str, peer: NodeId | None, handler: Handler
    ) -> None:
        """Dial and run the handler until the link ends. Raises only Cancelled."""
        opened: float | None = None
        if isinstance(key, bytes):
            self.tried_ms[key, address] = self.mesh.mono_ms()
        try:
            channel = await dial(address, self.mesh.links, peer)
            opened, peer = trio.current_time(), channel.peer_id
            self.mesh.dial_faults.pop(address, None)
            if isinstance(key, str):
                self.node_at[key] = peer
            try:
                await handler(channel)
            finally:
                await channel.aclose()
            if channel.closed_for == REDIAL_REASON:
                return
        except (MnemeshError, OSError) as error:
            reason = system_reason(error) or getattr(error, "reason", None) or type(error).__name__
            self.mesh.dial_faults[address] = str(reason)
            data = {"peer": peer, "address": address}
            log.info("a peer cannot be reached: %s", error, extra={"data": data})
        except Exception:
            log.exception("dialling a peer failed; it is dialled again")
        finally:
            self.active.discard(key)
        if opened is None and isinstance(key, str):
            self.node_at.pop(key, None)
        lasted = 0.0 if opened is None else trio.current_time() - opened
        self.redials.ended(_redial_keys(key, peer), round(lasted * 1000), self.mesh.mono_ms())


async def run(mesh: GossipContext, handler: Handler) -> None:
    """Dial missing links each second, and at once when members changed, until cancelled."""
    dialer = Dialer(mesh)
    async with trio.open_nursery() as nursery:
        while True:
            due = mesh.dial_due.event
            for key, address, peer in dialer.targets():
                if not dialer.redials.take(mesh.mono_ms()):
                    break
                dialer.active.add(key)
                nursery.start_soon(dialer.run_link, key, address, peer, handler)
            with trio.move_on_after(DIAL_INTERVAL_S):
                await due.wait()


def _redial_keys(key: NodeId | str, peer: NodeId | None) -> set[NodeId | str]:
    return {key} if peer is None else {key, peer}
