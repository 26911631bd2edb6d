"""Rows of `peers`, `profiles` and `members`: nodes of the projects of this node."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime

import msgspec

from storage.model import Hlc, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("peers")


class Peer(msgspec.Struct, frozen=True):
    """The raw Ed25519 public keys that a peer published."""

    peer_id: NodeId
    erasure_key: bytes | None  # signs the peer's erasure documents, such as certificates
    ledger_key: bytes | None  # signs the tree heads of the peer's Merkle log of erasures


async def set_profile(
    tx: Tx, project_id: ProjectId, node_id: NodeId, version: Hlc, body: bytes
) -> None:
    """Store the profile of a peer in a project, unless a newer version is stored."""
    await tx.execute(
        SQL.upsert_profile, project_id=project_id, node_id=node_id, version=version, body=body
    )


async def profiles(tx: Tx) -> list[bytes]:
    """The stored profiles of all peers."""
    return [row["body"] for row in await tx.fetch(SQL.profiles)]


async def drop_profiles(
    tx: Tx, project_id: ProjectId, oldest: Hlc, kept: Collection[NodeId], before: datetime
) -> list[NodeId]:
    """Delete a project's profiles older than `oldest` or than a deletion; returns their nodes.

    `oldest` does not apply to the nodes in `kept`. A deletion of a memory of the profile's node
    counts when its tombstone arrived before `before`, so that the node has had time to send a new
    profile.
    """
    rows = await tx.fetch(
        SQL.drop_profiles, project_id=project_id, oldest=oldest, kept=[*kept], before=before
    )
    return [row["node_id"] for row in rows]


async def set_keys(tx: Tx, peer_id: NodeId, erasure_key: bytes, ledger_key: bytes) -> None:
    """Store the keys that sign a peer's erasure documents and tree heads; old ones are archived."""
    await tx.execute(
        SQL.upsert_keys, peer_id=peer_id, erasure_key=erasure_key, ledger_key=ledger_key
    )


async def lock_keys(tx: Tx) -> None:
    """Block other changes of keys until commit."""
    await tx.execute(SQL.lock_keys)


async def former_keys(tx: Tx) -> list[Peer]:
    """The pairs of keys that peers have replaced, by peer and age."""
    return [Peer(**dict(row)) for row in await tx.fetch(SQL.former_keys)]


async def all_peers(tx: Tx) -> list[Peer]:
    """All peers that published keys, by id."""
    return [Peer(**dict(row)) for row in await tx.fetch(SQL.peers)]


async def put_members(tx: Tx, project_id: ProjectId, nodes: Collection[NodeId]) -> None:
    """Add members of a project. Idempotent."""
    await tx.execute(SQL.insert_members, project_id=project_id, nodes=list(nodes))


async def has_other_members(tx: Tx) -> bool:
    """Whether this node shares a project with another one. Works on the schema of any release."""
    return bool(await tx.fetchval(SQL.has_other_members))


async def has_unshared(tx: Tx) -> bool:
    """Whether this node has a memory that no peer knows of. Works on the schema of any release."""
    return bool(await tx.fetchval(SQL.has_unshared))


async def set_status(tx: Tx, node_id: NodeId, status: str) -> None:
    """Set the liveness of a node, `alive`, `suspect` or `dead`, in all its projects."""
    await tx.execute(SQL.set_member_status, node_id=node_id, status=status)


async def decommission(tx: Tx, project_id: ProjectId, nodes: Collection[NodeId]) -> None:
    """Remove members from a project permanently. Idempotent."""
    await tx.execute(SQL.decommission, project_id=project_id, nodes=list(nodes))


async def members_among(tx: Tx, project_id: ProjectId, ids: Collection[NodeId]) -> list[NodeId]:
    """Those of the given nodes that have not been removed from a project here."""
    rows = await tx.fetch(SQL.members_among, project_id=project_id, ids=list(ids))
    return [row["node_id"] for row in rows]


async def dead_members(tx: Tx) -> set[NodeId]:
    """Nodes with the status `dead`."""
    return {row["node_id"] for row in await tx.fetch(SQL.dead_members)}
