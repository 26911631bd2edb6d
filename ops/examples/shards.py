"""Routes each user to one of several nodes, and moves users between them while they chat.

A hash of the id places a user. A table in the application's own PostgreSQL database lists the users
who were placed or moved later, and a lock in that database keeps a user's calls and move apart.
Any number of processes can share the table. See docs/guides/operators/spread-users.md.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections.abc import AsyncIterator, Collection, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final, NamedTuple, cast

import asyncpg

from mnemesh import Client, Project
from mnemesh.types import AgentInfo, ErasureInfo, ExportLine, FailedLine, ImportLine

TABLE: Final = """
CREATE TABLE IF NOT EXISTS user_homes (user_id text PRIMARY KEY, node text NOT NULL, moving_to text)
"""
SHARED_LOCK: Final = "SELECT pg_advisory_xact_lock_shared(hashtextextended($1, 0))"
EXCLUSIVE_LOCK: Final = "SELECT pg_advisory_xact_lock(hashtextextended($1, 0))"
READ_HOME: Final = "SELECT node, moving_to FROM user_homes WHERE user_id = $1"
SAVE_HOME: Final = """
INSERT INTO user_homes VALUES ($1, $2, $3)
ON CONFLICT (user_id) DO UPDATE SET node = $2, moving_to = $3
"""
BATCH_BYTES: Final = 1 << 20  # half of what a request may have
BATCH_MEMORIES: Final = 500  # as many as one call may forget


class CannotMove(Exception):
    """A user must stay on their node, or the new node has refused one of their memories."""


class Home(NamedTuple):
    """The node that has a user's memories, and the target of a move that has not ended."""

    node: str
    moving_to: str | None = None


def choose(user_id: str, nodes: Collection[str]) -> str:
    """The node with the highest hash for this user, so adding a node moves users only to it."""
    return max(nodes, key=lambda node: hashlib.sha256(f"{node}/{user_id}".encode()).digest())


