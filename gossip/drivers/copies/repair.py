"""Sends and stores copies outside walks: for repair, new versions and second copies.

New versions also replace copies that this node has but that no longer match its profile. These
copies neither start nor continue a walk.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from datetime import timedelta
from functools import cache

import msgspec

from gossip.cores.affinity import from_q8, quantise_stored
from gossip.cores.traits import Traits
from gossip.cores.walk_events import Refusal
from gossip.drivers.copies.inbound import (
    Inbound,
    Outdated,
    classify_refusal,
    home_of,
    lock_and_check,
    normal_text,
    not_erased,
    store_diff,
)
from gossip.drivers.copies.walk_rows import Committed, store_new
from gossip.drivers.links.channel import PeerChannel
from gossip.replica import Replica
from gossip.wire.hello import KNOWS_USERS, compares
from gossip.wire.messages import (
    AckStatus,
    Copy,
    Fetch,
    FetchDone,
    Hop,
    Keep,
)
from storage.errors import InvalidInput, MnemeshError, ScopeErased, Tombstoned
from storage.identity import clock
from storage.model import Memory, MemoryId, NodeId, OutboxItem, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh import deliveries, diffs, outbox, withdrawals
from storage.rows.mesh.deliveries import PeerDelivery
from storage.rows.mesh.diffs import SignedDiff

log = logging.getLogger(__name__)

REPAIR_HOP = Hop(0, 0, 0, 0, 0, ())
REVISE = "revise"  # kind of a diff that updates an existing memory
SEEN_FOR = timedelta(days=2)
"""How long an outdated diff is remembered, so that it is not fetched again."""
DAY_MS = 86_400_000


class Received(msgspec.Struct, frozen=True, eq=False):
    """A verified copy that came outside a walk."""

    inbound: Inbound
    content: str | None  # None for a long text that is not wanted
    must_keep: bool = False  # its home needs another holder, or this node has asked for it


async def serve_fetch(
    replica: Replica, channel: PeerChannel, request: Fetch, offered: Collection[bytes] = ()
) -> None:
    """Send diffs by id. Delivery rows are committed before the first frame.

    Each memory is checked again before it is sent; a deleted one is reported as missing. The
    peer's profile must want the diffs, unless a comparison has `offered` them.
    """
    ready = await replica.db.transact(_record_served, replica, channel, request.ids, offered)
    sent: set[bytes] = set()
    for signed in await replica.db.read_committed(_still_shared, replica, ready):
        await channel.send(Copy(signed.body, signed.sig, REPAIR_HOP, True))
        sent.add(signed.diff_id)
    await channel.send(
        FetchDone(len(sent), tuple(each for each in request.ids if each not in sent))
    )


async def ask_to_keep(replica: Replica, channel: PeerChannel, ids: Sequence[bytes]) -> None:
    """As `serve_fetch`, for diffs that the peer is to store whatever its interests."""
    ready = await replica.db.transact(_record_served, replica, channel, ids, ids)
    for signed in await replica.db.read_committed(_still_shared, replica, ready):
        await channel.send(Keep(signed.body, signed.sig))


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
    """Whether to store a diff: the profile wants it, it is this node's, or its memory is known."""
    record = inbound.record
    own = replica.own_profile(record.project)
    if own is not None and own.accepts(inbound.q, inbound.traits):
        return True
    if home_of(replica, record) == replica.node.node_id:
        return True
    return await replica.db.read(withdrawals.known_version, record.memory, record.agent) is not None


async def embedded(replica: Replica, copies: Sequence[Received]) -> list[Received]:
    """The copies with vectors of this node's model, without those that it cannot embed now.

    Only its agent can sign a memory for a new model, and that agent may have left.
    """
    ready = [each for each in copies if each.inbound.record.model == replica.model]
    texts: dict[int, str] = {}
    for at, each in enumerate(copies):
        if each.inbound.record.model != replica.model and each.content is not None:
            try:
                texts[at] = normal_text(each.inbound.record, each.content).storage
            except InvalidInput:
                replica.hooks.count("refused_total", Refusal.MALFORMED.value)
    try:
        vectors = await replica.hooks.embed(texts) if texts else {}
    except MnemeshError as error:
        log.warning("copies of another model are fetched again later: %s", error)
        return ready
    for at, vector in vectors.items():
        inbound = msgspec.structs.replace(
            copies[at].inbound, vector=vector, q=quantise_stored(vector)
        )
        ready.append(msgspec.structs.replace(copies[at], inbound=inbound))
    return ready


async def store_copies(
    replica: Replica, peer: NodeId, copies: Sequence[Received]
) -> list[tuple[AckStatus, str]]:
    """`store_copy` for each, with one transaction for all memories that are new here."""
    plain: dict[MemoryId, Received] = {}
    for each in copies:
        inbound = each.inbound
        if each.content is None:
            continue
        if inbound.record.model != replica.model:  # a batch has one model for diffs and vectors
            continue
        if each.must_keep or await wants(replica, inbound):
            plain.setdefault(inbound.record.memory, each)
    committed = Committed()
    if len(plain) > 1:
        replica.db.check_space()
        texts = [(each.inbound, each.content) for each in plain.values()]
        try:
            committed = await replica.db.transact(store_new, replica, texts)
        except MnemeshError as error:  # unless it is temporary, each copy is tried alone
            if error.retryable:
                raise
    if committed.stored:
        await replica.hooks.stored(committed.stored)
        replica.hooks.count("repair_items_total", "diffs", len(committed.stored))
    done = {plain[each] for each in committed.ids}
    return [
        (AckStatus.STORED, "")
        if each in done
        else await store_copy(replica, peer, each.inbound, each.content, must_keep=each.must_keep)
        for each in copies
    ]


