"""Diffs and withdrawals of peers: parse, verify, check for deletions, store.

`copy_store.py` has the transactions, which refuse a memory that was forgotten or erased. The
version with the highest timestamp wins, in any order of arrival.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import msgspec
import numpy as np
from numpy.typing import NDArray

from erasure import tombstone
from gossip.cores.affinity import Quantised, quantise_wire
from gossip.cores.limits import PeerEvent
from gossip.cores.traits import Traits
from gossip.cores.walk_events import Refusal, WalkDiff
from gossip.drivers.copies import revision
from gossip.hooks import Announced
from gossip.replica import Replica
from storage.content import NormalContent, check_text, normalize
from storage.errors import Conflict, InvalidInput, ScopeErased, Tombstoned
from storage.identity import clock, records
from storage.identity.clock import ObserveResult
from storage.identity.record_verification import Unverifiable, WrongOwner, verify_record
from storage.identity.records import (
    BadSignature,
    DiffBody,
    InvalidRecord,
    NonCanonical,
    WithdrawalBody,
)
from storage.items.values import ITEM, item_content
from storage.metadata import parse_metadata
from storage.model import (
    MAX_AHEAD,
    Memory,
    MemoryId,
    MemoryKind,
    NodeId,
    Scope,
    ScopeKind,
    Visibility,
    from_ms,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.deletion.scopes import Epochs
from storage.rows.knowledge import derived_memories
from storage.rows.memory import corrections, history, memories, revisions
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh import diffs, withdrawals
from storage.rows.mesh.outbox import Version
from storage.users import check_user_id

CREATED_AHEAD_MS = 86_400_000
"""How far a memory's creation time, which clients set, may be after its diff's timestamp."""
COPY_IN_TRANSIT = timedelta(minutes=1)
"""How long a copy may wait in queues. The ack of a later tombstone can overtake it there, so only
an older ack shows that the sender knew of the deletion."""
WITHDRAWN_SINCE = "archived, because it was no longer shared when the node was restored"


class CopyRefused(InvalidInput):
    """The copy was refused."""

    code = "copy_refused"

    def __init__(self, refusal: Refusal) -> None:
        super().__init__(f"refused: {refusal.value}")
        self.refusal = refusal


class Outdated(Tombstoned):
    """A newer version of the memory is known, or its withdrawal."""

    code = "outdated"


class Inbound(msgspec.Struct, frozen=True, eq=False):
    """A well-formed diff from a peer; see `open_diff`."""

    diff_id: bytes
    body: bytes  # signed bytes
    sig: bytes
    record: DiffBody
    q: Quantised  # quantised embedding
    vector: NDArray[np.float32]  # embedding as float32

    @property
    def hlc(self) -> int:
        """The HLC timestamp."""
        return clock.from_bytes(self.record.hlc)

    @property
    def traits(self) -> Traits:
        """What decides, besides `q`, whether a node wants it."""
        return Traits.of_diff(self.record)

    def as_earlier_row(self) -> EarlierRow:
        """What decides whether a deletion covers it."""
        record = self.record
        return EarlierRow.of_member(
            record.memory,
            self.hlc,
            agent_id=record.agent,
            agent_epoch=record.agent_epoch,
            project_id=record.project,
            project_epoch=record.project_epoch,
            user_id=records.or_none(record.meta.user_id),
        )

    def as_version(self, sender: NodeId | None) -> Version:
        """What the holders of an older version are told."""
        record = self.record
        return Version(record.memory, record.project, self.hlc, record.origin, sender)

    def for_walk(self) -> WalkDiff:
        """The fields that `Walk` reads."""
        return WalkDiff(
            diff_id=self.diff_id,
            memory_id=self.record.memory,
            origin=self.record.origin,
            q=self.q,
            body_bytes=len(self.body),
            hlc=self.hlc,
            e0_milli=self.record.e0_milli,  # initial energy (forwarding budget), in thousandths
            ttl_ms=self.record.ttl_ms,
            hop_max=self.record.hop_max,
            traits=self.traits,
        )


def trusted_diff(body: bytes, sig: bytes) -> Inbound:
    """Parse a diff that this node has signed or verified before."""
    record, vector = records.decode_diff_and_vector(body)
    diff_id = records.record_id(records.DOMAIN_DIFF, body)
    q = quantise_wire(record.emb, record.emb_dtype)
    return Inbound(diff_id, body, sig, record, q, vector)


def verify_copy(
    replica: Replica, body: bytes, sig: bytes, peer: NodeId, *, any_model: bool = False
) -> Inbound:
    """Parse and verify a diff from a peer. Raises CopyRefused with the first failed check.

    With `any_model`, the caller replaces a vector of another model; see `repair.embedded`.
    """
    inbound = open_diff(replica, body, sig, peer)
    if not replica.quarantines.may_take_content(inbound.record.project):
        raise CopyRefused(Refusal.JOINING)
    is_same_model = inbound.record.model == replica.model
    if not (len(inbound.vector) == replica.dim if is_same_model else any_model):
        raise CopyRefused(Refusal.MODEL)
    if replica.node.clock.observe(inbound.hlc) is not ObserveResult.ACCEPTED:
        raise CopyRefused(Refusal.DRIFT)
    return inbound


def open_diff(replica: Replica, body: bytes, sig: bytes, peer: NodeId) -> Inbound:
    """The verified diff in bytes from a peer, of any model and timestamp.

    Changes nothing. Raises CopyRefused with the first failed check.
    """
    inbound = read_diff(replica, body, sig, peer)
    verify_diff(replica, inbound)
    return inbound


def read_diff(replica: Replica, body: bytes, sig: bytes, peer: NodeId) -> Inbound:
    """Parse a diff sent by a member of its project. Raises CopyRefused.

    The signature is not checked; `verify_diff` does that.
    """
    try:
        record, vector = records.decode_diff_and_vector(body)
        q = quantise_wire(record.emb, record.emb_dtype)
        _check_storable(record)
    except NonCanonical as error:
        raise CopyRefused(Refusal.NONCANONICAL) from error
    except (InvalidRecord, InvalidInput, ValueError) as error:
        raise CopyRefused(Refusal.MALFORMED) from error
    project = replica.access.current.projects.get(record.project)
    if project is None or peer not in project.nodes:
        raise CopyRefused(Refusal.ACL)
    if peer in replica.quarantines.paused(record.project):
        raise CopyRefused(Refusal.QUARANTINED)  # the peer may have missed deletions
    diff_id = records.record_id(records.DOMAIN_DIFF, body)
    return Inbound(diff_id=diff_id, body=body, sig=sig, record=record, q=q, vector=vector)


def verify_diff(replica: Replica, inbound: Inbound, *, signed: bool = True) -> None:
    """Check signature and origin of a diff; the signature is the most expensive check.

    `signed=False` accepts an empty signature, but never a wrong one. Raises CopyRefused.
    """
    wire = records.SignedRecord(b=inbound.body, s=inbound.sig)
    try:
        verify_record(inbound.record, wire, replica.access.current, replica.node.scopes.handle_key)
    except Unverifiable as error:
        raise CopyRefused(Refusal.ACL) from error
    except BadSignature as error:
        if signed or inbound.sig:
            raise CopyRefused(Refusal.SIGNATURE) from error
    except InvalidRecord as error:
        raise CopyRefused(Refusal.MALFORMED) from error


async def lock_and_check(tx: Tx, replica: Replica, inbound: Inbound) -> None:
    """Lock the memory's row and check for deletions before a peer's diff is stored.

    Writers of tombstones are blocked until the commit; otherwise a concurrent one would miss the
    new row and its holders. Tombstones of other agents for this memory are invalid and are deleted.
    Raises ScopeErased, also when the memory's home left the project meanwhile, Tombstoned and
    Outdated.
    """
    record = inbound.record
    await memories.by_ids(tx, [record.memory], lock=True)
    await check_not_deleted(tx, replica, inbound)
    await tombstones.lock_shared(tx)
    if not has_home(replica, record):
        raise ScopeErased("the memory's home left the project")
    if await tombstones.existing(tx, [record.memory]):
        agent = replica.node.handle(Scope(ScopeKind.AGENT, record.agent))
        key = (record.memory, agent, record.project)
        if await tombstones.known(tx, [key]):
            raise Tombstoned()
        await tombstones.drop_others(tx, key)
    known = await withdrawals.known_version(tx, record.memory, record.agent)
    if known is not None and known > inbound.hlc:
        raise Outdated()


def has_home(replica: Replica, record: DiffBody) -> bool:
    """Whether the project still has the origin of a diff and the home of its agent."""
    project = replica.access.current.projects.get(record.project)
    return project is not None and project.is_home(record.origin) and project.has_home(record.agent)


async def check_not_deleted(tx: Tx, replica: Replica, inbound: Inbound) -> None:
    """Check fences and tombstones for a diff. Raises ScopeErased and Tombstoned."""
    record = inbound.record
    await replica.node.scopes.check_not_deleted(
        tx,
        agent_id=record.agent,
        project_id=record.project,
        epochs=Epochs(record.agent_epoch, record.project_epoch),  # generations; erasures end them
        hlc=inbound.hlc,
        memory_id=record.memory,
        user_id=records.or_none(record.meta.user_id),
    )


async def classify_refusal(
    replica: Replica, sender: NodeId | None, inbound: Inbound, error: ScopeErased | Tombstoned
) -> Refusal:
    """The refusal for a deletion; lowers the peer score of a sender that acked the tombstone."""
    if isinstance(error, ScopeErased):
        return Refusal.FENCED
    if isinstance(error, Outdated):
        return Refusal.OUTDATED
    sent_after = replica.node.wall() - COPY_IN_TRANSIT
    if sender is not None and await replica.db.read(
        tombstones.acked_by, inbound.record.memory, sender, sent_after
    ):
        replica.record(sender, PeerEvent.SERVED_TOMBSTONED)
        return Refusal.SERVED_TOMBSTONED
    return Refusal.TOMBSTONED


async def check_row_not_deleted(tx: Tx, replica: Replica, row: Memory) -> None:
    """Check a locked row before it is sent. Raises ScopeErased and Tombstoned."""
    if row.project_id is None:
        raise ScopeErased("a memory without a project does not travel")
    await replica.node.scopes.check_not_deleted(
        tx,
        agent_id=row.agent_id,
        project_id=row.project_id,
        epochs=Epochs(row.agent_epoch, row.project_epoch),
        hlc=row.hlc,
        memory_id=row.id,
        user_id=row.user_id,
    )


async def not_erased(tx: Tx, replica: Replica, rows: Iterable[Memory]) -> list[Memory]:
    """The locked rows that no fence covers, oldest first; the caller checks for tombstones.

    A fence refuses all up to a timestamp, so an author's later rows pass once one has.
    """
    passed: set[tuple[object, ...]] = set()
    kept = []
    for row in sorted(rows, key=lambda each: each.hlc):
        author = row.agent_id, row.project_id, row.agent_epoch, row.project_epoch, row.user_id
        if author not in passed:
            try:
                await check_row_not_deleted(tx, replica, row)
            except (ScopeErased, Tombstoned):
                continue
            passed.add(author)
        kept.append(row)
    return kept


async def store_diff(
    tx: Tx, replica: Replica, inbound: Inbound, content: str, *, sender: NodeId | None = None
) -> StoredMemory | None:
    """Insert a peer's diff and its memory, or replace an older version; None when it is known.

    The new version is queued for holders of an older one, except `sender`. Call
    `lock_and_check` first, in the same transaction. Raises Outdated, and Conflict under a legal
    hold or for a memory of another project or user.
    """
    record = inbound.record
    # An agent of this node may have sent the diff before it moved here.
    is_home = replica.node.keys.has_agent(record.agent)
    now = replica.node.wall()
    if not await diffs.insert(tx, diff_row(replica, inbound, now)):
        return None
    memory = as_memory(replica, inbound, content, now, is_home=is_home)
    has_new_text = False
    if await memories.insert(tx, memory):
        await memories.insert_vector(tx, memory, replica.model, inbound.vector)
    else:
        (old,) = await memories.by_ids(tx, [memory.id], lock=True)
        if old.agent_id != memory.agent_id or old.hlc == memory.hlc:
            return None
        if (old.project_id, old.user_id) != (memory.project_id, memory.user_id):
            raise Conflict("the memory is of another project or user")
        if old.hlc > memory.hlc:
            raise Outdated()
        has_new_text = old.content != content
        await _replace(tx, old, memory, inbound, replica.model, is_home=is_home)
    announced = Announced(memory, inbound.diff_id, inbound.q.raw, has_new_text=has_new_text)
    await replica.hooks.deliver(tx, [announced])
    if record.kind == "revise":
        await revision.send_to_holders(tx, replica.node, [inbound.as_version(sender)])
    return StoredMemory(memory, inbound.vector)


def home_of(replica: Replica, record: DiffBody) -> NodeId:
    """The home in the agent's signed record; a diff that predates it can name any member."""
    return replica.access.current.home_of(record.agent, record.project) or record.origin


