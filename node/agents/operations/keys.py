"""Key holders of projects, and the rotation of project and node keys."""

from __future__ import annotations

from dataclasses import dataclass

from node.access.tokens import Permission
from node.agents import key_changes
from node.agents.operations.projects import MemberInput, member_of
from node.api.inputs import Input, NodeName, Nothing
from node.api.operation import Call, operation
from node.api.results import Result
from node.api.route import Route


@dataclass(slots=True, kw_only=True)
class RotateProjectInput(Input):
    """The project `name`; the key holder `without` does not get the new key."""

    name: str
    without: NodeName | None = None


class KeyHolders(Result):
    """The newest public key of a project, and the ids of the nodes that hold its private key."""

    key: str
    holders: list[str]


class NodeKey(Result):
    """The new public key of this node, whose id has not changed."""

    node_id: str
    key: str


@operation(Permission.ADMIN, Route("POST", "/api/projects/{name}/holders"), rate="admin")
async def add_key_holder(call: Call, given: MemberInput) -> KeyHolders:
    """Give a connected member the project key, so that it can admit, revoke and erase too."""
    mesh = call.services.mesh
    projects = call.services.projects
    await key_changes.add_holder(mesh, projects, given.name, member_of(call, given))
    project = projects.resolve(given.name)
    holders = mesh.links.roster.key_holders(project)
    return KeyHolders(project.chain.current.hex(), [each.hex() for each in holders])


@operation(Permission.ADMIN, Route("POST", "/api/projects/{name}/rotate-key"), rate="admin")
async def rotate_project_key(call: Call, given: RotateProjectInput) -> KeyHolders:
    """Replace a project's key; the other key holders must be connected."""
    without = None
    if given.without is not None:
        without = call.member(given.without, call.services.projects.resolve(given.name))
    project, holders = await key_changes.rotate_project_key(
        call.services.mesh, call.services.projects, given.name, without
    )
    return KeyHolders(project.chain.current.hex(), [each.hex() for each in holders])


@operation(Permission.ADMIN, Route("POST", "/api/node/rotate-key"), rate="admin")
async def rotate_node_key(call: Call, given: Nothing) -> NodeKey:
    """Replace the keys that authenticate this node and sign its erasure documents."""
    mesh = call.services.mesh
    chain = await key_changes.rotate_node_key(mesh)
    return NodeKey(mesh.replica.node.node_id.hex(), chain.current.hex())
