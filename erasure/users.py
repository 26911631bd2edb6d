"""The fence of a user's erasure, and what each node does when it arrives.

A node erases everything that it has for the user when the erasure reaches it, and refuses the
user's writes until it has verified that. It does not go by timestamps: clocks differ, and a
knowledge graph or a session cannot be cut at a point in time. The exception is a copy of another
node's memory from after the fence. Either the person has returned there, or that node has yet to
hear of the erasure, and will then send a tombstone for it.

Peers whose release has no users get no fence or document of a user, since they would take it for a
malformed record.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import timedelta

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import selection
from erasure.erasure_context import ErasureContext, ErasureRun, Role
from erasure.offline import hashes
from erasure.tier_registry import check_catalog, user_tables
from storage.identity import clock, records
from storage.identity.access_list import AccessList
from storage.identity.keyring import agent_id_of, public_bytes
from storage.identity.record_verification import Unverifiable
from storage.identity.records import (
    DOMAIN_USER_FENCE,
    BadSignature,
    InvalidRecord,
    SignedRecord,
    UserFence,
)
from storage.local_node import LocalNode
from storage.model import AgentId, Hlc, MemoryId, NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, scopes, tombstones, user_scopes
from storage.rows.deletion.erasures import ErasureRow
from storage.rows.deletion.scopes import ScopeRow
from storage.rows.deletion.tombstones import Fence
from storage.rows.deletion.user_scopes import LostIntent
from storage.rows.memory import memories
from storage.rows.mesh import former_members
from storage.user_scope import UserScope, masked

MAX_PROJECTS = 64


async def lock(tx: Tx, node: LocalNode, user: UserScope) -> ScopeRow:
    """The user's scope, locked and identified, once the owner's running writes have ended."""
    row = await node.scopes.lock(tx, user)
    await node.scopes.lock_handle(tx, user.owner.kind, node.handle(user.owner))
    await user_scopes.identify(tx, row.scope_id, user)
    return row


async def close(tx: Tx, node: LocalNode, user: UserScope, epoch: int) -> int:
    """Refuse the user's writes until their erasure is certified; returns the scope's number."""
    row = await lock(tx, node, user)
    await user_scopes.close(tx, row.scope_id, epoch, node.clock.now())
    return row.scope_id


async def refuse_waiting(tx: Tx, node: LocalNode, user: UserScope) -> None:
    """For a user with nothing to erase here, refuse the turns that are still on their way."""
    row = await lock(tx, node, user)
    await user_scopes.refuse_until(tx, row.scope_id, node.clock.now())


async def insert_fence(
    tx: Tx, node: LocalNode, user: UserScope, epoch: int, key: Ed25519PrivateKey
) -> None:
    """Close the user's scope, and store the fence, signed with the owner's `key`."""
    await close(tx, node, user, epoch)
    handle = node.handle(user)
    body = UserFence(
        scope_handle=handle,
        user=masked(user.digest, node.scopes.handle_key, handle),
        projects=tuple((await user_scopes.projects(tx, user))[:MAX_PROJECTS]),
        key=public_bytes(key) if user.owner.agent_id else None,
        epoch=epoch,
        hlc=clock.to_bytes(node.clock.now()),
        origin=node.node_id,
    )
    wire = records.sign_record(key, DOMAIN_USER_FENCE, body)
    await tombstones.insert_fence(tx, fence_row(node, body, wire))


def fence_row(node: LocalNode, body: UserFence, wire: bytes) -> Fence:
    """The row of a verified fence."""
    stamp = clock.bounded(clock.from_bytes(body.hlc), clock.wall_ms(node.wall))
    erasure_id = hashes.erasure_id(node.mesh_id, body.scope_handle, body.epoch)
    return Fence(
        ScopeKind.USER, body.scope_handle, body.epoch, stamp, erasure_id, wire, stamp, body.projects
    )


def scope_of(node: LocalNode, body: UserFence) -> UserScope:
    """The user that a fence names. Raises InvalidRecord."""
    if body.key is not None:
        owner = Scope(ScopeKind.AGENT, agent_id_of(body.key))
    elif len(body.projects) == 1:
        owner = Scope(ScopeKind.PROJECT, body.projects[0])
    else:
        raise InvalidRecord("the fence names neither an agent nor one project")
    user = UserScope.of_digest(owner, masked(body.user, node.scopes.handle_key, body.scope_handle))
    if node.handle(user) != body.scope_handle:
        raise InvalidRecord("the fence names another user than its handle")
    return user


async def verify_fence(
    tx: Tx, node: LocalNode, access: AccessList, body: UserFence, signed: SignedRecord
) -> UserScope:
    """The user of a fence that their agent or an owner of their project has signed.

    Raises InvalidRecord, BadSignature, and Unverifiable for an unknown agent or project.
    """
    user = scope_of(node, body)
    keys: Collection[bytes]
    if body.key is None:
        project = access.projects.get(user.owner.id)
        if project is None:
            raise Unverifiable("the fence is of no project that this node belongs to")
        keys = project.owners_at(body.hlc)
    else:
        has_card = any(user.owner.id in each.cards for each in access.projects.values())
        if not has_card and not await scopes.by_handle(tx, "agent", node.handle(user.owner)):
            raise Unverifiable("the fence's agent has no card here")
        keys = [body.key]
    if not any(records.verified(key, DOMAIN_USER_FENCE, signed.b, signed.s) for key in keys):
        raise BadSignature()
    return user


async def close_if_outdated(tx: Tx, node: LocalNode, user: UserScope, fence: Fence) -> int | None:
    """`close`, if this node has memories from before the fence; else None.

    A node that joins later gets old fences too, and must not erase a person who has returned.
    """
    row = await lock(tx, node, user)
    if fence.epoch_floor > row.closed_epoch and await user_scopes.has_unerased(
        tx, user, fence.hlc_floor
    ):
        return await close(tx, node, user, fence.epoch_floor)
    await user_scopes.anonymise(tx)
    return None


async def split_memories(
    tx: Tx, node: LocalNode, user: UserScope
) -> tuple[list[MemoryId], list[MemoryId]]:
    """The user's memories that an erasure removes now, and the copies from after its fence."""
    floor = await _floor(tx, node, user)
    erased: list[MemoryId] = []
    newer: list[MemoryId] = []
    for row in await user_scopes.memories(tx, user):
        is_newer = floor is not None and row.origin_node != node.node_id and row.first_hlc > floor
        (newer if is_newer else erased).append(row.id)
    return erased, newer


