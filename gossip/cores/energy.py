"""The cost of a copy and the energy budget of a diff, in whole milli-units.

Energy limits how far a diff is forwarded. The origin signs a budget into the diff and each copy
takes at least 1,000 milli-units from it, which bounds the number of copies. Costs are rounded up.
Shares are rounded down with the remainder given to the first, so costs, shares and unspent energy
add up to the energy received.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import isqrt

from gossip.settings import PPM

UNIT = 1_000
"""Milli-units in a unit, which is also the least cost of a copy."""
COPY_COST = 1
"""Units for a copy at distance 0."""
DISTANCE_COST = 2
"""Units that a copy at distance 1 costs in addition."""
CROWDING_PERCENT = 3
"""Increase of the cost for each copy that was sent before."""
FREE_BODY_BYTES = 4_096
"""Length up to which a body does not raise the cost."""
MIN_BUDGET = 16
"""Smallest budget of a diff, in units."""
BASE_BUDGET = 20
"""Units in each budget, besides those for interested members."""
MIN_INTERESTED = 8
"""Lower bound on the estimated number of interested members."""
MAX_UNKNOWN = 32
"""Members of unknown profile that count as interested, which pays for finding those that are."""
CEILING_PER_MEMBER = 4
"""Upper bound on a budget, in units per live member."""


def cost(distance_ppm: int, copies_sent: int, body_bytes: int) -> int:
    """The cost of one more copy of a diff, in milli-units.

    `(1 + 2 d) (1 + 0.03 n) s` units for the distance d in [0, 1] of the memory from the recipient's
    interests, n copies that this node has sent already, and s = sqrt(body / 4 KiB), at least 1.
    Tombstones count as 0 bytes.
    """
    size_milli = max(UNIT, isqrt(body_bytes * PPM // FREE_BODY_BYTES))
    base = COPY_COST * PPM + DISTANCE_COST * distance_ppm
    return -(-base * (100 + CROWDING_PERCENT * copies_sent) * size_milli // (100 * PPM))


def estimate_interested(members: int, wanting: int, sampled: int) -> int:
    """An estimate of the live members that want a diff, at least 8.

    `wanting` of `sampled` interest profiles match it; that share is scaled to all members. A small
    sample may miss them all, so up to 32 of the other peers are added.
    """
    scaled = -(-members * wanting // sampled) if sampled > 0 else 0
    return max(MIN_INTERESTED, scaled) + min(MAX_UNKNOWN, max(0, members - 1 - sampled))


def ceiling(members: int) -> int:
    """The highest sensible budget in a project of `members` live members, in milli-units."""
    return max(MIN_BUDGET, CEILING_PER_MEMBER * members) * UNIT


def budget(kappa: int, interested_members: int, members: int) -> int:
    """The energy that the origin signs into a diff, in milli-units: 16 units up to `ceiling`.

    `kappa` is the number of units for each interested member.
    """
    inner = (kappa * interested_members + BASE_BUDGET) * UNIT
    return max(MIN_BUDGET * UNIT, min(inner, CEILING_PER_MEMBER * members * UNIT))


def split(rest_milli: int, weights_ppm: Sequence[int]) -> list[int]:
    """Shares of `rest_milli` in proportion to the weights; they add up to it exactly.

    Raises ValueError for a negative input and for weights without a positive sum.
    """
    total = sum(weights_ppm)
    if total <= 0 or min(weights_ppm) < 0 or rest_milli < 0:
        raise ValueError("a split needs a rest and weights that are not negative")
    shares = [rest_milli * weight // total for weight in weights_ppm]
    shares[0] += rest_milli - sum(shares)
    return shares
