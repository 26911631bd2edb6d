"""Erases a selection: hand-picked memories and logged queries, such as those about a person.

The scope (what is erased) is the list of their ids. It gets no later writes, so its fence consists
of one tombstone per memory, which blocks copies that arrive late. A member gets the signed
tombstones of its projects in one record; memories that were never shared need none.

A memory of an agent at another node, its home, is erased only with that node's consent. The home
marks its memories for the erasure, and signs the tombstones that other members need.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace

import msgspec

from erasure import tombstone
from erasure.erasure_context import ErasureContext
from erasure.offline import hashes
from erasure.reach import reach_of
from erasure.tombstone import NoSigningKey, SignedTombstone
from storage.errors import Conflict, InvalidInput
from storage.identity import clock, records
from storage.identity.record_verification import Unverifiable, WrongOwner, verify_record
from storage.identity.records import (
    DOMAIN_SELECTION,
    BadSignature,
    SelectionConsent,
    SelectionFence,
    SelectionMessage,
    SignedRecord,
    TombstoneBody,
    WithdrawalBody,
)
from storage.model import (
    AgentId,
    Handle,
    Hlc,
    Memory,
    MemoryId,
    NodeId,
    ProjectId,
    Scope,
    ScopeKind,
    id_text,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import scopes, tombstones
from storage.rows.deletion.tombstones import Fence
from storage.rows.maintenance import logged_recalls
from storage.rows.memory import memories

EPOCH = 1
"""The only epoch (erasure generation) of a selection: the same list again is the same erasure."""
MAX_STAMP = 2**63 - 1  # highest hybrid logical clock timestamp


class ConsentEnded(InvalidInput):
    """The node that erases a list is not in `erasure.officer_nodes` of its memories' home."""

    code = "consent_ended"


class Consent(msgspec.Struct, frozen=True):
    """Another node's permission to erase memories of its agents."""

    node_id: NodeId
    found: int  # number of memories and logged queries
    tombstones: tuple[SignedTombstone, ...]  # of the shared memories
    not_found: int = 0  # requested, but deleted, moved, or not accessible to this node


async def give_consent(
    tx: Tx,
    ctx: ErasureContext,
    scope: Scope,
    ids: Sequence[MemoryId],
    within: Collection[ProjectId | None],
    *,
    only_count: bool,
) -> SelectionConsent:
    """Let a peer erase those of `ids` whose home is here and whose project is one of `within`.

    The erasure also covers their `Reach`, which the peer cannot know. The memories are unchanged
    until the peer's fence and notice arrive. Idempotent. Raises NoSigningKey.
    """

    def may_erase(row: Memory) -> bool:
        return row.origin_node == ctx.node.node_id and row.project_id in within

    rows = [*filter(may_erase, await memories.by_ids(tx, ids, lock=True))]
    owners = await logged_recalls.owners(tx, ids)
    queries = [one for one, (_, project_id) in owners.items() if project_id in within]
    found = len(rows) + len(queries)
    if only_count or not found:
        return SelectionConsent(found=found, tombstones=())
    stamp_of = await _stamp_for(tx, ctx, ctx.node.clock.now())
    signed = [
        _sign(ctx, row, project_id, stamp_of(row))
        for row, project_id in await _shared(tx, ctx, rows)
    ]
    reach = await reach_of(tx, rows, may_erase, lock=False)
    chosen = [*(row.id for row in reach.rows + reach.derived if may_erase(row)), *queries]
    await tombstones.select_memories(tx, chosen, erasure_of(ctx, scope))
    return SelectionConsent(found=found, tombstones=tuple(each.wire for each in signed))


def read_consent(
    ctx: ErasureContext, node_id: NodeId, ids: Collection[MemoryId], data: bytes
) -> Consent:
    """The verified `SelectionConsent` of a node that was asked for `ids`.

    For a worker thread. Raises InvalidInput.
    """
    given = records.decode(data, SelectionConsent)
    signed = _verified(ctx, given.tombstones)
    if any(each.body.target not in ids for each in signed):
        raise WrongOwner("the node was not asked for this memory")
    return Consent(node_id, given.found, tuple(signed), max(len(ids) - given.found, 0))


async def check_covered(
    tx: Tx, ctx: ErasureContext, scope: Scope, ids: Sequence[MemoryId], consents: Sequence[Consent]
) -> None:
    """Raises Conflict if a peer's fence has the id of this list, and not all of its memories.

    Any member that knows the memories can compute that id (`handle`, a keyed hash).
    """
    fence = await tombstones.fence_at(tx, ScopeKind.SELECTION, ctx.node.handle(scope), EPOCH)
    if fence is None or fence.home is None or fence.home == ctx.node.node_id:
        return
    left = {row.id for row in await memories.by_ids(tx, ids)}
    left.update(await logged_recalls.owners(tx, ids))
    left.difference_update(await tombstones.selected_memories(tx, fence.erasure_id))
    if left or any(each.found for each in consents):
        raise Conflict(
            f"node {fence.home.hex()} already started an erasure with this list's id, and some "
            "listed memories remain: track it on that node, or erase them with a new list"
        )