def diff_row(replica: Replica, inbound: Inbound, now: datetime) -> diffs.DiffRow:
    """The row of a peer's diff."""
    record = inbound.record
    stamped = datetime.fromtimestamp(clock.millis(inbound.hlc) / 1000, UTC)
    expiry = stamped + timedelta(milliseconds=record.ttl_ms)
    q = inbound.q if record.model == replica.model else quantise_wire(record.emb, record.emb_dtype)
    return diffs.DiffRow(
        diff_id=inbound.diff_id,
        kind=record.kind,
        project_id=record.project,
        agent_id=record.agent,
        agent_epoch=record.agent_epoch,
        project_epoch=record.project_epoch,
        memory_id=record.memory,
        origin_node=home_of(replica, record)
        if record.origin == replica.node.node_id
        else record.origin,
        hlc=inbound.hlc,
        model=record.model,
        q8=q.raw,
        body=inbound.body,
        sig=inbound.sig,
        expires_at=expiry,
        drop_after=max(expiry, now) + timedelta(hours=replica.diff_grace_h),
    )


def normal_text(record: DiffBody, content: str) -> NormalContent:
    """The forms of a diff's text. Raises InvalidInput."""
    meta = record.meta
    is_item = meta.source_type == ITEM  # a JSON value stored under a key
    options = records.or_none(meta.metadata)
    normal = item_content(content, options) if is_item else normalize(content)
    if is_item and normal.given != content:  # a repeated key could hide an unchecked value
        raise InvalidInput("the value of an item has another form")
    return normal


