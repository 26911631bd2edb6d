"""Repair (anti-entropy): pulls missed tombstones, then the missed diffs that this node wants.

Tombstones are numbered by the sender, so a pull asks for those after the last number received. For
diffs the peer sends pages of ids that match this node's profile, and this node fetches the missing
ones. New versions also replace copies that this node has but that no longer match. `serve_*`
answer requests of a peer, `pull_*` send them. Repair neither starts nor continues a walk.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta
from functools import partial

import msgspec

from gossip.cores.affinity import from_q8, wants_each
from gossip.cores.walk_events import Refusal
from gossip.drivers.channel import PeerChannel
from gossip.drivers.diff_signing import HOUR_MS, reannounce
from gossip.drivers.inbound import (
    Inbound,
    Outdated,
    check_row_not_deleted,
    classify_refusal,
    lock_and_check,
    store_diff,
)
from gossip.gossip_context import GossipContext
from gossip.wire.codec import paginate
from gossip.wire.field_limits import IDS_PER_FETCH, TOMBS_PER_PAGE
from gossip.wire.hello import KNOWS_USERS
from gossip.wire.messages import (
    AckStatus,
    Busy,
    Copy,
    Fetch,
    FetchDone,
    Hop,
    Page,
    Pull,
    TombPull,
    Tombs,
    TombSynced,
)
from storage.errors import MnemeshError, ScopeErased, Tombstoned
from storage.identity import clock
from storage.model import MemoryId, NodeId, OutboxItem, ProjectId
from storage.postgres.pool import Tx
from storage.rows import deliveries, diffs, memories, outbox, peers, tombstones, withdrawals
from storage.rows.diffs import SignedDiff
from storage.rows.memories import StoredMemory

TOMB_PAGE = 256
"""Tombstones that are read per batch."""
SCAN_PAGE = 1_000
"""Diffs that are compared with the profile of a peer per batch."""
PAGE_IDS = 512
"""Maximum number of ids in one answer to a pull."""
MAX_PAGES = 1_024
"""Maximum number of pages that one repair of a project requests."""
RETRY_MS = 1_000
"""Time after which a peer may repeat a pull that cannot be answered now."""
GIVE_UP_MS = 60_000
"""How long content exchange waits for the first tombstone pull from an unresponsive peer."""
MAX_HLC = 2**63 - 1  # highest hybrid logical clock timestamp
REPAIR_HOP = Hop(0, 0, 0, 0, 0, ())
REVISE = "revise"  # kind of a diff that updates an existing memory
SEEN_FOR = timedelta(days=2)
"""How long an outdated diff is remembered, so that it is not fetched again."""
DAY_MS = 86_400_000


class Pulled(msgspec.Struct, frozen=True):
    """The result of one pull of diffs."""

    project: ProjectId
    asked: int = 0  # diffs that this node lacked
    kept: int = 0  # those of them that were stored
    retry_ms: int | None = None  # set if the peer was busy: milliseconds until the next attempt
    cut: bool = False  # stopped at the page limit

    @property
    def verdict(self) -> str:
        """The label of `repair_sessions_total`: `complete`, `partial` or `busy`."""
        if self.retry_ms is not None:
            return "busy"
        return "partial" if self.cut or self.kept < self.asked else "complete"


async def serve_tombstones(mesh: GossipContext, channel: PeerChannel, request: TombPull) -> None:
    """Send a project's tombstones and fences (erasure records) after the requested number.

    If that sequence number exceeds this node's last, this node was restored from a backup: the
    answer contains the smaller number, and the peer pulls again from 0.
    """
    if request.project not in channel.shared_projects:
        return
    top = await mesh.db.read(tombstones.last_seq)
    acked = request.acked_seq if request.acked_seq <= top else 0
    in_sync = await _is_in_sync(mesh, request.project, channel.peer_id)
    await mesh.db.transact(peers.set_acked, channel.peer_id, request.project, acked)
    after = request.after_seq
    read = partial(tombstones.page, with_users=KNOWS_USERS in channel.hello.features)
    while page := await mesh.db.read(read, request.project, after, TOMB_PAGE):
        sent = 0
        for records in paginate([wire for _, wire in page], TOMBS_PER_PAGE):
            sent += len(records)
            after = page[sent - 1][0]
            await channel.send(Tombs(records, after))
    # Sequence numbers commit in order, so the pages contained everything up to `top`.
    upto = max(top, after) if after > request.after_seq else top
    await channel.send(TombSynced(request.project, upto, in_sync))


async def _is_in_sync(mesh: GossipContext, project: ProjectId, asker: NodeId) -> bool:
    """Whether tombstones are in sync with every live member that this node has synced with before.

    A member that does not answer for 60 s is left out.
    """
    if not mesh.quarantines.may_send_content(project):
        return False
    known = await mesh.db.read(peers.synced_before, project)
    live = known & mesh.peers_of(project) & mesh.liveness.live()
    # settled: when the tombstone pull from a peer finished, or will be given up
    settled, now = mesh.settled_ms, mesh.mono_ms()
    return all(settled.get((peer, project), now + 1) <= now for peer in live - {asker})


async def pull_tombstones(
    mesh: GossipContext,
    channel: PeerChannel,
    project: ProjectId,
    receive: Callable[[], Awaitable[Tombs | TombSynced]],
    apply: Callable[[Sequence[bytes]], Awaitable[bool]],
) -> bool:
    """Fetch and apply a peer's tombstones; True when the peer is in sync.

    `apply` returns False when a record could not be verified; the pull continues, but the saved
    sequence number does not advance past that record. Raises trio.TooSlowError.
    """
    # skipped: the peer's records that were not applied, and where the next pull continues
    peer, skipped = channel.peer_id, mesh.skipped_of(channel.peer_id)
    saved = await mesh.db.read(peers.received_seq, peer, project)
    for _ in range(2):
        after = skipped.position(project, saved)
        await channel.send(TombPull(project, after, saved))
        while isinstance(message := await receive(), Tombs) or message.project != project:
            if isinstance(message, Tombs):
                verified = await apply(message.records)
                if skipped.advance(project, message.upto_seq, verified=verified):
                    await mesh.db.transact(peers.set_received, peer, project, message.upto_seq)
        if message.upto_seq >= after:
            if skipped.advance(project, message.upto_seq, verified=True):
                await mesh.db.transact(peers.set_received, peer, project, message.upto_seq)
            return message.in_sync
        # The peer was restored from a backup: its sequence numbers went back.
        skipped.restart(project)
        saved = 0
    return False


async def serve_page(mesh: GossipContext, channel: PeerChannel, request: Pull) -> Page | Busy:
    """The next ids of diffs that match the peer's profile, at most 512.

    Returns Busy in quarantine or while that version of the profile is unknown here, since an empty
    page would mean that nothing is missing.
    """
    profile = mesh.profiles.get(channel.peer_id, request.project)
    if (
        request.project not in channel.shared_projects
        or not mesh.quarantines.may_send_to(request.project, channel.peer_id)
        or profile is None
        or profile.version != request.profile_version
    ):
        return Busy(RETRY_MS)
    if request.full and not request.after:
        await reannounce(mesh, request.project, profile)  # signs diffs for memories without one
    place = _place(request.after)
    wanted: list[bytes] = []
    revised: list[tuple[bytes, MemoryId]] = []
    while True:
        rows = await _scan(mesh, channel.peer_id, request, place)
        # q8: a diff's int8 vector; tau_ppm: the similarity threshold, in parts per million.
        matching = wants_each(profile.interests, [row.q8 for row in rows], profile.tau_ppm)
        for row, matches in zip(rows, matching, strict=True):
            place = (row.hlc, row.diff_id)
            if row.model == profile.model and matches:
                wanted.append(row.diff_id)
            elif row.model == profile.model and row.kind == REVISE:
                revised.append((row.diff_id, row.memory_id))
            if len(wanted) + len(revised) == PAGE_IDS:
                return Page(request.project, tuple(wanted), tuple(revised), _cursor(place), False)
        if len(rows) < SCAN_PAGE:
            return Page(request.project, tuple(wanted), tuple(revised), b"", True)


async def _scan(
    mesh: GossipContext, peer: NodeId, request: Pull, place: tuple[int, bytes]
) -> list[diffs.DiffSummary]:
    """The next diffs. A full pull includes older copies, as far back as `store_copy` takes them."""
    users = mesh.knows_users(peer)
    if not request.full:
        return await mesh.db.read(diffs.page, request.project, place, SCAN_PAGE, users)
    oldest_ms = clock.wall_ms(mesh.node.wall) - mesh.tombstones_kept_d * DAY_MS + HOUR_MS
    since = clock.from_millis(max(0, oldest_ms))
    return await mesh.db.read(
        diffs.full_page, request.project, place, SCAN_PAGE, peer, since, mesh.node.wall(), users
    )


async def serve_fetch(mesh: GossipContext, channel: PeerChannel, request: Fetch) -> None:
    """Send diffs by id. Delivery rows are committed before the first frame.

    Each memory is checked again before it is sent; a deleted one is reported as missing.
    """
    ready = await mesh.db.transact(_record_served, mesh, channel, request.ids)
    sent: set[bytes] = set()
    for signed in ready:
        if await mesh.db.read(
            mesh.node.scopes.tombstoned, signed.agent_id, signed.project_id, signed.memory_id
        ):
            continue
        await channel.send(Copy(signed.body, signed.sig, REPAIR_HOP, True))
        sent.add(signed.diff_id)
    await channel.send(
        FetchDone(len(sent), tuple(each for each in request.ids if each not in sent))
    )


async def send_revision(mesh: GossipContext, channel: PeerChannel, item: OutboxItem) -> None:
    """Send the newest version of a memory to a holder, as `serve_fetch` does.

    Nothing is sent, and the outbox row is done, when the version is gone: a newer one, a withdrawal
    (revoked sharing) or a tombstone has its own row.
    """
    diff_id = await mesh.db.read(diffs.of_version, item.subject, clock.from_bytes(item.body))
    if diff_id is None:
        await mesh.db.transact(
            outbox.mark_revised, channel.peer_id, item.subject, item.body, mesh.node.wall()
        )
        return
    for signed in await mesh.db.transact(_record_served, mesh, channel, [diff_id]):
        await channel.send(Copy(signed.body, signed.sig, REPAIR_HOP, True))


async def pull_diffs(
    mesh: GossipContext,
    channel: PeerChannel,
    project: ProjectId,
    receive: Callable[[], Awaitable[Page | Busy]],
    fetch: Callable[[Sequence[bytes]], Awaitable[int]],
) -> Pulled:
    """Fetch the diffs of a project that this node wants and lacks.

    `fetch` requests diffs by id and returns how many were stored. The first pull of a link, and
    then one an hour, is full: it includes memories whose diffs have expired.
    Raises trio.TooSlowError.
    """
    profile = mesh.own_profile(project)
    if profile is None:
        return Pulled(project)
    key, mono = (channel.peer_id, project), mesh.mono_ms()
    full = mono - mesh.full_pull_ms.get(key, -HOUR_MS) >= HOUR_MS
    asked = kept = 0
    cursor = b""
    for _ in range(MAX_PAGES):
        await channel.send(Pull(project, profile.version, cursor, full))
        page = await receive()
        if isinstance(page, Busy):
            return Pulled(project, asked, kept, page.retry_ms)
        lacking = await mesh.db.read(_missing_ids, page)
        asked += len(lacking)
        for start in range(0, len(lacking), IDS_PER_FETCH):
            kept += await fetch(lacking[start : start + IDS_PER_FETCH])
        if page.last:
            if full and kept == asked:
                mesh.full_pull_ms[key] = mono
            return Pulled(project, asked, kept)
        if page.project != project or page.next <= cursor:
            break
        cursor = page.next
    return Pulled(project, asked, kept, cut=True)


async def wants(mesh: GossipContext, inbound: Inbound) -> bool:
    """Whether to store a diff: it matches this node's profile, or another version is known."""
    own = mesh.own_profile(inbound.record.project)
    if own is not None and own.wants(inbound.q):
        return True
    record = inbound.record
    return record.kind == REVISE and (
        await mesh.db.read(withdrawals.known_version, record.memory, record.agent) is not None
    )


