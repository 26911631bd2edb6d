"""Which members hold a memory that too few want, and which holders describe a copy. No IO.

Both follow from profiles, which all members know, so nothing is negotiated.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from gossip.cores.affinity import Quantised
from gossip.cores.profile import ORDINARY, Profile
from gossip.cores.traits import Traits
from gossip.settings import PPM
from storage.model import NodeId

DESCRIBERS: Final = 2
"""Holders that describe a copy in their digests. If all did, digests would become too coarse."""


class Keeper(msgspec.Struct, frozen=True):
    """A live member that may be given a copy."""

    peer: NodeId
    profile: Profile | None
    is_always_on: bool  # it listens for peers, as a server does
    takes_any: bool  # it is linked, and stores what it does not want when asked to


def second_holders(
    q: Quantised,
    keepers: Sequence[Keeper],
    holders: Collection[NodeId],
    least: int,
    traits: Traits = ORDINARY,
    *,
    trust_wants: bool = True,
) -> list[NodeId]:
    """The members to ask to keep a memory, so that `least` have it: always-on, then nearest.

    With `trust_wants`, those that want it count as holders, since a walk or repair brings it.
    """
    others = [each for each in keepers if each.peer not in holders]
    wanting = {each.peer for each in others if each.profile and each.profile.wants(q, traits)}
    counted = wanting if trust_wants else set()
    missing = least - len(holders) - len(counted)
    if missing <= 0:
        return []

    def rank(each: Keeper) -> tuple[bool, bool, int]:
        nearness = each.profile.affinity(q) if each.profile else -PPM
        return each.peer not in wanting, not each.is_always_on, -nearness

    free = [each for each in others if each.takes_any and each.peer not in counted]
    return [each.peer for each in sorted(free, key=rank)[:missing]]


def should_describe(
    own: Profile | None, others: Sequence[Profile], vectors: NDArray[np.float32]
) -> NDArray[np.bool_]:
    """Which copies of absent members this node puts into its digest; `vectors` have length 1.

    Those that fewer than two of the `others` both want and are nearer to.
    """
    mine = _affinities(own, vectors)
    better = np.zeros(len(vectors), np.int64)
    for profile in others:
        theirs = _affinities(profile, vectors)
        better += (theirs >= profile.tau_ppm) & (theirs > mine)
    return better < DESCRIBERS


def _affinities(profile: Profile | None, vectors: NDArray[np.float32]) -> NDArray[np.float32]:
    """`Profile.affinity` of many vectors, without its exact rounding."""
    if profile is None or not len(vectors) or profile.interests.dim != vectors.shape[1]:
        return np.full(len(vectors), -PPM, np.float32)
    interests = profile.interests
    rows = np.array([each.values / each.norm2**0.5 for each in interests.directions], np.float32)
    biases = np.array(interests.biases_ppm, np.float32)
    best: NDArray[np.float32] = (PPM * (vectors @ rows.T) + biases).max(axis=1)
    return best