async def insert_fence(
    tx: Tx,
    ctx: ErasureContext,
    scope: Scope,
    ids: Sequence[MemoryId],
    erasure_id: str,
    consents: Sequence[Consent],
) -> None:
    """Write tombstones for the memories on this node or on consenting nodes; store the fence.

    Logged queries among `ids` get no tombstone, since no other node has them. Raises
    NoSigningKey for a shared memory whose tombstone this node may not sign.
    """
    node = ctx.node
    stamp = ctx.node.clock.now()
    now = ctx.node.wall()
    theirs = [stone for each in consents for stone in each.tombstones]
    _, signed, mismatched = await tombstone.check_rows(tx, node, theirs)
    if mismatched:
        raise WrongOwner("a node consents for a memory of another agent")
    rows = await memories.by_ids(tx, ids, lock=True)
    done = {each.body.target for each in signed}
    stamp_of = await _stamp_for(tx, ctx, stamp)
    signed += [
        _sign(ctx, row, project_id, stamp_of(row))
        for row, project_id in await _shared(tx, ctx, rows)
        if row.id not in done
    ]
    fence = SelectionFence(selection=scope.id, hlc=clock.to_bytes(stamp), origin=node.node_id)
    wire = records.sign_record(node.identity.private_key, DOMAIN_SELECTION, fence)
    await tombstones.insert_fence(tx, _row(ctx, scope, fence, wire))
    here = {row.id for row in rows}
    # held: the memory's row exists on this node
    stones = [each.row(now, held=each.body.target in here) for each in signed]
    await tombstones.insert_all(tx, [replace(each, erasure_id=erasure_id) for each in stones])
    await tombstones.insert_erased(
        tx,
        ids,
        erasure_id=erasure_id,
        scope_handle=node.handle(scope),
        hlc=stamp,
        node_id=node.node_id,
        now=now,
    )
    queries = await logged_recalls.owners(tx, ids)
    forgotten = await _forgotten_here(tx, ctx, sorted({*ids} - here - done))
    await tombstones.select_memories(tx, sorted({*here, *done, *queries, *forgotten}), erasure_id)