async def store_copy(
    mesh: GossipContext, peer: NodeId, inbound: Inbound, content: str | None
) -> tuple[AckStatus, str]:
    """Store a diff received by repair or as a new version; returns the ack's status and reason.

    `content` is None if this node does not want the memory.
    """
    if content is None or not await wants(mesh, inbound):
        return AckStatus.RELAYED, ""  # received, but not stored
    age_ms = clock.wall_ms(mesh.node.wall) - clock.millis(inbound.hlc)
    is_old = age_ms > mesh.tombstones_kept_d * DAY_MS
    if is_old and peer != inbound.record.origin:  # its tombstone may have been garbage-collected
        return AckStatus.REFUSED, Refusal.EXPIRED_CLOCK.value
    mesh.db.check_space()
    try:
        stored = await mesh.db.transact(_store, mesh, inbound, content, peer)
    except Outdated:
        # Remembered, so that it is not fetched again. G4 is the metric's label for repair.
        await mesh.db.transact(_refuse_permanently, mesh, inbound)
        if not await mesh.db.read(memories.by_ids, [inbound.record.memory]):
            mesh.hooks.count("resurrection_blocked_total", "G4")  # unshared, not just revised
        return AckStatus.DUP, ""
    except (ScopeErased, Tombstoned) as error:  # its agent or project is erased, or it is deleted
        mesh.hooks.count("resurrection_blocked_total", "G4")
        return AckStatus.REFUSED, (await classify_refusal(mesh, peer, inbound, error)).value
    except MnemeshError as error:
        if error.retryable:
            raise
        mesh.hooks.count("refused_total", Refusal.MALFORMED.value)
        return AckStatus.REFUSED, Refusal.MALFORMED.value
    if stored is None:
        return AckStatus.DUP, ""
    await mesh.hooks.stored([stored])
    mesh.hooks.count("repair_items_total", "diffs")
    return AckStatus.STORED, ""


