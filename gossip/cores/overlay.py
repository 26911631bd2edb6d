"""Decides which members a node has links to. No IO.

A project with at most `links` other members is fully linked. In a larger (sparse) one, a node keeps
standing links to:

- its two neighbours on each of `links / 4` rings, which order the live members by a hash. Both ends
  compute the same rings, so they need no negotiation. One ring connects the project, and a few
  random ones make an expander (Law and Siu's H-graphs).
- the `links / 4` members with the most similar profiles, and as many that chose this node.
- two relays through which others can reach it. These are ring neighbours unless those cannot be
  dialled, or have private addresses while other members have public ones.

Other links open on demand, and close when neither end has used them for a minute. Repair needs a
link, and a memory may be held by its home alone, so a node also visits every member now and then.

Rings are possible because every node knows all members. Negotiating links, as HyParView does, is
for nodes that know only a sample.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from hashlib import blake2b
from typing import Final

from gossip.wire.messages import LinkUse
from storage.model import NodeId, ProjectId

IDLE: Final = "idle"
"""The reason for closing a link that neither end wants."""
DECLINED: Final = "enough_links"
"""The reason for closing a link that only the peer wants, for its similar interests."""

ACTIVE_MS: Final = 60_000
"""How long a link stays open after its last use."""
VISIT_MS: Final = 10_000
"""How long a visit or a probe keeps its link; longer if memories arrive."""
VISIT_GAP_MS: Final = 2_000
REVISIT_MS: Final = 6 * 3_600_000
"""Mean time between two links to a live member, and before one that declined is asked again."""
DEAD_GAP_MS: Final = 10_000
"""Time between dials of dead members, which is how the sides of a partition find each other."""
PROBE_SPREAD_MS: Final = 50
"""Per member: the time over which all members' probes of one node are spread."""
RELAYS: Final = 2
LOYALTY: Final = 0.02
"""The cosine by which a member must be nearer than a chosen one to replace it."""


@dataclass(frozen=True, slots=True)
class Project:
    """What the choice of links in one project depends on."""

    members: frozenset[NodeId]  # without this node
    live: frozenset[NodeId]
    nearness: Mapping[NodeId, float] = field(default_factory=dict)  # cosine between the profiles
    # the members that this node may be able to dial, and whether at a public address
    dialable: Mapping[NodeId, bool] = field(default_factory=dict)


