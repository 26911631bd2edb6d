"""Creates, changes, retires and removes agents: row, signing key, signed cards and interest memory.

A card announces an agent to the other nodes of its project. The interest memory holds the agent's
description and its vector.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from datetime import datetime

import numpy as np
import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from numpy.typing import NDArray

from erasure import tombstone
from node.agents.directory import DEFAULT_AGENT, MAX_NAME, AgentDirectory
from node.embed.embedder import Embedder
from node.publisher import Publisher
from storage.content import check_name, check_text, normalize
from storage.errors import Conflict, InvalidInput, NotFound, NotHome, ScopeErased, Unavailable
from storage.local_node import LocalNode
from storage.memory_changes import MemoryChanges
from storage.model import (
    AgentId,
    AgentProfile,
    Handle,
    Hlc,
    Memory,
    MemoryKind,
    NodeId,
    ProjectId,
    ReadPolicy,
    Scope,
    ScopeKind,
    Visibility,
)
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import scopes
from storage.rows.local import issued_tokens
from storage.rows.memory import history, memories
from storage.rows.mesh import registry
from storage.rows.mesh.registry import LiveAccess
from storage.rows.privacy import holds
from storage.signers import agent_cards

MAX_DESCRIPTION = 4096
"""Maximum length of an agent's description in characters."""


class NameBeingErased(Unavailable):
    """The former agent of a name is still being erased; the name is free after that."""

    code = "name_being_erased"


