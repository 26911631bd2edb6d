"""Repair of memories: a node pulls the ids of new diffs, and now and then compares whole stores.

A node numbers the diffs that it stores, and a peer asks for those after its saved mark, which costs
nothing while nothing changes. The mark holds for one set of interests; when they change, the peer
starts over. Diffs expire, and a mark says nothing about what either node has lost since. So a
comparison follows the pull after a start, an absence or a change of interests, and about daily.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from itertools import compress, starmap

import msgspec
import trio

from gossip.cores import comparison
from gossip.cores.bursts import GAP_MS, ArrivingBursts
from gossip.cores.comparison import Comparisons
from gossip.cores.diff_cursor import TAU_TOLERANCE_PPM, DiffCursor, interests_hash
from gossip.cores.profile import Profile
from gossip.drivers.copies.comparer import Comparer, Postponed
from gossip.drivers.copies.diff_lists import DAY_MS, HOUR_MS
from gossip.drivers.deletions.tombstone_repair import SavedMarks
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.pending_replies import PendingReplies
from gossip.drivers.links.transfers import Transfers
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.field_limits import IDS_PER_FETCH
from gossip.wire.messages import Busy, PageSince, PullSince
from storage.model import NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.rows.memory import memories
from storage.rows.mesh import diffs, held_versions, repair
from storage.rows.mesh.repair import DiffMark, Marks

MAX_PAGES = 1_024
"""Maximum number of pages that one repair of a project requests."""
MINUTE_MS = 60_000


class Pulled(msgspec.Struct):
    """The result of one pull of diffs."""

    asked: int = 0  # diffs that this node lacked
    kept: int = 0  # those of them that were stored
    retry_ms: int | None = None  # set if the peer was busy: milliseconds until the next attempt
    cut: bool = False  # stopped at the page limit
    again_ms: int | None = None  # milliseconds until diffs that are still missing are due again
    compare_ms: int | None = None  # milliseconds until the next comparison

    @property
    def verdict(self) -> str:
        """The label of `repair_sessions_total`: `complete`, `partial` or `busy`."""
        if self.retry_ms is not None:
            return "busy"
        return "partial" if self.cut or self.kept < self.asked else "complete"


@dataclass(slots=True)
class Exchange:
    """The repair of one project with one peer, across links."""

    pulled_ms: int = 0  # wall time of the last attempt to pull that the peer answered
    restart_at_ms: int = 0  # monotonic; changed interests do not restart the pulls before this
    has_new_agent: bool = False  # unless this is set
    has_backlog: bool = (
        False  # an unfinished pull has found more missing diffs than one fetch takes
    )
    is_comparable: bool = False  # the peer has this node's model
    cursor: DiffCursor = field(default_factory=DiffCursor)
    comparisons: Comparisons = field(default_factory=Comparisons)
    pulling: trio.Lock = field(default_factory=trio.Lock)  # two links may overlap

    @property
    def is_behind(self) -> bool:
        """Whether this node is catching up with the peer, or has failed to."""
        return self.has_backlog or self.comparisons.is_behind

    def doubt(self) -> None:
        """Forget that the two were in step, and compare again."""
        self.comparisons.is_checked = False
        self.comparisons.start_over()

    def delay_restart(self, mono_ms: int, effort: int) -> None:
        """The larger the peer's store, the less often changed interests have it read again."""
        self.restart_at_ms = max(self.restart_at_ms, mono_ms + min(HOUR_MS, effort * MINUTE_MS))


