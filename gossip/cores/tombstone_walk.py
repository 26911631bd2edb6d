"""The walk of a tombstone through the neighbourhood of the deleted memory. No IO.

It quickly reaches holders whose delivery record was lost with a node. It is never acknowledged and
proves nothing: the outbox serves the known holders, and repair every member.

An embedding can be inverted, so a tombstone that carried one would spread what it deletes. The
origin instead names a key: the id of the nearest interest that another member has published. Each
node looks that id up in the profiles it has. The key is not part of the signed record, so nothing
about the memory's subject is stored with the tombstone.

A send costs one unit of energy, and the budget is at most half of the members. The energy is not
signed. A node forwards a tombstone only once, which bounds what a member gains by inflating it.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TypeAlias

import msgspec
import numpy as np
from numpy.typing import NDArray

from gossip.cores.affinity import Quantised, cos_ppm
from gossip.cores.profile import Profile
from gossip.settings import PPM
from storage.model import MemoryId, NodeId

MIN_BUDGET = 16
UNITS_PER_INTERESTED = 2
FANOUT = 4
PATIENCE = 2
"""Hops in a row that a walk takes outside the neighbourhood."""
MAX_SKIP = 32


class Step(msgspec.Struct, frozen=True):
    """The header of one send; see `TombWalk`."""

    keys: tuple[MemoryId, ...]  # the origin's key, then the recipient's interest nearest to it
    energy: int
    explored: int
    skip: tuple[bytes, ...]


Sends: TypeAlias = list[tuple[NodeId, Step]]


@dataclass(frozen=True)
class Surroundings:
    """What a node knows of a project."""

    node_id: NodeId
    members: int  # live ones, without this node
    linked: Sequence[NodeId]  # the peers that it can send to now
    profiles: Mapping[NodeId, Profile]  # of its own model, its own profile included

    @cached_property
    def directions(self) -> dict[MemoryId, Quantised]:
        """The published interests by key."""
        return {
            entry.memory_id: direction
            for profile in self.profiles.values()
            for entry, direction in zip(profile.entries, profile.interests.directions, strict=True)
        }

    def wants(self, peer: NodeId, direction: Quantised | None) -> bool:
        """Whether a peer is known to be interested in a direction."""
        profile = self.profiles.get(peer)
        if profile is None:
            return False
        return profile.keeps_all or (direction is not None and profile.wants(direction))

    def affinity(self, peer: NodeId, direction: Quantised | None) -> int:
        """In ppm; the lowest value if the peer's profile or the direction is unknown."""
        profile = self.profiles.get(peer)
        return -PPM if profile is None or direction is None else profile.affinity(direction)


def route_keys(
    around: Surroundings, vectors: Mapping[MemoryId, NDArray[np.float32]]
) -> dict[MemoryId, MemoryId | None]:
    """The key of each deleted memory; None without a known profile.

    The node's own interests are no keys, since they may be derived from the deleted memories.
    """
    own = around.profiles.get(around.node_id)
    excluded = {*vectors, *(entry.memory_id for entry in (own.entries if own else ()))}
    sizes = {vector.size for vector in vectors.values()}
    known = {
        key: direction
        for key, direction in around.directions.items()
        if key not in excluded and {direction.values.size} == sizes
    }
    if not known:
        return dict.fromkeys(vectors)
    interests = np.array([each.values for each in known.values()], dtype=np.float32)
    interests /= np.linalg.norm(interests, axis=1, keepdims=True)
    nearest = (np.array([*vectors.values()]) @ interests.T).argmax(axis=1)
    keys = [*known]
    return {memory_id: keys[index] for memory_id, index in zip(vectors, nearest, strict=True)}


def start(
    around: Surroundings, key: MemoryId | None, holders: Collection[NodeId], rng: random.Random
) -> Sends:
    """The sends of the node that deleted a memory; its outbox serves the `holders`."""
    direction = around.directions.get(key) if key else None
    others = [peer for peer in around.profiles if peer != around.node_id]
    interested = [peer for peer in others if around.wants(peer, direction)]
    keys = (key,) if key else ()
    if len(around.linked) >= around.members:  # no other node needs to pass it on
        direct = [peer for peer in interested if peer in around.linked and peer not in holders]
        return [(peer, Step(keys, 0, 0, ())) for peer in direct]
    estimate = len(interested) * around.members // max(1, len(others))
    budget = min(max(MIN_BUDGET, UNITS_PER_INTERESTED * estimate), around.members // 2)
    return forward(around, Step(keys, budget, 0, ()), around.node_id, rng)


def forward(around: Surroundings, step: Step, sender: NodeId, rng: random.Random) -> Sends:
    """The sends of a node that has received a tombstone by its walk for the first time."""
    energy = min(step.energy, around.members)
    peers = [peer for peer in around.linked if peer != sender and peer[:4] not in step.skip]
    if not energy or not peers:
        return []
    direction = next((around.directions[k] for k in step.keys if k in around.directions), None)
    rng.shuffle(peers)
    chosen = [peer for peer in peers if around.wants(peer, direction)][: min(FANOUT, energy)]
    explored = 0
    if not chosen:
        explored = step.explored + 1
        if explored > PATIENCE:
            return []
        chosen = [max(peers, key=lambda peer: around.affinity(peer, direction))]
    visited = [*step.skip, around.node_id[:4], *(peer[:4] for peer in chosen)]
    skip = tuple(dict.fromkeys(visited))[-MAX_SKIP:]
    share, extra = divmod(energy - len(chosen), len(chosen))
    return [
        (peer, Step(_keys_for(around, peer, step, direction), share + (n < extra), explored, skip))
        for n, peer in enumerate(chosen)
    ]


def _keys_for(
    around: Surroundings, peer: NodeId, step: Step, direction: Quantised | None
) -> tuple[MemoryId, ...]:
    """The origin's key, and one that the peer can resolve even if it lacks that profile."""
    if direction is None or not around.wants(peer, direction):
        return step.keys
    profile = around.profiles[peer]
    cosines = [cos_ppm(each, direction) for each in profile.interests.directions]
    if not cosines:
        return step.keys
    nearest = profile.entries[cosines.index(max(cosines))].memory_id
    return tuple(dict.fromkeys((step.keys[0], nearest)))
