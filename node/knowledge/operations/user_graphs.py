"""Removes what a user who has moved to another node leaves of their knowledge graph."""

from __future__ import annotations

from dataclasses import dataclass

from node.access.tokens import Permission
from node.api.inputs import Input, Name, UserName
from node.api.operation import Call, operation
from node.api.results import Result
from node.api.route import Route
from storage.errors import Conflict
from storage.postgres.pool import Tx
from storage.rows.deletion import graph_removals, removal_marks, user_scopes
from storage.rows.knowledge import graphs, related_rows
from storage.rows.privacy import holds
from storage.user_scope import scopes_of_user


@dataclass(slots=True, kw_only=True)
class UserGraphInput(Input):
    """A user of one agent."""

    user_id: UserName
    agent_id: Name | None = None


class ForgottenGraph(Result):
    """The number of entities that were removed."""

    entities: int


@operation(Permission.ADMIN, Route("POST", "/api/users/forget-graph"), rate="admin")
async def forget_user_graph(call: Call, given: UserGraphInput) -> ForgottenGraph:
    """Permanently remove a user's entities, aliases, links, tasks and proposals, after a move.

    Memories stay, but those that are claims lose their place. It is refused for a user who is
    restricted, or who has data under a legal hold.
    """
    agent = call.agent(given.agent_id)
    context = call.services.writing
    owner = agent.id, agent.project_id, given.user_id
    handles = [*map(context.node.handle, scopes_of_user(*owner))]
    viewer = context.agents.viewer(agent.for_user(given.user_id))

    async def work(tx: Tx) -> int:
        await holds.block_holds(tx)
        await context.node.scopes.epochs_for_write(tx, agent.id, agent.project_id)
        await user_scopes.check_writable(tx, *owner)
        await graphs.lock_user(tx, agent.id, given.user_id)
        own = await graphs.own(tx, viewer)
        if await graphs.are_held(tx, own, handles):
            raise Conflict("the user has data under a legal hold")
        rows = await related_rows.owned_in_graphs(tx, own)
        await removal_marks.mark_graph_rows(tx, context.node.removal(), rows)
        return await graph_removals.empty(tx, own)

    return ForgottenGraph(await context.publisher.commit(work))
