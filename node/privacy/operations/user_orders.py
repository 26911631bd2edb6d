"""Holds and restrictions for one end user, by their id."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Final

import trio
from msgspec import UNSET, structs

from erasure import legal_holds, users
from node.access.tokens import Permission
from node.api.inputs import Day, Input, SequenceNumber, UserName, described
from node.api.operation import Call, operation
from node.api.results import Omittable, Result
from node.api.route import Route
from node.privacy.operations import order_results, reach, user_cover
from node.privacy.operations.erasures import READERS, ErasureSummary
from node.privacy.operations.holds import (
    HoldInfo,
    Label,
    check_known,
    hold_everywhere,
    hold_info,
    hold_terms,
    repeat_hold,
)
from node.privacy.operations.reach import NodeReached
from node.privacy.operations.restrictions import (
    PlacedRestriction,
    restrict_everywhere,
    restriction_info,
)
from node.privacy.operations.user_places import Places, find_places
from node.privacy.operations.users import ExportUserInput, coverage_of, owner_of
from node.privacy.orders import Done
from storage.errors import Conflict
from storage.model import Scope
from storage.rows.privacy import holds, orders
from storage.rows.privacy.orders import Order
from storage.rows.privacy.personal_texts import TextFilter
from storage.user_scope import UserScope, user_digest

ASK_S: Final = 2.0
"""How long a step with a named scope waits to hear whether any node has the user's id."""


@dataclass(slots=True, kw_only=True)
class LiftUserInput(ExportUserInput):
    """A user of one agent, of all agents in a `project`, or of `all_agents` on all nodes."""


@dataclass(slots=True, kw_only=True)
class RestrictUserInput(LiftUserInput):
    """A user of one agent, of all agents in a `project`, or of `all_agents` on all nodes.

    `subject_request` is the number of a request in the register, which then has the nodes that
    have yet to confirm as `missing_nodes`.
    """

    subject_request: SequenceNumber = None


@dataclass(slots=True, kw_only=True)
class HoldUserInput(LiftUserInput):
    """The user whose memories are held, and why. `repeats` is as for `place_hold`.

    A hold for `all_agents` also covers the agents and projects that come later.
    """

    ground: Annotated[str, described(enum=sorted(legal_holds.GROUNDS))]  # its legal basis
    by: Label | None = None
    review_date: Day = None
    repeats: SequenceNumber = None


@dataclass(slots=True, kw_only=True)
class UserOrdersInput(Input):
    """A user of any agent."""

    user_id: UserName


class UserRestriction(Result):
    """Whether the user is restricted now, and how many memories the call hid or restored here."""

    restricted: bool
    changed: int
    other_nodes: list[str]  # members that may have their own data for the user
    complete: bool  # all of those have confirmed the step
    restriction: Omittable[int] = UNSET  # the number of the one that the call has placed
    nodes: Omittable[list[NodeReached]] = UNSET
    found_nothing: Omittable[bool] = UNSET  # no node has the id; for a lift, it had no restriction


class UserOrders(Result):
    """The holds and restrictions of a user, with the ends of those that are still on their way."""

    holds: list[HoldInfo]
    restrictions: list[PlacedRestriction]
    erasures: list[ErasureSummary]  # those of the user that not every node has confirmed


async def _restrictions_of(call: Call, user_id: str) -> list[Order]:
    digest = user_digest(user_id)
    return await call.services.db.read(orders.select, kind="restriction", user=digest)


async def _is_unknown(call: Call, user_id: str, owner: Scope | None, places: Places | None) -> bool:
    """Whether every node has ruled out data for the id, which may then be mistyped."""
    with trio.move_on_after(ASK_S):
        return (places or await find_places(call, user_id, owner)).is_nowhere(owner)
    return False


@operation(Permission.ERASE, Route("POST", "/api/users/restrict"), rate="admin")
async def restrict_user(call: Call, given: RestrictUserInput) -> UserRestriction:
    """Hide a user's memories from all agents and peers, and refuse new ones, until it is lifted.

    The restriction reaches each member by itself; `nodes` says which have confirmed it so far.
    If an officer names no scope, it is the `default` of `locate_user`, or all agents while a member
    may have more than that covers.
    """
    owner, places = await coverage_of(call, given)
    if places is not None and places.doubts():
        owner = None
    text_filter = TextFilter(given.user_id, owner)
    in_force = await call.services.db.read(orders.restricted_users, user_digest(given.user_id))
    same = [
        each
        for each in await _restrictions_of(call, given.user_id)
        if not each.is_ended and each.header.owner == text_filter.owner
        if each.covered <= {user.owner.id for user in in_force}  # no erasure has ended a part
    ]
    await reach.check_request(call, given.subject_request)
    is_unknown = await _is_unknown(call, given.user_id, owner, places)
    request = None if is_unknown else given.subject_request
    done = await restrict_everywhere(call, text_filter, same, request)
    result = await _result(call, text_filter, [done], restricted=True)
    return structs.replace(result, restriction=done.order.number, found_nothing=is_unknown or UNSET)


