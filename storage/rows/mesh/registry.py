"""Rows of `agents`, `projects` and `agent_cards`, and the access list that they make up."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager

import msgspec
import trio

from storage.identity.access_list import AccessList, Card, Project, build_access_list
from storage.identity.rotation import KeyHistory
from storage.model import AgentId, AgentProfile, ProjectId, ReadPolicy
from storage.postgres.pool import Database, Tx
from storage.postgres.queries import load
from storage.rows.local import node_state

SQL = load("registry")
KEY_HISTORIES = "project_keys:"
"""The prefix of their keys in `node_state`."""
MAX_CARDS = 1_000
"""Most agent cards of one home node in one project."""


async def put_agent(tx: Tx, agent: AgentProfile) -> None:
    """Insert or update an agent of this node."""
    await tx.execute(
        SQL.upsert_agent,
        agent_id=agent.id,
        name=agent.name,
        description=agent.description,
        read_policy=agent.read_policy.value,
        policy_group=agent.policy_group,  # whose memories it reads under the policy `group`
        project_id=agent.project_id,
        serves_users=agent.serves_users,
    )


async def mark_serving_users(tx: Tx, ids: Collection[AgentId]) -> None:
    """Record that agents of this node have been called for a user."""
    await tx.execute(SQL.mark_serving_users, ids=list(ids))


async def retire_agent(tx: Tx, agent_id: AgentId) -> None:
    """Mark an agent of this node as retired, until `put_agent`."""
    await tx.execute(SQL.retire_agent, agent_id=agent_id)


async def remove_agent(tx: Tx, agent_id: AgentId) -> None:
    """Delete an agent of this node; its memories stay."""
    await tx.execute(SQL.delete_agent, agent_id=agent_id)


async def agents(tx: Tx) -> list[AgentProfile]:
    """All agents of this node by name, retired ones included."""
    return [
        AgentProfile(
            id=row["agent_id"],
            name=row["name"],
            description=row["description"],
            read_policy=ReadPolicy(row["read_policy"]),
            policy_group=row["policy_group"],
            project_id=row["project_id"],
            retired=row["retired"],
            serves_users=row["serves_users"],
        )
        for row in await tx.fetch(SQL.agents)
    ]


async def card_fields(tx: Tx, agent_id: AgentId) -> tuple[str | None, str | None, bool]:
    """The `name`, `policy_group` and `reads_only_group` for the card of an agent of this node."""
    row = await tx.fetchrow(SQL.card_fields, agent_id=agent_id)
    return (row[0], row[1], row[2]) if row else (None, None, False)


async def put_project(tx: Tx, project: Project) -> bool:
    """Insert a project or its newer access list; False when this version or a newer one exists."""
    stored = await tx.fetchval(
        SQL.upsert_project,
        project_id=project.project_id,
        name=project.name,
        public_key=project.public_key,
        acl=project.acl,
        acl_version=project.acl_version,
    )
    return stored is not None


async def put_key_history(tx: Tx, project_id: ProjectId, history: KeyHistory) -> None:
    """Store the verified rotations of a project's key."""
    await node_state.put(tx, KEY_HISTORIES + project_id.hex(), msgspec.msgpack.encode(history))


async def projects(tx: Tx) -> list[Project]:
    """All projects of this node, by name."""
    return [Project(**dict(row)) for row in await tx.fetch(SQL.projects)]


async def put_card(tx: Tx, card: Card) -> bool:
    """Insert or replace an agent card; False when a newer one exists.

    Also False for a new or moved agent whose home node already has 1,000 cards in the project.
    """
    stored = await tx.fetchval(
        SQL.upsert_card,
        limit=MAX_CARDS,
        agent_id=card.agent_id,
        agent_handle=card.agent_handle,  # keyed hash of the agent's id
        project_id=card.project_id,
        home_node=card.home_node,
        public_key=card.public_key,
        hlc=card.hlc,
        wire=card.wire,  # the signed bytes
        name=card.name,
        policy_group=card.policy_group,
        reads_only_group=card.reads_only_group,
    )
    return stored is not None


async def without_card(tx: Tx) -> set[tuple[AgentId, ProjectId]]:
    """(agent, its project) of the agents of this node that have no current card there."""
    return {(row["agent_id"], row["project_id"]) for row in await tx.fetch(SQL.without_card)}


async def cards(tx: Tx, project_id: ProjectId) -> list[Card]:
    """All agent cards of a project."""
    return [Card(**dict(row)) for row in await tx.fetch(SQL.cards, project_id=project_id)]


async def cards_of(tx: Tx, agent_id: AgentId) -> list[Card]:
    """The cards of one agent in all projects."""
    return [Card(**dict(row)) for row in await tx.fetch(SQL.cards_of, agent_id=agent_id)]


async def card(tx: Tx, agent_id: AgentId, project_id: ProjectId) -> Card | None:
    """The card of one agent in a project."""
    row = await tx.fetchrow(SQL.card, agent_id=agent_id, project_id=project_id)
    return Card(**dict(row)) if row else None


async def read_access(tx: Tx, before: AccessList) -> AccessList:
    """The access list of the stored projects and cards; `before` avoids reparsing unchanged ones.

    Raises BadSignature when a stored list does not verify.
    """
    known = await projects(tx)
    found = [each for project in known for each in await cards(tx, project.project_id)]
    histories = {
        bytes.fromhex(key.removeprefix(KEY_HISTORIES)): msgspec.msgpack.decode(one, type=KeyHistory)
        for key, one in (await node_state.with_prefix(tx, KEY_HISTORIES)).items()
    }
    return build_access_list(known, found, before, histories)


class LiveAccess:
    """The current access list, replaced as a whole after a project or card changed."""

    def __init__(self, current: AccessList) -> None:
        self.current = current
        self.unapplied = False
        """Whether a list or card may be committed but not in effect; gossip then applies it."""
        self.signing = trio.Lock()
        """Held from lookup to commit while a list or a key is changed on the basis of the last."""
        self._reloading = trio.Lock()  # an older snapshot must not replace a newer one

    @contextmanager
    def changing(self) -> Iterator[None]:
        """Enclose the commit of a list or card and its effects; sets `unapplied` if interrupted."""
        try:
            yield
        except BaseException:
            self.unapplied = True
            raise

    async def reload(self, db: Database) -> AccessList:
        """Read the access list again. Called from trio."""
        async with self._reloading:
            self.current = await db.read(read_access, self.current)
        return self.current
