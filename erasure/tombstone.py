"""Deletes ("forgets") memories: writes tombstones and purges rows, in the caller's transaction.

A tombstone is inserted before the purge, so that copies that commit later are refused. Peers with
copies get it through the outbox. The caller removes the memories from the in-memory index after
the commit. Forgets, deletions by peers, replays and retention all go through `purge_with_derived`,
so that they have the same consequences for derived data. Only a peer's copies that can have no such
data are deleted by the statement that stores their tombstones.

An erasure is the certified deletion of a scope: an agent, a project or a set of memories. Its
notice asks a peer to erase its copies.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final, Literal, TypeAlias

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from storage.errors import Forbidden
from storage.identity import clock, records
from storage.identity.access_list import AccessList, ProjectAccess
from storage.identity.keyring import public_bytes
from storage.identity.records import TombstoneBody
from storage.local_node import LocalNode
from storage.memory_changes import Cause
from storage.model import (
    Handle,
    Hlc,
    Memory,
    MemoryId,
    NodeId,
    ProjectId,
    Scope,
    ScopeKind,
    to_ms,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import erased_imports, removal_marks, tombstones
from storage.rows.deletion.tombstones import Tombstone
from storage.rows.knowledge import derived_memories, entity_links
from storage.rows.knowledge.derived_memories import GraphPurge as GraphPurge
from storage.rows.memory import history, memories
from storage.rows.mesh import diffs, outbox, registry
from storage.rows.mesh.outbox import OutboxTopic
from storage.rows.privacy import restrictions

NOTICE_WAIT: Final = timedelta(days=1)
"""How long erased rows wait for a notice; a restored node gets none for earlier erasures."""


class NoSigningKey(Forbidden):
    """This node has no key that may sign for the agent, project or scope."""

    code = "no_signing_key"


@dataclass(frozen=True, slots=True)
class ForgetResult:
    """Result of a forget, by memory id."""

    gone: tuple[MemoryId, ...] = ()  # tombstoned now
    already: tuple[MemoryId, ...] = ()  # tombstoned before
    enqueued: int = 0  # new outbox rows
    tombstones: Mapping[MemoryId, bytes] = field(default_factory=dict)  # signed, for peers
    kept: tuple[MemoryId, ...] = ()  # hidden, their rows kept by a legal hold
    held: tuple[MemoryId, ...] = ()  # local rows named by a peer's tombstones, and derived ones
    void: tuple[bytes, ...] = ()  # a peer's tombstones that name the wrong agent or project


class Purged(msgspec.Struct, frozen=True):
    """Result of `purge_with_derived`."""

    kept: set[MemoryId]  # those of the given rows that a legal hold keeps
    derived: ForgetResult
    entities: int  # deleted, since they had no other data


class SignedTombstone(msgspec.Struct, frozen=True):
    """A signed tombstone and its content."""

    body: TombstoneBody
    wire: bytes

    @property
    def key(self) -> tuple[MemoryId, Handle, ProjectId]:
        """The memory, agent (by its pseudonym) and project that the tombstone applies to."""
        return self.body.target, self.body.agent, self.body.project

    def row(self, now: datetime, *, held: bool) -> Tombstone:
        """The row to store; `held` is whether the row of the memory exists."""
        return Tombstone(
            memory_id=self.body.target,
            agent_handle=self.body.agent,
            project_id=self.body.project,
            hlc=clock.bounded(clock.from_bytes(self.body.hlc), to_ms(now)),
            origin_node=self.body.origin,
            home_node=self.body.home,
            cause=self.body.cause,
            created_at=now,
            wire=self.wire,
            purged_at=None if held else now,
        )


def signing_key(
    node: LocalNode, access: AccessList, agent_id: bytes, project_id: ProjectId | None
) -> Ed25519PrivateKey:
    """The key that signs tombstones of an agent's memories: the agent's, project's or operator's.

    An operator's key is one that the project's access list allows to delete. Raises NoSigningKey.
    """
    own = node.keys.agent(agent_id) or node.keys.moving_agent_key(agent_id)
    if own is not None:
        return own
    project = access.projects.get(project_id) if project_id else None
    key = _project_key(node, project) if project is not None else None
    if key is None:
        raise NoSigningKey()
    return key


def fence_key(node: LocalNode, access: AccessList, scope: Scope) -> Ed25519PrivateKey:
    """The key that signs the scope's fence, the record that blocks writes of its erased data.

    It is the agent's own, or the project's or an operator's. Reads key files; call it in a worker
    thread. Raises NoSigningKey.
    """
    if scope.kind is ScopeKind.AGENT:
        key = node.keys.agent(scope.id)
        if key is None and node.keys.moving_agent_key(scope.id) is not None:
            raise NoSigningKey("the agent is moving; finish the move, and erase on its new node")
    else:
        project = access.projects.get(scope.id)
        key = _project_key(node, project) if project is not None else None
    if key is None:
        raise NoSigningKey()
    return key


def _project_key(node: LocalNode, project: ProjectAccess) -> Ed25519PrivateKey | None:
    key = project.held_key(node.keys)
    if key is not None or project.chain.wires:  # a rotation also ends the operators' rights
        return key
    operator = node.keys.operator_key()
    return operator if public_bytes(operator) in project.acl.operators else None


Purging: TypeAlias = Callable[[Tx, Sequence[Memory]], AbstractAsyncContextManager[GraphPurge]]
"""Deletes the derived data of the memories that its body purges."""


def _purging(tx: Tx, rows: Sequence[Memory]) -> AbstractAsyncContextManager[GraphPurge]:
    return derived_memories.purging(tx, [row.id for row in rows])


async def forget(
    tx: Tx,
    node: LocalNode,
    access: AccessList,
    targets: Sequence[Memory],
    *,
    actor: str,
    reason: str | None = None,
    purging: Purging = _purging,
) -> ForgetResult:
    """Forget memories of this node; the result includes the memories derived from them.

    `reason` is kept with the texts, so only for memories under a legal hold. Idempotent. Raises
    NoSigningKey.
    """
    own = await _write_tombstones(tx, node, access, targets)
    purged = await purge_with_derived(
        tx, node, targets, actor=actor, reason=reason, access=access, purging=purging
    )
    derived = purged.derived
    return ForgetResult(
        gone=own.gone + derived.gone,
        already=own.already + derived.already,
        enqueued=own.enqueued + derived.enqueued,
        tombstones={**own.tombstones, **derived.tombstones},
        kept=tuple(sorted({*purged.kept, *derived.kept})),
    )


async def _write_tombstones(
    tx: Tx, node: LocalNode, access: AccessList, targets: Sequence[Memory]
) -> ForgetResult:
    """Store the missing tombstones of memories, and queue them for the peers with copies."""
    now = node.wall()
    existing = await tombstones.existing(tx, [memory.id for memory in targets])
    new = [memory for memory in targets if memory.id not in existing]
    signed: dict[MemoryId, SignedTombstone] = {}
    rows: list[Tombstone] = []
    for memory in new:
        stamp = node.clock.now()
        if memory.announced_at is None or memory.project_id is None:  # never published to peers
            rows.append(_unsigned(node, memory, stamp, now))
            continue
        signed[memory.id] = sign_tombstone(node, access, memory, memory.project_id, stamp)
        rows.append(signed[memory.id].row(now, held=True))
    await tombstones.insert_all(tx, rows)
    enqueued = await forward(tx, node, signed, now)
    tx.changes.has_queued_for_peers |= bool(enqueued)
    return ForgetResult(
        gone=tuple(memory.id for memory in new),
        already=tuple(sorted(existing)),
        enqueued=enqueued,
        tombstones={one: each.wire for one, each in signed.items()},
    )


async def apply_tombstones(
    tx: Tx, node: LocalNode, received: Sequence[SignedTombstone], *, peer: NodeId
) -> ForgetResult:
    """Forget the memories that tombstones of a peer name, and forward the new ones.

    `received` must be verified. Each is stored even if this node never had the memory, to refuse
    late copies; one that names the wrong agent or project is skipped (`void`). A soft-deleted row
    stays when its own tombstone returns from a peer. The row of an erased memory stays hidden until
    the erasure's notice arrives. Idempotent.
    """
    now = node.wall()
    actor = f"peer:{peer.hex()}"
    await tombstones.lock_memories(tx, [each.body.target for each in received])
    applied = await _apply(tx, received, now, actor, are_checked=False)
    void: list[SignedTombstone] = []
    accepted = {each.wire for each, _ in applied}
    if doubtful := [each for each in received if each.wire not in accepted]:
        _, valid, void = await check_rows(tx, node, doubtful)
        applied += await _apply(tx, valid, now, actor, are_checked=True)
    new = {each.body.target: each for each, result in applied if result.is_new}
    peers = {each.body.target: result.peers for each, result in applied if result.is_new}
    enqueued = await _enqueue(tx, new, peers, {node.node_id, peer}, now)

    held = [each.body.target for each, result in applied if result.had_row]
    purged = {each.body.target for each, result in applied if result.is_purged}
    erased = {each.body.target for each, _ in applied if each.body.cause == "erase"}
    # A restored node hears of its own removals, whose marks it has lost.
    if own := [one for one in held if one in new and new[one].body.home == node.node_id]:
        await erased_imports.mark_memories(tx, node.removal(), own, is_selection=False)
    derived = ForgetResult()
    if left := {*held} - purged - erased:
        rows = await memories.by_ids(tx, [*left], lock=True)
        due = [row for row in rows if row.id in new or row.deleted_at is None]
        derived = (await purge_with_derived(tx, node, due, actor=actor)).derived
    return ForgetResult(
        gone=tuple(new),
        already=tuple(each.body.target for each, _ in applied if each.body.target not in new),
        enqueued=enqueued + derived.enqueued,
        tombstones={one: each.wire for one, each in new.items()},
        held=(*held, *derived.gone),
        void=tuple(each.wire for each in void),
    )


async def _apply(
    tx: Tx, received: Sequence[SignedTombstone], now: datetime, actor: str, *, are_checked: bool
) -> list[tuple[SignedTombstone, tombstones.Applied]]:
    rows = [each.row(now, held=True) for each in received]
    applied = await tombstones.apply(tx, rows, now, actor, are_checked=are_checked)
    return [(received[index], result) for index, result in applied.items()]


async def check_rows(
    tx: Tx, node: LocalNode, received: Sequence[SignedTombstone]
) -> tuple[dict[MemoryId, Memory], list[SignedTombstone], list[SignedTombstone]]:
    """The rows that a peer's tombstones name, the matching tombstones, and the mismatched ones.

    A mismatched one names another agent or project than its row. Locks the rows, and blocks
    concurrent transactions from storing copies.
    """
    ids = sorted({each.body.target for each in received})
    await memories.by_ids(tx, ids, lock=True)
    await tombstones.lock(tx)  # waits for transactions that are storing a copy
    rows = {row.id: row for row in await memories.by_ids(tx, ids, lock=True)}
    own = {row.id: (row.id, _handle(node, row), row.project_id) for row in rows.values()}
    valid: list[SignedTombstone] = []
    void: list[SignedTombstone] = []
    for each in received:
        is_valid = own.get(each.body.target, each.key) == each.key or await _is_signed_by_author(
            tx, each, rows[each.body.target]
        )
        (valid if is_valid else void).append(each)
    return rows, valid, void


async def _is_signed_by_author(tx: Tx, stone: SignedTombstone, row: Memory) -> bool:
    """Whether the agent itself has signed the tombstone of an unshared memory.

    A moving agent sends those through a project that the memory need not belong to.
    """
    card = await registry.card(tx, row.agent_id, stone.body.project)
    if row.announced_at is not None or card is None or card.agent_handle != stone.body.agent:
        return False
    signed = records.parse_signed(stone.wire)
    return records.verified(card.public_key, records.DOMAIN_TOMBSTONE, signed.b, signed.s)


async def finish_unpurged(tx: Tx, node: LocalNode, limit: int) -> list[MemoryId]:
    """Purge up to `limit` memories that have a tombstone but were not purged; returns their ids.

    Erased memories are included once no notice has arrived for NOTICE_WAIT. The ids of derived
    memories that were forgotten with them are appended.
    """
    ids = await tombstones.unpurged(tx, node.wall() - NOTICE_WAIT, limit)
    await derived_memories.lock_graphs(tx, ids)
    rows = await memories.by_ids(tx, ids, lock=True)
    purged = await purge_with_derived(tx, node, rows, actor="restart")
    done = [memory_id for memory_id in ids if memory_id not in purged.kept]
    await tombstones.mark_purged(tx, done, node.wall())
    return [*done, *purged.derived.gone]


def sign_tombstone(
    node: LocalNode,
    access: AccessList,
    memory: Memory,
    project_id: ProjectId,
    stamp: Hlc,
    *,
    cause: Literal["forget", "erase"] = "forget",
) -> SignedTombstone:
    """The tombstone of a memory that was published to peers. Raises NoSigningKey."""
    key = signing_key(node, access, memory.agent_id, project_id)
    # A copy keeps its origin when the agent moves.
    home = access.home_of(memory.agent_id, project_id) or memory.origin_node
    body = TombstoneBody(
        project=project_id,
        agent=_handle(node, memory),
        origin=node.node_id,
        home=node.node_id if node.keys.has_agent(memory.agent_id) else home,
        agent_epoch=memory.agent_epoch,  # generation; an erasure ends it
        project_epoch=memory.project_epoch,
        hlc=clock.to_bytes(stamp),
        nonce=node.random_bytes(16),
        target=memory.id,
        mkind=memory.kind.value,
        cause=cause,
    )
    return SignedTombstone(body, records.sign_record(key, records.DOMAIN_TOMBSTONE, body))


def _handle(node: LocalNode, memory: Memory) -> Handle:
    return node.handle(Scope(ScopeKind.AGENT, memory.agent_id))


def _unsigned(node: LocalNode, memory: Memory, stamp: Hlc, now: datetime) -> Tombstone:
    """The tombstone of a memory that no peer has."""
    return Tombstone(
        memory_id=memory.id,
        agent_handle=_handle(node, memory),
        project_id=memory.project_id,
        hlc=stamp,
        origin_node=node.node_id,
        home_node=memory.origin_node,
        cause="forget",
        created_at=now,
    )


async def purge_with_derived(
    tx: Tx,
    node: LocalNode,
    rows: Sequence[Memory],
    *,
    actor: str,
    reason: str | None = None,
    access: AccessList | None = None,
    purging: Purging = _purging,
    with_event: bool = True,
) -> Purged:
    """`purge` rows, and the data that local knowledge graphs derived from them.

    Derived memories are forgotten, also at peers, unless they are restricted from processing.
    Without `access` only agents' keys can sign for that, so those of agents on other nodes merely
    leave the graph. The caller locks the graphs before the rows.
    """
    now = node.wall()
    derived = ForgetResult()
    async with purging(tx, rows) as graph:
        if graph.derived:
            derived = await _forget_derived(tx, node, access, graph.derived, actor, reason)
        kept = await purge(
            tx, rows, now=now, actor=actor, reason=reason, with_event=with_event, marked_by=node
        )
    if held := [*kept, *derived.kept]:
        await entity_links.end_with_sources(tx, held, now, actor, entity_links.SOURCE_DELETED)
    return Purged(kept, derived, graph.entities)


async def _forget_derived(
    tx: Tx,
    node: LocalNode,
    access: AccessList | None,
    ids: Sequence[MemoryId],
    actor: str,
    reason: str | None,
) -> ForgetResult:
    rows = await memories.by_ids(tx, ids, lock=True)
    restricted = await restrictions.among(tx, ids)
    await restrictions.keep_deleted(tx, sorted(restricted))
    rows = [row for row in rows if row.id not in restricted]
    if access is None:
        access = AccessList()
        rows = [row for row in rows if node.keys.has_agent(row.agent_id)]
    done = await _write_tombstones(tx, node, access, rows)
    kept = await purge(tx, rows, now=node.wall(), actor=actor, reason=reason)
    return replace(done, kept=tuple(sorted(kept)))


async def purge(
    tx: Tx,
    rows: Sequence[Memory],
    *,
    now: datetime,
    actor: str,
    reason: str | None,
    with_event: bool = True,
    marked_by: LocalNode | None = None,
) -> set[MemoryId]:
    """Delete rows, vectors, diffs and history texts; returns ids on legal hold.

    Those rows are soft-deleted without their vectors; retention purges them after the release.
    `with_event=False` is for rows whose history already records their deletion. With `marked_by`,
    that node recognises a request that would store a purged row again.
    """
    if not rows:
        return set()
    kept = await tombstones.under_hold(tx, [memory.id for memory in rows])
    free = [memory.id for memory in rows if memory.id not in kept]
    if marked_by is not None and free:
        await removal_marks.mark_forgotten(tx, marked_by.removal(), free)
    await tombstones.purge(tx, free, now, changed_by=actor if with_event else None)
    if kept:
        await diffs.purge_of_memories(tx, sorted(kept))
        await memories.purge_vectors(tx, sorted(kept))
        hidden = set(await memories.soft_delete(tx, sorted(kept), now, actor, Cause.FORGET))
        tx.changes.purge(kept)
        for memory in rows:
            if memory.id in hidden:
                await history.record(
                    tx, memory, "deleted", now=now, changed_by=actor, reason=reason
                )
    return kept


async def forward(
    tx: Tx, node: LocalNode, signed: Mapping[MemoryId, SignedTombstone], now: datetime
) -> int:
    """Queue tombstones for homes, holders and the peers that sent the memories."""
    if not signed:
        return 0
    agents = {memory_id: each.body.agent for memory_id, each in signed.items()}
    peers = await tombstones.peers_with_copies(tx, agents)
    return await _enqueue(tx, signed, peers, {node.node_id}, now)


async def _enqueue(
    tx: Tx,
    signed: Mapping[MemoryId, SignedTombstone],
    peers: Mapping[MemoryId, Sequence[NodeId]],
    informed: set[NodeId],
    now: datetime,
) -> int:
    frames = [
        (peer, each.body.project, memory_id, each.wire)
        for memory_id, each in signed.items()
        for peer in sorted({each.body.home, *peers[memory_id]} - informed)
    ]
    return await outbox.enqueue_all(tx, OutboxTopic.TOMBSTONE, frames, now)
