"""What the operations on holds and on restrictions share: ending one, and describing its state."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import UNSET, field, structs

from erasure import order_progress
from node.api.operation import Call, project_label
from node.api.results import Result, Time
from node.privacy.operations import reach
from node.privacy.operations.names import agent_name
from node.privacy.operations.reach import NodeReached
from node.privacy.orders import Done
from storage.identity.order_records import Verdict
from storage.model import NodeId, Scope
from storage.rows.privacy.orders import Answer, Order

WAITING: Final = "waiting"
WHY: Final = {
    WAITING: "it has not been reached yet",
    Verdict.PARTIAL: "it also has users at agents outside the projects whose key the officers' "
    "node holds; see erasure.officer_nodes",
    Verdict.NOT_ALLOWED: "the officers' node neither holds the project's key nor is in its "
    "erasure.officer_nodes",
}


class OrderInfo(Result, kw_only=True):
    """It `covers` a user, the agent or project `name`, or a number of `memories`.

    For a user, `name` is null if it covers all agents. `user_id` is null if this node cannot know
    it. Only the node that has placed or ended it lists the other `nodes`; on any other,
    `placed_on` names its origin. It is `complete` when all in that list have confirmed it.
    `ends_on` says where it can be ended, if not on this node.
    """

    covers: str
    name: str | None
    memories: int | None
    placed_by: str
    placed_at: Time
    released_at: Time | None
    user_id: str | None = None
    placed_on: str | None = None
    ends_on: str | None = None
    complete: bool = True
    nodes: list[NodeReached] = field(default_factory=list)


def is_shown(call: Call, order: Order) -> bool:
    """Whether an order has an effect here, or this node has placed or ended it."""
    is_own = call.services.orders.rights.is_own(order.mandate)
    return order.number > 0 and (is_own or bool(order.covered))


def owner_name(call: Call, owner: Scope | None) -> str | None:
    if owner is None:
        return None
    if owner.project_id is not None:
        return project_label(call.services, owner.id)
    return agent_name(call.services, owner.id)


async def with_progress(call: Call, order: Order, info: OrderInfo) -> OrderInfo:
    """Add what only the order knows."""
    placing = call.services.orders
    origin = order.header.origin
    nodes = await nodes_of(call, [order])
    return structs.replace(
        info,
        name=info.name if info.covers != "user" else owner_name(call, order.header.owner),
        user_id=await placing.user_of(order),
        placed_on=None if origin == placing.rights.own else placing.name_of(origin),
        ends_on=placing.ends_on(order),
        complete=all(each.reached for each in nodes),
        nodes=nodes,
    )


async def nodes_of(call: Call, steps: Sequence[Order]) -> list[NodeReached]:
    """By name, each node's state: the worst of its answers to these orders."""
    rights = call.services.orders.rights
    answers: dict[NodeId, list[Answer | None]] = {}
    for order in steps:
        found = await call.services.db.read(order_progress.answers_to, rights, order)
        if order.verdict not in (None, Verdict.CONFIRMED):
            found[rights.own] = Answer(Verdict(order.verdict), order.changed)
        for node_id, answer in found.items():
            answers.setdefault(node_id, []).append(answer)
    nodes = [_node(call, node_id, given) for node_id, given in answers.items()]
    return sorted(nodes, key=lambda each: each.name)


def _node(call: Call, node_id: NodeId, answers: Sequence[Answer | None]) -> NodeReached:
    states = [WAITING if each is None else each.verdict.value for each in answers]
    state = next((each for each in states if each in WHY), Verdict.CONFIRMED.value)
    has_acted = state in (Verdict.CONFIRMED, Verdict.PARTIAL)
    changed = sum(each.changed for each in answers if each) if has_acted else UNSET
    outcome = reach.outcome(call, node_id, WHY.get(state))
    return structs.replace(outcome, changed=changed, state=state)


async def end_all(call: Call, chosen: Sequence[Order]) -> list[Done]:
    """End orders, and wait for the members within reach. Raises Conflict, with none ended."""
    placing = call.services.orders
    for order in chosen:
        if not order.is_ended:
            await placing.check_may_end(order)
    ended = [await placing.end(order.id, call.credential.actor) for order in chosen]
    await placing.await_answers([each.order for each in ended])
    return ended
