"""Which agents of this node may read some memories, for reports about an agent or a person."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from node.agents.directory import AgentDirectory
from storage.filters import visible
from storage.model import MemoryKind, Resident, Viewer, Visibility
from storage.rows.deletion.holdings import MemoryCount


def find_viewers(
    agents: AgentDirectory, memories: Sequence[MemoryCount]
) -> tuple[tuple[str, int], ...]:
    """Agents of this node with the number of these memories that each may read.

    Decided by `filters.visible`, the rule of every recall, once for each group of memories with the
    same agent, project and visibility.
    """
    # CELL: a memory as an agent stored it, not a summary.
    live = [each for each in memories if each.state == "live" and each.kind == MemoryKind.CELL]
    rights: dict[tuple[Any, ...], Viewer] = {}
    found = []
    for agent in agents.all():
        key = (agent.read_policy, agent.policy_group, agent.project_id)
        if key not in rights:
            rights[key] = agents.viewer(agent)
        viewer = replace(rights[key], agent_id=agent.id)
        readable = sum(each.n for each in live if visible(_example(each), viewer, 0))
        if readable:
            found.append((agent.name, readable))
    return tuple(found)


def _example(group: MemoryCount) -> Resident:
    """A stand-in for the memories of a group, as a record of the in-memory index."""
    return Resident(
        id=b"",
        kind=MemoryKind.CELL,
        agent_id=group.agent_id,
        project_id=group.project_id,
        visibility=Visibility(group.visibility),
        content="",
        created_ms=0,
    )
