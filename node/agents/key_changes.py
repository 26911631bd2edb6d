"""Shares a project key with another member, and rotates project and node keys."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import ledger_copies
from erasure.erasure_context import State, reached
from gossip import service
from gossip.gossip_context import GossipContext
from node.agents.projects import ProjectDirectory
from storage.errors import Conflict, NotFound, Unavailable
from storage.identity import clock
from storage.identity.access_list import Project, ProjectAccess
from storage.identity.keyring import public_bytes
from storage.identity.rotation import MAX_HOLDERS, KeyChain, KeyHistory, Rotation
from storage.model import NodeId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, scopes
from storage.rows.mesh import outbox, registry
from storage.signers import peer_keys

CONFIRM_S: Final = 10.0
"""How long a member may take to prove that it has received a key."""


async def add_holder(
    mesh: GossipContext, projects: ProjectDirectory, name: str, node_id: NodeId
) -> None:
    """Give a linked member the project key, and wait for its proof. Idempotent.

    Raises NotFound, Forbidden without the key, Conflict, and Unavailable without the proof.
    """
    async with mesh.replica.access.signing:
        project = projects.resolve(name)
        projects.signing_key(project)
        holders = mesh.links.roster.key_holders(project)
        if node_id not in project.nodes:
            raise NotFound("node not found")
        if node_id in holders:
            return
        if len(holders) >= MAX_HOLDERS:
            raise Conflict(f"a project can have at most {MAX_HOLDERS} key holders")
        await _check_linked(mesh, node_id, "start it and try again")
        mesh.roster_exchange.hand_over(project, node_id)
    if await _unconfirmed(mesh, project, [node_id]):
        raise Unavailable(
            f"{mesh.links.roster.label(node_id)} has not confirmed that it received the key; "
            "try again"
        )


async def rotate_project_key(
    mesh: GossipContext,
    projects: ProjectDirectory,
    name: str,
    without: NodeId | None,
) -> tuple[ProjectAccess, list[NodeId]]:
    """Replace a project key and send it to all holders but `without`; returns who gets it.

    The other holders must be linked, so that none rotates it at the same time. Raises NotFound,
    Forbidden without the key, and Conflict.
    """
    node = mesh.replica.node
    async with mesh.replica.access.signing:
        project = projects.resolve(name)
        first = projects.signing_key(project)
        old = project.held_key(node.keys)
        assert old is not None
        last = project.chain.last  # its holders may not all have proved the key yet
        holders = {
            node.node_id,
            *mesh.links.roster.key_holders(project),
            *(last.holders if last else ()),
        }
        holders &= project.nodes.keys()
        if without == node.node_id:
            raise Conflict("a node cannot take the key from itself; run this on another key holder")
        if without is not None and without not in holders:
            raise NotFound("the node does not hold the project key")
        staying = sorted(each for each in holders if each != without)[:MAX_HOLDERS]
        for holder in set(staying) - {node.node_id}:
            await _check_linked(
                mesh, holder, "start it, or use `mnemesh project holder remove` on it"
            )
        new = Ed25519PrivateKey.generate()
        scope = Scope(ScopeKind.PROJECT, project.project_id)
        row = await mesh.replica.db.read(scopes.by_handle, scope.kind, node.handle(scope))
        rotation = Rotation(
            subject=project.project_id,
            key=public_bytes(new),
            hlc=clock.to_bytes(node.clock.now()),
            epoch=(row.closed_epoch if row else 0) + 1,
            holders=tuple(staying),
        )
        history = KeyHistory(project.chain.rotated(old, rotation).wires)
        # As an operator's key, the new one still verifies its deletions after the next rotation.
        changed = project.changed(first, operators=(*project.acl.operators, rotation.key))
        node.keys.keep_project(project.project_id, first, new)
        with mesh.replica.access.changing():
            await mesh.replica.db.transact(_store_rotation, changed, history)
            project = (await mesh.replica.access.reload(mesh.replica.db)).projects[
                project.project_id
            ]
            mesh.project_keys.announce_history(project)
            await service.projects_changed(mesh)
    await _unconfirmed(mesh, project, staying)  # a late one gets the key when it is next linked
    return project, staying


async def _store_rotation(tx: Tx, changed: Project, history: KeyHistory) -> None:
    if not await registry.put_project(tx, changed):
        raise Conflict("the project's access list changed in the meantime; try again")
    await registry.put_key_history(tx, changed.project_id, history)


async def rotate_node_key(mesh: GossipContext) -> KeyChain:
    """Replace the keys that authenticate this node and sign its erasure documents.

    Raises Conflict while peers still expect documents under the old key.
    """
    node = mesh.replica.node
    roster = mesh.links.roster
    async with mesh.replica.access.signing:
        if len(node.keys.former_erasure_keys()) >= peer_keys.MAX_CHANGES:
            raise Conflict(f"a node's keys can be rotated at most {peer_keys.MAX_CHANGES} times")
        if await mesh.replica.db.read(_has_documents_under_way):
            raise Conflict(
                "an erasure is running or its documents have not reached all members, who would "
                "reject them after the rotation; see `mnemesh erasure list` and `mnemesh members`"
            )
        old = roster.rotated_key or node.identity.private_key
        new = Ed25519PrivateKey.generate()
        chain = roster.chain_of(node.node_id) or KeyChain(public_bytes(old))
        if chain.current != public_bytes(old):
            raise Conflict("this node's key was already replaced by one that it does not have")
        stamp = clock.to_bytes(node.clock.now())
        chain = chain.rotated(old, Rotation(subject=node.node_id, key=public_bytes(new), hlc=stamp))
        node.keys.rotate_erasure_key()
        node.keys.keep_rotated_node_key(new, chain.wires)
        roster.rotated_key = node.keys.guard(new)
        roster.follow(node.node_id, chain)
        # New links prove the new key, and present the new erasure key before any document.
        mesh.links.disconnect(mesh.links.pinned.nodes, "key_rotated")
        await mesh.roster_exchange.publish()
    return chain


async def _has_documents_under_way(tx: Tx) -> bool:
    """Messages about the copies of ledgers do not count: no key signs them."""
    if await outbox.has_documents(tx, except_prefix=ledger_copies.PREFIX):
        return True
    return any(
        n and not reached(state, State.CERTIFIED) for state, n, _ in await erasures.counts(tx)
    )


async def _check_linked(mesh: GossipContext, node_id: NodeId, remedy: str) -> None:
    if await mesh.members.connect(node_id) is None:
        label = mesh.links.roster.label(node_id)
        raise Conflict(f"{label} is not connected, so it cannot receive the key; {remedy}")


async def _unconfirmed(
    mesh: GossipContext, project: ProjectAccess, nodes: Collection[NodeId]
) -> set[NodeId]:
    """Wait for the nodes to prove that they hold the project key; returns those that did not."""
    with trio.move_on_after(CONFIRM_S):
        while True:
            changed = mesh.members.dial_due.event  # follows every new member record
            if not set(nodes) - {*mesh.links.roster.key_holders(project)}:
                return set()
            await changed.wait()
    return set(nodes) - {*mesh.links.roster.key_holders(project)}