def is_too_old(replica: Replica, channel: PeerChannel, inbound: Inbound, *, asked: bool) -> bool:
    """Whether a copy may have a tombstone that was discarded, and its sender may have gone back.

    Such a copy is taken from its home, and if this node `asked` a peer that sends its position.
    """
    if channel.peer_id == inbound.record.origin or (asked and compares(channel.own, channel.hello)):
        return False
    age_ms = clock.wall_ms(replica.node.wall) - clock.millis(inbound.hlc)
    return age_ms > replica.tombstones_kept_d * DAY_MS


async def store_copy(
    replica: Replica,
    peer: NodeId,
    inbound: Inbound,
    content: str | None,
    *,
    must_keep: bool = False,
) -> tuple[AckStatus, str]:
    """Store a diff received outside a walk; returns the ack's status and reason.

    `content` is None if this node does not want the memory.
    """
    if content is None or not (must_keep or await wants(replica, inbound)):
        return AckStatus.RELAYED, ""  # received, but not stored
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
    stored = await store_diff(tx, replica, inbound, content, sender=peer)
    record = inbound.record
    if stored is not None and stored.memory.origin_node == replica.node.node_id:
        # A restored home has lost its record of the copy, which a deletion must reach.
        await deliveries.put_holder(
            tx, record.memory, peer, record.project, record.agent, state="stored"
        )
    return stored


async def _refuse_permanently(tx: Tx, replica: Replica, inbound: Inbound) -> None:
    outcome = f"refused:{Refusal.OUTDATED.value}"
    seen = diffs.SeenRow(inbound.diff_id, inbound.hlc, 0, 0, 0, (), (), outcome)
    await diffs.save_seen(tx, seen, replica.node.wall() + SEEN_FOR)


async def _record_served(
    tx: Tx,
    replica: Replica,
    channel: PeerChannel,
    ids: Sequence[bytes],
    offered: Collection[bytes] = (),
) -> list[SignedDiff]:
    """Insert delivery and holder rows for the diffs that may be sent; returns them, oldest first.

    The memories' rows are locked, so a concurrent deletion finds the new holders. The peer's
    profile need not want those that were `offered`.
    """
    peer = channel.peer_id
    found = [
        row
        for row in await diffs.by_ids(tx, ids)
        if row.project_id in channel.shared_projects
        and replica.quarantines.may_send_to(row.project_id, peer)
    ]
    rows = await memories.by_ids(tx, [row.memory_id for row in found], lock=True)
    alive = {row.id: row for row in rows if row.deleted_at is None}
    due: list[tuple[SignedDiff, Memory]] = []
    for signed in sorted(found, key=lambda row: row.hlc):
        row = alive.get(signed.memory_id)
        if row is None or row.hlc != signed.hlc:
            continue
        if row.user_id is not None and KNOWS_USERS not in channel.hello.features:
            continue
        is_due = signed.diff_id in offered or signed.kind == REVISE
        if is_due or await _wanted_by(tx, replica, peer, signed, row):
            due.append((signed, row))
    kept = {row.id for row in await not_erased(tx, replica, [row for _, row in due])}
    ready = await _not_deleted(tx, replica, [signed for signed, row in due if row.id in kept])
    served = [
        (PeerDelivery(each.diff_id, each.memory_id, each.project_id, peer, "served"), each.agent_id)
        for each in ready
    ]
    await deliveries.record_for_peers(tx, [delivery for delivery, _ in served], replica.node.wall())
    await deliveries.put_possible_holders(tx, served)
    return ready


async def _wanted_by(tx: Tx, replica: Replica, peer: NodeId, diff: SignedDiff, row: Memory) -> bool:
    profile = replica.profiles.get(peer, diff.project_id)
    q = from_q8(diff.q8)
    if profile is None:
        return False
    if diff.model != profile.model:
        if (vector := await memories.vector_if_any(tx, row.id, profile.model)) is None:
            return False
        q = quantise_stored(vector)
    return profile.wants(q, Traits.of_memory(row))


async def _not_deleted(tx: Tx, replica: Replica, signed: Sequence[SignedDiff]) -> list[SignedDiff]:
    """The diffs whose memories have no tombstone."""
    handle = cache(lambda agent: replica.node.handle(Scope(ScopeKind.AGENT, agent)))
    keys = [(each.memory_id, handle(each.agent_id), each.project_id) for each in signed]
    ended = await tombstones.known(tx, keys)
    return [each for each, key in zip(signed, keys, strict=True) if key not in ended]


async def _still_shared(tx: Tx, replica: Replica, signed: Sequence[SignedDiff]) -> list[SignedDiff]:
    """The diffs whose memories are neither deleted nor withdrawn; checked just before sending."""
    withdrawn = await withdrawals.withdrawn(tx, [each.memory_id for each in signed])
    return await _not_deleted(
        tx, replica, [one for one in signed if one.memory_id not in withdrawn]
    )
