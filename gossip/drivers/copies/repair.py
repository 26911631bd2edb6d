"""Sends and stores copies outside walks: for repair, new versions and second copies.

New versions also replace copies that this node has but that no longer match its profile. These
copies neither start nor continue a walk.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from datetime import timedelta
from functools import cache

import msgspec

from gossip.cores.affinity import from_q8, quantise_stored
from gossip.cores.traits import Traits
from gossip.cores.walk_events import Refusal
from gossip.drivers.copies import copy_store
from gossip.drivers.copies.copy_store import Incoming
from gossip.drivers.copies.inbound import (
    Inbound,
    Outdated,
    classify_refusal,
    diff_row,
    home_of,
    normal_text,
    not_erased,
)
from gossip.drivers.links.channel import PeerChannel
from gossip.replica import Replica
from gossip.wire.field_limits import IDS_PER_FETCH
from gossip.wire.messages import (
    AckStatus,
    Copy,
    Fetch,
    FetchDone,
    Keep,
)
from storage.errors import InvalidInput, MnemeshError, ScopeErased, Tombstoned
from storage.identity import clock
from storage.model import Hlc, Memory, MemoryId, NodeId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.memory import memories
from storage.rows.mesh import deliveries, diffs, outbox, walk_steps, withdrawals
from storage.rows.mesh.diffs import SignedDiff

log = logging.getLogger(__name__)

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
    ready = await _prepare(replica, channel, request.ids, offered)
    sent = {each.diff_id for each in ready}
    await channel.send_all([*map(_as_repair, ready)])
    await channel.send(
        FetchDone(len(sent), tuple(each for each in request.ids if each not in sent))
    )


async def ask_to_keep(replica: Replica, channel: PeerChannel, ids: Sequence[bytes]) -> None:
    """As `serve_fetch`, for diffs that the peer is to store whatever its interests."""
    ready = await _prepare(replica, channel, ids, offered=ids)
    await channel.send_all([Keep(each.body, each.sig) for each in ready])


async def _prepare(
    replica: Replica, channel: PeerChannel, ids: Sequence[bytes], offered: Collection[bytes]
) -> list[SignedDiff]:
    """Record the peer as a holder; returns the diffs that may be sent right now."""
    ready = await replica.db.transact(_record_served, replica, channel, ids, offered)
    return await replica.db.read_committed(_still_shared, replica, ready)


async def send_revisions(
    replica: Replica, channel: PeerChannel, versions: Mapping[MemoryId, Hlc]
) -> None:
    """Send the newest versions of memories to a holder, as `serve_fetch` does.

    Nothing is sent, and the outbox row is done, when a version is gone: a newer one, a withdrawal
    (revoked sharing) or a tombstone has its own row.
    """
    found = await replica.db.read_committed(diffs.of_versions, versions)
    gone = [
        (channel.peer_id, memory_id, clock.to_bytes(version))
        for memory_id, version in versions.items()
        if memory_id not in found
    ]
    if gone:
        await replica.db.transact(outbox.mark_revised, gone, replica.node.wall())
    ids = [*found.values()]
    for start in range(0, len(ids), IDS_PER_FETCH):
        part = ids[start : start + IDS_PER_FETCH]
        ready = await replica.db.transact(_record_served, replica, channel, part)
        await channel.send_all([*map(_as_repair, ready)])


def _as_repair(signed: SignedDiff) -> Copy:
    return Copy(signed.body, signed.sig)


async def wants(replica: Replica, inbound: Inbound) -> bool:
    """Whether to store a diff: the profile wants it, it is this node's, or its memory is known."""
    record = inbound.record
    own = replica.own_profile(record.project)
    if own is not None and own.wants(inbound.q, inbound.traits):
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
    """Store the wanted diffs that came outside a walk; returns each ack's status and reason."""
    wanted = {
        each: Incoming(each.inbound, each.content, peer)
        for each in copies
        if each.content is not None and (each.must_keep or await wants(replica, each.inbound))
    }
    done = await copy_store.store_new(replica, [*wanted.values()])
    if done:
        replica.hooks.count("repair_items_total", "diffs", len(done))
    answers = []
    for each in copies:
        if each not in wanted:
            answers.append((AckStatus.RELAYED, ""))  # received, but not stored
        elif wanted[each] in done:
            answers.append((AckStatus.STORED, ""))
        else:
            answers.append(await _store_alone(replica, wanted[each]))
    return answers


def is_too_old(replica: Replica, channel: PeerChannel, inbound: Inbound, *, asked: bool) -> bool:
    """Whether a copy may have a tombstone that was discarded, and its sender may have gone back.

    Such a copy is taken from its home, and if this node `asked` for it: it has then checked the
    sender's position.
    """
    if channel.peer_id == inbound.record.origin or asked:
        return False
    age_ms = clock.wall_ms(replica.node.wall) - clock.millis(inbound.hlc)
    return age_ms > replica.tombstones_kept_d * DAY_MS


async def _store_alone(replica: Replica, copy: Incoming) -> tuple[AckStatus, str]:
    inbound = copy.inbound
    try:
        stored = await copy_store.store_alone(replica, copy)
    except Outdated:
        # Remembered, so that it is not fetched again. G4 is the metric's label for repair.
        await replica.db.transact(_refuse_permanently, replica, inbound)
        if not await replica.db.read(memories.by_ids, [inbound.record.memory]):
            replica.hooks.count("resurrection_blocked_total", "G4")  # unshared, not just revised
        return AckStatus.DUP, ""
    except (ScopeErased, Tombstoned) as error:  # its agent or project is erased, or it is deleted
        replica.hooks.count("resurrection_blocked_total", "G4")
        return AckStatus.REFUSED, (
            await classify_refusal(replica, copy.sender, inbound, error)
        ).value
    except MnemeshError as error:
        if error.retryable:
            raise
        replica.hooks.count("refused_total", Refusal.MALFORMED.value)
        return AckStatus.REFUSED, Refusal.MALFORMED.value
    if stored is None:
        return AckStatus.DUP, ""
    replica.hooks.count("repair_items_total", "diffs")
    return AckStatus.STORED, ""


async def _refuse_permanently(tx: Tx, replica: Replica, inbound: Inbound) -> None:
    now = replica.node.wall()
    step = walk_steps.ended(diff_row(replica, inbound, now), f"refused:{Refusal.OUTDATED}", now)
    await walk_steps.save(tx, [step._replace(drop_after=now + SEEN_FOR)])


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
        is_due = signed.diff_id in offered or signed.kind == REVISE
        if is_due or await _wanted_by(tx, replica, peer, signed, row):
            due.append((signed, row))
    kept = {row.id for row in await not_erased(tx, replica, [row for _, row in due])}
    ready = await _not_deleted(tx, replica, [signed for signed, row in due if row.id in kept])
    await deliveries.record_served(tx, peer, ready, replica.node.wall())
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
