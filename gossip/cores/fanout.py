"""Chooses the peers to which a diff is forwarded, and splits its energy and its members among them.

Nodes that choose independently send to the same members, so each copy carries a `Branch`: the
members for which its receiver is responsible. The branches of a walk are disjoint, and nobody gets
two copies. A node sends to the nearest interested members of its branch and divides the other
interested ones among them.

Members whose profile the node does not know all go to one receiver, which sorts out those that it
knows and passes on the rest. Dividing them would be wasteful, since it takes many nodes' knowledge
to cover them. That receiver is an interested member where there is one. Otherwise it is an
explorer, a random member of unknown profile, and all explorers of a walk together cost at most the
share `eps` of its energy. Members that are missed get the diff by repair.

Has no side effects except on the given random generator.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

import msgspec

from gossip.cores.affinity import distance
from gossip.cores.energy import UNIT, cost, split
from gossip.cores.profile import Candidate
from gossip.cores.walk_events import FINAL_STOPS, SeenWalk, StopReason, WalkContext, WalkDiff
from gossip.settings import PPM, GossipSettings
from gossip.wire.messages import Branch, Hop
from storage.model import NodeId

PREFIX_BYTES = 4
"""Length of the node id prefixes in a hop header's list of peers to skip."""


class Pick(msgspec.Struct):
    """A chosen recipient and its branch."""

    peer: NodeId
    affinity_ppm: int = 0  # of its profile to the diff, 0 when unknown
    wants: bool = True  # False for an explorer
    explore: int = 0  # uninterested nodes in a row before it
    wanted: Sequence[NodeId] = ()
    unknown: Sequence[NodeId] = ()
    energy_milli: int = 0
    explore_milli: int = 0  # the part of its energy that explorers may cost


class Fanout(msgspec.Struct, frozen=True):
    """The result of planning: picks, or the reason for none."""

    picks: tuple[Pick, ...] = ()
    paid: int = 0  # milli-units that the copies cost
    stop: StopReason | None = None  # why there are no picks

    @property
    def out(self) -> int:
        """Energy that this node spent or passed on, in milli-units."""
        return self.paid + sum(pick.energy_milli for pick in self.picks)


def is_leaf(hop: Hop) -> bool:
    """Whether a copy is meant for its receiver alone."""
    return isinstance(hop, Branch) and not hop.wanted and not hop.unknown


