"""Repair of diffs: a node pulls the ids of those that its profile wants, and fetches what it lacks.

A node numbers the diffs that it stores, and a peer asks for those after its saved mark. The mark
holds for one set of interests; when they change, the peer starts over. Set reconciliation would
need both sides to compare their whole store with the profile to agree on a fingerprint, whereas a
mark costs nothing while nothing changes.

Peers without the feature `deltas` list all live diffs in every round.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import TypeVar

import msgspec
import trio

from gossip.cores.affinity import quantise_stored, wants_each
from gossip.cores.diff_cursor import TAU_TOLERANCE_PPM, DiffCursor, interests_hash
from gossip.cores.profile import KnownProfiles, Profile
from gossip.cores.quarantine import Quarantines
from gossip.drivers.deletions.tombstone_repair import SavedMarks
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.pending_replies import PendingReplies
from gossip.drivers.links.transfers import Transfers
from gossip.wire.field_limits import IDS_PER_FETCH
from gossip.wire.hello import EMBEDS_COPIES, KNOWS_USERS, shares_deltas
from gossip.wire.messages import Busy, Page, PageSince, Pull, PullSince
from storage.identity import clock
from storage.model import Hlc, MemoryId, NodeId, ProjectId
from storage.postgres.cached_read import CachedRead
from storage.postgres.pool import Database, Tx
from storage.rows.memory import memories
from storage.rows.mesh import diffs, repair
from storage.rows.mesh.diffs import DiffSummary
from storage.rows.mesh.repair import DiffMark, Marks, NumberedDiff

SCAN_PAGE = 1_000
"""Diffs that are compared with the profile of a peer per batch."""
SCANS_PER_PAGE = 8
"""Batches after which a page ends even if it is not full."""
PAGE_IDS = 512
"""Maximum number of ids in one answer to a pull."""
MAX_PAGES = 1_024
"""Maximum number of pages that one repair of a project requests."""
RETRY_MS = 1_000
"""Time after which a peer may repeat a pull that cannot be answered now."""
FLIGHT_MS = 30_000
"""Age from which a diff is listed even if its walk has not reached the peer."""
MINUTE_MS, HOUR_MS, DAY_MS = 60_000, 3_600_000, 86_400_000
MAX_HLC = 2**63 - 1  # highest hybrid logical clock timestamp

Row = TypeVar("Row", DiffSummary, NumberedDiff)


class Pulled(msgspec.Struct):
    """The result of one pull of diffs."""

    asked: int = 0  # diffs that this node lacked
    kept: int = 0  # those of them that were stored
    retry_ms: int | None = None  # set if the peer was busy: milliseconds until the next attempt
    cut: bool = False  # stopped at the page limit
    again_ms: int | None = None  # milliseconds until diffs that are still missing are due again

    @property
    def verdict(self) -> str:
        """The label of `repair_sessions_total`: `complete`, `partial` or `busy`."""
        if self.retry_ms is not None:
            return "busy"
        return "partial" if self.cut or self.kept < self.asked else "complete"


@dataclass(slots=True)
class Exchange:
    """The repair of one project with one peer, across links. Times are monotonic."""

    pulled_ms: int | None = None  # the last pull that left no gap; None: the next one is full
    restart_at_ms: int = 0  # changed interests do not restart the pulls before this
    has_new_agent: bool = False  # unless this is set
    signed_ms: int | None = None  # when diffs were last signed for the peer
    owes_signing: bool = False  # the peer has sent a full pull since
    is_behind: bool = False  # the running pull has found more missing diffs than one fetch takes
    cursor: DiffCursor = field(default_factory=DiffCursor)
    pulling: trio.Lock = field(default_factory=trio.Lock)  # two links may overlap


@dataclass(kw_only=True)
class DiffRepair:
    """What the links of a node share, and its answers to pulls."""

    db: Database
    node_id: NodeId
    marks: SavedMarks
    profiles: KnownProfiles
    quarantines: Quarantines
    wall: Callable[[], datetime]
    mono_ms: Callable[[], int]
    expects_copies: Callable[[], bool]  # whether a burst is arriving here
    diff_grace_h: int = 24
    tombstones_kept_d: int = 90

    def __post_init__(self) -> None:
        self.transfers = Transfers(IDS_PER_FETCH, self.mono_ms)
        self.exchanges: defaultdict[tuple[NodeId, ProjectId], Exchange] = defaultdict(Exchange)
        self._newest = CachedRead(self.db, repair.last_diffs, "diffs", "members")

    def want_older(self, project: ProjectId) -> None:
        """Have the next pulls look at all memories again, as a new agent needs."""
        for (_, each), exchange in self.exchanges.items():
            if each == project:
                exchange.pulled_ms = None
                exchange.has_new_agent = True

    def is_behind(self, project: ProjectId) -> bool:
        """Whether many diffs are being fetched, as after joining. Thread-safe."""
        return any(key[1] == project and each.is_behind for key, each in [*self.exchanges.items()])

    def retry_missing(self) -> None:
        """Have the next pulls ask again for the diffs that could not be stored."""
        for exchange in self.exchanges.values():
            exchange.cursor.reset()

    def forget(self, peer: NodeId) -> None:
        """Drop the state of a removed member."""
        for key in [key for key in self.exchanges if key[0] == peer]:
            del self.exchanges[key]

    def mark_absent(self, peer: NodeId) -> None:
        """Make the next pulls from a peer full, since its diffs may expire before then."""
        for (each, _), exchange in self.exchanges.items():
            if each == peer:
                exchange.pulled_ms = None

    async def serve(
        self,
        channel: PeerChannel,
        request: Pull | PullSince,
        sign_expired: Callable[[ProjectId, Profile], Awaitable[object]],
    ) -> Page | PageSince | Busy:
        """The next ids of diffs that match the peer's profile, at most 512.

        Returns Busy in quarantine or while that version of the profile is unknown here, since an
        empty page would mean that nothing is missing. `sign_expired` signs diffs for this node's
        memories that have none; it runs at most once an hour for each peer and project.
        """
        peer = channel.peer_id
        project = request.project
        profile = self.profiles.get(peer, project)
        if (
            project not in channel.shared_projects
            or not self.quarantines.may_send_to(project, peer)
            or profile is None
            or profile.version != request.profile_version
        ):
            return Busy(RETRY_MS)
        exchange = self.exchanges[peer, project]
        now = self.mono_ms()
        exchange.owes_signing |= request.full and (
            isinstance(request, PullSince) or not request.after
        )
        signed_ms = exchange.signed_ms
        if exchange.owes_signing and (signed_ms is None or now - signed_ms >= HOUR_MS):
            exchange.signed_ms = now
            exchange.owes_signing = False
            try:
                await sign_expired(project, profile)
            except BaseException:
                exchange.signed_ms = signed_ms
                exchange.owes_signing = True
                raise
        with_users = KNOWS_USERS in channel.hello.features
        if isinstance(request, Pull):
            return await self._list_all(peer, request, profile, with_users)
        embeds = EMBEDS_COPIES in channel.hello.features
        return await self._list_since(peer, request, profile, with_users, embeds)

    async def _list_since(
        self, peer: NodeId, request: PullSince, profile: Profile, with_users: bool, embeds: bool
    ) -> PageSince:
        project = request.project
        upto = request.after_seq
        top, issued = (await self._newest.get()).get(project, (0, upto))
        listing = _Listing(profile)
        if upto > issued:  # this database went back in time
            return PageSince(project, upto, (), (), 0, True, False)
        if upto < top:
            await self.db.changes.wait_for_writers("diffs")  # they may hold numbers below `top`
        read = partial(
            repair.diffs_since,
            upto=top,
            limit=SCAN_PAGE,
            node_id=self.node_id,
            peer_id=peer,
            fresh_hlc=clock.from_millis(clock.wall_ms(self.wall) - FLIGHT_MS),
            kept_since=self._kept_since(),
            now=self.wall(),
            with_users=with_users,
            model=profile.model if embeds else None,
        )
        for _ in range(SCANS_PER_PAGE):
            if upto >= top or listing.is_full:
                break
            rows = await self.db.read_committed(read, project, upto)
            listed = [_in_model(row, profile.model) for row in rows if row.is_listed]
            if (last := listing.fill(listed)) is not None:
                upto = last.seq
            else:
                upto = rows[-1].seq if len(rows) == SCAN_PAGE else top
        ids = tuple(listing.wanted)
        revised = tuple(listing.revised)
        return PageSince(
            project, request.after_seq, ids, revised, upto, upto >= top, listing.withheld
        )

    async def _list_all(
        self, peer: NodeId, request: Pull, profile: Profile, with_users: bool
    ) -> Page:
        project = request.project
        listing = _Listing(profile)
        place = diffs.START
        if len(request.after) == 40:
            place = min(int.from_bytes(request.after[:8], "big"), MAX_HLC), request.after[8:]
        while True:
            if request.full:
                old = peer, self._kept_since(), self.wall(), with_users
                rows = await self.db.read(diffs.full_page, project, place, SCAN_PAGE, *old)
            else:
                rows = await self.db.read(diffs.page, project, place, SCAN_PAGE, with_users)
            last = listing.fill(rows)
            if last is not None or len(rows) < SCAN_PAGE:
                cursor = clock.to_bytes(last.hlc) + last.diff_id if last else b""
                return Page(
                    project, tuple(listing.wanted), tuple(listing.revised), cursor, not last
                )
            place = rows[-1].hlc, rows[-1].diff_id

    def _kept_since(self) -> Hlc:
        """The oldest copies that are passed on; the tombstones of older ones may be gone."""
        oldest_ms = clock.wall_ms(self.wall) - self.tombstones_kept_d * DAY_MS + HOUR_MS
        return clock.from_millis(max(0, oldest_ms))


def _in_model(row: NumberedDiff, model: str) -> NumberedDiff:
    """The row as the peer will see it once it has embedded the text, if it has to."""
    if row.vector is None:
        return row
    q = quantise_stored(row.vector)
    return row._replace(q8=q.raw, model=model)


@dataclass(slots=True)
class _Listing:
    """The ids of one page."""

    profile: Profile
    wanted: list[bytes] = field(default_factory=list)
    revised: list[tuple[bytes, MemoryId]] = field(default_factory=list)
    withheld: bool = False

    @property
    def is_full(self) -> bool:
        return len(self.wanted) + len(self.revised) >= PAGE_IDS

    def fill(self, rows: Sequence[Row]) -> Row | None:
        """Add rows; returns the one that filled the page, if any."""
        for row, matches in self._matches(rows):
            if matches and isinstance(row, NumberedDiff) and row.is_in_flight:
                self.withheld = True
            elif matches:
                self.wanted.append(row.diff_id)
            elif row.kind == "revise":
                self.revised.append((row.diff_id, row.memory_id))
            if self.is_full:
                return row
        return None

    def _matches(self, rows: Sequence[Row]) -> Iterator[tuple[Row, bool]]:
        profile = self.profile
        rows = [row for row in rows if row.model == profile.model]
        matching = wants_each(profile.interests, [row.q8 for row in rows], profile.tau_ppm)
        for row, matches in zip(rows, matching, strict=True):
            yield row, matches or (not row.of_user and len(row.q8) == profile.keep_all_dim)


class DiffPuller:
    """Pulls diffs over one link. `fetch` requests diffs by id and returns how many were stored."""

    def __init__(
        self,
        shared: DiffRepair,
        channel: PeerChannel,
        fetch: Callable[[Sequence[bytes]], Awaitable[int]],
    ) -> None:
        self.pages = PendingReplies[Page | PageSince | Busy]()
        self._shared = shared
        self._channel = channel
        self._fetch = fetch
        self._started: set[ProjectId] = set()

    async def pull(self, profile: Profile) -> Pulled:
        """Fetch the diffs that this node's profile wants and it lacks. Raises trio.TooSlowError."""
        shared = self._shared
        channel = self._channel
        project = profile.project
        if shared.expects_copies():
            return Pulled(again_ms=RETRY_MS)
        exchange = shared.exchanges[channel.peer_id, project]
        has_deltas = shares_deltas(channel.own, channel.hello)
        if project not in self._started:
            self._started.add(project)
            exchange.cursor.reset()
            if not has_deltas:
                exchange.pulled_ms = None
        pull = self._pull_since if has_deltas else self._pull_all
        async with exchange.pulling:
            try:
                with self.pages.expecting():
                    return await pull(profile, exchange)
            finally:
                exchange.is_behind = False

    async def _pull_since(self, profile: Profile, exchange: Exchange) -> Pulled:
        shared = self._shared
        project = profile.project
        cursor = exchange.cursor
        mark = await self._valid_mark(profile, exchange)
        now = shared.mono_ms()
        start = after = cursor.start(mark.seq, now)
        # After half of the grace period, some diffs that this node never saw may soon be deleted.
        longest_ms = max(HOUR_MS, shared.diff_grace_h * HOUR_MS // 2)
        full = exchange.pulled_ms is None or now - exchange.pulled_ms > longest_ms
        pulled = Pulled()
        for pages in range(MAX_PAGES):
            await self._channel.send(PullSince(project, profile.version, after, full and not pages))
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
            if cursor.advance(after, shared.mono_ms(), is_complete=is_complete):
                mark = await self._save(project, mark, seq=after)
            if page.last:
                if start == 0:  # the larger the peer's store, the less often it is read again
                    exchange.restart_at_ms = now + min(HOUR_MS, pages * MINUTE_MS)
                if cursor.retry_at_ms is None or exchange.pulled_ms is None:
                    exchange.pulled_ms = now
                if cursor.retry_at_ms is not None:
                    pulled.again_ms = cursor.retry_at_ms - shared.mono_ms()
                return pulled
        pulled.cut = True
        return pulled

    async def _valid_mark(self, profile: Profile, exchange: Exchange) -> DiffMark:
        """The saved mark, which is reset if this node may now want diffs before it."""
        shared = self._shared
        project = profile.project
        mark = (await shared.marks.get()).get((self._channel.peer_id, project), Marks()).diffs
        interests = interests_hash(profile, with_users=KNOWS_USERS in self._channel.own.features)
        if interests == mark.interests and profile.tau_ppm >= mark.tau_ppm - TAU_TOLERANCE_PPM:
            if profile.tau_ppm <= mark.tau_ppm + TAU_TOLERANCE_PPM:
                return mark
            return await self._save(project, mark, tau_ppm=profile.tau_ppm)
        if shared.mono_ms() < exchange.restart_at_ms and not exchange.has_new_agent:
            return await self._save(project, mark, interests=b"")
        exchange.pulled_ms = None
        exchange.has_new_agent = False
        exchange.cursor.reset()
        return await self._save(project, mark, seq=0, interests=interests, tau_ppm=profile.tau_ppm)

    async def _save(self, project: ProjectId, old: DiffMark, **changes: object) -> DiffMark:
        new = msgspec.structs.replace(old, **changes)
        if new != old:
            await self._shared.db.transact(repair.set_diffs, self._channel.peer_id, project, new)
        return new

    async def _pull_all(self, profile: Profile, exchange: Exchange) -> Pulled:
        """The first pull of a link, and then one an hour, includes memories of expired diffs."""
        project = profile.project
        now = self._shared.mono_ms()
        full = exchange.pulled_ms is None or now - exchange.pulled_ms >= HOUR_MS
        pulled = Pulled()
        cursor = b""
        for _ in range(MAX_PAGES):
            await self._channel.send(Pull(project, profile.version, cursor, full))
            page = await self.pages.get()
            if isinstance(page, Busy):
                pulled.retry_ms = page.retry_ms
                return pulled
            await self._obtain(page, pulled, exchange)
            if page.last:
                if full and pulled.kept == pulled.asked:
                    exchange.pulled_ms = now
                return pulled
            if not isinstance(page, Page) or page.project != project or page.next <= cursor:
                break
            cursor = page.next
        pulled.cut = True
        return pulled

    async def _obtain(self, page: Page | PageSince, pulled: Pulled, exchange: Exchange) -> bool:
        """Fetch what a page lists and this node lacks; True if all of it is stored now."""
        db = self._shared.db
        gaps = pulled.asked - pulled.kept

        async def take(claimed: list[bytes]) -> None:
            known = await db.read_committed(diffs.known, claimed)
            if missing := [each for each in claimed if each not in known]:
                pulled.asked += len(missing)
                pulled.kept += await self._fetch(missing)

        if page.ids or page.revised:
            lacking = await db.read(_missing_ids, page)
            exchange.is_behind |= len(lacking) > IDS_PER_FETCH
            await self._shared.transfers.obtain(self._channel.peer_id, lacking, take)
        return pulled.asked - pulled.kept == gaps


async def _missing_ids(tx: Tx, page: Page | PageSince) -> list[bytes]:
    """Ids of a page that this node must fetch."""
    held = {row.id for row in await memories.by_ids(tx, [each for _, each in page.revised])}
    asked = [*page.ids, *(diff_id for diff_id, memory_id in page.revised if memory_id in held)]
    known = await diffs.known(tx, asked)
    return [diff_id for diff_id in dict.fromkeys(asked) if diff_id not in known]
