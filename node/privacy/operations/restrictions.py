"""Restrictions, which hide memories from all agents; `node/privacy/orders.py` carries them out."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from math import inf
from typing import Annotated, Any, ClassVar

from msgspec import UNSET, structs
from pydantic import Field

from erasure import order_progress
from erasure.order_progress import RequestStep
from node.access.tokens import Permission
from node.api.inputs import (
    Id,
    Input,
    NodeName,
    SequenceNumber,
    clamped,
)
from node.api.operation import Call, operation, project_label
from node.api.results import CursorPage, Omittable, Result, Time, UsedLimit
from node.api.route import Route
from node.privacy import asks
from node.privacy.operations import order_results, reach
from node.privacy.operations.erasures import READERS
from node.privacy.operations.holds import MAX_HELD, Elsewhere, HoldListInput, listed_memories
from node.privacy.operations.order_results import OrderInfo
from node.privacy.operations.reach import NodeReached
from node.privacy.orders import Done
from storage.errors import InvalidInput, NotFound
from storage.identity.order_records import Terms
from storage.model import MemoryId, NodeId, id_text, iso_time
from storage.rows.privacy import data_subjects, orders, restrictions
from storage.rows.privacy.orders import Order
from storage.rows.privacy.personal_texts import TextFilter
from storage.rows.privacy.subject_requests import RESTRICTION
from storage.user_scope import user_digest


@dataclass(slots=True, kw_only=True)
class LiftInput(Input):
    """Up to 10,000 `memories` of this node, such as those about a person, and those `elsewhere`."""

    RULES: ClassVar[Mapping[str, Any]] = {
        "anyOf": [{"required": [name]} for name in ("memories", "elsewhere")]
    }

    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_HELD)] = field(
        default_factory=list
    )
    elsewhere: Annotated[Elsewhere, Field(min_length=1)] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class RestrictionInput(LiftInput):
    """Up to 10,000 `memories` of this node, such as those about a person, and those `elsewhere`.

    `subject_request` is the number of a request in the register. It then has as `missing_nodes`
    those that have yet to confirm, and those that were `not_searched`.
    """

    not_searched: Annotated[list[NodeName], Field(max_length=1_000)] = field(default_factory=list)
    subject_request: SequenceNumber = None


@dataclass(slots=True, kw_only=True)
class RestrictionListInput(Input):
    """A page of restricted memories after the id in `cursor`, here or at the member `node_id`."""

    cursor: Id | None = None
    limit: Annotated[int, clamped(200, 1, 1_000)] = 200
    node_id: NodeName | None = None


@dataclass(slots=True, kw_only=True)
class RestrictionId(Input):
    """One restriction, by its number."""

    id: Annotated[int, clamped(0, 0, 1 << 53)]


class Restricted(Result):
    """The number of the restriction, the memories that it has hidden here, and the other nodes.

    `elsewhere` has, by memory id, the nodes that have yet to confirm for copies that are here.
    """

    restricted: list[str]
    elsewhere: dict[str, str]
    restriction: int
    complete: bool
    nodes: Omittable[list[NodeReached]] = UNSET


class Lifted(Result):
    """The memories that agents can read again here, and the other nodes."""

    lifted: list[str]
    complete: bool
    nodes: Omittable[list[NodeReached]] = UNSET


class PlacedRestriction(OrderInfo):
    """A restriction of a user or of some memories."""

    restriction: int


class PlacedRestrictions(CursorPage):
    """Restrictions, newest first."""

    restrictions: list[PlacedRestriction]
    limit: UsedLimit = UNSET


class RestrictionInfo(Result):
    """A restricted memory, without its text."""

    id: str
    agent: str
    project: str | None
    restricted_at: Time


class RestrictionPage(CursorPage):
    """Restricted memories in id order. Those of one restriction have the same time on all nodes."""

    memories: list[RestrictionInfo]
    limit: UsedLimit = UNSET
    members: Omittable[dict[str, str]] = UNSET  # the names of the other nodes, by id


async def restriction_info(call: Call, order: Order) -> PlacedRestriction:
    info = OrderInfo(
        covers="memory" if order.size else "user",
        name=None,
        memories=order.size or None,
        placed_by=order.placed_by,
        placed_at=iso_time(order.header.placed_at),
        released_at=iso_time(order.ended_at),
    )
    info = await order_results.with_progress(call, order, info)
    return PlacedRestriction(**structs.asdict(info), restriction=order.number)


async def restrict_everywhere(
    call: Call,
    text_filter: TextFilter,
    same: Sequence[Order],
    request: int | None,
    *,
    homes: Collection[NodeId] | None = None,
    not_searched: Sequence[NodeId] = (),
) -> Done:
    """Place a restriction, and wait for the members that are within reach.

    `same` are the open ones that cover exactly this. One of those serves if it is for the same
    request, so that a repeated call does not need a second lift.
    """
    await reach.check_request(call, request)
    placing = call.services.orders
    actor = call.credential.actor
    own = (x for x in same if placing.rights.is_own(x.mandate) and x.verdict is not None)
    if repeated := [each for each in own if order_progress.request_of(each) == request]:
        done = Done(repeated[0])
        await placing.send_again(done.order)
    else:
        user_id = text_filter.user_id
        terms = Terms(
            user=None if user_id is None else user_digest(user_id),
            memories=None if text_filter.ids is None else tuple(text_filter.ids),
            placed_by=actor if request is None else f"request {request}",
        )
        done = await placing.place(
            "restriction", text_filter.owner, terms, actor=actor, user_id=user_id, homes=homes
        )
    if request is not None:
        made = RequestStep(request, reach.step_of(call, RESTRICTION, text_filter), not_searched)
        note = order_progress.note_for_request
        await call.services.db.transact(note, placing.rights, done.order, made)
    await placing.await_answers([done.order])
    return done


async def _lists_with(call: Call, ids: set[MemoryId]) -> list[tuple[Order, set[MemoryId]]]:
    """The live restrictions that list any of the memories, each with all that it lists."""
    db = call.services.db
    found = await db.read(orders.select, kind="restriction", listing=[*ids])
    return [(order, await db.read(orders.listed, order.id)) for order in found]


@operation(Permission.ERASE, Route("POST", "/api/restrictions"), rate="admin")
async def restrict(call: Call, given: RestrictionInput) -> Restricted:
    """Hide memories from all agents and peers until the restriction is lifted.

    Each memory is restricted on the node of its agent. The restriction gets there by itself.
    """
    _check_listed(given)
    ids, homes = await listed_memories(call, given.memories, given.elsewhere)
    same = [x for x, listed in await _lists_with(call, ids) if listed == ids and not x.is_ended]
    done = await restrict_everywhere(
        call,
        TextFilter(ids=sorted(ids)),
        same,
        given.subject_request,
        homes={*homes.values()},
        not_searched=[*map(call.member, given.not_searched)],
    )
    nodes = await order_results.nodes_of(call, [done.order])
    reached = {each.node_id for each in nodes if each.reached}
    copies = await call.services.db.read(data_subjects.homes, given.memories)
    left = {id_text(x): homes[x].hex() for x in copies if x in homes}
    return Restricted(
        restricted=[*map(id_text, done.memories)],
        elsewhere={memory: home for memory, home in left.items() if home not in reached},
        restriction=done.order.number,
        complete=all(each.reached for each in nodes) and not given.not_searched,
        nodes=nodes or UNSET,
    )


@operation(Permission.ERASE, Route("POST", "/api/restrictions/lift"), rate="admin")
async def lift_restriction(call: Call, given: LiftInput) -> Lifted:
    """Lift the restriction of exactly these memories, or else take them out of each that has them.

    A memory stays hidden while another restriction covers it, such as that of its user.
    """
    _check_listed(given)
    ids = {*given.memories, *chain(*reach.listed_by_node(call, given.elsewhere).values())}
    await call.services.orders.adopt()
    lists = await _lists_with(call, ids)
    lists = [(order, listed) for order, listed in lists if listed == ids] or lists
    for order, listed in lists:
        if not order.is_ended and listed - ids:
            await _keep_rest(call, order, listed - ids)
    ended = await order_results.end_all(call, [order for order, _ in lists])
    nodes = await order_results.nodes_of(call, [each.order for each in ended])
    back = sorted(chain(*(each.memories for each in ended)))
    return Lifted([*map(id_text, back)], all(each.reached for each in nodes), nodes or UNSET)


async def _keep_rest(call: Call, order: Order, rest: set[MemoryId]) -> None:
    """Place a restriction for the memories that stay restricted when `order` ends."""
    placing = call.services.orders
    await placing.check_may_end(order)
    terms = Terms(memories=tuple(sorted(rest)), placed_by=order.placed_by)
    homes = order.homes if order.header.origin == placing.rights.own else [order.header.origin]
    await placing.place("restriction", None, terms, actor=call.credential.actor, homes=homes)


def _check_listed(given: LiftInput) -> None:
    if not (given.memories or given.elsewhere):
        raise InvalidInput("memories is required")


@operation(Permission.ERASE, Route("DELETE", "/api/restrictions/{id}"), rate="admin")
async def end_restriction(call: Call, given: RestrictionId) -> PlacedRestriction:
    """Lift one restriction. Its memories stay hidden as far as another one covers them."""
    found = await call.services.db.read(orders.select, kind="restriction", numbers=[given.id])
    if not found or not given.id:
        raise NotFound("restriction not found")
    before = await restriction_info(call, found[0])
    first, *_ = await order_results.end_all(call, found)
    return structs.replace(await restriction_info(call, first.order), user_id=before.user_id)


@operation(READERS, Route("GET", "/api/restrictions/placed"))
async def list_restrictions(call: Call, given: HoldListInput) -> PlacedRestrictions:
    """The restrictions in force here, newest first, with the lifts that are still on their way."""
    db = call.services.db
    found = await db.read(orders.select, kind="restriction", only_live=not given.released)
    earlier = (each for each in found if each.number < (given.cursor or inf))
    shown = [each for each in earlier if order_results.is_shown(call, each)]
    page = shown[: given.limit]
    cursor = str(page[-1].number) if len(shown) > len(page) else UNSET
    infos = [await restriction_info(call, each) for each in page]
    return PlacedRestrictions(infos, given.limit, next_cursor=cursor)


@operation(READERS, Route("GET", "/api/restrictions"))
async def list_restricted(call: Call, given: RestrictionListInput) -> RestrictionPage:
    """Restricted memories of this node or of a member, without their texts."""
    services = call.services
    members = reach.members_of(call, None)
    after = given.cursor or b""
    asked = services.local.node_id if given.node_id is None else call.member(given.node_id)
    if asked == services.local.node_id:
        rows = await services.db.read(restrictions.page, after=after, limit=given.limit)
        agents = {each.agent_id: services.agents.label(each.agent_id) for each in rows}
    elif asked in members:
        ask = asks.ListRestricted(after, given.limit)
        found = await reach.officer_of(call).request(asked, ask, asks.Restrictions)
        rows, agents = found.memories, found.agents
    else:
        raise NotFound("node not found")
    memories = [
        RestrictionInfo(
            id=id_text(each.id),
            agent=agents.get(each.agent_id, "unknown"),
            project=project_label(services, each.project_id),
            restricted_at=iso_time(each.restricted_at),
        )
        for each in rows
    ]
    cursor = id_text(rows[-1].id) if len(rows) == given.limit else UNSET
    names = {each.hex(): reach.outcome(call, each).name for each in members}
    return RestrictionPage(memories, given.limit, names or UNSET, next_cursor=cursor)