async def _missing_ids(tx: Tx, page: Page) -> list[bytes]:
    """Ids of a page that this node must fetch."""
    held = {row.id for row in await memories.by_ids(tx, [each for _, each in page.revised])}
    asked = [*page.ids, *(diff_id for diff_id, memory_id in page.revised if memory_id in held)]
    known = await diffs.known(tx, asked)
    return [diff_id for diff_id in dict.fromkeys(asked) if diff_id not in known]


async def _store(
    tx: Tx, mesh: GossipContext, inbound: Inbound, content: str, peer: NodeId
) -> StoredMemory | None:
    await lock_and_check(tx, mesh, inbound)
    return await store_diff(tx, mesh, inbound, content, sender=peer)


async def _refuse_permanently(tx: Tx, mesh: GossipContext, inbound: Inbound) -> None:
    outcome = f"refused:{Refusal.OUTDATED.value}"
    seen = diffs.SeenRow(inbound.diff_id, inbound.hlc, 0, 0, 0, (), (), outcome)
    await diffs.save_seen(tx, seen, mesh.node.wall() + SEEN_FOR)


async def _record_served(
    tx: Tx, mesh: GossipContext, channel: PeerChannel, ids: Sequence[bytes]
) -> list[SignedDiff]:
    """Insert delivery and holder rows for the diffs that may be sent; returns them, oldest first.

    The memories' rows are locked, so a concurrent deletion finds the new holders.
    """
    found = [
        row
        for row in await diffs.by_ids(tx, ids)
        if row.project_id in channel.shared_projects
        and mesh.quarantines.may_send_to(row.project_id, channel.peer_id)
        and (row.kind == REVISE or _wanted_by(mesh, channel.peer_id, row))
    ]
    rows = await memories.by_ids(tx, [row.memory_id for row in found], lock=True)
    alive = {row.id: row for row in rows if row.deleted_at is None}
    ready: list[SignedDiff] = []
    for signed in sorted(found, key=lambda row: row.hlc):
        row = alive.get(signed.memory_id)
        if row is None or row.hlc != signed.hlc:
            continue
        if row.user_id is not None and KNOWS_USERS not in channel.hello.features:
            continue
        try:
            await check_row_not_deleted(tx, mesh, row)
        except (ScopeErased, Tombstoned):
            continue
        await _note_served(tx, mesh, channel.peer_id, signed)
        ready.append(signed)
    return ready


def _wanted_by(mesh: GossipContext, peer: NodeId, row: SignedDiff) -> bool:
    profile = mesh.profiles.get(peer, row.project_id)
    return profile is not None and profile.wants(from_q8(row.q8))


async def _note_served(tx: Tx, mesh: GossipContext, peer: NodeId, row: SignedDiff) -> None:
    await deliveries.record(
        tx,
        diff_id=row.diff_id,
        memory_id=row.memory_id,
        project_id=row.project_id,
        recipient=peer,
        to_agent=False,
        status="served",
        now=mesh.node.wall(),
    )
    await deliveries.put_holder(
        tx,
        row.memory_id,
        peer,
        row.project_id,
        row.agent_id,
        state="possible",  # the peer may have a copy; not acknowledged yet
    )


def _cursor(place: tuple[int, bytes]) -> bytes:
    return clock.to_bytes(place[0]) + place[1]


def _place(cursor: bytes) -> tuple[int, bytes]:
    if len(cursor) != 40:
        return diffs.START
    return min(int.from_bytes(cursor[:8], "big"), MAX_HLC), cursor[8:]