def as_memory(
    replica: Replica, inbound: Inbound, content: str, now: datetime, *, is_home: bool
) -> Memory:
    """The row of a peer's memory; `is_home` if its agent belongs to this node."""
    record = inbound.record
    meta = record.meta
    normal = normal_text(record, content)
    created = min(datetime.fromtimestamp(meta.created_ms / 1000, UTC), now + MAX_AHEAD)
    expires = record.meta.expires_ms
    held_ms = records.or_none(meta.held_ms)
    ended = records.or_none(meta.ended)
    stated = records.or_none(meta.stated)
    return Memory(
        id=record.memory,
        kind=MemoryKind(record.mkind),
        agent_id=record.agent,
        project_id=record.project,
        scope_label=record.meta.scope_label,  # a free-text namespace
        content=content,
        storage_form=normal.storage_form,  # whitespace collapsed
        normalized_content=normal.normalized,
        content_hash=None,
        type=record.meta.type,
        tags=record.meta.tags,
        who=record.meta.who,
        importance=record.meta.importance_ppm / 1_000_000,
        pinned=record.meta.pinned,
        expires_at=datetime.fromtimestamp(expires / 1000, UTC) if expires is not None else None,
        announced_at=now,  # marks it as published to peers
        created_at=created,
        updated_at=now,
        updated_by="peer",
        origin_node=replica.node.node_id if is_home else home_of(replica, record),
        agent_epoch=record.agent_epoch,
        project_epoch=record.project_epoch,
        hlc=inbound.hlc,
        first_hlc=inbound.hlc,
        source_type=records.or_none(record.meta.source_type),
        source_id=records.or_none(record.meta.source_id),
        sequence=records.or_none(record.meta.sequence),  # its conversation or file
        position=records.or_none(record.meta.position),
        metadata=records.or_none(record.meta.metadata),
        user_id=records.or_none(record.meta.user_id),
        corrects=record.parents if record.mkind == MemoryKind.CELL.value else (),
        held_from=None if held_ms is None else from_ms(held_ms),
        superseded_by=ended.by if ended else None,
        superseded_at=from_ms(ended.at_ms) if ended else None,
        stated_in=stated.source if stated else None,
        stated_as=stated.key if stated else None,
    )