@operation(Permission.ERASE, Route("POST", "/api/users/unrestrict"), rate="admin")
async def unrestrict_user(call: Call, given: LiftUserInput) -> UserRestriction:
    """Lift the restrictions of a user for this scope.

    A memory stays hidden while another restriction lists it.
    """
    await call.services.orders.adopt()
    placed = await _restrictions_of(call, given.user_id)
    names_scope = given.all_agents or given.agent_id is not None or given.project is not None
    owners = {each.header.owner for each in placed}
    owner = owners.pop() if len(owners) == 1 and not names_scope else await owner_of(call, given)
    chosen = [each for each in placed if _includes(call, owner, each.header.owner)]
    for wider in (each for each in placed if each not in chosen and not each.is_ended):
        if _includes(call, wider.header.owner, owner) and order_results.is_shown(call, wider):
            scope = "the agent's project" if wider.header.owner else "all agents"
            raise Conflict(f"the user is restricted for {scope}; lift it there")
    ended = await order_results.end_all(call, chosen)
    result = await _result(call, TextFilter(given.user_id, owner), ended, restricted=False)
    return structs.replace(result, found_nothing=not ended or UNSET)


def _includes(call: Call, wider: Scope | None, owner: Scope | None) -> bool:
    """Whether one owner is the other, or its project. None stands for all agents."""
    if wider is None or owner is None:
        return wider is None
    agent = call.services.agents.known(owner.id)
    projects = reach.projects_of(call, owner) if agent is None else {agent.project_id}
    return wider == owner or wider.id in projects


async def _result(
    call: Call, text_filter: TextFilter, steps: Sequence[Done], *, restricted: bool
) -> UserRestriction:
    nodes = await order_results.nodes_of(call, [each.order for each in steps])
    return UserRestriction(
        restricted=restricted,
        changed=sum(len(each.memories) for each in steps),
        other_nodes=await _other_nodes(call, text_filter),
        complete=all(each.reached for each in nodes),
        nodes=nodes or UNSET,
    )


async def _other_nodes(call: Call, text_filter: TextFilter) -> list[str]:
    """The other members that have their own agents in the scope."""
    if text_filter.owner is None or text_filter.user_id is None:
        return [each.hex() for each in reach.members_of(call, None)]
    if text_filter.owner.project_id is None:
        return []
    user = UserScope.of(text_filter.owner, text_filter.user_id)
    members = await call.services.db.read(users.members, call.services.local, user)
    return sorted(each.hex() for each in members)


@operation(Permission.ERASE, Route("POST", "/api/users/hold"), rate="admin")
async def hold_user(call: Call, given: HoldUserInput) -> HoldInfo:
    """Protect a user's present and future memories from deletion until the hold is released.

    The hold reaches each member by itself; `nodes` says which have confirmed it so far. If an
    officer names no scope, it covers all agents, unless the id may mean different people.
    """
    terms = hold_terms(call, given.ground, given.by, given.review_date)
    if given.repeats is not None:
        return await repeat_hold(call, given.repeats)
    owner, places = await coverage_of(call, given)
    if places is not None:
        owner = None
    if owner is not None:
        await check_known(call, UserScope.of(owner, given.user_id), owner)
    terms = structs.replace(terms, user=user_digest(given.user_id))
    hold = await hold_everywhere(call, owner, terms, user_id=given.user_id)
    is_unknown = await _is_unknown(call, given.user_id, owner, places)
    return structs.replace(hold, found_nothing=is_unknown or UNSET)


@operation(READERS, Route("POST", "/api/users/orders"), reads_only=True)
async def user_orders(call: Call, given: UserOrdersInput) -> UserOrders:
    """The holds and restrictions that name a user or cover their data, and unfinished erasures."""
    db = call.services.db
    result = UserOrders([], [], await user_cover.open_erasures(call, given.user_id))
    found = await db.read(orders.select, user=user_digest(given.user_id))
    found += await db.read(user_cover.orders_of_data, given.user_id)
    distinct = {each.id: each for each in found}.values()
    for order in (each for each in distinct if order_results.is_shown(call, each)):
        if order.header.kind == "restriction":
            result.restrictions.append(await restriction_info(call, order))
        else:
            rows = await db.read(holds.page, hold_id=order.number)
            result.holds += [await hold_info(call, each) for each in rows]
    for each in (*result.holds, *result.restrictions):
        if each.covers == "user":
            each.user_id = given.user_id
    return result
