"""Sharing an agent's memories with a project."""

from __future__ import annotations

from dataclasses import dataclass

from node.access.tokens import Permission
from node.api.inputs import Input, Name
from node.api.operation import Call, operation, project_label
from node.api.results import Result
from node.api.route import Route
from node.memory.sharing import share_earlier, unshared
from storage.model import ReadPolicy


@dataclass(slots=True, kw_only=True)
class ShareInput(Input):
    """The project `name`, and an agent; by default the node's own.

    `earlier` also shares what the agent stored before it was in any project.
    """

    name: str
    agent: Name | None = None
    earlier: bool = False
    dry_run: bool = False


class Sharing(Result):
    """The agent, its project before the call, and how many earlier memories are now shared."""

    agent: str
    project: str
    previous_project: str | None
    was_sharing: bool  # it was in the project already, with the read policy `shared`
    shared: int
    unshared: int  # earlier memories that `earlier` would share


@operation(Permission.ADMIN, Route("POST", "/api/projects/{name}/share"), rate="admin")
async def share_project(call: Call, given: ShareInput) -> Sharing:
    """Put an agent in a project, where it reads its colleagues' memories and shares its own."""
    services = call.services
    project_id = call.project(given.name)
    agent = call.agent(given.agent)
    was_sharing = agent.project_id == project_id and agent.read_policy is ReadPolicy.SHARED
    shared = 0
    if not (given.dry_run or was_sharing):
        await services.registry.put(
            agent.name, read_policy=ReadPolicy.SHARED, project_id=project_id
        )
    if given.earlier and not given.dry_run:
        actor = call.credential.actor
        shared = await share_earlier(services.writing, agent.id, project_id, actor=actor)
    return Sharing(
        agent=agent.name,
        project=project_label(services, project_id) or given.name,
        previous_project=project_label(services, agent.project_id),
        was_sharing=was_sharing,
        shared=shared,
        unshared=len(await unshared(services.index, agent.id, project_id)),
    )