class Shards:
    """An agent of one project that has the same name on each of several nodes.

    `agents` has a client for each node's name. `original` names the nodes that served before
    the table existed. It must never change, since it places every user who has no row.

    A user has one home for all agents of the project, and moves with what each of them has stored.
    So give every agent that serves users a `Shards` on the same table.

    Each running call takes a connection of `pool`. The calls to one node get at most half of them,
    so that a node that hangs does not stop the others. Give each `Shards` a pool of its own.
    """

    def __init__(
        self, pool: asyncpg.Pool, agents: Mapping[str, Client], original: Collection[str]
    ) -> None:
        self._pool = pool
        self._agents = agents
        self._original = original
        share = max(1, pool.get_max_size() // 2)
        self._shares = {node: asyncio.Semaphore(share) for node in agents}

    @asynccontextmanager
    async def user(self, user_id: str) -> AsyncIterator[Client]:
        """A client for the user, who cannot move before the block ends. Do not nest blocks."""
        async with self._settled(user_id, SHARED_LOCK) as (_, node):
            yield self._agents[node].for_user(user_id)

    async def move(self, user_id: str, target: str) -> None:
        """Move a user to the node `target`, unless they are there. Raises CannotMove."""
        async with self._settled(user_id, EXCLUSIVE_LOCK) as (connection, node):
            if node == target:
                return
            await _check_movable(self._agents[node], user_id)
            await self._agents[target].ping()
            # This commits before anything is copied, so that an interrupted move is finished.
            await connection.execute(SAVE_HOME, user_id, node, target)
        await self._finish_move(user_id)

    async def erase(self, user_id: str, project: Project[Client]) -> ErasureInfo:
        """Erase a user on all nodes, and delete the row with their id once all have confirmed."""
        async with self._locked(user_id, EXCLUSIVE_LOCK) as (connection, _):
            erasure = await project.erase_user(user_id)
            if erasure.confirmed:
                await connection.execute("DELETE FROM user_homes WHERE user_id = $1", user_id)
            return erasure

    @asynccontextmanager
    async def _locked(
        self, user_id: str, lock: str
    ) -> AsyncIterator[tuple[asyncpg.Connection, Home]]:
        async with self._pool.acquire() as connection, connection.transaction():
            await connection.execute(lock, user_id)
            yield connection, await self._home(connection, user_id)

    async def _home(self, database: asyncpg.Pool | asyncpg.Connection, user_id: str) -> Home:
        row = await database.fetchrow(READ_HOME, user_id)
        return Home(*row) if row else Home(choose(user_id, self._original))

    async def _await_nodes(self, user_id: str) -> Home:
        """Wait until the user's nodes answer. Raises NodeUnavailable.

        This needs no lock, so the users of a node that is down do not queue for their errors.
        """
        home = await self._home(self._pool, user_id)
        await self._agents[home.node].ping()
        if home.moving_to is not None:
            await self._agents[home.moving_to].ping()
        return home

    @asynccontextmanager
    async def _settled(
        self, user_id: str, lock: str
    ) -> AsyncIterator[tuple[asyncpg.Connection, str]]:
        """Lock a user once their move, if there is one, has ended."""
        while True:
            expected = await self._await_nodes(user_id)
            async with self._shares[expected.moving_to or expected.node]:
                async with self._locked(user_id, lock) as (connection, home):
                    if home.moving_to is None:
                        yield connection, home.node
                        return
                await self._finish_move(user_id)

    async def _finish_move(self, user_id: str) -> None:
        async with self._locked(user_id, EXCLUSIVE_LOCK) as (connection, home):
            if home.moving_to is not None:
                await transfer(user_id, self._agents[home.node], self._agents[home.moving_to])
                await connection.execute(SAVE_HOME, user_id, home.moving_to, None)


async def _team(client: Client) -> list[AgentInfo]:
    """The client's agent, and the other agents of its project on that node."""
    agents = (await client.api.list_agents()).agents
    welcome = client.node
    own = next(each for each in agents if welcome is not None and each.name == welcome.agent)
    if own.project_id is None:
        return [own]
    return [each for each in agents if each.project_id == own.project_id]


async def _check_movable(client: Client, user_id: str) -> None:
    """Holds and restrictions apply to one node, so a move would get around them."""
    for agent in await _team(client):
        report = await client.api.report_user(user_id, agent_id=agent.id)
        has_restricted_memories = any(group.state == "restricted" for group in report.memories)
        if report.holds or report.restricted or has_restricted_memories:
            raise CannotMove("the user is restricted or under a legal hold")


async def transfer(user_id: str, source: Client, target: Client) -> None:
    """Copy what a team has of a user, then forget the originals. It is safe to repeat."""
    copied: list[list[ExportLine]] = []
    team = await _team(source)
    for agent in team:
        lines = await source.api.export_memories(agent_id=agent.id, user_id=user_id)
        if lines:
            await _create_if_missing(target, agent)
        for batch in _batches(lines):
            await _copy(batch, target)
            copied.append(batch)
    for batch in copied:
        if ids := [line.id for line in batch if line.kind != "related"]:
            await source.api.forget(ids=ids, agent_id=batch[0].agent_id, user_id=user_id)
    for agent in team:  # what has no source text would be outdated if the user moved back
        await source.api.forget_user_graph(user_id, agent_id=agent.id)


async def _create_if_missing(target: Client, agent: AgentInfo) -> None:
    """Give the new node an agent with the name and the settings of this one."""
    namesakes = [
        each for each in (await target.api.list_agents()).agents if each.name == agent.name
    ]
    if not namesakes:
        await target.api.put_agent(
            agent.name,
            description=agent.description,
            read_policy=cast("Any", agent.read_policy),
            policy_group=agent.policy_group,
            project=agent.project_id,
        )
    elif namesakes[0].project_id != agent.project_id:
        raise CannotMove(f"on the new node, the agent {agent.name} is in another project")


async def _copy(batch: Sequence[ExportLine], target: Client) -> None:
    adopted = [line.to_dict() | {"adopt": True, "to_agent": line.agent} for line in batch]
    report = await target.api.import_memories(cast("list[ImportLine]", adopted))
    for result in report.results:
        if isinstance(result, FailedLine):
            raise CannotMove(f"the new node refused a memory: {result.error}")


def _batches(lines: Sequence[ExportLine]) -> Iterator[list[ExportLine]]:
    batch: list[ExportLine] = []
    batch_bytes = 0
    for line in lines:
        line_bytes = len(json.dumps(line.to_dict()))
        if batch and (len(batch) == BATCH_MEMORIES or batch_bytes + line_bytes > BATCH_BYTES):
            yield batch
            batch = []
            batch_bytes = 0
        batch.append(line)
        batch_bytes += line_bytes
    if batch:
        yield batch