async def _forgotten_here(tx: Tx, ctx: ErasureContext, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The shared memories deleted here by an ordinary `forget`; peers may still have copies.

    Omits those whose tombstone no longer verifies, since peers would refuse the whole fence.
    """
    found = []
    for memory_id in sorted(await tombstones.existing(tx, ids)):
        stone = await tombstones.get(tx, memory_id)
        if (
            stone
            and stone.wire
            and (stone.cause, stone.origin_node) == ("forget", ctx.node.node_id)
        ):
            with suppress(InvalidInput):
                found += [each.body.target for each in _verified(ctx, [stone.wire])]
    return found


async def message_for(tx: Tx, ctx: ErasureContext, fence: Fence, receiver: NodeId) -> bytes:
    """The fence with the tombstones of the projects that the receiver is a member of."""
    shared = [each.project_id for each in ctx.access.current.shared_with(receiver)]
    wires = await tombstones.signed_of_selection(tx, fence.erasure_id, shared)
    return records.encode(SelectionMessage(fence=fence.wire, tombstones=tuple(wires)))


def verify_fence(
    ctx: ErasureContext, fence: SelectionFence, signed: SignedRecord, wires: Sequence[bytes]
) -> list[SignedTombstone]:
    """The tombstones of a peer's fence, each signed by a key that may delete its memory.

    For a worker thread. Raises Unverifiable, WrongOwner, BadSignature, InvalidRecord.
    """
    origin = ctx.access.current.nodes().get(fence.origin)
    if origin is None:
        raise Unverifiable("the selection comes from no member")
    if not records.verified(origin.public_key, DOMAIN_SELECTION, signed.b, signed.s):
        raise BadSignature()
    return _verified(ctx, wires)


async def partition_by_fence(
    tx: Tx, ctx: ErasureContext, wires: Sequence[bytes]
) -> tuple[list[bytes], list[MemoryId]]:
    """The tombstones that need verification, and the ids of local rows that a fence covers.

    Tombstones for an erased agent or project need no signature check. If the row still exists, as
    under a legal hold, the owner is taken from the row. Raises InvalidRecord.
    """
    bodies = [records.decode(records.parse_signed(wire).b, TombstoneBody) for wire in wires]
    rows = await memories.by_ids(tx, [body.target for body in bodies])
    here = {row.id for row in rows}
    erased = await _fenced_rows(tx, ctx, rows)
    left = [
        wire
        for wire, body in zip(wires, bodies, strict=True)
        if body.target not in erased
        and (body.target in here or not await is_fenced(tx, ctx, body, body.agent))
    ]
    return left, sorted(erased)


async def _fenced_rows(tx: Tx, ctx: ErasureContext, rows: Sequence[Memory]) -> set[MemoryId]:
    """The ids of the shared memories among `rows` whose agent or project is erased."""
    groups: dict[tuple[AgentId, int, ProjectId, int], list[MemoryId]] = {}
    for row in rows:
        if row.announced_at is not None and row.project_id is not None:  # published to peers
            key = (row.agent_id, row.agent_epoch, row.project_id, row.project_epoch)
            groups.setdefault(key, []).append(row.id)
    fenced: set[MemoryId] = set()
    for (agent_id, agent_epoch, project_id, project_epoch), ids in groups.items():
        if await tombstones.fence_covers(
            tx,
            agent_handle=ctx.node.handle(Scope(ScopeKind.AGENT, agent_id)),
            agent_epoch=agent_epoch,
            project_handle=ctx.node.handle(Scope(ScopeKind.PROJECT, project_id)),
            project_epoch=project_epoch,
            hlc=MAX_STAMP,
        ):
            fenced.update(ids)
    return fenced


async def is_fenced(
    tx: Tx, ctx: ErasureContext, body: TombstoneBody | WithdrawalBody, agent: Handle
) -> bool:
    """Whether a fence covers the memory of a record that could not be verified.

    The erasure removed the agent's public key, which is needed to verify the signature.
    """
    return await tombstones.fence_covers(
        tx,
        agent_handle=agent,
        agent_epoch=body.agent_epoch,
        project_handle=ctx.node.handle(Scope(ScopeKind.PROJECT, body.project)),
        project_epoch=body.project_epoch,
        hlc=MAX_STAMP,
    )


async def store_fence(
    tx: Tx,
    ctx: ErasureContext,
    fence: SelectionFence,
    signed: SignedRecord,
    received: Sequence[SignedTombstone],
    erased: Sequence[MemoryId],
) -> bool:
    """Store a verified fence of a peer with its tombstones; False when it is known.

    The rows stay hidden until the notice of the peer arrives. Raises WrongOwner for a tombstone of
    a memory that belongs to another agent or project here, and ConsentEnded. `erased` are the ids
    from `partition_by_fence`, which this node's receipt (its signed confirmation) also counts.
    """
    node = ctx.node
    now = ctx.node.wall()
    scope = Scope(ScopeKind.SELECTION, fence.selection)
    locked = await node.scopes.lock(tx, scope)
    agreed = await tombstones.selected_memories(tx, erasure_of(ctx, scope))
    own = await memories.by_ids(tx, agreed, lock=True)
    rows, valid, mismatched = await tombstone.check_rows(tx, node, received)
    if mismatched:
        raise WrongOwner("a selected memory belongs to another agent or project")
    row = _row(ctx, scope, fence, records.encode(signed))
    ids = {*erased, *(each.body.target for each in valid)}
    if locked.closed_epoch < EPOCH and (unnamed := set(agreed) - ids):
        if fence.origin not in ctx.settings.officer_nodes:
            raise ConsentEnded()  # refuse all of it: a receipt would conceal what remains
        await tombstone_unnamed(tx, ctx, row, [each for each in own if each.id in unnamed])
    if locked.closed_epoch < EPOCH:
        ids |= await _take_along(tx, ctx, row, sorted(ids.difference(agreed)), {*ids, *agreed})
    stones = [each.row(now, held=each.body.target in rows) for each in valid]
    await tombstones.insert_all(tx, [replace(each, erasure_id=row.erasure_id) for each in stones])
    await tombstones.select_memories(tx, sorted(ids), row.erasure_id)
    await scopes.close_epoch(tx, locked.scope_id, EPOCH)
    return await tombstones.insert_fence(tx, row) is not None


async def _take_along(
    tx: Tx, ctx: ErasureContext, fence: Fence, ids: Sequence[MemoryId], covered: set[MemoryId]
) -> set[MemoryId]:
    """Tombstone the `Reach` of this node's memories among `ids`, beyond what is `covered`.

    A holder of the project's key erases shared memories without asking their home, which alone
    knows what was derived from them.
    """

    def is_own(row: Memory) -> bool:
        return row.origin_node == ctx.node.node_id

    own = [*filter(is_own, await memories.by_ids(tx, ids, lock=True))]
    reach = await reach_of(tx, own, is_own, lock=True)
    along = [row for row in reach.rows + reach.derived if is_own(row) and row.id not in covered]
    if along:
        await tombstone_unnamed(tx, ctx, fence, along)
    return {row.id for row in along}


async def tombstone_unnamed(
    tx: Tx, ctx: ErasureContext, fence: Fence, rows: Sequence[Memory]
) -> None:
    """Tombstone memories of an erasure that its fence does not name.

    They are private, were shared too late, or go with a listed one. Peers with a copy get an
    ordinary tombstone.
    """
    node = ctx.node
    now = ctx.node.wall()
    stamp_of = await _stamp_for(tx, ctx, node.clock.now())
    signed = {
        row.id: tombstone.sign_tombstone(node, ctx.access.current, row, project_id, stamp_of(row))
        for row, project_id in await _shared(tx, ctx, rows)
        if node.keys.has_agent(row.agent_id) or node.keys.moving_agent_key(row.agent_id)
    }
    stones = [each.row(now, held=True) for each in signed.values()]
    await tombstones.insert_all(
        tx, [replace(each, cause="erase", erasure_id=fence.erasure_id) for each in stones]
    )
    await tombstone.forward(tx, node, signed, now)
    await tombstones.insert_erased(
        tx,
        [row.id for row in rows],
        erasure_id=fence.erasure_id,
        scope_handle=fence.scope_handle,
        hlc=fence.hlc,
        node_id=node.node_id,
        now=now,
    )


def erasure_of(ctx: ErasureContext, scope: Scope) -> str:
    """The id of the erasure of a selection."""
    return hashes.erasure_id(ctx.node.mesh_id, ctx.node.handle(scope), EPOCH)


def _row(ctx: ErasureContext, scope: Scope, fence: SelectionFence, wire: bytes) -> Fence:
    """The fence's row. It lists no projects, or members would pull it without its tombstones."""
    handle = ctx.node.handle(scope)
    stamp = clock.from_bytes(fence.hlc)
    stamp = clock.bounded(stamp, clock.wall_ms(ctx.node.wall))
    return Fence(
        scope.kind, handle, EPOCH, stamp, erasure_of(ctx, scope), wire, stamp, (), fence.origin
    )


def _verified(ctx: ErasureContext, wires: Sequence[bytes]) -> list[SignedTombstone]:
    found = []
    for wire in wires:
        record = records.parse_signed(wire)
        body = records.decode(record.b, TombstoneBody)
        verify_record(body, record, ctx.access.current, ctx.node.scopes.handle_key)
        found.append(SignedTombstone(body, wire))
    return found


async def _shared(
    tx: Tx, ctx: ErasureContext, rows: Sequence[Memory]
) -> list[tuple[Memory, ProjectId]]:
    """The memories that members may have copies of, with their projects.

    That includes all memories of a moving agent, which its new home reads from a file. Omits those
    of an erased agent or project: its fence deletes the copies, and its key is gone.
    """
    erased = await _fenced_rows(tx, ctx, rows)
    moves = await _moving(tx, ctx)
    found = []
    for row in rows:
        project_id = row.project_id if row.announced_at is not None else None
        if row.agent_id in moves:
            cards = [card.project_id for card in ctx.access.current.cards_of(row.agent_id)]
            project_id = row.project_id if row.project_id in cards else min(cards, default=None)
        if project_id is not None and row.id not in erased:
            found.append((row, project_id))
    return found


async def _stamp_for(tx: Tx, ctx: ErasureContext, stamp: Hlc) -> Callable[[Memory], Hlc]:
    """The timestamp for the tombstone of each memory; for a moving agent, that of its move.

    Members refuse a later one that names the old home, once they know the new home.
    """
    moves = await _moving(tx, ctx)
    return lambda row: moves.get(row.agent_id, stamp)


async def _moving(tx: Tx, ctx: ErasureContext) -> dict[AgentId, Hlc]:
    """The agents that have left this node and not yet arrived, each with the time of its move."""
    moves = (await scopes.moves(tx)).values()
    return {one.agent_id: one.hlc for one in moves if ctx.node.keys.moving_agent_key(one.agent_id)}


def _sign(ctx: ErasureContext, row: Memory, project_id: ProjectId, stamp: Hlc) -> SignedTombstone:
    try:
        return tombstone.sign_tombstone(
            ctx.node, ctx.access.current, row, project_id, stamp, cause="erase"
        )
    except NoSigningKey as error:
        raise NoSigningKey(
            f"memory {id_text(row.id)} belongs to an agent on node {row.origin_node.hex()}: erase "
            "it there, or on a node that holds its project's key"
        ) from error
