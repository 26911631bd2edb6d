"""Answers the pulls of peers without the feature `compare`, which cannot say what they lack.

Such a peer sends a `full` pull in place of a comparison. This node then signs its expired memories
again, at most once an hour for each peer and project. A peer that also lacks the feature `deltas`
gets a list of all live diffs in every round.
"""

from __future__ import annotations

from gossip.cores.affinity import quantise_stored
from gossip.cores.profile import Profile
from gossip.cores.traits import Traits
from gossip.drivers.copies.diff_lists import (
    DAY_MS,
    HOUR_MS,
    MAX_HLC,
    RETRY_MS,
    SCAN_PAGE,
    DiffLists,
    Listing,
)
from gossip.drivers.copies.diff_signing import PAGE, sign_again
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.members.card_exchange import CardExchange
from gossip.replica import Replica
from gossip.wire.hello import KNOWS_USERS
from gossip.wire.messages import Busy, Page, PageSince, Pull, PullSince
from storage.identity import clock
from storage.model import Hlc, NodeId, ProjectId
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh import diffs


class FullLists:
    """Lists this node's diffs for all links to such peers."""

    def __init__(self, replica: Replica, cards: CardExchange, lists: DiffLists) -> None:
        self._replica = replica
        self._cards = cards
        self._lists = lists
        self._signed_ms: dict[tuple[NodeId, ProjectId], int] = {}  # monotonic
        self._owed: set[tuple[NodeId, ProjectId]] = set()  # full pulls since then

    async def serve(
        self, channel: PeerChannel, request: Pull | PullSince
    ) -> Page | PageSince | Busy:
        """As `DiffLists.serve`."""
        profile = self._lists.profile_for(channel, request)
        if profile is None:
            return Busy(RETRY_MS)
        pair = channel.peer_id, request.project
        if request.full and (isinstance(request, PullSince) or not request.after):
            self._owed.add(pair)
        await self._sign_if_owed(pair, profile)
        if isinstance(request, PullSince):
            return await self._lists.serve(channel, request, self._kept_since())
        with_users = KNOWS_USERS in channel.hello.features
        return await self._list_all(channel.peer_id, request, profile, with_users)

    async def _sign_if_owed(self, pair: tuple[NodeId, ProjectId], profile: Profile) -> None:
        now = self._replica.mono_ms()
        if pair not in self._owed or now - self._signed_ms.get(pair, now - HOUR_MS) < HOUR_MS:
            return
        self._signed_ms[pair] = now
        try:
            await _sign_expired(self._replica, self._cards, profile.project, profile)
        except BaseException:
            del self._signed_ms[pair]
            raise
        self._owed.discard(pair)

    async def _list_all(
        self, peer: NodeId, request: Pull, profile: Profile, with_users: bool
    ) -> Page:
        project = request.project
        listing = Listing(self._replica, profile)
        place = diffs.START
        if len(request.after) == 40:
            place = min(int.from_bytes(request.after[:8], "big"), MAX_HLC), request.after[8:]
        while True:
            if request.full:
                old = peer, self._kept_since(), self._replica.node.wall(), with_users
                rows = await self._replica.db.read(diffs.full_page, project, place, SCAN_PAGE, *old)
            else:
                rows = await self._replica.db.read(
                    diffs.page, project, place, SCAN_PAGE, with_users
                )
            last = await listing.fill(rows)
            if last is not None or len(rows) < SCAN_PAGE:
                cursor = clock.to_bytes(last.hlc) + last.diff_id if last else b""
                return Page(
                    project, tuple(listing.wanted), tuple(listing.revised), cursor, not last
                )
            place = rows[-1].hlc, rows[-1].diff_id

    def _kept_since(self) -> Hlc:
        """The oldest copies that an earlier release takes from anyone but their home."""
        oldest_ms = self._replica.now().wall_ms - self._replica.tombstones_kept_d * DAY_MS + HOUR_MS
        return clock.from_millis(max(0, oldest_ms))


async def _sign_expired(
    replica: Replica, cards: CardExchange, project: ProjectId, profile: Profile
) -> int:
    """Sign diffs for memories that a peer wants but that have no diff; returns their number.

    Memories that the peer has confirmed are omitted, or each of its starts would fetch them all.
    """
    made = 0
    after = b""
    while True:
        page = await replica.db.read(
            memories.unannounced,
            project,
            replica.node.node_id,
            profile.node_id,
            replica.model,
            replica.node.wall(),
            after,
            PAGE,
        )
        wanted = [each for each in page if _wanted(profile, each)]
        if wanted:
            writers = {(each.memory.agent_id, project) for each in wanted}
            await cards.issue_missing(writers)  # agents' signed public keys
            made += await replica.db.transact(sign_again, replica, wanted)
        if len(page) < PAGE:
            return made
        after = page[-1].memory.id


def _wanted(profile: Profile, stored: StoredMemory) -> bool:
    return profile.wants(quantise_stored(stored.vector), Traits.of_memory(stored.memory))
