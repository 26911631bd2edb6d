"""The nodes that were revoked from a project, and still have what they stored until then.

No erasure reaches such a node, and it answers no question. So it counts as having anybody's data
until an operator declares it *wiped*. That is this node's own record, since nobody can check it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from storage.identity.access_list import ProjectAccess
from storage.model import NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.rows.local import node_state

NAMES: Final = "former_name:"
"""The prefix of the keys in `node_state` with the last name of a revoked node."""
WIPED: Final = "wiped:"
"""The prefix of the keys that exist for each project and revoked node that is declared wiped."""


class FormerMember(NamedTuple):
    """A node, and a project from which it was revoked."""

    project: ProjectAccess
    node_id: NodeId


async def unwiped(tx: Tx, projects: Iterable[ProjectAccess], own: NodeId) -> list[FormerMember]:
    """The other nodes that were revoked from these projects, and may still have their data."""
    revoked = [FormerMember(each, one) for each in projects for one in each.acl.retired]
    wiped = await node_state.with_prefix(tx, WIPED) if revoked else {}
    return [
        each
        for each in revoked
        if each.node_id != own and _wiped_key(each.project.project_id, each.node_id) not in wiped
    ]


async def set_wiped(tx: Tx, project_id: ProjectId, node_id: NodeId, is_wiped: bool) -> None:
    """Record or withdraw an operator's word that a revoked node has nothing of a project."""
    key = _wiped_key(project_id, node_id)
    if is_wiped:
        await node_state.put(tx, key, b"1")
    else:
        await node_state.drop(tx, key)


async def keep_name(tx: Tx, node_id: NodeId, name: str) -> None:
    """Save the name of a node whose member record is deleted."""
    await node_state.put(tx, NAMES + node_id.hex(), name.encode())


async def names(tx: Tx) -> dict[NodeId, str]:
    """The names that `keep_name` has saved."""
    saved = await node_state.with_prefix(tx, NAMES)
    return {bytes.fromhex(key.removeprefix(NAMES)): name.decode() for key, name in saved.items()}


def _wiped_key(project_id: ProjectId, node_id: NodeId) -> str:
    return f"{WIPED}{project_id.hex()}:{node_id.hex()}"
