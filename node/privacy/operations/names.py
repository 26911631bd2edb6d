"""Names for the ids and keyed hashes in the evidence. No signed document contains them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from gossip.drivers.members.roster_exchange import own_name
from node.services import Services
from storage.identity.access_list import ProjectAccess
from storage.model import AgentId, NodeId, Scope, ScopeKind, id_text
from storage.rows.mesh import former_members


def node_names(services: Services) -> dict[str, str]:
    """The names of this node and its members, by id in hex. Equal names get the start of the id."""
    roster = services.mesh.links.roster
    names = {each.hex(): roster.name_of(each) for each in services.access.current.nodes()}
    names[services.local.node_id.hex()] = own_name(services.mesh.replica)
    uses = Counter(names.values())
    return {
        node_id: name if uses[name] == 1 else f"{name} {node_id[:8]}"
        for node_id, name in names.items()
        if name
    }


def node_labels(services: Services, ids: Iterable[NodeId]) -> list[str]:
    """The sorted names of nodes; one without a name is given by the start of its id."""
    names = node_names(services)
    return sorted(names.get(each.hex(), each.hex()[:8]) for each in ids)


def agent_name(services: Services, agent_id: AgentId) -> str:
    """The name of an agent of any node, else its id."""
    return services.agents.display_name(agent_id) or id_text(agent_id)


async def former_names(services: Services, project: ProjectAccess) -> dict[NodeId, str | None]:
    """The nodes that were revoked from a project, each with its last name if that is known."""
    roster = services.mesh.links.roster
    saved = await services.db.read(former_members.names)
    return {each: roster.name_of(each) or saved.get(each) for each in project.acl.retired}


def key_holder_names(services: Services, project: ProjectAccess) -> list[str]:
    """The members that are known to hold a project's key, which erases a user for all of them."""
    return node_labels(services, services.mesh.links.roster.key_holders(project))


def owner_names(services: Services) -> dict[str, str]:
    """This node's agents and projects, as in "agent support", by their handles in hex."""
    owners = {Scope(ScopeKind.AGENT, each.id): each.name for each in services.agents.authors()}
    for project in services.access.current.projects.values():
        owners[Scope(ScopeKind.PROJECT, project.project_id)] = project.name
    return {
        services.local.handle(owner).hex(): f"{owner.kind} {name}" for owner, name in owners.items()
    }