class FanoutPlanner(msgspec.Struct, frozen=True):
    """Plans the recipients of one diff at one node."""

    self_id: NodeId
    settings: GossipSettings
    rng: random.Random
    diff: WalkDiff
    seen: SeenWalk  # the diff's forwarding so far, at this node
    header: Hop  # as received, clamped
    facts: WalkContext
    is_interested: bool  # this node wants the diff, or is its origin

    def plan(self) -> Fanout:
        """The copies that the header's energy pays for, or the reason for sending none."""
        stop = self._stop()
        if stop is not None:
            return Fanout(stop=stop)
        wanted, unknown = self._sort_out()
        picks, paid = self._pay(wanted[: self._width(wanted)])
        carriers = [pick for pick in picks if self._can_forward(pick.peer)]
        explore_milli = self._explore_milli()
        stop = StopReason.ENERGY if wanted else StopReason.NO_CANDIDATE
        others = [pick.peer for pick in wanted[len(picks) :]]
        if unknown and not carriers and len(picks) < self._room():
            price = self._price(0, len(picks))
            if not self.is_interested and self.header.explore >= self.settings.patience:
                stop = StopReason.PATIENCE
            elif price > min(explore_milli, self.header.energy_milli - paid):
                stop = StopReason.ENERGY
            else:
                explorer = unknown.pop(self.rng.randrange(len(unknown)))
                explore = 0 if self.is_interested else self.header.explore + 1
                carriers = [Pick(explorer, wants=False, explore=explore)]
                picks = picks + carriers
                paid = paid + price
                explore_milli = explore_milli - price
        if not picks:
            return Fanout(stop=stop)
        rest = self.header.energy_milli - paid
        if carriers:
            self._delegate(carriers, others, unknown, rest, explore_milli)
        return Fanout(tuple(picks), paid)

    def _stop(self) -> StopReason | None:
        header = self.header
        facts = self.facts
        if self.seen.outcome in FINAL_STOPS:  # the diff has expired, or its memory was deleted
            return StopReason(self.seen.outcome)
        if is_leaf(header):
            return StopReason.NO_CANDIDATE
        if not facts.may_send:
            return StopReason.QUARANTINED  # this node may have missed deletions
        if header.hop >= self.diff.hop_max:
            return StopReason.HOP_MAX
        if header.energy_milli < UNIT:
            return StopReason.ENERGY
        if self._room() <= 0:
            return StopReason.FANOUT_CAP
        return None

    def _sort_out(self) -> tuple[list[Pick], list[NodeId]]:
        """The interested members of this branch, best carrier first, and those of unknown profile.

        Without a readable branch (at the origin, or while access lists differ) this node is
        responsible for all members that are not known to have the diff.
        """
        header = self.header
        order = self.facts.order
        q = self.diff.q
        served = {*self.seen.sent, *self.seen.senders, self.diff.origin, self.self_id}
        skipped = set(header.skip)
        candidates: Sequence[Candidate] = self.facts.view.candidates
        assigned: set[NodeId] = set()
        if isinstance(header, Branch) and header.members == order.tag:
            assigned = order.unpack(header.wanted)
            branch = assigned | order.unpack(header.unknown)
            candidates = [each for each in candidates if each.peer in branch]
        wanted: list[Pick] = []
        unknown: list[NodeId] = []
        for each in candidates:
            peer = each.peer
            profile = each.profile
            if peer in served or peer[:PREFIX_BYTES] in skipped:
                continue
            if profile is not None:
                if profile.wants(q, self.diff.traits):
                    wanted.append(Pick(peer, max(0, profile.affinity(q))))
            elif peer in assigned:
                wanted.append(Pick(peer))
            elif peer not in self.facts.leaves:  # an explorer must pass the copy on
                unknown.append(peer)
        wanted.sort(key=lambda pick: (pick.peer in self.facts.leaves, -pick.affinity_ppm))
        return wanted, unknown

    def _room(self) -> int:
        return self.settings.fanout_cap - self.seen.fanout

    def _can_forward(self, peer: NodeId) -> bool:
        return peer not in self.facts.leaves and self.header.hop + 1 < self.diff.hop_max

    def _width(self, wanted: Sequence[Pick]) -> int:
        """The number of direct copies: `fanout`, or more if no receiver can serve the others."""
        if wanted and self._can_forward(wanted[0].peer):
            return min(self.settings.fanout, self._room())
        return self._room()

    def _explore_milli(self) -> int:
        """What explorers may still cost on this branch."""
        header = self.header
        eps_ppm = self.settings.eps_ppm
        if isinstance(header, Branch):
            return min(header.explore_milli, self.diff.e0_milli * eps_ppm // PPM)
        return header.energy_milli * eps_ppm // PPM

    def _price(self, affinity_ppm: int, earlier: int) -> int:
        return cost(distance(affinity_ppm), self.seen.fanout + earlier, self.diff.body_bytes)

    def _pay(self, picks: Sequence[Pick]) -> tuple[list[Pick], int]:
        """The first picks, as many as the energy pays for, and their cost."""
        afforded: list[Pick] = []
        paid = 0
        for pick in picks:
            price = self._price(pick.affinity_ppm, len(afforded))
            if paid + price > self.header.energy_milli:
                break
            paid += price
            afforded.append(pick)
        return afforded, paid

    def _delegate(
        self,
        carriers: Sequence[Pick],
        wanted: Sequence[NodeId],
        unknown: Sequence[NodeId],
        energy: int,
        explore_milli: int,
    ) -> None:
        """Divide members and energy among the carriers; the first gets the unknown members."""
        for place, pick in enumerate(reversed(carriers)):
            pick.wanted = wanted[place :: len(carriers)]
        if wanted:
            enough = len(wanted) * self._price(0, self.settings.fanout)
            given = min(energy, enough) if unknown else energy
            loaded = [pick for pick in carriers if pick.wanted]
            shares = split(given, [len(pick.wanted) for pick in loaded])
            for pick, share in zip(loaded, shares, strict=True):
                pick.energy_milli = share
            energy -= given
        if unknown:
            first = carriers[0]
            first.unknown = unknown
            first.energy_milli += energy
            first.explore_milli = min(explore_milli, first.energy_milli)