async def _replace(
    tx: Tx, old: Memory, new: Memory, inbound: Inbound, model: str, *, is_home: bool
) -> None:
    """Replace a row by its next version; the diffs of older ones are deleted.

    Raises Conflict when a legal hold keeps the old text.
    """
    has_new_text = (old.content, old.storage_form) != (new.content, new.storage_form)
    if has_new_text and await tombstones.under_hold(tx, [old.id]):
        raise Conflict("the memory is under a hold")
    await diffs.purge_older(tx, new.id, new.hlc)
    # Only the home detects duplicates by hash. It gets its own memories back after a restore.
    is_compared = is_home and old.content_hash is not None
    content_hash = normalize(new.content).content_hash if is_compared else None
    await memories.change(tx, replace(new, content_hash=content_hash))
    if old.is_ended or new.is_ended:
        await corrections.take_mark_of_home(tx, new)
    revisions.log_edit(tx, old, new)
    if has_new_text or await memories.vector_if_any(tx, new.id, model) is None:
        await memories.replace_vectors(tx, new, model, inbound.vector)


async def apply_withdrawal(
    tx: Tx, replica: Replica, record: WithdrawalBody, wire: bytes, peer: NodeId
) -> list[MemoryId]:
    """Delete older versions of a withdrawn memory and refuse them from now on; returns the ids.

    The memory's home archives it instead. The withdrawal is stored even if this node never had the
    memory. Idempotent. Raises ScopeErased and Tombstoned, and WrongOwner if the memory belongs to
    another agent or project.
    """
    version = clock.from_bytes(record.hlc)
    await derived_memories.lock_graphs(tx, [record.memory])
    rows = await memories.by_ids(tx, [record.memory], lock=True)
    if any((row.agent_id, row.project_id) != (record.agent, record.project) for row in rows):
        raise WrongOwner("the memory is of another agent or project")
    await replica.node.scopes.check_not_deleted(
        tx,
        agent_id=record.agent,
        project_id=record.project,
        epochs=Epochs(record.agent_epoch, record.project_epoch),
        hlc=version,
        memory_id=record.memory,
    )
    # Waits for transactions that are storing a copy.
    if not await withdrawals.put(tx, revision.as_row(record, wire), replica.node.wall()):
        return []
    older = [
        row
        for row in await memories.by_ids(tx, [record.memory], lock=True)
        if row.agent_id == record.agent and row.hlc < version
    ]
    actor = f"peer:{peer.hex()}"
    if replica.node.keys.has_agent(record.agent):  # the home keeps the text of what it withdrew
        older = [row for row in older if row.is_shared]
        for row in older:
            await _archive(tx, replace(row, hlc=version, updated_by=actor), replica.node.wall())
    else:
        for row in older:
            await withdrawals.note_held(tx, row)
        await tombstone.purge_with_derived(tx, replica.node, older, actor=actor)
    await diffs.purge_older(tx, record.memory, version)
    withdrawn = Version(record.memory, record.project, version, record.origin, peer)
    await revision.send_to_holders(tx, replica.node, [withdrawn])
    return [row.id for row in older]


