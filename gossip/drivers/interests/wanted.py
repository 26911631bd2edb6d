"""Decides for many stored memories at once which of them a peer's profile wants."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from gossip.cores.affinity import from_q8, wants_each
from gossip.cores.profile import Profile
from gossip.cores.traits import Traits
from gossip.replica import Replica
from storage.model import MemoryId
from storage.rows.memory import memories


class Offer(NamedTuple):
    """A memory as lists have it; its traits are without labels."""

    memory_id: MemoryId
    q8: bytes
    traits: Traits


async def wanted_by(replica: Replica, profile: Profile, offers: Sequence[Offer]) -> list[bool]:
    """`Profile.wants` for each offer. Only a subscription can make it read rows."""
    if all(profile.takes_any(each.traits) for each in offers):
        return [True] * len(offers)
    by_interest = wants_each(profile.interests, [each.q8 for each in offers], profile.tau_ppm)
    wanted = {
        each.memory_id
        for each, matches in zip(offers, by_interest, strict=True)
        if matches or profile.takes_any(each.traits)
    }
    if profile.subscriptions:
        since = min(each.since for each in profile.subscriptions)
        undecided = {
            each.memory_id: each.q8
            for each in offers
            if each.q8 and each.memory_id not in wanted and each.traits.version >= since
        }
        rows = await replica.db.read(memories.by_ids, [*undecided]) if undecided else []
        for row in rows:
            if profile.subscription_for(from_q8(undecided[row.id]), Traits.of_memory(row)):
                wanted.add(row.id)
    return [each.memory_id in wanted for each in offers]
