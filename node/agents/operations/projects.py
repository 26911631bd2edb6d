"""Projects of this node and their members."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Annotated, Any, Final

from pydantic import Field

from gossip.settings import ADDRESS_CHARS, parse_address
from node.access.tokens import Permission
from node.agents.node_names import find_node
from node.agents.projects import MAX_NAME
from node.api.inputs import Input, NewName, NodeName, Nothing, described
from node.api.operation import Call, operation
from node.api.results import JsonObject, Result
from node.api.route import Route
from node.privacy.operations.names import former_names
from storage.errors import Conflict, InvalidInput, NotFound
from storage.identity.access_list import ProjectAccess
from storage.model import NodeId, id_text
from storage.rows.memory import memories
from storage.rows.mesh import former_members


@dataclass(slots=True, kw_only=True)
class ProjectInput(Input):
    """A project to create; with `exist_ok`, one of that name is returned instead of an error."""

    name: Annotated[NewName, Field(max_length=MAX_NAME)]
    exist_ok: bool = False


@dataclass(slots=True, kw_only=True)
class ProjectName(Input):
    """A project by name or id."""

    name: str


_PORT_NUMBER: Final = (
    "[0-9]{1,4}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]"
)
ADDRESS_FORM: Final = rf"^$|^([^:\x00]*|\[[^\x00]*\]):0*({_PORT_NUMBER})$"
"""JSON Schema pattern for an address that `parse_address` accepts, or the empty string."""
_KEY: Final = {"type": "string", "pattern": "^[0-9a-f]{64}$"}
INVITATION_FORM: Final[Mapping[str, Any]] = {
    "v": {"const": 1},
    "mesh_id": {"type": "string"},
    "handle_key": _KEY,  # the mesh's secret key for hashing ids and names
    "project_key": _KEY,
    "acl": {"type": "string", "pattern": "^([A-Za-z0-9+/]{4})+$"},
    "addresses": {"type": "array", "items": {"type": "string"}},
}
"""The fields of an invitation as JSON schema."""


@dataclass(slots=True, kw_only=True)
class JoinInput(Input):
    """An invitation as `admit_node` returned it."""

    invitation: Annotated[
        dict[str, Any],
        described(
            required=[*INVITATION_FORM], properties=INVITATION_FORM, additionalProperties=False
        ),
    ]


@dataclass(slots=True, kw_only=True)
class AdmitInput(Input):
    """A node to admit to the project `name`; peers dial it at `address`, a `host:port`."""

    name: str
    certificate_pem: Annotated[
        str, Field(min_length=1, max_length=8192), described(format="pem-certificate")
    ]
    address: Annotated[str, Field(max_length=ADDRESS_CHARS), described(pattern=ADDRESS_FORM)] = ""
    domain: Annotated[str, Field(max_length=128)] = ""  # the organisation that operates it


@dataclass(slots=True, kw_only=True)
class MemberInput(Input):
    """A member of the project `name`, by its name or id."""

    name: str
    node_id: NodeName


@dataclass(slots=True, kw_only=True)
class RevokeInput(MemberInput):
    """A node to exclude from the project `name`.

    The members keep its memories, of which they may have the last copies, unless `keep_memories` is
    false.
    """

    keep_memories: bool = True
    dry_run: bool = False


@dataclass(slots=True, kw_only=True)
class WipedInput(MemberInput):
    """A node that was revoked from the project `name`, by its last name or its id."""

    undo: bool = False  # withdraw the declaration


@dataclass(slots=True, kw_only=True)
class AddressInput(MemberInput):
    """The `host:port` at which peers reach a member of the project `name`."""

    address: Annotated[
        str, Field(min_length=1, max_length=ADDRESS_CHARS), described(pattern=ADDRESS_FORM)
    ]


class ProjectNode(Result):
    """A member of a project; `domain` is the organisation that operates it."""

    node_id: str
    address: str
    domain: str


class ProjectInfo(Result):
    """A project, its member nodes, and the ids of the agents whose home is one of them."""

    id: str
    name: str
    public_key: str
    version: int
    nodes: list[ProjectNode]
    agents: list[str]


class ProjectList(Result):
    """Projects of this node."""

    projects: list[ProjectInfo]


class Joined(Result):
    """The joined project; one of another mesh is `pending` until the next start."""

    joined: str | None
    pending: bool


class Admitted(Result):
    """The invitation that the admitted node passes to `join_project`. It contains secrets."""

    invitation: JsonObject


class Revoked(Result):
    """The id of the revoked token or node."""

    revoked: str


class NodeRevoked(Revoked):
    """A revoked node, its agents in the project, and the copies of their memories on this node."""

    name: str | None
    agents: int
    memories: int
    kept: bool
    key_holder: bool  # whether it has the project key, which should then be rotated
    dry_run: bool


class NodeWiped(Result):
    """A revoked node, and whether it is declared wiped now."""

    node_id: str
    name: str | None
    wiped: bool


class AddressSet(Result):
    """The new address of a node."""

    address: str
    signed: bool  # it is in the project's access list, which the linked members get


def member_of(call: Call, given: MemberInput) -> NodeId:
    """The node that an input names. Raises NotFound, and InvalidInput for the name of several."""
    return call.member(given.node_id, call.services.projects.resolve(given.name))


def _project_info(project: ProjectAccess) -> ProjectInfo:
    nodes = sorted(project.nodes.values(), key=lambda node: node.node_id)
    return ProjectInfo(
        id=id_text(project.project_id),
        name=project.name,
        public_key=project.public_key.hex(),
        version=project.acl.version,
        nodes=[ProjectNode(node.node_id.hex(), node.addr, node.domain) for node in nodes],
        agents=sorted(map(id_text, filter(project.has_home, project.cards))),
    )


@operation((Permission.RECALL, Permission.ERASE), Route("GET", "/api/projects"), reach="within")
async def list_projects(call: Call, given: Nothing) -> ProjectList:
    """List the projects of this node that the caller may access.

    Addresses of nodes and agents are left out for a credential of one agent.
    """
    return ProjectList([*map(_project_info, _accessible(call))])


def _accessible(call: Call) -> list[ProjectAccess]:
    projects = call.services.projects.all()
    bound = call.credential.bound
    if bound is None:
        return projects
    if bound.project_id is not None:
        return [each for each in projects if each.project_id == bound.project_id]
    own = call.services.agents.get(bound.id)
    return [
        replace(each, nodes={}, cards={})  # cards: signed records of the agents' public keys
        for each in projects
        if own is not None and each.project_id == own.project_id
    ]


@operation(
    (Permission.RECALL, Permission.ERASE),
    Route("GET", "/api/projects/{name}"),
    reach="within",
    same_for_all_users=True,
)
async def get_project(call: Call, given: ProjectName) -> ProjectInfo:
    """One project by name or id, as in the list of projects."""
    bound = call.credential.bound
    own = None if bound is None else call.services.agents.get(bound.id)
    project_id = call.project(given.name, own)
    return _project_info(next(each for each in _accessible(call) if each.project_id == project_id))


@operation(Permission.ADMIN, Route("POST", "/api/projects", (201,)), rate="admin")
async def create_project(call: Call, given: ProjectInput) -> ProjectInfo:
    """Create a project with this node as its first member."""
    return _project_info(await call.services.projects.create(given.name, exist_ok=given.exist_ok))


@operation(Permission.ADMIN, Route("POST", "/api/projects/join"), rate="admin")
async def join_project(call: Call, given: JoinInput) -> Joined:
    """Join a project with an invitation."""
    return Joined(**await call.services.projects.join(given.invitation))


@operation(Permission.ADMIN, Route("POST", "/api/projects/{name}/admit"), rate="admin")
async def admit_node(call: Call, given: AdmitInput) -> Admitted:
    """Admit a node to a project; the invitation is for that node."""
    admit = call.services.projects.admit
    return Admitted(await admit(given.name, given.certificate_pem, given.address, given.domain))


@operation(Permission.ADMIN, Route("POST", "/api/projects/{name}/revoke"), rate="admin")
async def revoke_node(call: Call, given: RevokeInput) -> NodeRevoked:
    """Exclude a node from a project."""
    projects = call.services.projects
    mesh = call.services.mesh
    project, node_id = projects.revocable(given.name, member_of(call, given).hex())
    agents = [card.agent_id for card in project.cards.values() if card.home_node == node_id]
    result = NodeRevoked(
        revoked=node_id.hex(),
        name=mesh.links.roster.name_of(node_id),
        agents=len(agents),
        memories=await call.services.db.read(memories.count_of_agents, project.project_id, agents),
        kept=given.keep_memories,
        key_holder=node_id in mesh.links.roster.key_holders(project),
        dry_run=given.dry_run,
    )
    if not given.dry_run:
        await projects.revoke(given.name, node_id.hex(), keep_memories=given.keep_memories)
    return result


@operation(Permission.ADMIN, Route("POST", "/api/projects/{name}/wiped"), rate="admin")
async def declare_wiped(call: Call, given: WipedInput) -> NodeWiped:
    """Declare that a revoked node has no data of a project any more.

    Until then, no erasure of a user on this node is `complete`. Nothing checks the declaration.
    """
    project = call.services.projects.resolve(given.name)
    names = await former_names(call.services, project)
    members = {each: call.services.mesh.links.roster.name_of(each) for each in project.nodes}
    node_id = find_node(given.node_id, names | members)
    if node_id not in names:
        raise Conflict(f"that node was not revoked from the project {project.name}")
    is_wiped = not given.undo
    await call.services.db.transact(former_members.set_wiped, project.project_id, node_id, is_wiped)
    return NodeWiped(node_id.hex(), names[node_id], is_wiped)


@operation(Permission.ADMIN, Route("POST", "/api/projects/{name}/address"), rate="admin")
async def set_address(call: Call, given: AddressInput) -> AddressSet:
    """Tell this node where a member has moved; a key holder also tells the members that it reaches.

    Raises Forbidden for this node's own address without the project key.
    """
    services = call.services
    project = services.projects.resolve(given.name)
    node_id = member_of(call, given)
    if node_id not in project.nodes:
        raise NotFound("node not found")
    if not parse_address(given.address)[0]:
        raise InvalidInput("address: expected host:port")
    is_own = node_id == services.local.node_id
    is_signed = is_own or project.list_key(services.local.keys) is not None
    if is_signed:
        await services.projects.set_address(given.name, node_id.hex(), given.address)
    else:
        await services.mesh.roster_exchange.give_address(node_id, given.address)
    return AddressSet(given.address, is_signed)
