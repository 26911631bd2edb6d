"""Sends and stores copies outside walks: those that `diff_repair` fetches, and new versions.

New versions also replace copies that this node has but that no longer match its profile. These
copies neither start nor continue a walk.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta

from gossip.cores.affinity import from_q8
from gossip.cores.walk_events import Refusal
from gossip.drivers.channel import PeerChannel
from gossip.drivers.inbound import (
    Inbound,
    Outdated,
    check_row_not_deleted,
    classify_refusal,
    lock_and_check,
    store_diff,
)
from gossip.replica import Replica
from gossip.wire.hello import KNOWS_USERS
from gossip.wire.messages import (
    AckStatus,
    Copy,
    Fetch,
    FetchDone,
    Hop,
)
from storage.errors import MnemeshError, ScopeErased, Tombstoned
from storage.identity import clock
from storage.model import Memory, NodeId, OutboxItem
from storage.postgres.pool import Tx
from storage.rows import deliveries, diffs, memories, outbox, withdrawals
from storage.rows.diffs import SignedDiff
from storage.rows.memories import StoredMemory

REPAIR_HOP = Hop(0, 0, 0, 0, 0, ())
REVISE = "revise"  # kind of a diff that updates an existing memory
SEEN_FOR = timedelta(days=2)
"""How long an outdated diff is remembered, so that it is not fetched again."""
DAY_MS = 86_400_000


async def serve_fetch(replica: Replica, channel: PeerChannel, request: Fetch) -> None:
    """Send diffs by id. Delivery rows are committed before the first frame.

    Each memory is checked again before it is sent; a deleted one is reported as missing.
    """
    ready = await replica.db.transact(_record_served, replica, channel, request.ids)
    sent: set[bytes] = set()
    for signed in ready:
        if await replica.db.read(
            replica.node.scopes.tombstoned, signed.agent_id, signed.project_id, signed.memory_id
        ):
            continue
        await channel.send(Copy(signed.body, signed.sig, REPAIR_HOP, True))
        sent.add(signed.diff_id)
    await channel.send(
        FetchDone(len(sent), tuple(each for each in request.ids if each not in sent))
    )


async def send_revision(replica: Replica, channel: PeerChannel, item: OutboxItem) -> None:
    """Send the newest version of a memory to a holder, as `serve_fetch` does.

    Nothing is sent, and the outbox row is done, when the version is gone: a newer one, a withdrawal
    (revoked sharing) or a tombstone has its own row.
    """
    diff_id = await replica.db.read(diffs.of_version, item.subject, clock.from_bytes(item.body))
    if diff_id is None:
        await replica.db.transact(
            outbox.mark_revised, channel.peer_id, item.subject, item.body, replica.node.wall()
        )
        return
    for signed in await replica.db.transact(_record_served, replica, channel, [diff_id]):
        await channel.send(Copy(signed.body, signed.sig, REPAIR_HOP, True))


async def wants(replica: Replica, inbound: Inbound) -> bool:
    """Whether to store a diff: it matches this node's profile, or another version is known."""
    own = replica.own_profile(inbound.record.project)
    if own is not None and own.wants(inbound.q, of_user=inbound.of_user):
        return True
    record = inbound.record
    return record.kind == REVISE and (
        await replica.db.read(withdrawals.known_version, record.memory, record.agent) is not None
    )


async def store_copy(
    replica: Replica, peer: NodeId, inbound: Inbound, content: str | None
) -> tuple[AckStatus, str]:
    """Store a diff received by repair or as a new version; returns the ack's status and reason.

    `content` is None if this node does not want the memory.
    """
    if content is None or not await wants(replica, inbound):
        return AckStatus.RELAYED, ""  # received, but not stored
    age_ms = clock.wall_ms(replica.node.wall) - clock.millis(inbound.hlc)
    is_old = age_ms > replica.tombstones_kept_d * DAY_MS
    if is_old and peer != inbound.record.origin:  # its tombstone may have been garbage-collected
        return AckStatus.REFUSED, Refusal.EXPIRED_CLOCK.value
    replica.db.check_space()
    try:
        stored = await replica.db.transact(_store, replica, inbound, content, peer)
    except Outdated:
        # Remembered, so that it is not fetched again. G4 is the metric's label for repair.
        await replica.db.transact(_refuse_permanently, replica, inbound)
        if not await replica.db.read(memories.by_ids, [inbound.record.memory]):
            replica.hooks.count("resurrection_blocked_total", "G4")  # unshared, not just revised
        return AckStatus.DUP, ""
    except (ScopeErased, Tombstoned) as error:  # its agent or project is erased, or it is deleted
        replica.hooks.count("resurrection_blocked_total", "G4")
        return AckStatus.REFUSED, (await classify_refusal(replica, peer, inbound, error)).value
    except MnemeshError as error:
        if error.retryable:
            raise
        replica.hooks.count("refused_total", Refusal.MALFORMED.value)
        return AckStatus.REFUSED, Refusal.MALFORMED.value
    if stored is None:
        return AckStatus.DUP, ""
    await replica.hooks.stored([stored])
    replica.hooks.count("repair_items_total", "diffs")
    return AckStatus.STORED, ""


async def _store(
    tx: Tx, replica: Replica, inbound: Inbound, content: str, peer: NodeId
) -> StoredMemory | None:
    await lock_and_check(tx, replica, inbound)
    return await store_diff(tx, replica, inbound, content, sender=peer)


async def _refuse_permanently(tx: Tx, replica: Replica, inbound: Inbound) -> None:
    outcome = f"refused:{Refusal.OUTDATED.value}"
    seen = diffs.SeenRow(inbound.diff_id, inbound.hlc, 0, 0, 0, (), (), outcome)
    await diffs.save_seen(tx, seen, replica.node.wall() + SEEN_FOR)


async def _record_served(
    tx: Tx, replica: Replica, channel: PeerChannel, ids: Sequence[bytes]
) -> list[SignedDiff]:
    """Insert delivery and holder rows for the diffs that may be sent; returns them, oldest first.

    The memories' rows are locked, so a concurrent deletion finds the new holders.
    """
    found = [
        row
        for row in await diffs.by_ids(tx, ids)
        if row.project_id in channel.shared_projects
        and replica.quarantines.may_send_to(row.project_id, channel.peer_id)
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
        if signed.kind != REVISE and not _wanted_by(replica, channel.peer_id, signed, row):
            continue
        try:
            await check_row_not_deleted(tx, replica, row)
        except (ScopeErased, Tombstoned):
            continue
        await _note_served(tx, replica, channel.peer_id, signed)
        ready.append(signed)
    return ready


def _wanted_by(replica: Replica, peer: NodeId, diff: SignedDiff, row: Memory) -> bool:
    profile = replica.profiles.get(peer, diff.project_id)
    return profile is not None and profile.wants(from_q8(diff.q8), of_user=row.user_id is not None)


async def _note_served(tx: Tx, replica: Replica, peer: NodeId, row: SignedDiff) -> None:
    served = deliveries.PeerDelivery(row.diff_id, row.memory_id, row.project_id, peer, "served")
    await deliveries.record_for_peers(tx, [served], replica.node.wall())
    await deliveries.put_holder(
        tx,
        row.memory_id,
        peer,
        row.project_id,
        row.agent_id,
        state="possible",  # the peer may have a copy; not acknowledged yet
    )
