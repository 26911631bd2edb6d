"""The agents of this node, cached in memory: names, ids and read rights."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from dataclasses import replace

import trio

from gossip.cores.roster import Roster
from node.agents.identity_files import archive_identity
from node.process.workspace import Workspace
from storage.errors import NotFound, NotHome, ScopeErased
from storage.local_node import LocalNode
from storage.model import (
    AgentId,
    AgentProfile,
    Handle,
    ProjectId,
    ReadPolicy,
    Scope,
    ScopeKind,
    Viewer,
    find_id,
    id_text,
    name_key,
)
from storage.rows.mesh.registry import LiveAccess

DEFAULT_AGENT = "default"
"""The agent that owns memories written by the node itself."""
MAX_NAME = 128
"""Maximum length of an agent's name in characters."""


class AgentDirectory:
    """Agents by name and id. `AgentRegistry` updates it after each commit; any thread may read.

    `own_name` returns the configured name of the node's own agent, which is used for local
    requests that name none. Retired agents have their names and ids here, but `all`, `get`,
    `named`, `find` and `resolve` leave them out.
    """

    def __init__(
        self,
        node: LocalNode,
        access: LiveAccess,
        workspace: Workspace,
        own_name: Callable[[], str],
    ) -> None:
        self.roster = Roster()
        """The names of the members; the composition root replaces it with that of the mesh."""
        self._node = node
        self._access = access
        self._workspace = workspace  # the node's folder
        self._own_name = own_name
        self._by_name: dict[str, AgentProfile] = {}
        """Keyed by name and by `name_key`. If names differ only in case, the `name_key` maps to the
        agent that was added first."""
        self._by_id: dict[AgentId, AgentProfile] = {}
        self._retired: dict[AgentId, AgentProfile] = {}
        self._erased: set[Handle] = set()  # keyed hashes of ids and names
        self._moved: set[Handle] = set()  # keyed hashes of ids and names
        self._leaving: dict[AgentId, AgentProfile] = {}
        self._moving = threading.Lock()
        self._unknown_id = node.new_id()

    def put(self, agent: AgentProfile) -> None:
        """Add an agent or replace the one with its id."""
        if agent.retired:
            self._retired[agent.id] = agent
            self._unlist(agent.id)
            return
        if agent.id not in self._by_id and self._moved:  # the agent may have moved back
            self._moved -= self._handles(agent)
            self._leaving.pop(agent.id, None)
        self._by_id[agent.id] = agent
        key = name_key(agent.name)
        if self._by_name.setdefault(key, agent).id == agent.id:
            self._by_name[key] = agent
        self._by_name[agent.name] = agent
        self._retired.pop(agent.id, None)

    def replace_all(
        self, agents: Iterable[AgentProfile], moved: set[Handle], erased: set[Handle]
    ) -> None:
        """List these agents, except moved and erased ones, and no others; moves no files."""
        gone = moved | erased
        listed = {
            each.id: each
            for each in agents
            if not gone or self._node.handle(Scope(ScopeKind.AGENT, each.id)) not in gone
        }
        for agent_id in {*self._by_id, *self._retired} - listed.keys():
            self._drop(agent_id)
        for agent in listed.values():
            self.put(agent)
        self._moved = moved
        self._erased = erased

    def remove(self, agent_id: AgentId) -> None:
        """Remove an agent and archive its identity files, in which a person describes it.

        Can be retried after OSError.
        """
        self._move_files(agent_id)
        self._drop(agent_id)

    def retire(self, agent: AgentProfile) -> None:
        """`remove` for an agent that stays known as the author of its shared memories."""
        self._move_files(agent.id)
        self.put(replace(agent, description="", retired=True))

    def _move_files(self, agent_id: AgentId) -> None:
        agent = self._by_id.get(agent_id)
        own = self.own
        if agent is not None:
            is_own = own is not None and own.id == agent_id
            with self._moving:
                archive_identity(self._workspace, agent, is_own=is_own)

    def _drop(self, agent_id: AgentId) -> None:
        self._unlist(agent_id)
        self._retired.pop(agent_id, None)

    def _unlist(self, agent_id: AgentId) -> None:
        if self._by_id.pop(agent_id, None) is None:
            return
        self._by_name = {
            name: other for name, other in self._by_name.items() if other.id != agent_id
        }

    async def erase(self, agent_id: AgentId) -> None:
        """`remove` for an agent whose erasure has started; a thread moves the files."""
        agent = self.known(agent_id) or self._leaving.pop(agent_id, None)
        self._erased.add(self._node.handle(Scope(ScopeKind.AGENT, agent_id)))
        if agent is not None:
            self._erased |= self._handles(agent)
            await trio.to_thread.run_sync(self._move_files, agent_id)
            self._drop(agent_id)

    def add_erased(self, handles: Iterable[Handle]) -> None:
        """Record the handles (keyed hashes) of the ids and names of erased agents.

        Matching agents that are still listed are erased, as after a restart during an erasure.
        """
        self._erased.update(handles)
        for agent_id in [*self._by_id, *self._retired]:
            if self._node.handle(Scope(ScopeKind.AGENT, agent_id)) in self._erased:
                self.remove(agent_id)

    def leave(self, agent: AgentProfile) -> None:
        """`remove` for an agent that moves to another node; `leaving` finds it until `arrived`."""
        self._moved |= self._handles(agent)
        self._leaving[agent.id] = agent
        self.remove(agent.id)

    def arrived(self, agent_id: AgentId) -> None:
        """Drop the profile of an agent that its new home node has adopted."""
        self._leaving.pop(agent_id, None)

    def leaving(self, text: str) -> AgentProfile | None:
        """The agent with this name or UUID that its new home node has not adopted yet."""
        key = find_id(text) or name_key(text)
        found = (each for each in self._leaving.values() if key in (each.id, name_key(each.name)))
        return next(found, None)

    def add_moved(self, handles: Iterable[Handle]) -> None:
        """Record the handles (keyed hashes) of the ids and names of moved agents."""
        self._moved.update(handles)

    @property
    def own(self) -> AgentProfile | None:
        """The node's own agent; None if no agent has the configured name."""
        return self.named(self._own_name())

    @property
    def project_ids(self) -> frozenset[ProjectId]:
        """The projects of this node, on which a `viewer` depends."""
        return self._access.current.project_ids

    def all(self) -> list[AgentProfile]:
        """All agents, sorted by name."""
        return sorted([*self._by_id.values()], key=lambda agent: agent.name)

    def authors(self) -> list[AgentProfile]:
        """All agents, retired ones included."""
        return [*self._by_id.values(), *self._retired.values()]

    def get(self, agent_id: AgentId) -> AgentProfile | None:
        """The agent with this id."""
        return self._by_id.get(agent_id)

    def known(self, agent_id: AgentId) -> AgentProfile | None:
        """The agent with this id, even if it has retired."""
        return self._by_id.get(agent_id) or self._retired.get(agent_id)

    def retired(self, text: str) -> AgentProfile | None:
        """The retired agent with this name or UUID."""
        if (agent_id := find_id(text)) is not None:
            return self._retired.get(agent_id)
        key = name_key(text)
        return next(
            (each for each in [*self._retired.values()] if name_key(each.name) == key), None
        )

    def named(self, name: str) -> AgentProfile | None:
        """The agent with this name, ignoring case and Unicode normalization form."""
        return self._by_name.get(name) or self._by_name.get(name_key(name))

    def resolve(self, text: str | None) -> AgentProfile:
        """The agent with this name or UUID; `default` for None. A UUID is never a name.

        Raises NotFound, ScopeErased for one that was erased, and NotHome for a UUID of another
        node's agent.
        """
        text = DEFAULT_AGENT if text is None else text
        found = self.find(text)
        if found is None:
            raise self.missing(text)
        return found

    def find(self, text: str) -> AgentProfile | None:
        """The agent with this name or UUID; a UUID is never a name."""
        agent_id = find_id(text)
        return self.named(text) if agent_id is None else self._by_id.get(agent_id)

    def missing(self, text: str) -> NotFound | ScopeErased | NotHome:
        """The error for an agent that is not found, as `resolve` raises it."""
        if (retired := self.retired(text)) is not None:
            return NotFound(f"the agent {retired.name} has retired")
        agent_id = find_id(text)
        handle = (
            self._node.scopes.name_handle(ScopeKind.AGENT, text)
            if agent_id is None
            else self._node.handle(Scope(ScopeKind.AGENT, agent_id))
        )
        if handle in self._erased:
            return ScopeErased()
        if handle in self._moved or (agent_id is not None and self._is_elsewhere(agent_id)):
            return NotHome()
        error = f"agent not found: {text[:MAX_NAME]}"
        if others := sorted(map(self.author, self.elsewhere(text))):
            error += f"; only its own node can act for {' or '.join(others)}"
        return NotFound(error)

    def is_unknown_name(self, text: str) -> bool:
        """Whether a text is no UUID, nor the name of a present, retired, erased or moved agent."""
        if self.named(text) or find_id(text) or self.retired(text):
            return False
        handle = self._node.scopes.name_handle(ScopeKind.AGENT, text)
        return handle not in self._erased and handle not in self._moved

    def elsewhere(self, name: str, within: ProjectId | None = None) -> set[AgentId]:
        """The agents of other nodes that have this name, or that `author` calls so."""
        key = name_key(name)
        return {
            card.agent_id
            for project in self._access.current.projects.values()
            if within in (None, project.project_id)
            for card in project.cards.values()
            if card.name and card.home_node != self._node.node_id
            if key.startswith(name_key(card.name))  # spares most cards the lookup of their node
            if key in (name_key(card.name), name_key(self.author(card.agent_id)))
        }

    def viewer_named(self, text: str | None) -> AgentProfile:
        """`resolve` for a read. An agent that is not found gets a stand-in profile.

        For a UUID that profile reads the memories with this agent id, for a name none. Raises
        NotHome for the name of an agent that moved to another node.
        """
        try:
            return self.resolve(text)
        except NotHome:
            if text is None or find_id(text) is None:
                raise
            name = text
        except (NotFound, ScopeErased):
            name = text or ""
        return AgentProfile(id=find_id(name) or self._unknown_id, name=name[:MAX_NAME])

    def _handles(self, agent: AgentProfile) -> set[Handle]:
        """The keyed hashes of an agent's id and name."""
        own = self._node.handle(Scope(ScopeKind.AGENT, agent.id))
        return {own, self._node.scopes.name_handle(ScopeKind.AGENT, agent.name)}

    def _is_elsewhere(self, agent_id: AgentId) -> bool:
        cards = self._access.current.cards_of(agent_id)  # signed records of its key and home
        return any(card.home_node != self._node.node_id for card in cards)

    def label(self, agent_id: AgentId) -> str:
        """The name of an agent of this node, else the UUID."""
        agent = self._by_id.get(agent_id) or self._retired.get(agent_id)  # `known`, inlined
        return agent.name if agent else id_text(agent_id)

    def display_name(self, agent_id: AgentId) -> str | None:
        """The name of a local or remote agent; not unique across nodes."""
        agent = self._by_id.get(agent_id) or self._retired.get(agent_id)  # `known`, inlined
        if agent is not None:
            return agent.name
        cards = (each.cards.get(agent_id) for each in self._access.current.projects.values())
        return next((card.name for card in cards if card is not None and card.name), None)

    def names(self, agent_id: AgentId) -> tuple[str, str | None, str | None]:
        """Its `label`, `display_name` and `node_name`, which each memory of a result has."""
        if (agent := self._by_id.get(agent_id)) is not None:
            return agent.name, agent.name, None
        return self.label(agent_id), self.display_name(agent_id), self.node_name(agent_id)

    def node_name(self, agent_id: AgentId) -> str | None:
        """The name of the other node that hosts an agent; None for an agent of this node.

        A node whose name is unknown, such as a revoked one, is given by the start of its id.
        """
        if agent_id in self._by_id:
            return None
        cards = self._access.current.cards_of(agent_id)
        card = max(cards, key=lambda each: each.hlc, default=None)
        if card is None or card.home_node == self._node.node_id:
            return None
        listed = self.roster.get(card.project_id, card.home_node)
        return listed.record.name if listed else card.home_node.hex()[:8]

    def author(self, agent_id: AgentId) -> str:
        """An agent as people read it: `ann`, or `ann on laptop` for an agent of another node."""
        name = self.display_name(agent_id) or id_text(agent_id)[:8]
        node = self.node_name(agent_id)
        return name if node is None else f"{name} on {node}"

    def has_colleagues(self, agent: AgentProfile) -> bool:
        """Whether an agent may be able to read another agent's memories."""
        if agent.read_policy is ReadPolicy.ISOLATED:
            return False
        return agent.project_id is not None or any(
            each.project_id is None and each.id != agent.id for each in self.authors()
        )

    def groups(self) -> list[frozenset[AgentId]]:
        """Whom the agents with the read policy `group` can read, which other nodes change too."""
        return [self._group_of(each) for each in self.all() if each.read_policy is ReadPolicy.GROUP]

    def _group_of(self, agent: AgentProfile) -> frozenset[AgentId]:
        """The agents with its `policy_group`, on this node and on the members of its project."""
        if agent.policy_group is None:
            return frozenset()
        groups: dict[AgentId, str | None] = {}
        if project := self._access.current.projects.get(agent.project_id or b""):
            groups = {card.agent_id: card.policy_group for card in project.cards.values()}
        groups |= {other.id: other.policy_group for other in self.authors()}
        return frozenset(other for other, group in groups.items() if group == agent.policy_group)

    def may_correct(
        self, corrector: AgentId, author: AgentId, project_id: ProjectId | None
    ) -> bool:
        """False if the author reads only its group, and the corrector is not in it."""
        project = self._access.current.projects.get(project_id or b"")
        cards = project.cards if project else {}
        if author not in cards or not cards[author].reads_only_group:
            return True
        return corrector in cards and cards[corrector].policy_group == cards[author].policy_group

    def viewer(self, agent: AgentProfile) -> Viewer:
        """The read permissions of an agent."""
        group: frozenset[AgentId] = frozenset()
        if agent.read_policy is ReadPolicy.GROUP:
            group = self._group_of(agent)
        return Viewer(
            agent.id,
            agent.read_policy,
            group,
            self._access.current.project_ids,
            agent.project_id,
            agent.confined,  # reads only within its project
            agent.users,
        )
