"""Interest vectors of local agents, for local delivery and the profile that is sent to peers.

A new memory is delivered to agents and nodes whose interest vectors are similar to it. A node's
profile lists its vectors.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import timedelta
from typing import Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from gossip.cores.affinity import Quantised, quantise
from gossip.cores.profile import MAX_ENTRIES, ProfileCandidate
from gossip.hooks import LocalInterests
from node.agents.directory import AgentDirectory
from storage.local_node import LocalNode
from storage.model import AgentId, AgentProfile, MemoryId, ProjectId, Scope, ScopeKind, Viewer
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import scopes
from storage.rows.memory import memories
from storage.rows.mesh import interest_vectors
from storage.rows.search import cluster_rows
from storage.users import EVERYONE

INTEREST_MEMORIES: Final = 500
"""Number of an agent's newest memories that are averaged into its interest vector."""
SUMMARY_AGE: Final = timedelta(hours=1)
"""Minimum age of a summary in the profile, so that it does not change with every new memory."""
SAMPLE_VECTORS: Final = 512
"""Vectors sampled for the similarity threshold, below which gossiped memories are not stored."""


class Interest(NamedTuple):
    """An agent's interest vector, with the id of its description or else of the agent."""

    id: MemoryId
    vector: NDArray[np.float32]
    is_mean: bool


class LocalAgent(msgspec.Struct, frozen=True, eq=False):
    """The interest vector and the read rights of an agent of this node."""

    interests: Quantised
    viewer: Viewer
    is_mean: bool = False  # of its memories; else the vector is of its description


class AgentInterests:
    """Interest vectors of agents: the mean of the newest memories of an agent, else the vector of
    its description.

    A mean covers at least `erasure.k_min` memories, since fewer would reveal their content.
    """

    def __init__(
        self,
        node: LocalNode,
        db: Database,
        agents: AgentDirectory,
        model: str,
        k_min: Callable[[], int],
    ) -> None:
        self._node = node
        self._db = db
        self._agents = agents
        self._model = model
        self._k_min = k_min
        self._delivered: dict[AgentId, tuple[AgentProfile, Interest | None]] = {}
        """Cache of `for_delivery`: each agent's vector, with the settings it was computed for."""

    async def for_profile(self, project_id: ProjectId) -> LocalInterests | None:
        """The interests sent to a project's peers: agent vectors, summaries past SUMMARY_AGE.

        None for an erased project.
        """
        agents = [agent for agent in self._agents.all() if agent.project_id == project_id]
        return await self._db.read(self._read_interests, agents, project_id)

    async def sample(self, project_id: ProjectId) -> list[NDArray[np.float32]]:
        """Vectors that peers in a project may know, to choose the similarity threshold."""
        now = self._node.wall()
        return await self._db.read(
            interest_vectors.sample_vectors, project_id, self._model, now, SAMPLE_VECTORS
        )

    async def for_delivery(self, *, anew: bool = True) -> list[LocalAgent]:
        """All agents that have an interest vector, with their read permissions.

        They are sent the memories of all users; a watch shows only those of its own.

        Unless `anew`, agents with unchanged settings keep the vector of the previous call.
        """
        agents = list(self._agents.all())
        known = self._delivered
        asked = [one for one in agents if anew or known.get(one.id, (None,))[0] != one]
        found = await self._db.read(self._agent_vectors, asked, None)
        fresh = {one.id: (one, found.get(one.id)) for one in asked}
        self._delivered = {one.id: fresh.get(one.id) or known[one.id] for one in agents}
        return [
            LocalAgent(
                quantise(interest.vector),
                self._agents.viewer(replace(agent, users=EVERYONE)),
                interest.is_mean,
            )
            for agent, interest in self._delivered.values()
            if interest is not None
        ]

    async def _read_interests(
        self, tx: Tx, agents: Iterable[AgentProfile], project_id: ProjectId
    ) -> LocalInterests | None:
        scope = Scope(ScopeKind.PROJECT, project_id)
        row = await scopes.by_handle(tx, scope.kind, self._node.handle(scope))  # by its pseudonym
        if row is not None and row.open_epoch is None:  # erased, and no new generation begun
            return None
        vectors = await self._agent_vectors(tx, agents, project_id)
        now = self._node.wall()
        settled = await cluster_rows.for_profile(
            tx,
            project_id,
            self._model,
            self._node.node_id,
            self._k_min(),
            now,
            now - SUMMARY_AGE,
            MAX_ENTRIES,
        )
        heaviest = max((each.mass for each in settled), default=1.0)  # cluster size + recall count
        return LocalInterests(
            tuple((each.id, each.vector) for each in vectors.values()),
            tuple(
                ProfileCandidate(each.memory_id, each.kind, each.centroid, each.mass / heaviest)
                for each in settled
                if np.linalg.norm(each.centroid) > 0
            ),
            frozenset(each.id for each in vectors.values() if each.is_mean),
        )

    async def _agent_vectors(
        self, tx: Tx, agents: Iterable[AgentProfile], project_id: ProjectId | None
    ) -> dict[AgentId, Interest]:
        """The interest of each agent that has one.

        With `project_id`, only memories shared in that project count.
        """
        found: dict[AgentId, Interest] = {}
        origin = self._node.node_id
        for agent in agents:
            if project_id is None:
                own = await interest_vectors.agent_vectors(
                    tx, agent.id, self._model, origin, INTEREST_MEMORIES
                )
            else:
                own = await interest_vectors.announced_vectors(  # of memories shared with peers
                    tx,
                    agent.id,
                    project_id,
                    self._model,
                    origin,
                    self._node.wall(),
                    INTEREST_MEMORIES,
                )
            described = await memories.description_memory(tx, agent.id)
            if len(own) >= self._k_min():
                mean = np.stack(own).mean(axis=0, dtype=np.float64).astype(np.float32)
                if np.linalg.norm(mean) > 0:
                    found[agent.id] = Interest(described.id if described else agent.id, mean, True)
            elif described is not None:
                for stored in await memories.with_vectors(tx, [described.id], self._model):
                    found[agent.id] = Interest(described.id, stored.vector, False)
        return found
