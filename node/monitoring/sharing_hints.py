"""Warns of a project with which this node shares nothing, which its owner may not know."""

from __future__ import annotations

import shlex

from node.services import Services
from node.telemetry.problem_list import NodeProblem
from storage.errors import MnemeshError
from storage.rows.memory import earlier_memories


async def sharing_warnings(services: Services) -> list[NodeProblem]:
    """Projects of several nodes that neither the own agent nor any agent with memories is in.

    A listening node without memories is a server, which needs no agent, unless its agent in the
    project was erased.
    """
    agents = services.agents.all()
    own = services.agents.own
    projects = [
        each
        for each in services.access.current.projects.values()
        if len(each.nodes) > 1
        and each.project_id not in services.mesh.links.roster.removed_by
        and (own is None or own.project_id != each.project_id)
    ]
    if not projects:
        return []
    try:
        writers = await services.db.read(earlier_memories.writers, [each.id for each in agents])
        left = await services.db.read(earlier_memories.left_by_erasure, services.local.node_id)
    except MnemeshError:  # the database is among the problems
        return []
    if not writers and services.mesh.address():
        projects = [each for each in projects if each.project_id in left]
    joined = {each.project_id for each in agents if each.id in writers or not writers}
    return [
        NodeProblem(
            "not_sharing",
            "no agent that stores memories on this node is in the project, so its members get "
            "none of them, and hooks and MCP find none of theirs",
            f"run `mnemesh project share {shlex.quote(each.name)}`",
            project=each.name,
        )
        for each in projects
        if each.project_id not in joined
    ]
