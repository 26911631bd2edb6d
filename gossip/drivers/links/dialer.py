"""Dials the members that should have a link (see `cores/overlay.py`), and configured addresses.

Dead members are dialled after the others. A configured address is dialled until its node id is
known, afterwards only while there is no link to that node. A standing link that is relayed is
dialled too, to replace it.
"""

from __future__ import annotations

import logging
import random
from dataclasses import dataclass, field
from typing import TypeAlias

import trio

from gossip.cores.limits import PeerGrade
from gossip.cores.liveness import PeerState, Unreachable
from gossip.cores.overlay import DECLINED, IDLE
from gossip.cores.redial import Redials
from gossip.drivers.links.links import LinkRefused, Links
from gossip.drivers.links.own_addresses import own_addresses
from gossip.drivers.links.transport import Handler, dial
from gossip.drivers.members.failure_detector import FailureDetector
from gossip.drivers.members.membership import REDIAL_REASON
from gossip.members import Members
from gossip.replica import Replica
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

    replica: Replica
    links: Links
    members: Members
    detector: FailureDetector
    rng: random.Random
    redials: Redials = field(init=False)
    active: set[NodeId | str] = field(default_factory=set)  # targets with a running dial or link
    node_at: dict[str, NodeId] = field(default_factory=dict)  # node id behind a configured address
    tried_ms: dict[tuple[NodeId, str], int] = field(default_factory=dict)  # last dial of an address

    def __post_init__(self) -> None:
        self.redials = self.members.dials

    async def run(self, handler: Handler) -> None:
        """Dial missing links each second, and at once when one is wanted, until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                due = self.members.dial_due.event
                for key, address, peer in self.targets():
                    on_demand = peer is not None and not self.members.overlay.is_standing(peer)
                    if self.redials.take(self.replica.mono_ms(), on_demand=on_demand):
                        self.active.add(key)
                        nursery.start_soon(self.run_link, key, address, peer, handler)
                await self.replica.pause(DIAL_INTERVAL_S, DIAL_INTERVAL_S, due)

    def targets(self) -> list[Target]:
        """The links that are missing and due: live members first, then the shortest back-offs."""
        replica = self.replica
        found: list[Target] = []
        members = self.members
        nodes = replica.access.current.nodes()
        tried = self.tried_ms
        self.tried_ms = {}
        for node_id in sorted(members.overlay.wanted(replica.mono_ms()) & nodes.keys()):
            if addresses := members.addresses(node_id):
                # One that has not failed, else each in turn.
                turns = {
                    at: tried.get((node_id, at), 0) if at in members.dial_faults else -1
                    for at in addresses
                }
                found.append((node_id, min(turns, key=turns.__getitem__), node_id))
                keys = tried.keys() & {(node_id, at) for at in addresses}
                self.tried_ms |= {key: tried[key] for key in keys}
        if replica.access.current.projects and replica.settings.peers:
            known = {address for node_id in nodes for address in members.addresses(node_id)}
            own = {*own_addresses(replica.settings, self.links.bound)[:1], *self.links.bound}
            found += [
                (address, address, self.node_at.get(address))
                for address in replica.settings.peers
                if address not in known and address not in own
            ]
        return sorted((each for each in found if self._missing(each)), key=self._urgency)

    def _missing(self, target: Target) -> bool:
        key, address, peer = target
        is_new = key == peer and (peer, address) not in self.tried_ms  # its back-off was elsewhere
        is_due = is_new or self.redials.due(_redial_keys(key, peer), self.replica.mono_ms())
        if key in self.active or not is_due:
            return False
        if peer is None:
            return True
        links = self.links
        has_link = (
            links.is_direct(peer) if self.members.overlay.is_standing(peer) else links.live(peer)
        )
        return not has_link and self.replica.grade(peer) is not PeerGrade.DISCONNECT  # banned

    def _urgency(self, target: Target) -> tuple[bool, int, float]:
        key, _, peer = target
        dead = peer is not None and self.members.liveness.state(peer) is PeerState.DEAD
        return dead, self.redials.waited_ms(key), self.rng.random()

    async def run_link(
        self, key: NodeId | str, address: str, peer: NodeId | None, handler: Handler
    ) -> None:
        """Dial and run the handler until the link ends. Raises only Cancelled."""
        opened: float | None = None
        if isinstance(key, bytes):
            self.tried_ms[key, address] = self.replica.mono_ms()
        try:
            channel = await dial(address, self.links, peer)
            opened = trio.current_time()
            peer = channel.peer_id
            self.members.dial_faults.pop(address, None)
            if isinstance(key, str):
                self.node_at[key] = peer
                self.members.configured.add(peer)
            try:
                await handler(channel)
            finally:
                await channel.aclose()
            if channel.end_reason == REDIAL_REASON:  # either end has a new project
                return
            if channel.end_reason in (IDLE, DECLINED):
                self.redials.forget(peer)
                self.members.dial_due.notify()  # it may have been wanted again while it closed
                return
        except (MnemeshError, OSError) as error:
            # A refusal may end with a reset, which says less than its reason.
            cause = None if isinstance(error, LinkRefused) else system_reason(error)
            reason = cause or getattr(error, "reason", None) or type(error).__name__
            self.members.dial_faults[address] = str(reason)
            data = {"peer": peer, "address": address}
            log.info("a peer cannot be reached: %s", error, extra={"data": data})
        except Exception:
            log.exception("dialling a peer failed; it is dialled again")
        finally:
            self.active.discard(key)
        if opened is None and isinstance(key, str):
            self.node_at.pop(key, None)
        elif opened is None and peer is not None:
            members = self.members
            if not members.working_addresses(peer) and members.route_failed(peer, relayed=False):
                self.detector.update(Unreachable(peer))
        lasted = 0.0 if opened is None else trio.current_time() - opened
        self.redials.ended(_redial_keys(key, peer), round(lasted * 1000), self.replica.mono_ms())


def _redial_keys(key: NodeId | str, peer: NodeId | None) -> set[NodeId | str]:
    return {key} if peer is None else {key, peer}