async def _archive(tx: Tx, row: Memory, now: datetime) -> None:
    """Hide a memory that this node withdrew after the state to which it was restored.

    A withdrawal does not say whether the memory was deleted, archived or made private.
    Archiving serves none of these again, and can be undone.
    """
    archived = replace(row, visibility=Visibility.ARCHIVED, updated_at=now)
    await memories.change(tx, archived)
    await history.record(
        tx,
        archived,
        "updated",
        now=now,
        changed_by=row.updated_by,
        reason=WITHDRAWN_SINCE,
        metadata={"changed": ["visibility"]},
    )


def checked_content(inbound: Inbound, content: bytes) -> str:
    """The text of fetched bytes. Raises CopyRefused unless length, hash and encoding match."""
    reference = inbound.record.content_ref
    if (
        reference is None
        or len(content) != reference.length
        or records.content_digest(content) != reference.digest
    ):
        raise CopyRefused(Refusal.MALFORMED)
    try:
        return check_text(content.decode("utf-8"), "content")
    except (InvalidInput, UnicodeDecodeError) as error:
        raise CopyRefused(Refusal.MALFORMED) from error


def _check_storable(record: DiffBody) -> None:
    """Raises InvalidInput for a valid record that PostgreSQL cannot store."""
    meta = record.meta
    sources = map(records.or_none, (meta.source_type, meta.source_id, meta.sequence))
    labels = [each for each in (meta.who, meta.scope_label, *sources) if each is not None]
    if stated := records.or_none(meta.stated):
        check_text(stated.key, "text")
    for text in (record.content or "", meta.type, *meta.tags, *labels):
        check_text(text, "text")
    if any(len(label.encode()) > records.MAX_LABEL_BYTES for label in labels):
        raise InvalidInput("a label is too long")
    metadata = records.or_none(meta.metadata)
    if metadata is not None and parse_metadata(metadata) != metadata:
        raise InvalidInput("metadata has another form")
    if (user_id := records.or_none(meta.user_id)) is not None:
        check_user_id(user_id)
    if record.agent_epoch < 1 or record.project_epoch < 1:
        raise InvalidInput("epochs start at 1")
    if meta.created_ms > clock.millis(clock.from_bytes(record.hlc)) + CREATED_AHEAD_MS:
        raise InvalidInput("created_ms is later than the diff")
