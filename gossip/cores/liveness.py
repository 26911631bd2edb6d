"""The failure detector: members are alive, suspect or dead. No IO.

It follows SWIM and memberlist. A node pings one silent link per period, so its traffic does not
grow with the mesh. A member that does not answer is suspected, the suspicion is gossiped, and the
member refutes it with a higher incarnation number.

Unlike memberlist, it does not trust members. Incarnations are signed, so nobody else can raise one
or keep a stopped node alive. Death is not gossiped: hearsay only starts the timer, and a member is
dead when this node's own link or dial has failed too. Only a link brings it back.

A death needs this node's own evidence because it changes whom a quarantine waits for. That costs
each member one failed dial per death.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, TypeAlias

import msgspec
from msgspec import structs

from gossip.cores.moment import Moment
from gossip.settings import MembershipSettings
from gossip.wire.messages import Presence
from storage.model import NodeId

DOMAIN_PRESENCE: Final = b"mnemesh/presence/v1"
MAX_SUSPECT_MS: Final = 10_000
"""How long a suspect peer is still chosen for walks."""
KEEPALIVE_MS: Final = 30_000
"""Silence after which a link is pinged out of turn, so that a hub's links do not time out."""
CLOCK_PERIODS: Final = 30
"""Periods after which even a busy link gets a ping, because pongs compare the clocks."""


class PeerState(StrEnum):
    """The state of a member as this node sees it."""

    ALIVE = "alive"  # it answers on its link, or nobody doubts its presence
    SUSPECT = "suspect"  # silent, unreachable, doubted by a member, or not heard of yet
    DEAD = "dead"  # suspect for more than `dead_s`, and this node cannot reach it


class LinkUp(msgspec.Struct, frozen=True):
    """A link to the peer passed its handshake."""

    peer: NodeId


class LinkDown(msgspec.Struct, frozen=True):
    """The last link to the peer closed."""

    peer: NodeId
    agreed: bool = False  # it was no longer needed


class FrameReceived(msgspec.Struct, frozen=True):
    """A frame arrived from the peer."""

    peer: NodeId


class Unreachable(msgspec.Struct, frozen=True):
    """Neither a dial nor a relay reached the peer."""

    peer: NodeId


class Heard(msgspec.Struct, frozen=True):
    """A presence arrived, and its signature is valid."""

    presence: Presence
    sender: NodeId


class LivenessTick(msgspec.Struct, frozen=True):
    """A timer tick; expected at least twice a second."""


class SendPing(msgspec.Struct, frozen=True):
    """Send a ping to the peer."""

    peer: NodeId


class Probe(msgspec.Struct, frozen=True):
    """Try to open a link to the peer."""

    peer: NodeId
    is_news: bool = True  # earlier failures do not count, so skip their back-off


class DropLink(msgspec.Struct, frozen=True):
    """Close the peer's link, which is silent."""

    peer: NodeId


class StateChanged(msgspec.Struct, frozen=True):
    """The state of a peer changed; the caller saves it."""

    peer: NodeId
    before: PeerState
    after: PeerState


LivenessEvent: TypeAlias = LinkUp | LinkDown | FrameReceived | Unreachable | Heard | LivenessTick
LivenessEffect: TypeAlias = SendPing | Probe | DropLink | StateChanged


@dataclass(slots=True)
class _Link:
    heard_ms: int  # of the last frame
    pinged_ms: int | None = None  # of the last ping
    awaited_ms: int | None = None  # of the first ping since the last frame


@dataclass(slots=True)
class _Suspicion:
    since_ms: int
    own: bool = False  # it does not rest on hearsay, so a refutation alone does not end it
    confirmed: bool = False  # this node's link or dial has failed since the last refutation
    gossiped: bool = False
    probed: bool = False


def signed_part(node: NodeId, incarnation: int, relays: tuple[bytes, ...]) -> bytes:
    """The bytes that the signature of a presence covers."""
    return b"".join((node, incarnation.to_bytes(8, "big"), *relays))