class AgentRegistry:
    """The only writer of `agents`.

    `changed` is awaited after each commit, before the call returns; it may run when nothing
    changed.
    """

    def __init__(
        self,
        node: LocalNode,
        db: Database,
        access: LiveAccess,
        embedder: Embedder,
        agents: AgentDirectory,
        changed: Callable[[], Awaitable[None]],
        publisher: Publisher,
    ) -> None:
        self._node = node
        self._db = db
        self._access = access
        self._embedder = embedder
        self._agents = agents
        self._changed = changed
        self._publisher = publisher
        self._write_lock = trio.Lock()
        """Held from name lookup to row insert, so that each name gets one agent."""
        self.moving = trio.Lock()
        """Held from reading an agent's cards until its home has changed accordingly."""

    async def read(self) -> None:
        """Read all agents again without writing, for a process that is not the active one."""

        async def rows(tx: Tx) -> tuple[Sequence[AgentProfile], set[Handle], set[Handle]]:
            moves = (await scopes.moves(tx)).values()
            moved = {
                handle for each in moves for handle in (each.handle, each.name_handle) if handle
            }
            return await registry.agents(tx), moved, set(await scopes.erased_agents(tx))

        self._agents.replace_all(*await self._db.read(rows))

    async def load(self) -> None:
        """Read all agents; creates `default` at the first start."""
        await self._node.mark_keys.load(self._db)
        for agent in await self._db.read(registry.agents):
            self._agents.put(agent)
        for move in (await self._db.read(scopes.moves)).values():
            self._left(move.agent_id)  # in case of a crash right after the commit
            # Handles are keyed hashes of the agent's id and name.
            self._agents.add_moved({move.handle, move.name_handle or move.handle})
        await self._db.transact(self._backfill_name_hashes)
        self._agents.add_erased(await self._db.read(scopes.erased_agents))
        await self.keep_default()

    async def keep_default(self) -> None:
        """Create `default` if there is none: at the first start, and after its erasure.

        Called periodically, since the erasure can take a while.
        """
        if self._agents.named(DEFAULT_AGENT) is None:
            with suppress(NameBeingErased):
                await self.put(DEFAULT_AGENT, read_policy=ReadPolicy.SHARED)

    async def put(
        self,
        name: str,
        *,
        description: str | None = None,
        read_policy: ReadPolicy | None = None,
        policy_group: str | None = None,
        project_id: ProjectId | None = None,
    ) -> AgentProfile:
        """Create an agent, or change the one of that name; None keeps the old value.

        An empty `project_id` removes the agent from its project; its memories are not moved. A
        retired agent starts again, with its id and its shared memories.

        The description is one of the agent's interests. Raises
        InvalidInput naming the field, NotFound for the project, NotHome for the name of a moved
        agent, and NameBeingErased.
        """
        async with self._write_lock:
            return await self._save(name, description, read_policy, policy_group, project_id)

    async def _save(
        self,
        name: str,
        description: str | None,
        read_policy: ReadPolicy | None,
        policy_group: str | None,
        project_id: ProjectId | None,
    ) -> AgentProfile:
        old = self._agents.named(check_text(name, "name")) or self._agents.retired(name)
        if old is None:
            name = check_name(name, "name", MAX_NAME)
            if isinstance(gone := self._agents.missing(name), NotHome):
                raise gone
            if isinstance(gone, ScopeErased) and any(
                each.name == name for each in await self._db.read(registry.agents)
            ):
                raise NameBeingErased(
                    "a previous agent with this name is still being erased; try again later"
                )
        if description is not None:
            check_text(description, "description")
            if len(description) > MAX_DESCRIPTION:
                raise InvalidInput(f"description is longer than {MAX_DESCRIPTION} characters")
        if project_id and project_id not in self._access.current.projects:
            raise NotFound("project not found")
        agent = old or AgentProfile(id=b"", name=name)
        if agent.read_policy is ReadPolicy.GROUP and read_policy not in (None, ReadPolicy.GROUP):
            agent = replace(agent, policy_group=None)  # or the group would read its internal notes
        agent = replace(
            agent,
            description=agent.description if description is None else description,
            read_policy=read_policy or agent.read_policy,
            policy_group=policy_group or agent.policy_group,
            project_id=agent.project_id if project_id is None else project_id or None,
            retired=False,
        )
        _check_group(agent)
        vector = None
        if agent.description and (old is None or old.description != agent.description):
            vector = (await self._embedder.embed([agent.description]))[0]
        if old is None:
            # The id is made from the key, which is stored before the commit.
            agent = replace(agent, id=self._node.keys.create_agent())
        is_return = old is not None and old.retired
        _, changes = await self._publisher.transact(
            self._put, agent, vector, self._node.wall(), is_return
        )
        self._agents.put(agent)
        await self._publish(changes)
        return agent

    async def remove(self, agent: AgentProfile) -> None:
        """Remove row, name and interest memory of an agent.

        Key and cards stay, since they prove who wrote its memories. In-flight writes for the agent
        have committed when this returns.
        """
        self._agents.remove(agent.id)
        _, changes = await self._publisher.transact(self._remove, agent)
        await self._publish(changes)

    @asynccontextmanager
    async def retiring(self, agent: AgentProfile) -> AsyncIterator[None]:
        """Retire an agent and revoke its tokens; it cannot start again before the block ends.

        In-flight writes for the agent have committed when the block begins.
        """
        async with self._write_lock:
            current = self._agents.known(agent.id)
            if current is None:
                raise self._agents.missing(agent.name)
            self._agents.retire(current)
            try:
                _, changes = await self._publisher.transact(self._retire, agent.id)
            except BaseException:
                self._agents.put(current)
                raise
            await self._publish(changes)
            yield

    async def hand_over(self, agent_id: AgentId, home: NodeId, taken: Hlc | None = None) -> Hlc:
        """Refuse writes of an agent from now on, since its home becomes `home`.

        Returns a timestamp later than its last write here; a retry returns the same one. `taken` is
        the timestamp of the new card if `home` has already adopted the agent.
        """
        async with self._write_lock:
            hlc = await self._db.transact(self._leave, agent_id, home, taken)
            self._left(agent_id)
        await self._publish()
        return hlc

    async def adopt(self, agent: AgentProfile, key: Ed25519PrivateKey) -> AgentProfile:
        """Make this node the home of an agent and issue cards that replace those of the old one.

        Idempotent. Raises Conflict for a name that is taken, ScopeErased.
        """
        _check_group(agent)
        async with self._write_lock:
            name = check_name(agent.name, "name", MAX_NAME)
            named = self._agents.named(name) or self._agents.retired(name)
            if named is not None and named.id != agent.id:
                raise Conflict("another agent on this node has this name")
            if self._node.handle(Scope(ScopeKind.AGENT, agent.id)) in await self._db.read(
                scopes.erased_agents
            ):
                raise ScopeErased()
            vector = None
            if agent.description:
                vector = (await self._embedder.embed([agent.description]))[0]
            self._node.keys.keep_agent(key)
            _, changes = await self._publisher.transact(
                self._adopt, agent, vector, self._node.wall()
            )
            self._agents.put(agent)
        await self._publish(changes)
        return agent

    async def issue_cards(self, project_id: ProjectId) -> int:
        """Issue the missing cards of a project's local agents; returns their number."""
        own = [each.id for each in self._agents.all() if each.project_id == project_id]
        writers = [(agent_id, project_id) for agent_id in own]
        issued = await self._db.transact(agent_cards.issue_missing, self._node, writers)
        await self._publish()
        return issued

    async def _publish(self, changes: MemoryChanges | None = None) -> None:
        await self._access.reload(self._db)
        await self._changed()
        if changes is not None:  # last, since it may wait for a rebuild of the vector index
            await self._publisher.publish(changes)

    async def _put(
        self,
        tx: Tx,
        agent: AgentProfile,
        vector: NDArray[np.float32] | None,
        now: datetime,
        was_retired: bool = False,
    ) -> None:
        """Store an agent, with `vector` for a new description."""
        epochs = await self._node.scopes.epochs_for_write(tx, agent.id, agent.project_id)
        await self._node.scopes.save_name(tx, Scope(ScopeKind.AGENT, agent.id), agent.name)
        await registry.put_agent(tx, agent)
        if was_retired:  # so that a replay of the log does not retire it again
            tx.log_deletion("agent_retired", (agent.id, None))
        group = self._node.scopes.name_handle("group", agent.policy_group or "")
        tx.log_deletion("agent", (agent.id, (agent.read_policy.value, group, agent.project_id)))
        if agent.project_id is not None:
            await self._issue_card(tx, agent, agent.project_id)
        if vector is not None or not agent.description:
            await self._delete_description(tx, agent.id)
        if vector is None:
            return
        content = normalize(agent.description)
        new = Memory(
            id=self._node.new_id(),
            kind=MemoryKind.AGENT,  # marks an interest memory
            agent_id=agent.id,
            project_id=agent.project_id,
            content=content.storage,  # with whitespace collapsed
            normalized_content=content.normalized,
            content_hash=None,
            created_at=now,
            updated_at=now,
            origin_node=self._node.node_id,
            agent_epoch=epochs.agent,
            project_epoch=epochs.project,
            hlc=self._node.clock.now(),
            type="position",  # the `type` label of interest memories
            visibility=Visibility.PRIVATE,
        )
        await memories.insert(tx, new)
        await memories.insert_vector(tx, new, self._embedder.model_id, vector)
        await history.record(tx, new, "created", now=now, changed_by="node")

    def _left(self, agent_id: AgentId) -> None:
        self._node.keys.mark_agent_moving(agent_id)
        agent = self._agents.get(agent_id)
        if agent is not None:
            self._agents.leave(agent)

    async def _leave(self, tx: Tx, agent_id: AgentId, home: NodeId, taken: Hlc | None) -> Hlc:
        row = await self._node.scopes.lock(
            tx, Scope(ScopeKind.AGENT, agent_id)
        )  # waits for writers
        known = (await scopes.moves(tx)).get(agent_id)
        cards = self._access.current.cards_of(agent_id)
        is_repeated = taken is None and known is not None and known.home == home
        if known is not None and is_repeated and all(card.hlc < known.hlc for card in cards):
            return known.hlc
        hlc = self._node.clock.now() if taken is None else taken
        await scopes.set_move(tx, row.scope_id, home, hlc)
        return hlc

    async def _adopt(
        self, tx: Tx, agent: AgentProfile, vector: NDArray[np.float32] | None, now: datetime
    ) -> None:
        row = await self._node.scopes.lock(tx, Scope(ScopeKind.AGENT, agent.id))
        await scopes.set_move(tx, row.scope_id, None, None)
        await self._put(tx, agent, vector, now)
        for card in await registry.cards_of(tx, agent.id):
            if not await agent_cards.issue(tx, self._node, agent.id, card.project_id):
                raise Conflict(f"a project can have at most {registry.MAX_CARDS:,} agents per node")

    async def _backfill_name_hashes(self, tx: Tx) -> None:
        """Store missing name hashes, which are used later to look up an erasure by name."""
        for agent_id in await scopes.unnamed_agents(tx):
            agent = self._agents.known(agent_id)
            if agent is not None:
                scope = Scope(ScopeKind.AGENT, agent_id)
                await self._node.scopes.save_name(tx, scope, agent.name)

    async def _issue_card(self, tx: Tx, agent: AgentProfile, project_id: ProjectId) -> None:
        card = await registry.card(tx, agent.id, project_id)
        wanted = agent.policy_group, agent.read_policy is ReadPolicy.GROUP
        if card is not None and (card.policy_group, card.reads_only_group) == wanted:
            return
        if not await agent_cards.issue(tx, self._node, agent.id, project_id):
            raise Conflict(f"a project can have at most {registry.MAX_CARDS:,} agents per node")

    async def _remove(self, tx: Tx, agent: AgentProfile) -> None:
        await self._node.scopes.lock(tx, Scope(ScopeKind.AGENT, agent.id))
        await self._delete_description(tx, agent.id)
        await registry.remove_agent(tx, agent.id)

    async def _retire(self, tx: Tx, agent_id: AgentId) -> None:
        row = await self._node.scopes.lock(tx, Scope(ScopeKind.AGENT, agent_id))
        await self._delete_description(tx, agent_id)
        await registry.retire_agent(tx, agent_id)
        await agent_cards.issue_missing(tx, self._node)
        await issued_tokens.revoke_of_scope(tx, row.scope_id, self._node.wall())
        tx.log_deletion("agent_retired", (agent_id, True))

    async def _delete_description(self, tx: Tx, agent_id: AgentId) -> None:
        """Purge the interest memory, or hide it under a legal hold."""
        old = await memories.description_memory(tx, agent_id)
        if old is None:
            return
        await holds.block_holds(tx)
        await tombstone.purge(tx, [old], now=self._node.wall(), actor="node", reason=None)


def _check_group(agent: AgentProfile) -> None:
    if agent.read_policy is ReadPolicy.GROUP and not agent.policy_group:
        # The policy group names the agents whose memories this one may read.
        raise InvalidInput("policy_group is required for read_policy group")
