"""Answers a peer that compares its memories with this node's; see `gossip/cores/comparison.py`.

An answer depends only on the two stores and on what the peer wants, never on what this node has
noted about the peer.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import compress, pairwise
from typing import Final

from gossip.cores import comparison
from gossip.cores.affinity import quantise_stored
from gossip.cores.traits import Traits
from gossip.drivers.copies import diff_lists
from gossip.drivers.copies.diff_signing import sign_again
from gossip.drivers.interests.wanted import Offer, wanted_by
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.members.card_exchange import CardExchange
from gossip.replica import Replica
from gossip.wire.field_limits import OFFERS_PER_PAGE
from gossip.wire.messages import Busy, Compare, Compared, Holdings, Offers
from storage.model import MemoryId, ProjectId
from storage.rows.memory import memories
from storage.rows.mesh import deliveries, held_versions
from storage.rows.mesh.held_versions import Candidate

SCAN_SIZE: Final = 2_048
"""Versions of this node that one answer looks at."""


class ComparisonServer:
    """Answers the requests of one link."""

    def __init__(self, replica: Replica, cards: CardExchange, channel: PeerChannel) -> None:
        self.offered: frozenset[bytes] = frozenset()
        """The diffs of the last answer, which the peer may fetch whatever its interests."""
        self._replica = replica
        self._cards = cards
        self._channel = channel
        self._peer = channel.peer_id

    async def serve(self, request: Compare | Holdings) -> None:
        """Answer a request; with Busy if an empty answer would claim that nothing is missing."""
        if not self._may_answer(request):
            await self._channel.send(Busy(diff_lists.RETRY_MS))
        elif isinstance(request, Compare):
            await self._channel.send(await self._compare(request))
        else:
            await self._channel.send(await self._offer(request))

    def _may_answer(self, request: Compare | Holdings) -> bool:
        replica = self._replica
        project = request.project
        profile = replica.profiles.get(self._peer, project)
        if isinstance(request, Holdings) and request.profile_version > (
            profile.version if profile else 0
        ):
            return False
        is_shared = project in self._channel.shared_projects
        return is_shared and replica.quarantines.may_send_to(project, self._peer)

    async def _compare(self, request: Compare) -> Compared:
        bounds = [*pairwise([request.after, *(upto for upto, _ in request.ranges)])]
        own = await self._replica.db.read(
            held_versions.packed,
            request.project,
            bounds,
            comparison.RANGE_SIZE + 1,  # one more is enough to differ
            of_users=request.of_users,
        )
        differs = [
            bool(packed) and comparison.fingerprint(packed) != theirs
            for packed, (_, theirs) in zip(own, request.ranges, strict=True)
        ]
        return Compared(request.number, tuple(differs))

    async def _offer(self, request: Holdings) -> Offers:
        (own,) = await self._replica.db.read(
            held_versions.packed,
            request.project,
            [(request.after, request.upto)],
            SCAN_SIZE,
            of_users=request.of_users,
        )
        upto = comparison.last_id(own) if comparison.count(own) == SCAN_SIZE else request.upto
        held = dict(comparison.unpack(request.held))
        newer = [each for each, version in comparison.unpack(own) if version > held.get(each, -1)]
        wanted: list[Candidate] = []
        for start in range(0, len(newer), OFFERS_PER_PAGE):
            wanted += await self._wanted(request, newer[start : start + OFFERS_PER_PAGE], held)
            if len(wanted) >= OFFERS_PER_PAGE:
                del wanted[OFFERS_PER_PAGE:]
                upto = wanted[-1].memory_id
                break
        if await self._sign_own(request.project, wanted, held):
            wanted = await self._candidates(request.project, [each.memory_id for each in wanted])
        self.offered = frozenset(each.diff_id for each in wanted if each.diff_id)
        offers = tuple((each.memory_id, each.version, each.diff_id or b"") for each in wanted)
        return Offers(request.number, offers, upto)

    async def _candidates(self, project: ProjectId, ids: Sequence[MemoryId]) -> list[Candidate]:
        replica = self._replica
        return await replica.db.read_committed(
            held_versions.candidates,
            ids,
            project_id=project,
            node_id=replica.node.node_id,
            peer_id=self._peer,
            model=replica.model,
            fresh_hlc=diff_lists.fresh_since(replica),
            now=replica.node.wall(),
        )

    async def _wanted(
        self, request: Holdings, ids: Sequence[MemoryId], held: Collection[MemoryId]
    ) -> list[Candidate]:
        """The peer's own memories, new versions of its copies, and what its profile asks for."""
        access = self._replica.access.current
        found = await self._candidates(request.project, ids)
        found = [each for each in found if not each.is_in_flight]
        are_of_interest = await self._interests(request, found)
        are_wanted = [
            is_of_interest
            or each.memory_id in held
            or self._peer == (access.home_of(each.agent_id, request.project) or each.origin_node)
            for each, is_of_interest in zip(found, are_of_interest, strict=True)
        ]
        # A second copy that the peer has lost must be placed again.
        lost = {
            (each.memory_id, self._peer): "possible"
            for each, is_wanted in zip(found, are_wanted, strict=True)
            if each.was_confirmed and not is_wanted
        }
        if lost:
            await self._replica.db.transact(deliveries.set_holder_states, lost)
        return [*compress(found, are_wanted)]

    async def _interests(self, request: Holdings, found: Sequence[Candidate]) -> list[bool]:
        """Whether the peer's profile wants each memory."""
        profile = self._replica.profiles.get(self._peer, request.project)
        if profile is None or not request.profile_version or profile.model != self._replica.model:
            return [False] * len(found)
        offers = [
            Offer(one.memory_id, _q8_of(one), Traits(request.of_users, one.is_binding, one.version))
            for one in found
        ]
        return await wanted_by(self._replica, profile, offers)

    async def _sign_own(
        self, project: ProjectId, wanted: Sequence[Candidate], held: Collection[MemoryId]
    ) -> int:
        """Sign those memories of this node's agents whose diffs have expired; returns how many."""
        replica = self._replica
        has_agent = replica.node.keys.has_agent
        unsigned = [each for each in wanted if not each.diff_id and has_agent(each.agent_id)]
        if not unsigned:
            return 0
        await self._cards.issue_missing({(each.agent_id, project) for each in unsigned})
        ids = [each.memory_id for each in unsigned]
        stored = await replica.db.read(memories.with_vectors, ids, replica.model)
        return await replica.db.transact(sign_again, replica, stored, held)


def _q8_of(candidate: Candidate) -> bytes:
    if candidate.vector is not None:
        return quantise_stored(candidate.vector).raw
    return candidate.q8 or b""