class Liveness:
    """The states of all other members, and this node's own presence."""

    def __init__(
        self, own: NodeId, settings: MembershipSettings, sign: Callable[[bytes], bytes]
    ) -> None:
        self._own = own
        self._sign = sign
        self._ping_ms = round(settings.ping_s * 1_000)
        self._suspect_ms = round(settings.suspect_s * 1_000)
        self._dead_ms = round(settings.dead_s * 1_000)
        self._states: dict[NodeId, PeerState] = {}
        self._live: frozenset[NodeId] | None = None
        self._links: dict[NodeId, _Link] = {}
        self._suspicions: dict[NodeId, _Suspicion] = {}
        self._presences: dict[NodeId, Presence] = {}
        self._news: dict[NodeId, set[NodeId]] = {}  # by member, the peers that have it already
        self._relays: tuple[bytes, ...] = ()
        self._outbid: int | None = 0  # the next own incarnation is due, and must exceed this
        self._next_ping_ms = self._next_presence_ms = 0

    def add(self, peer: NodeId, now: Moment, state: PeerState = PeerState.SUSPECT) -> None:
        """Add a member; a known one keeps its state."""
        if peer not in self._states:
            self._states[peer] = state
            self._live = None
            if state is PeerState.SUSPECT:
                self._suspicions[peer] = _Suspicion(now.mono_ms)

    def __contains__(self, peer: NodeId) -> bool:
        return peer in self._states

    def remove(self, peer: NodeId) -> None:
        """Remove a member; does nothing for an unknown one."""
        for table in (self._states, self._links, self._suspicions, self._presences, self._news):
            table.pop(peer, None)
        self._live = None

    def state(self, peer: NodeId) -> PeerState:
        """The state of a peer; DEAD for a node that is not a member."""
        return self._states.get(peer, PeerState.DEAD)

    def live(self) -> frozenset[NodeId]:
        """Members that are not dead."""
        if self._live is None:
            self._live = frozenset(p for p, s in self._states.items() if s is not PeerState.DEAD)
        return self._live

    def suspect_too_long(self, now: Moment) -> frozenset[NodeId]:
        """Members that have been suspect for more than 10 s; walks do not choose them."""
        return frozenset(
            peer
            for peer, suspicion in self._suspicions.items()
            if now.mono_ms - suspicion.since_ms > MAX_SUSPECT_MS
        )

    def presence(self, node: NodeId) -> Presence | None:
        """The newest presence of a member or of this node."""
        return self._presences.get(node)

    def is_news(self, presence: Presence) -> bool:
        """Whether a presence supersedes the known one, and so is worth verifying."""
        known = self._presences.get(presence.node)
        return known is None or _rank(presence) > _rank(known)

    def take_news(self) -> list[tuple[Presence, set[NodeId]]]:
        """The presences that changed since the last call, each with the peers that sent it."""
        news = self._news
        self._news = {}
        return [(self._presences[node], senders) for node, senders in news.items()]

    def set_relays(self, relays: tuple[bytes, ...]) -> None:
        """Name other relays in this node's next presence."""
        if relays != self._relays:
            self._relays, self._outbid = relays, self._outbid or 0

    def handle(self, event: LivenessEvent, now: Moment) -> list[LivenessEffect]:
        """What an event causes. Events about unknown peers are ignored."""
        if isinstance(event, LivenessTick):
            self._renew_presence(now)
            return [*self._ping(now.mono_ms), *self._judge(now.mono_ms)]
        if isinstance(event, Heard):
            return self._hear(event.presence, event.sender, now.mono_ms)
        peer = event.peer
        mono = now.mono_ms
        if peer not in self._states:
            return []
        match event:
            case LinkUp():
                self._links[peer] = _Link(mono)
            case FrameReceived():
                if (link := self._links.get(peer)) is not None:
                    link.heard_ms = mono
                    link.awaited_ms = None
            case LinkDown():
                return self._lose_link(event, mono)
            case Unreachable():
                return [] if peer in self._links else self._accuse(peer, mono)
        return self._change(peer, PeerState.ALIVE, mono)

    def _renew_presence(self, now: Moment) -> None:
        """At most once a period. Starting from the wall clock saves storing the number."""
        if self._outbid is None or now.mono_ms < self._next_presence_ms:
            return
        last = self._presences.get(self._own)
        number = max(self._outbid, last.incarnation if last else now.wall_ms) + 1
        signature = self._sign(signed_part(self._own, number, self._relays))
        self._presences[self._own] = Presence(self._own, number, self._relays, signature, False)
        self._news[self._own] = set()
        self._outbid, self._next_presence_ms = None, now.mono_ms + self._ping_ms

    def _ping(self, mono: int) -> list[LivenessEffect]:
        due: list[NodeId] = []
        waiting: list[tuple[int, NodeId]] = []
        for peer, link in self._links.items():
            if link.pinged_ms is None:
                due.append(peer)
            elif mono - link.pinged_ms < self._ping_ms:
                continue
            elif link.awaited_ms is not None or mono - link.heard_ms > KEEPALIVE_MS:
                due.append(peer)
            elif mono - link.heard_ms >= self._ping_ms:
                waiting.append((link.heard_ms, peer))
            elif mono - link.pinged_ms >= CLOCK_PERIODS * self._ping_ms:
                waiting.append((link.pinged_ms, peer))
        if waiting and mono >= self._next_ping_ms:
            due.append(min(waiting)[1])
            self._next_ping_ms = mono + self._ping_ms
        return [self._send_ping(peer, mono) for peer in due]

    def _send_ping(self, peer: NodeId, mono: int) -> SendPing:
        link = self._links[peer]
        link.pinged_ms = mono
        if link.awaited_ms is None:
            link.awaited_ms = mono
        return SendPing(peer)

    def _judge(self, mono: int) -> list[LivenessEffect]:
        effects: list[LivenessEffect] = []
        for peer, link in self._links.items():
            if (
                link.awaited_ms is not None
                and mono - link.awaited_ms > self._suspect_ms - self._ping_ms
                and mono - link.heard_ms > self._suspect_ms
                and self._states[peer] is PeerState.ALIVE
            ):
                effects += self._accuse(peer, mono)
        if effects:  # the fault may be on this side, so check the other links without their turn
            effects += [
                self._send_ping(peer, mono)
                for peer, link in self._links.items()
                if link.awaited_ms is None and mono - link.heard_ms >= self._ping_ms
            ]
        for peer, suspicion in [*self._suspicions.items()]:
            waited = mono - suspicion.since_ms
            is_linked = peer in self._links
            if suspicion.confirmed:
                if waited > self._dead_ms:
                    self._gossip_doubt(peer)  # again, if it has refuted the first one
                    effects += [DropLink(peer)] * is_linked
                    effects += self._change(peer, PeerState.DEAD, mono)
                elif not is_linked:
                    effects.append(Probe(peer, is_news=False))
            elif waited > self._dead_ms // 2:
                effects += [DropLink(peer)] * is_linked
                effects.append(Probe(peer, is_news=not suspicion.probed))
                suspicion.probed = True
        return effects

    def _accuse(self, peer: NodeId, mono: int) -> list[LivenessEffect]:
        """Suspect a peer on this node's own evidence, and say so once."""
        if self._states[peer] is PeerState.DEAD:
            return []
        effects = self._change(peer, PeerState.SUSPECT, mono)
        suspicion = self._suspicions[peer]
        if not suspicion.gossiped:
            self._gossip_doubt(peer)
        suspicion.own = suspicion.confirmed = suspicion.gossiped = True
        return effects

    def _gossip_doubt(self, peer: NodeId) -> None:
        if (known := self._presences.get(peer)) is not None and not known.suspect:
            self._presences[peer], self._news[peer] = structs.replace(known, suspect=True), set()

    def _lose_link(self, event: LinkDown, mono: int) -> list[LivenessEffect]:
        peer = event.peer
        known = self._presences.get(event.peer)
        self._links.pop(peer, None)
        is_doubted = not event.agreed or (known is not None and known.suspect)
        if self._states[peer] is not PeerState.ALIVE or not is_doubted:
            return []
        effects = self._change(peer, PeerState.SUSPECT, mono)
        if not event.agreed:  # links break for many reasons, so only a failed redial is gossiped
            self._suspicions[peer].own = self._suspicions[peer].confirmed = True
            effects.append(Probe(peer, is_news=False))
        return effects

    def _hear(self, presence: Presence, sender: NodeId, mono: int) -> list[LivenessEffect]:
        peer = presence.node
        if not self.is_news(presence):
            if peer in self._news and presence == self._presences[peer]:
                self._news[peer].add(sender)
            return []
        if peer == self._own:  # a suspicion, or an incarnation from before the clock was set back
            self._outbid = max(self._outbid or 0, presence.incarnation)
            return []
        if peer not in self._states:
            return []
        self._presences[peer] = presence
        self._news[peer] = {sender}
        state = self._states[peer]
        link = self._links.get(peer)
        if state is PeerState.DEAD:
            return [] if presence.suspect else [Probe(peer)]
        if presence.suspect:
            if link is None:
                return self._change(peer, PeerState.SUSPECT, mono)
            return [self._send_ping(peer, mono)] if link.awaited_ms is None else []
        suspicion = self._suspicions.get(peer)
        if suspicion is not None and suspicion.own:  # it runs, so try again by another route
            suspicion.confirmed = suspicion.probed = False
            return [] if link else [Probe(peer)]
        return self._change(peer, PeerState.ALIVE, mono)

    def _change(self, peer: NodeId, state: PeerState, mono: int) -> list[LivenessEffect]:
        before = self._states[peer]
        if before is state:
            return []
        self._states[peer] = state
        if state is PeerState.SUSPECT:
            self._suspicions[peer] = _Suspicion(mono)
        else:
            self._suspicions.pop(peer, None)
        if PeerState.DEAD in (before, state):
            self._live = None
        return [StateChanged(peer, before, state)]


def _rank(presence: Presence) -> tuple[int, bool]:
    return presence.incarnation, presence.suspect