async def planned_memories(tx: Tx, node: LocalNode, row: ErasureRow) -> list[MemoryId]:
    """The memories of a running erasure: those that it has hidden, and any others of the user."""
    if row.user is None or row.open_epoch is not None:
        return []
    left, _ = await split_memories(tx, node, row.user)
    pages = tombstones.ids_of_erasure(tx, row.erasure_id, user_scopes.PAGE)
    return sorted({*left, *[one async for page in pages for one in page]})


async def _floor(tx: Tx, node: LocalNode, user: UserScope) -> Hlc | None:
    """The timestamp of the running erasure's fence; None without one."""
    handle = node.handle(user)
    epoch, _ = await user_scopes.next_epoch(tx, handle)
    fence = await tombstones.fence_at(tx, ScopeKind.USER, handle, epoch)
    return fence.hlc_floor if fence else None


async def tombstone(tx: Tx, ctx: ErasureContext, run: ErasureRun, ids: Sequence[MemoryId]) -> None:
    """Hide memories from all readers.

    The fence does not refuse copies of versions that this node shared, or wrote to the file of a
    moving agent, after its timestamp, so their holders get signed tombstones.
    """
    node = ctx.node
    row = run.row
    fence = await tombstones.fence_at(tx, row.kind, row.handle, row.epoch)
    if fence is not None and row.role == Role.PEER:
        rows = await memories.by_ids(tx, ids, lock=True)
        moves = await scopes.moves(tx)
        left = [one for one in rows if one.announced_at or one.agent_id in moves]
        late = [one for one in left if one.hlc > fence.hlc_floor]
        await selection.tombstone_unnamed(tx, ctx, fence, late)
    await tombstones.insert_erased(
        tx,
        ids,
        erasure_id=run.id,
        scope_handle=row.handle,
        hlc=fence.hlc if fence else 0,
        node_id=node.node_id,
        now=node.wall(),
        is_planned=True,
    )


