"""Delivery of memories to the agents of this node.

A memory shared by another agent, local or remote, is delivered to each local agent that may read it
and whose interest vector (computed from its memories or description) is similar enough. The
delivery row is part of the commit that stores the memory; subscribers are notified afterwards and
read the rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from weakref import WeakValueDictionary

import trio

from gossip.cores.affinity import Quantised, cos_ppm, from_q8, quantise
from gossip.hooks import Announced
from node.agents.interests import LocalAgent
from storage.errors import NotHome, ScopeErased
from storage.filters import visible
from storage.identity.clock import wall_ms
from storage.local_node import LocalNode
from storage.model import AgentId, Memory, MemoryKind, Resident
from storage.postgres.pool import Tx
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh import deliveries
from storage.rows.mesh.deliveries import AgentDelivery


class LocalDelivery:
    """Recipients and subscribers. `deliver` runs in the asyncio thread, everything else in trio."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._agents: tuple[LocalAgent, ...] = ()
        self._threshold_ppm = self._mean_margin_ppm = 0
        self._waiting: WeakValueDictionary[AgentId, trio.Event] = WeakValueDictionary()

    def set_agents(
        self, agents: Iterable[LocalAgent], threshold_ppm: int, mean_margin_ppm: int
    ) -> None:
        """Replace the possible recipients.

        `threshold_ppm` is the minimum cosine between memory and interest vector, in millionths. It
        is `mean_margin_ppm` higher for a mean.
        """
        self._agents = tuple(sorted(agents, key=lambda agent: agent.viewer.agent_id))
        self._threshold_ppm = threshold_ppm
        self._mean_margin_ppm = mean_margin_ppm

    def recipients(self, memory: Memory, vector: Quantised) -> list[AgentId]:
        """The agents to deliver a memory to, in ascending id order."""
        if memory.kind is MemoryKind.AGENT:  # the description of an agent and its interests
            return []
        resident = Resident.of(memory, self._node.node_id)  # its form in the in-memory index
        now_ms = wall_ms(self._node.wall)
        return [
            agent.viewer.agent_id
            for agent in self._agents
            if agent.viewer.agent_id != memory.agent_id
            and agent.interests.values.size == vector.values.size
            and cos_ppm(agent.interests, vector)
            >= self._threshold_ppm + agent.is_mean * self._mean_margin_ppm
            and visible(resident, agent.viewer, now_ms)
        ]

    async def deliver(self, tx: Tx, batch: Sequence[Announced]) -> set[AgentId]:
        """Write delivery rows for memories stored in this transaction; returns the recipients.

        Call it last, since the recipients stay locked until the commit. They are locked in id
        order, so that two batches cannot deadlock. An agent that was erased or moved gets nothing.
        """
        due: dict[AgentId, list[AgentDelivery]] = {}
        for each in batch:
            project_id = each.memory.project_id
            assert project_id is not None  # an announced memory belongs to a project
            row = AgentDelivery(each.diff_id, each.memory.id, project_id, each.has_new_text)
            for agent_id in self.recipients(each.memory, from_q8(each.q8)):
                due.setdefault(agent_id, []).append(row)
        recipients = set(due)
        for agent_id in sorted(recipients):
            try:
                # Locks the agent; its epoch (a generation, ended by an erasure) is not used.
                await self._node.scopes.epochs_for_write(tx, agent_id, None)
            except (NotHome, ScopeErased):  # moved to another node, or erased
                recipients.discard(agent_id)
        for agent_id in sorted(recipients):
            await deliveries.lock_agent(tx, agent_id)
            await deliveries.record_for_agent(tx, agent_id, due[agent_id], self._node.wall())
        return recipients

    def notify(self, agents: Iterable[AgentId]) -> None:
        """Wake the subscribers of these agents after the commit of their deliveries."""
        for agent_id in agents:
            waiting = self._waiting.pop(agent_id, None)
            if waiting is not None:
                waiting.set()

    def notify_stored(self, rows: Iterable[StoredMemory]) -> None:
        """Wake the subscribers that memories from peers were delivered to."""
        for row in rows:
            if not self._waiting:
                return
            self.notify(self.recipients(row.memory, quantise(row.vector)))

    def next_delivery(self, agent_id: AgentId) -> trio.Event:
        """An event that the agent's next `notify` sets; get it before reading the rows."""
        return self._waiting.setdefault(agent_id, trio.Event())
