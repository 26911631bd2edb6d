"""Carries out the verdicts of the failure detector, which is `cores/liveness.py`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from gossip.cores.liveness import DropLink, LivenessEvent, PeerState, Probe, SendPing, StateChanged
from gossip.cores.quarantine import MemberChanged
from gossip.drivers.deletions.quarantine_driver import QuarantineDriver
from gossip.drivers.links.links import Links
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.messages import Ping
from storage.model import NodeId
from storage.rows.mesh import peers


@dataclass(eq=False)
class FailureDetector:
    """Feeds `Members.liveness`, and saves the states that it finds."""

    replica: Replica
    links: Links
    members: Members
    quarantine: QuarantineDriver
    on_death: Callable[[NodeId], None]
    _unsaved: dict[NodeId, PeerState] = field(default_factory=dict, init=False)

    def update(self, event: LivenessEvent) -> None:
        """Pass an event to the failure detector, and carry out what follows from it."""
        now = self.replica.now()
        for effect in self.members.liveness.handle(event, now):
            match effect:
                case SendPing():
                    self.members.tell(effect.peer, Ping(now.mono_ms))
                case Probe():
                    self.members.probe(effect.peer, is_news=effect.is_news)
                case DropLink():
                    self.links.disconnect([effect.peer], "silent")
                case StateChanged():
                    self._apply_state(effect)

    async def save(self) -> None:
        """Commit changed member states; after a failure they stay unsaved."""
        for node_id, state in [*self._unsaved.items()]:
            await self.replica.db.transact(peers.set_status, node_id, state.value)
            if self._unsaved.get(node_id) is state:
                del self._unsaved[node_id]

    def _apply_state(self, effect: StateChanged) -> None:
        self._unsaved[effect.peer] = effect.after
        self.members.dial_ended.notify()
        if effect.after is PeerState.DEAD:
            self.on_death(effect.peer)
        if PeerState.DEAD in (effect.before, effect.after):
            alive = effect.after is not PeerState.DEAD
            self.quarantine.member_changed(effect.peer, MemberChanged(effect.peer, alive))