async def members(tx: Tx, node: LocalNode, user: UserScope) -> set[NodeId]:
    """The other nodes that may have data in the scope."""
    bounds = scopes.Bounds("", None, None, 0)
    found = await erasures.recipient_nodes(tx, await user_scopes.projects(tx, user), bounds)
    return found.keys() - {node.node_id}


async def revoked_members(tx: Tx, ctx: ErasureContext, user: UserScope) -> set[NodeId]:
    """The former members that may have data in the scope."""
    concerned = await user_scopes.projects(tx, user)
    known = ctx.access.current.projects
    projects = [known[each] for each in concerned if each in known]
    return {each.node_id for each in await former_members.unwiped(tx, projects, ctx.node.node_id)}


async def may_have_data(tx: Tx, node: LocalNode, user: UserScope) -> bool:
    """Whether this node has rows of the user, or other agents of the project may have some."""
    if user.owner.project_id is not None and await members(tx, node, user):
        return True
    return await has_rows(tx, user)


async def has_rows(tx: Tx, user: UserScope) -> bool:
    """Whether this node has rows, tokens or a restriction of the user."""
    for table in user_tables(await check_catalog(tx)):
        if await user_scopes.count_rows(tx, table.name, user):
            return True
    return bool(await user_scopes.tokens(tx, user)) or await user_scopes.is_restricted(
        tx, user, None
    )


async def owners(tx: Tx, user_id: str) -> set[tuple[AgentId, ProjectId | None]]:
    """The agents, each with a project, for which this node has rows of a user."""
    tables = user_tables(await check_catalog(tx))
    return {each for table in tables for each in await user_scopes.owners(tx, table.name, user_id)}


async def last_erasure(tx: Tx, node: LocalNode, user: UserScope) -> str | None:
    """The id of the user's newest erasure on this node."""
    row = await scopes.by_handle(tx, user.kind, node.handle(user))
    last = await erasures.newest_of_scope(tx, row.scope_id, row.closed_epoch) if row else None
    return last.erasure_id if last else None


async def erased_users(tx: Tx, node: LocalNode, erasure_ids: Sequence[str]) -> list[UserScope]:
    """The scopes of those erasures that are of users. Only their fences still name them."""
    found = []
    for erasure_id in erasure_ids:
        row = await erasures.get(tx, erasure_id)
        if row is None or row.kind != ScopeKind.USER:
            continue
        if fence := await tombstones.fence_at(tx, row.kind, row.handle, row.epoch):
            body, *_ = records.open_fence(fence.wire)
            assert isinstance(body, UserFence)
            found.append(scope_of(node, body))
    return found


async def close_lost(tx: Tx, node: LocalNode) -> None:
    """Close the scopes of the users whose erasure a restored database lacks.

    The ledger has only their handles, so the handle of every stored user is computed. An erasure
    that matches nobody still has to refuse old exports, and its epoch must not be used again.
    """
    lost = await user_scopes.lost_intents(tx)
    if not lost:
        return
    wanted = {each.handle for each in lost}
    found = {
        handle: user
        for table in user_tables(await check_catalog(tx))
        async for user in user_scopes.all_users(tx, table.name)
        if (handle := node.handle(user)) in wanted
    }
    for each in lost:
        user = found.get(each.handle)
        if user is not None:
            await close(tx, node, user, each.epoch)
        else:
            row = await node.scopes.lock_by_handle(tx, ScopeKind.USER, each.handle, None)
            await user_scopes.close(tx, row.scope_id, each.epoch, _end_of_second(each))
            await user_scopes.reopen(tx, row.scope_id, _end_of_second(each))


def _end_of_second(intent: LostIntent) -> Hlc:
    return int((intent.at + timedelta(seconds=1)).timestamp() * 1000) << 16