class Overlay:
    """The links that this node wants, and those that its peers want."""

    def __init__(self, own: NodeId, links: int, rng: random.Random) -> None:
        self._own = own
        self._links = links
        self._rng = rng
        self._rings = max(1, links // 4)
        self._near = (links - 2 * self._rings) // 2
        self.sparse: frozenset[ProjectId] = frozenset()
        self.relays: tuple[NodeId, ...] = ()
        self._standing: dict[NodeId, LinkUse] = {}
        self._live: frozenset[NodeId] = frozenset()
        self._dead: list[NodeId] = []
        self._theirs: dict[NodeId, LinkUse] = {}  # by open link, oldest first
        self._wanted: dict[NodeId, tuple[int, int]] = {}  # from when, and until when
        self._declined: dict[NodeId, int] = {}  # until when
        self._visit_ms: dict[NodeId, int] = {}  # when the next visit is due; absent: now
        self._next_visit_ms = self._next_dead_ms = 0
        self._last_dead = b""

    def plan(
        self, projects: Mapping[ProjectId, Project], always_linked: Iterable[NodeId], mono_ms: int
    ) -> None:
        """Choose the standing links. Members among `always_linked` get one whatever the bound."""
        self._declined = {peer: at for peer, at in self._declined.items() if at > mono_ms}
        needed = set(always_linked)
        near = set[NodeId]()
        relays = list[NodeId]()
        self.sparse = frozenset(
            key for key, each in projects.items() if len(each.members) > self._links
        )
        for key, project in projects.items():
            if key not in self.sparse:
                needed |= project.members
                continue
            ring = self._ring_neighbours(project.live)
            relays += self._choose_relays(project, ring)
            needed |= ring
            near |= self._nearest(project, needed)
        self.relays = tuple(dict.fromkeys(relays))
        self._standing = dict.fromkeys(sorted(near), LinkUse.NEAR)
        self._standing |= dict.fromkeys(sorted({*needed, *relays}), LinkUse.NEEDED)
        members = {peer for each in projects.values() for peer in each.members}
        self._live = frozenset(peer for each in projects.values() for peer in each.live)
        self._dead = sorted(members - self._live - self._standing.keys())
        self._visit_ms = {peer: at for peer, at in self._visit_ms.items() if peer in self._live}
        self._wanted = {peer: span for peer, span in self._wanted.items() if peer in members}

    def _ring_neighbours(self, live: Collection[NodeId]) -> set[NodeId]:
        found: set[NodeId] = set()
        for ring in range(self._rings if live else 0):
            own = _position(ring, self._own)
            ahead = [((_position(ring, peer) - own) % 2**64, peer) for peer in live]
            found |= {min(ahead)[1], max(ahead)[1]}
        return found

    def _choose_relays(self, project: Project, ring: Collection[NodeId]) -> list[NodeId]:
        def rank(peer: NodeId) -> tuple[bool, bool, bool, int]:
            is_public = project.dialable[peer]
            is_current = peer in self.relays
            return not is_public, peer not in ring, not is_current, _position(0, self._own + peer)

        return sorted(project.live & project.dialable.keys(), key=rank)[:RELAYS]

    def _nearest(self, project: Project, linked: Collection[NodeId]) -> set[NodeId]:
        def rank(peer: NodeId) -> tuple[float, NodeId]:
            is_chosen = self._standing.get(peer) is LinkUse.NEAR
            return -project.nearness[peer] - LOYALTY * is_chosen, peer

        known = sorted(project.live & project.nearness.keys() - {*linked}, key=rank)
        return {*[p for p in known[: 3 * self._near] if p not in self._declined][: self._near]}

    # Demand

    def want(self, peer: NodeId, mono_ms: int, for_ms: int = ACTIVE_MS) -> bool:
        """Open a link now or keep the open one; True if it was not wanted already."""
        was_wanted = self._is_active(peer, mono_ms)
        _, until = self._wanted.get(peer, (0, 0))
        self._wanted[peer] = mono_ms, max(until, mono_ms + for_ms)
        return not was_wanted and peer not in self._standing

    def probe(self, peer: NodeId, mono_ms: int) -> None:
        """Open a link after a random wait, because every member may be about to."""
        if self._wanted.get(peer, (0, 0))[1] <= mono_ms:
            start = mono_ms + self._rng.randint(0, PROBE_SPREAD_MS * len(self._live))
            self._wanted[peer] = start, start + VISIT_MS

    def visit_all(self) -> None:
        """Make a visit to every member due."""
        self._visit_ms.clear()

    def tick(self, mono_ms: int) -> None:
        """End old demands, and start the visits that are due."""
        self._wanted = {peer: span for peer, span in self._wanted.items() if span[1] > mono_ms}
        if self.sparse and mono_ms >= self._next_visit_ms:
            self._next_visit_ms = mono_ms + VISIT_GAP_MS
            away = self._live - self._theirs.keys() - self._standing.keys() - self._wanted.keys()
            if due := sorted(peer for peer in away if self._visit_ms.get(peer, 0) <= mono_ms):
                self.want(self._rng.choice(due), mono_ms, VISIT_MS)
        if self._dead and mono_ms >= self._next_dead_ms:
            self._next_dead_ms = mono_ms + DEAD_GAP_MS
            self._last_dead = next((p for p in self._dead if p > self._last_dead), self._dead[0])
            self.want(self._last_dead, mono_ms, VISIT_MS)

    def _is_active(self, peer: NodeId, mono_ms: int) -> bool:
        start, until = self._wanted.get(peer, (0, 0))
        return start <= mono_ms < until

    def wanted(self, mono_ms: int) -> set[NodeId]:
        """The members that should have a link now."""
        return {*self._standing, *(p for p in self._wanted if self._is_active(p, mono_ms))}

    def is_standing(self, peer: NodeId) -> bool:
        """Whether this node wants a link to a member even when it is idle."""
        return peer in self._standing

    def use(self, peer: NodeId, mono_ms: int) -> LinkUse:
        """What to tell a peer about its link."""
        planned = self._standing.get(peer, LinkUse.IDLE)
        is_active = planned is not LinkUse.NEEDED and self._is_active(peer, mono_ms)
        return LinkUse.ACTIVE if is_active else planned

    # Open links

    def link_up(self, peer: NodeId) -> None:
        """A link opened. It stays at least until the peer has said whether it wants it."""
        self._theirs[peer] = LinkUse.ACTIVE

    def told(self, peer: NodeId, use: LinkUse) -> None:
        """A peer said why it wants its link."""
        if peer in self._theirs:
            self._theirs[peer] = use

    def link_down(self, peer: NodeId, reason: str | None, mono_ms: int) -> bool:
        """A link closed; True if one end closed it because it was not needed."""
        self._theirs.pop(peer, None)
        if reason == DECLINED and self._standing.get(peer) is LinkUse.NEAR:
            self._declined[peer] = mono_ms + REVISIT_MS
            del self._standing[peer]
        if reason in (IDLE, DECLINED):
            self._visit_ms[peer] = mono_ms + round(REVISIT_MS * self._rng.uniform(0.5, 1.5))
        return reason in (IDLE, DECLINED)

    def stands(self, peer: NodeId) -> bool:
        """Whether either end wants an open link even when it is idle."""
        return peer in self._standing or self._theirs.get(peer) in (LinkUse.NEAR, LinkUse.NEEDED)

    def surplus(self, mono_ms: int) -> list[tuple[NodeId, str]]:
        """The links to close, each with the reason."""
        found = []
        accepted = 0
        for peer, theirs in self._theirs.items():
            if peer in self._standing:
                continue
            accepted += theirs is LinkUse.NEAR
            if self._is_active(peer, mono_ms):
                continue
            if theirs is LinkUse.IDLE:
                found.append((peer, IDLE))
            elif theirs is LinkUse.NEAR and accepted > self._near:
                found.append((peer, DECLINED))
        return found


@lru_cache(maxsize=1 << 16)
def _position(ring: int, key: bytes) -> int:
    return int.from_bytes(blake2b(key, digest_size=8, salt=ring.to_bytes(8, "big")).digest())
