"""Holds and restrictions for one end user, by their id."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, cast

from msgspec import UNSET

from erasure import legal_holds, users
from node.access.tokens import Permission
from node.api.inputs import Day, SequenceNumber, described
from node.api.operation import Call, operation
from node.api.results import Omittable, Result
from node.api.route import Route
from node.privacy import asks
from node.privacy.operations import reach
from node.privacy.operations.desk import OfficersDesk
from node.privacy.operations.holds import (
    RESTRICTION_STEP,
    HoldInfo,
    Label,
    hold_everywhere,
    hold_facts,
)
from node.privacy.operations.reach import NodeReached
from node.privacy.operations.users import ExportUserInput, UserInput, owner_of, user_of
from storage.rows.privacy.personal_texts import TextFilter
from storage.user_scope import UserScope


@dataclass(slots=True, kw_only=True)
class LiftUserInput(ExportUserInput):
    """A user of one agent, of all agents in a `project`, or of `all_agents` on all nodes."""


@dataclass(slots=True, kw_only=True)
class RestrictUserInput(LiftUserInput):
    """A user of one agent, of all agents in a `project`, or of `all_agents` on all nodes.

    `subject_request` is the number of a request in the register, which then has the nodes that
    were not reached as `missing_nodes`.
    """

    subject_request: SequenceNumber = None


@dataclass(slots=True, kw_only=True)
class HoldUserInput(UserInput):
    """The user whose memories are held, and why. `repeats` is as for `place_hold`."""

    ground: Annotated[str, described(enum=sorted(legal_holds.GROUNDS))]  # its legal basis
    by: Label | None = None
    review_date: Day = None
    repeats: SequenceNumber = None


class UserRestriction(Result):
    """Whether the user is restricted now, and how many memories the call hid or restored here."""

    restricted: bool
    changed: int
    other_nodes: list[str]  # members that may have their own data for the user
    nodes: Omittable[list[NodeReached]] = UNSET  # the members that were asked to do the same


@operation(Permission.ERASE, Route("POST", "/api/users/restrict"), rate="admin")
async def restrict_user(call: Call, given: RestrictUserInput) -> UserRestriction:
    """Hide a user's memories from all agents and peers, and refuse new ones, until it is lifted.

    Unless it is for one agent, every member that allows this node does the same; `nodes` names the
    others.
    """
    whose = TextFilter(given.user_id, await owner_of(call, given))
    await reach.check_request(call, given.subject_request)
    done = await _change_everywhere(call, asks.Restrict(whose, call.services.local.wall()))
    await reach.note_step(call, given.subject_request, RESTRICTION_STEP, whose, done.nodes or ())
    return done


@operation(Permission.ERASE, Route("POST", "/api/users/unrestrict"), rate="admin")
async def unrestrict_user(call: Call, given: LiftUserInput) -> UserRestriction:
    """Lift the restriction of a user and of all their memories, on the same nodes."""
    whose = TextFilter(given.user_id, await owner_of(call, given))
    return await _change_everywhere(call, asks.Lift(whose))


async def _change_everywhere(call: Call, ask: asks.Restrict | asks.Lift) -> UserRestriction:
    services = call.services
    here = cast("asks.Changed", await OfficersDesk(services).answer(ask, call.credential.actor))
    homes = reach.homes_of(call, ask.whose.owner)
    nodes = await reach.change_members(call, dict.fromkeys(homes, (ask,)))
    others = await _other_nodes(call, ask.whose)
    return UserRestriction(isinstance(ask, asks.Restrict), here.count, others, nodes or UNSET)


async def _other_nodes(call: Call, whose: TextFilter) -> list[str]:
    """The other members that have their own agents in the scope."""
    if whose.owner is None or whose.user_id is None:
        return [each.hex() for each in reach.members_of(call, None)]
    if whose.owner.project_id is None:
        return []
    user = UserScope.of(whose.owner, whose.user_id)
    members = await call.services.db.read(users.members, call.services.local, user)
    return sorted(each.hex() for each in members)


@operation(Permission.ERASE, Route("POST", "/api/users/hold"), rate="admin")
async def hold_user(call: Call, given: HoldUserInput) -> HoldInfo:
    """Protect a user's present and future memories from deletion until the hold is released.

    Every member of the project that allows this node places the same hold.
    """
    facts = hold_facts(call, given.ground, given.by, given.review_date)
    user = await user_of(call, given)
    return await hold_everywhere(
        call, user, TextFilter(given.user_id, user.owner), facts, given.repeats
    )