@dataclass(eq=False)
class DiffRepair:
    """What the links of a node share."""

    replica: Replica
    members: Members
    marks: SavedMarks
    bursts: ArrivingBursts
    fetched: int = 0  # memories that repair has brought since the start

    def __post_init__(self) -> None:
        self.transfers = Transfers(IDS_PER_FETCH, self.replica.mono_ms)
        self.exchanges: defaultdict[tuple[NodeId, ProjectId], Exchange] = defaultdict(Exchange)

    def want_older(self, project: ProjectId) -> None:
        """Have the next pulls look at all memories again, as a new agent needs."""
        for exchange in self._of_project(project).values():
            exchange.comparisons.start_over()
            exchange.has_new_agent = True

    def ahead(self, project: ProjectId) -> set[NodeId]:
        """The members that are known to hold memories which this node wants and lacks."""
        return {peer for peer, each in self._of_project(project).items() if each.is_behind}

    def retry_missing(self) -> None:
        """Have the next pulls ask again for the diffs that could not be stored."""
        for exchange in self.exchanges.values():
            exchange.cursor.reset()
            exchange.comparisons.retry_missing()

    def forget(self, peer: NodeId) -> None:
        """Drop the state of a removed member."""
        for key in [key for key in self.exchanges if key[0] == peer]:
            del self.exchanges[key]

    def mark_absent(self, peer: NodeId) -> None:
        """Compare with a peer when it returns, since its diffs may expire before then."""
        for (each, _), exchange in self.exchanges.items():
            if each == peer:
                exchange.doubt()

    def mark_out_of_touch(self, project: ProjectId) -> None:
        """Compare with every member again, after an absence of this node."""
        for exchange in self._of_project(project).values():
            exchange.doubt()

    def period_ms(self, peer: NodeId, project: ProjectId) -> int:
        """A day for a neighbour. The others take turns, so that the cost has a bound."""
        if self.members.overlay.is_standing(peer):
            return DAY_MS
        links = self.replica.settings.membership.links
        return DAY_MS * max(1, len(self.members.of(project)) // links)

    def _of_project(self, project: ProjectId) -> dict[NodeId, Exchange]:
        return {key[0]: each for key, each in self.exchanges.items() if key[1] == project}


class DiffPuller:
    """Repairs over one link. `fetch` requests diffs by id and returns how many were stored."""

    def __init__(
        self,
        shared: DiffRepair,
        channel: PeerChannel,
        fetch: Callable[[Sequence[bytes]], Awaitable[int]],
    ) -> None:
        self.pages = PendingReplies[PageSince | Busy]()
        self.comparer = Comparer(shared.replica, shared.transfers, channel, fetch)
        self._shared = shared
        self._replica = shared.replica
        self._channel = channel
        self._fetch = fetch
        self._started: set[ProjectId] = set()

    async def pull(self, project: ProjectId) -> Pulled | None:
        """Fetch what this node wants and lacks; None if the two exchange no memories.

        Raises trio.TooSlowError.
        """
        channel = self._channel
        exchange = self._shared.exchanges[channel.peer_id, project]
        if self._replica.model[:64] not in channel.hello.models:
            exchange.is_comparable = exchange.has_backlog = False
            exchange.comparisons = Comparisons(is_checked=True)
            return None
        if self._shared.bursts.pauses_repair(self._replica.mono_ms()):
            return Pulled(again_ms=GAP_MS)
        if not exchange.is_comparable:  # the first pull, or the first since the models agree
            exchange.is_comparable = True
            exchange.doubt()
        if project not in self._started:
            self._started.add(project)
            exchange.cursor.reset()
            exchange.comparisons.retry_missing()
        async with exchange.pulling:
            return await self._pull_and_compare(project, exchange)

    async def _pull_and_compare(self, project: ProjectId, exchange: Exchange) -> Pulled:
        replica = self._replica
        comparisons = exchange.comparisons
        profile = replica.own_profile(project)
        wall_ms = replica.now().wall_ms
        # After half of the grace period, some diffs that this node never saw may soon be deleted.
        if wall_ms - exchange.pulled_ms > max(HOUR_MS, replica.diff_grace_h * HOUR_MS // 2):
            exchange.doubt()
        mark = None if profile is None else await self._valid_mark(profile, exchange)
        progress = comparisons.progress
        is_due = not comparisons.due_in_ms(wall_ms)

        pulled = Pulled()
        if profile is not None and mark is not None:
            with self.pages.expecting():
                pulled = await self._pull_since(profile, exchange, mark)
        if pulled.retry_ms is not None:
            return pulled
        exchange.pulled_ms = wall_ms
        comparisons.is_fetching |= exchange.has_backlog and is_due
        exchange.has_backlog = False

        if is_due:
            try:
                await self.comparer.run(project, comparisons, progress)
            except Postponed as pause:
                pulled.retry_ms = pause.retry_ms
                return pulled
            replica.hooks.count("repair_sessions_total", "compared")
            exchange.delay_restart(replica.mono_ms(), progress.effort)
            period_ms = self._shared.period_ms(self._channel.peer_id, project)
            comparisons.end(progress, replica.now().wall_ms, period_ms)
        pulled.compare_ms = comparisons.due_in_ms(replica.now().wall_ms)
        return pulled

    async def _pull_since(self, profile: Profile, exchange: Exchange, mark: DiffMark) -> Pulled:
        project = profile.project
        cursor = exchange.cursor
        now = self._replica.mono_ms()
        start = after = cursor.start(mark.seq, now)
        pulled = Pulled()
        for pages in range(MAX_PAGES):
            await self._channel.send(PullSince(project, profile.version, after))
            while not isinstance(page := await self.pages.get(), Busy) and not (
                isinstance(page, PageSince) and (page.project, page.after_seq) == (project, after)
            ):
                continue  # a late answer to an earlier pull
            if isinstance(page, Busy):
                pulled.retry_ms = page.retry_ms
                return pulled
            if page.upto_seq < after:  # the peer was restored from a backup
                mark = await self._save(project, mark, seq=0)
                cursor.reset()
                after = cursor.start(0, now)
                continue
            is_complete = await self._obtain(page, pulled, exchange) and not page.withheld
            after = page.upto_seq
            if cursor.advance(after, self._replica.mono_ms(), is_complete=is_complete):
                mark = await self._save(project, mark, seq=after)
            if page.last:
                if start == 0:
                    exchange.delay_restart(now, pages)
                if cursor.retry_at_ms is not None:
                    pulled.again_ms = cursor.retry_at_ms - self._replica.mono_ms()
                return pulled
        pulled.cut = True
        return pulled

    async def _valid_mark(self, profile: Profile, exchange: Exchange) -> DiffMark:
        """The saved mark, which is reset if this node may now want diffs before it."""
        shared = self._shared
        project = profile.project
        mark = (await shared.marks.get()).get((self._channel.peer_id, project), Marks()).diffs
        interests = interests_hash(profile)
        if interests == mark.interests and profile.takes_everything:
            return mark
        if interests == mark.interests and profile.tau_ppm >= mark.tau_ppm - TAU_TOLERANCE_PPM:
            if profile.tau_ppm <= mark.tau_ppm + TAU_TOLERANCE_PPM:
                return mark
            return await self._save(project, mark, tau_ppm=profile.tau_ppm)
        if self._replica.mono_ms() < exchange.restart_at_ms and not exchange.has_new_agent:
            return await self._save(project, mark, interests=b"")
        exchange.comparisons.start_over()
        exchange.has_new_agent = False
        exchange.cursor.reset()
        return await self._save(project, mark, seq=0, interests=interests, tau_ppm=profile.tau_ppm)

    async def _save(self, project: ProjectId, old: DiffMark, **changes: object) -> DiffMark:
        new = msgspec.structs.replace(old, **changes)
        if new != old:
            await self._replica.db.transact(repair.set_diffs, self._channel.peer_id, project, new)
        return new

    async def _obtain(self, page: PageSince, pulled: Pulled, exchange: Exchange) -> bool:
        """Fetch what a page lists and this node lacks; True if all of it is stored now."""
        db = self._replica.db
        gaps = pulled.asked - pulled.kept

        async def take(claimed: list[bytes]) -> None:
            known = await db.read_committed(diffs.known, claimed)
            if missing := [each for each in claimed if each not in known]:
                pulled.asked += len(missing)
                pulled.kept += await self._fetch(missing)

        if not (page.ids or page.revised):
            return True
        expected = self._expected_ids(page)
        lacking = await db.read(_missing_ids, page)
        due = [each for each in lacking if each not in expected]
        exchange.has_backlog |= len(due) > IDS_PER_FETCH
        await self._shared.transfers.obtain(self._channel.peer_id, due, take)
        return len(due) == len(lacking) and pulled.asked - pulled.kept == gaps

    def _expected_ids(self, page: PageSince) -> set[bytes]:
        """The ids of a page that a running burst will bring."""
        versions = comparison.unpack(page.versions)
        return {*compress(page.ids, starmap(self._shared.bursts.will_bring, versions))}


async def _missing_ids(tx: Tx, page: PageSince) -> list[bytes]:
    """Ids of a page that this node must fetch."""
    held = {row.id for row in await memories.by_ids(tx, [each for _, each in page.revised])}
    versions = [*comparison.unpack(page.versions)]  # a version that is signed again gets a new id
    lacking = await held_versions.lacking(tx, dict(sorted(versions)))
    wanted = compress(page.ids, (memory_id in lacking for memory_id, _ in versions))
    asked = [*wanted, *(diff_id for diff_id, memory_id in page.revised if memory_id in held)]
    known = await diffs.known(tx, asked)
    return [diff_id for diff_id in dict.fromkeys(asked) if diff_id not in known]
