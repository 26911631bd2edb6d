"""Rows of `graphs`: the knowledge graph of one agent and end user in one project and epoch.

Every row of the graph's other tables has a `graph_id`, so these ids decide which rows a request
may read and which ones an erasure removes. A call for a user reads that user's graph and the
general one, but changes only the user's, so nothing that a user says can reach another.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from storage.model import AgentId, Handle, ProjectId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion.scopes import Epochs
from storage.users import UserId

SQL = load("graphs")


class Graphs(msgspec.Struct, frozen=True):
    """The graphs that a request may read."""

    ids: tuple[int, ...]
    foreign: tuple[int, ...] = ()
    """Those of them that are not the reader's: a colleague's, and for a user the general ones.

    The reader sees nothing there that comes from private texts alone.
    """

    @property
    def own(self) -> tuple[int, ...]:
        return tuple(each for each in self.ids if each not in self.foreign)

    @property
    def arguments(self) -> dict[str, Any]:
        """The parameters of a query that leaves out what the reader may not see."""
        return {"graphs": self.ids, "foreign": self.foreign}


class OpenGraphs(msgspec.Struct, frozen=True):
    """The graphs that a request may read, and the one that its new rows belong to."""

    readable: Graphs
    current: int


async def readable(tx: Tx, viewer: Viewer) -> Graphs:
    """The graphs of an agent, without those of erased scopes and of projects that the node left."""
    ((ids, foreign),) = await tx.fetch(SQL.open_graphs, **viewer_arguments(viewer))
    return Graphs(tuple(ids), tuple(foreign))


async def own(tx: Tx, viewer: Viewer) -> tuple[int, ...]:
    """The readable graphs that the viewer may change: for a user, not the general one."""
    return (await readable(tx, viewer)).own


def viewer_arguments(viewer: Viewer) -> dict[str, Any]:
    """The parameters of the SQL function `open_graphs`."""
    return {
        "agent_id": viewer.agent_id,
        "project_id": viewer.project,
        "projects": sorted(viewer.projects),
        "confined": viewer.confined,  # whether it may read in its own project only
        "user_id": viewer.user_id,
        "general": viewer.users.general,
    }


async def owners(tx: Tx) -> set[AgentId]:
    """All agents with a graph."""
    return {row["agent_id"] for row in await tx.fetch(SQL.owners)}


async def lock(tx: Tx, viewer: Viewer, epochs: Epochs) -> OpenGraphs:
    """The graphs of an agent, locked until the commit, so that its writers are serialised.

    `epochs` are the current ones of the agent and its project. Inserts their graph if missing.
    """
    current = await _lock_current(tx, viewer.agent_id, viewer.project, viewer.user_id, epochs)
    return OpenGraphs(Graphs(tuple({current, *await own(tx, viewer)})), current)


async def lock_for_import(
    tx: Tx,
    agent_id: AgentId,
    project_id: ProjectId | None,
    user_id: UserId | None,
    epochs: Epochs,
    projects: Sequence[ProjectId],
    *,
    confined: bool,
) -> OpenGraphs:
    """`lock` for an agent that need not be on this node yet; `projects` are the node's."""
    current = await _lock_current(tx, agent_id, project_id, user_id, epochs)
    ((ids, _),) = await tx.fetch(
        SQL.open_graphs,
        agent_id=agent_id,
        project_id=project_id,
        projects=projects,
        confined=confined,
        user_id=user_id,
        general=user_id is None,
    )
    return OpenGraphs(Graphs(tuple({current, *ids})), current)


async def _lock_current(
    tx: Tx, agent_id: AgentId, project_id: ProjectId | None, user_id: UserId | None, epochs: Epochs
) -> int:
    current = {
        "agent_id": agent_id,
        "project_id": project_id,
        "agent_epoch": epochs.agent,
        "project_epoch": epochs.project,
        "user_id": user_id,
    }
    await tx.execute(SQL.ensure_graph, **current)
    rows = await tx.fetch(SQL.lock_graphs, **current)
    (newest,) = (int(row["graph_id"]) for row in rows if row["is_current"])
    return newest


async def lock_user(tx: Tx, agent_id: AgentId, user_id: UserId | None) -> None:
    """Lock the graphs of one user of an agent, or its general ones, until the commit."""
    await tx.execute(SQL.lock_user, agent_id=agent_id, user_id=user_id)


async def lock_all(tx: Tx, *agents: AgentId) -> None:
    """Lock the graphs of agents until the commit, so that their writers wait."""
    await tx.execute(SQL.lock_all, agents=list(agents))


async def count_rows(tx: Tx, agent_id: AgentId) -> dict[str, int]:
    """Numbers of rows about an agent by table of the graph."""
    row = await tx.fetchrow(SQL.count_rows, agent=agent_id)
    return {name: int(value) for name, value in row.items()} if row else {}


async def drop(tx: Tx, agent_id: AgentId) -> None:
    """Delete the graphs of an agent; the memories of its claims stay."""
    await tx.execute(SQL.allow_purging)  # permits deleting append-only rows
    await tx.execute(SQL.delete_graphs, agent=agent_id)


async def add_line(tx: Tx, graph: int, line_id: bytes) -> bool:
    """Note that a graph has the rows of an imported line; False if that is known already."""
    return await tx.execute(SQL.add_line, graph=graph, line_id=line_id) > 0


async def are_held(tx: Tx, ids: Sequence[int], users: Sequence[Handle]) -> bool:
    """Whether a legal hold covers the owners of these graphs, or a memory of their users."""
    return bool(await tx.fetchval(SQL.are_held, graphs=ids, users=users))


async def empty(tx: Tx, ids: Sequence[int]) -> int:
    """Delete the rows of graphs, but not the sources and hints of memories; counts the entities."""
    await tx.execute(SQL.allow_purging)
    count = await tx.execute(SQL.delete_entities, graphs=ids)
    await tx.execute(SQL.delete_operations, graphs=ids)
    return count
