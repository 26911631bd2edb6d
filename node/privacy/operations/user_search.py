"""Finds end users across agents for a compliance officer, with counts but no content.

Unlike an agent's list of users, this reads the tables that an erasure clears. It therefore also
finds a user who is restricted, or of whom only deleted memories or logged queries are left.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass
from typing import Annotated, TypeAlias

from erasure.tier_registry import check_catalog, user_tables
from node.access.tokens import Permission
from node.api.inputs import Input, SearchText, clamped
from node.api.operation import Call, operation, project_label
from node.api.results import Result
from node.api.route import Route
from node.privacy.spellings import ids_containing
from storage.model import AgentId, ProjectId, id_text
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes

_RowCounts: TypeAlias = defaultdict[tuple[AgentId, ProjectId | None], Counter[str]]
"""The rows of one user, by agent and project and then by table."""


@dataclass(slots=True, kw_only=True)
class FindUsersInput(Input):
    """`contains` is a part of the ids, in any letter case; spaces around it are ignored."""

    contains: SearchText = ""
    limit: Annotated[int, clamped(20, 1, 200)] = 20


class AgentOfUser(Result):
    """What this node stores of one agent for a user. `memories` includes deleted ones."""

    agent_id: str
    name: str
    project: str | None
    node: str | None  # the name of the agent's node, if these are copies
    memories: int
    sessions: int
    other_records: int


class FoundUser(Result):
    """A user, and the agents that have data for exactly this id."""

    user_id: str
    agents: list[AgentOfUser]


class FoundUsers(Result):
    """The users with the shortest matching ids; `more` says whether others match too."""

    users: list[FoundUser]
    more: bool
    limit: int


@operation(
    Permission.ERASE,
    Route("POST", "/api/users/find"),
    rate="erase",
    reach="exact",
    reads_only=True,
    removes_nothing=True,
)
async def find_users(call: Call, given: FindUsersInput) -> FoundUsers:
    """Find users by a part of their id, among all agents that the caller may erase."""
    bound = call.credential.bound
    owner_id = None if bound is None else bound.id
    await call.services.store_waiting()
    text = given.contains.strip()
    matching = await ids_containing(call.services.db, text, owner_id, given.limit + 1)
    # The exact id comes first, since another spelling of it may be another person.
    ranked = sorted(matching, key=lambda user_id: (user_id != text, len(user_id), user_id))
    found = await call.services.db.read(_row_counts, ranked[: given.limit + 1], owner_id)
    users = [FoundUser(user_id, _agents(call, counts)) for user_id, counts in found.items()]
    return FoundUsers(users[: given.limit], len(users) > given.limit, given.limit)


async def _row_counts(tx: Tx, user_ids: list[str], owner_id: bytes | None) -> dict[str, _RowCounts]:
    tables = [table.name for table in user_tables(await check_catalog(tx))]
    found: dict[str, _RowCounts] = {user_id: defaultdict(Counter) for user_id in user_ids}
    for table in tables:
        for rows in await user_scopes.rows_by_agent(tx, table, user_ids, owner_id):
            found[rows.user_id][rows.agent_id, rows.project_id][table] = rows.n
    return found


def _agents(call: Call, counts: _RowCounts) -> list[AgentOfUser]:
    directory = call.services.agents
    agents = [
        AgentOfUser(
            agent_id=id_text(agent_id),
            name=directory.display_name(agent_id) or id_text(agent_id),
            project=project_label(call.services, project_id),
            node=directory.node_name(agent_id),
            memories=rows["memories"],
            sessions=rows["sessions"],
            other_records=rows.total() - rows["memories"] - rows["sessions"],
        )
        for (agent_id, project_id), rows in counts.items()
    ]
    return sorted(agents, key=lambda agent: agent.name)
