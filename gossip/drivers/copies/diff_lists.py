"""Answers the pulls of peers with the ids of the diffs that they want; see `diff_repair.py`.

Peers get only the diffs that have not expired, and find older memories by comparison.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

from gossip.cores import comparison
from gossip.cores.affinity import quantise_stored
from gossip.cores.profile import Profile
from gossip.cores.traits import Traits
from gossip.drivers.interests.wanted import Offer, wanted_by
from gossip.drivers.links.channel import PeerChannel
from gossip.replica import Replica
from gossip.wire.messages import Busy, PageSince, PullSince
from storage.identity import clock
from storage.model import Hlc, MemoryId
from storage.postgres.cached_read import CachedRead
from storage.rows.mesh import repair
from storage.rows.mesh.repair import NumberedDiff

PAGE_IDS = 512
"""Maximum number of ids in one answer to a pull."""
SCAN_PAGE = PAGE_IDS
"""Diffs that are compared with a profile per batch. Those beyond a full page are read again."""
SCANS_PER_PAGE = 16
"""Batches after which a page ends even if it is not full."""
RETRY_MS = 1_000
"""Time after which a peer may repeat a request that cannot be answered now."""
FLIGHT_MS = 30_000
"""Age from which a diff is listed even if its walk has not reached the peer."""
HOUR_MS, DAY_MS = 3_600_000, 86_400_000


def fresh_since(replica: Replica) -> Hlc:
    """The oldest version that a walk may still be bringing to a peer."""
    return clock.from_millis(replica.now().wall_ms - FLIGHT_MS)


class DiffLists:
    """Lists this node's diffs for all links."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._newest = CachedRead(replica.db, repair.last_diffs, "diffs", "members")

    async def serve(self, channel: PeerChannel, request: PullSince) -> PageSince | Busy:
        """The next ids of diffs that match the peer's profile, at most 512."""
        profile = self._profile_for(channel, request)
        if profile is None:
            return Busy(RETRY_MS)  # an empty page would mean that nothing is missing
        return await self._list_since(channel, request, profile)

    def _profile_for(self, channel: PeerChannel, request: PullSince) -> Profile | None:
        """The profile that a pull names; None in quarantine, or if that version is unknown."""
        peer = channel.peer_id
        project = request.project
        profile = self._replica.profiles.get(peer, project)
        if profile is None or profile.version != request.profile_version:
            return None
        is_shared = project in channel.shared_projects
        return (
            profile if is_shared and self._replica.quarantines.may_send_to(project, peer) else None
        )

    async def _list_since(
        self, channel: PeerChannel, request: PullSince, profile: Profile
    ) -> PageSince:
        project = request.project
        upto = request.after_seq
        top, issued = (await self._newest.get()).get(project, (0, upto))
        listing = Listing(self._replica, profile)
        if upto > issued:  # this database went back in time
            return listing.page(request, upto_seq=0, is_last=True)
        if upto < top:  # writers may hold numbers below `top`
            await self._replica.db.changes.wait_for_writers("diffs")
        read = partial(
            repair.diffs_since,
            upto=top,
            limit=SCAN_PAGE,
            node_id=self._replica.node.node_id,
            peer_id=channel.peer_id,
            fresh_hlc=fresh_since(self._replica),
            model=profile.model,
        )
        for _ in range(SCANS_PER_PAGE):
            if upto >= top or listing.is_full:
                break
            rows = await self._replica.db.read_committed(read, project, upto)
            listed = [_in_model(row, profile.model) for row in rows if row.is_listed]
            if (last := await listing.fill(listed)) is not None:
                upto = last.seq
            else:
                upto = rows[-1].seq if len(rows) == SCAN_PAGE else top
        return listing.page(request, upto, is_last=upto >= top)


def _in_model(row: NumberedDiff, model: str) -> NumberedDiff:
    """The row as the peer will see it once it has embedded the text, if it has to."""
    if row.vector is None:
        return row
    q = quantise_stored(row.vector)
    return row._replace(q8=q.raw, model=model)


@dataclass(slots=True)
class Listing:
    """The ids of one page."""

    replica: Replica
    profile: Profile
    wanted: dict[bytes, tuple[MemoryId, Hlc]] = field(default_factory=dict)  # by diff id
    revised: list[tuple[bytes, MemoryId]] = field(default_factory=list)
    withheld: bool = False

    @property
    def is_full(self) -> bool:
        return len(self.wanted) + len(self.revised) >= PAGE_IDS

    def page(self, request: PullSince, upto_seq: int, *, is_last: bool) -> PageSince:
        """The answer to a pull, once the diffs up to `upto_seq` have been looked at."""
        return PageSince(
            project=request.project,
            after_seq=request.after_seq,
            ids=tuple(self.wanted),
            versions=comparison.pack(self.wanted.values()),
            revised=tuple(self.revised),
            upto_seq=upto_seq,
            last=is_last,
            withheld=self.withheld,
        )

    async def fill(self, rows: Sequence[NumberedDiff]) -> NumberedDiff | None:
        """Add rows; returns the one that filled the page, if any."""
        rows = [row for row in rows if row.model == self.profile.model]
        matching = await wanted_by(self.replica, self.profile, [*map(_offer, rows)])
        for row, matches in zip(rows, matching, strict=True):
            if matches and row.is_in_flight:
                self.withheld = True
            elif matches:
                self.wanted[row.diff_id] = row.memory_id, row.hlc
            elif row.kind == "revise":
                self.revised.append((row.diff_id, row.memory_id))
            if self.is_full:
                return row
        return None


def _offer(row: NumberedDiff) -> Offer:
    return Offer(row.memory_id, row.q8, Traits(row.of_user, row.is_binding, row.hlc))
