"""Legal holds, which block deletion, and restrictions, which hide memories from all agents.

Each is placed and ended on this node first, and then on the members that allow this node.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from itertools import chain
from typing import Annotated, Any, ClassVar, Final

from msgspec import UNSET, structs
from pydantic import Field

from erasure import legal_holds
from erasure.requests import InvalidScope, requester_of
from node.access.tokens import Permission
from node.api.inputs import (
    Day,
    Flag,
    Id,
    Input,
    NodeName,
    SequenceNumber,
    StorableText,
    clamped,
    described,
)
from node.api.operation import Call, operation, project_label
from node.api.results import CursorPage, Omittable, Result, Time, UsedLimit
from node.api.route import Route
from node.memory.forget import MAX_IDS
from node.privacy import asks, restriction
from node.privacy.operations import reach
from node.privacy.operations.erasures import READERS, ScopeInput, find_scope
from node.privacy.operations.reach import MatchesAt, NodeReached
from node.validation import not_allowed, one_of
from storage.errors import InvalidInput, NotFound
from storage.model import MemoryId, NodeId, Scope, ScopeKind, id_text, iso_time
from storage.rows.privacy import data_subjects, holds, restrictions
from storage.rows.privacy.holds import Hold, HoldFacts
from storage.rows.privacy.personal_texts import TextFilter

MAX_HELD: Final = 10_000
"""Maximum memories per hold."""
RESTRICTION_STEP: Final = "restriction"
Elsewhere = Annotated[list[MatchesAt], Field(max_length=1_000)]
Label = Annotated[StorableText, Field(min_length=1, max_length=200)]
"""The requester: a case number or an office."""


@dataclass(slots=True, kw_only=True)
class HoldInput(Input):
    """A hold on one agent or project (`scope`), or on `memories` and on those `elsewhere`.

    `repeats` is the number of the same hold from an earlier call. It is then placed only on the
    nodes that this call did not reach.
    """

    RULES: ClassVar[Mapping[str, Any]] = {
        "oneOf": [
            {"required": ["scope"]},
            {"anyOf": [{"required": [name]} for name in ("memories", "elsewhere")]},
        ]
    }

    scope: ScopeInput | None = None
    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_HELD)] | None = None
    ground: Annotated[str, described(enum=sorted(legal_holds.GROUNDS))]  # its legal basis
    by: Label | None = None
    review_date: Day = None
    elsewhere: Annotated[Elsewhere, Field(min_length=1)] | None = None
    repeats: SequenceNumber = None


@dataclass(slots=True, kw_only=True)
class HoldId(Input):
    """One hold, by its number."""

    id: Annotated[int, clamped(0, 0, 1 << 53)]


@dataclass(slots=True, kw_only=True)
class HoldListInput(Input):
    """A page of holds below the number `cursor`; released ones only if asked for."""

    released: Flag = False
    cursor: SequenceNumber = None
    limit: Annotated[int, clamped(50, 1, 200)] = 50


class HoldInfo(Result):
    """A legal hold. It `covers` the agent or project `name`, or a number of `memories`."""

    hold: int
    covers: str
    name: str | None
    memories: int | None
    ground: str
    placed_by: str
    placed_at: Time
    review_at: Time | None
    released_at: Time | None
    nodes: Omittable[list[NodeReached]] = (
        UNSET  # the members that were asked to place or release it
    )


class HoldPage(CursorPage):
    """Legal holds, newest first."""

    holds: list[HoldInfo]
    limit: UsedLimit = UNSET


def hold_info(call: Call, hold: Hold) -> HoldInfo:
    name = None
    if hold.covers == ScopeKind.AGENT and hold.ext_id is not None:
        name = call.services.agents.label(hold.ext_id)
    elif hold.covers == ScopeKind.PROJECT:
        name = project_label(call.services, hold.ext_id)
    return HoldInfo(
        hold=hold.hold_id,
        covers=hold.covers,
        name=name,
        memories=hold.memories or None,
        ground=hold.ground,
        placed_by=hold.placed_by,
        placed_at=iso_time(hold.placed_at),
        review_at=iso_time(hold.review_at),
        released_at=iso_time(hold.released_at),
    )


def hold_facts(call: Call, ground: str, by: str | None, review: datetime | None) -> HoldFacts:
    """The checked fields of a new hold. Raises InvalidInput."""
    if ground not in legal_holds.GROUNDS:
        raise not_allowed("ground", one_of(sorted(legal_holds.GROUNDS)), ground)
    if review is not None and review < call.services.local.wall():
        raise InvalidInput("review_date is in the past")
    return HoldFacts(ground=ground, placed_by=by or call.credential.actor, review_at=review)


@operation(Permission.ERASE, Route("POST", "/api/holds"), rate="admin")
async def place_hold(call: Call, given: HoldInput) -> HoldInfo:
    """Protect an agent, a project or some memories from deletion until the hold is released.

    Every member that allows this node places the same hold on what it has.
    """
    facts = hold_facts(call, given.ground, given.by, given.review_date)
    if (given.scope is None) == (given.memories is None and given.elsewhere is None):
        raise InvalidInput("exactly one of scope and memories is required")
    if given.scope is None:
        elsewhere = {*chain(*reach.listed_by_node(call, given.elsewhere or ()).values())}
        elsewhere.update(await _former_copies(call, given.memories or []))
        await _check_stored(call, {*(given.memories or ())} - elsewhere)
        ids = sorted(elsewhere.union(given.memories or ()))
        return await hold_everywhere(call, ids, TextFilter(ids=ids), facts, given.repeats)
    scope = await find_scope(call, given.scope)
    if isinstance(scope, str):
        raise InvalidScope("it was erased; place a hold on the remaining memories by their ids")
    return await hold_everywhere(call, scope, TextFilter(owner=scope), facts, given.repeats)


async def _check_stored(call: Call, ids: Collection[MemoryId]) -> None:
    stored = await call.services.db.read(data_subjects.homes, sorted(ids))
    if absent := sorted({*ids} - stored.keys()):
        raise NotFound(f"memory {id_text(absent[0])} not found")


async def _former_copies(call: Call, ids: list[MemoryId]) -> dict[MemoryId, NodeId]:
    """The home of each that was here until it was withdrawn, as a restriction does."""
    access = call.services.access.current
    withdrawn = await call.services.db.read(data_subjects.withdrawn, ids)
    return {
        memory_id: card.home_node
        for memory_id, agent_id in withdrawn.items()
        for card in access.cards_of(agent_id)
    }


async def hold_everywhere(
    call: Call,
    held: Scope | list[MemoryId],
    whose: TextFilter,
    facts: HoldFacts,
    repeats: int | None,
) -> HoldInfo:
    """Place a hold here, unless it `repeats` one, and its parts on the members."""
    members = reach.members_of(call, whose.owner)
    if repeats is None:
        context = call.services.erasure
        hold = await legal_holds.place(context, held, facts, is_part=bool(members))
    else:
        hold = await _open_hold(call, repeats)
    facts = HoldFacts(ground=hold.ground, placed_by=hold.placed_by, review_at=hold.review_at)
    parts = [asks.PlaceHold(each, facts, hold.placed_at) for each in reach.in_parts(whose)]
    nodes = await reach.change_members(call, dict.fromkeys(members, parts))
    return structs.replace(hold_info(call, hold), nodes=nodes or UNSET)


async def _open_hold(call: Call, number: int) -> Hold:
    found = await call.services.db.read(holds.page, hold_id=number, released=False)
    if not found:
        raise NotFound(f"hold {number} not found, or released")
    return found[0]


@operation(READERS, Route("GET", "/api/holds"))
async def list_holds(call: Call, given: HoldListInput) -> HoldPage:
    """Legal holds of this node, newest first."""
    rows = await call.services.db.read(
        holds.page, released=given.released, before=given.cursor, limit=given.limit
    )
    cursor = str(rows[-1].hold_id) if len(rows) == given.limit else UNSET
    return HoldPage([hold_info(call, each) for each in rows], given.limit, next_cursor=cursor)


@operation(Permission.ERASE, Route("DELETE", "/api/holds/{id}"), rate="admin")
async def release_hold(call: Call, given: HoldId) -> HoldInfo:
    """Release a hold; erased data that it retained is deleted within seconds.

    The members release their parts of it. Repeat the call if `nodes` has one that was not reached.
    """
    requester = requester_of(call.services.local, call.credential.actor)
    hold = await legal_holds.release(call.services.erasure, given.id, requester)
    asked = dict.fromkeys(reach.members_of(call, None), (asks.ReleaseHold(hold.placed_at),))
    nodes = await reach.change_members(call, asked)
    return structs.replace(hold_info(call, hold), nodes=nodes or UNSET)


@dataclass(slots=True, kw_only=True)
class LiftInput(Input):
    """Up to 500 `memories` of this node, such as those about a person, and those `elsewhere`."""

    RULES: ClassVar[Mapping[str, Any]] = {
        "anyOf": [{"required": [name]} for name in ("memories", "elsewhere")]
    }

    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_IDS)] = field(
        default_factory=list
    )
    elsewhere: Annotated[Elsewhere, Field(min_length=1)] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class RestrictionInput(LiftInput):
    """Up to 500 `memories` of this node, such as those about a person, and those `elsewhere`.

    `subject_request` is the number of a request in the register. It then has as `missing_nodes`
    those that were not reached, and those that were `not_searched`.
    """

    not_searched: Annotated[list[NodeName], Field(max_length=1_000)] = field(default_factory=list)
    subject_request: SequenceNumber = None


@dataclass(slots=True, kw_only=True)
class RestrictionListInput(Input):
    """A page of restricted memories after the id in `cursor`, here or at the member `node_id`."""

    cursor: Id | None = None
    limit: Annotated[int, clamped(200, 1, 1_000)] = 200
    node_id: NodeName | None = None


class Restricted(Result):
    """The memories that are restricted here now, and the members that were asked for the rest.

    `elsewhere` has, by memory id, the nodes that were not reached for copies that are here.
    """

    restricted: list[str]
    elsewhere: dict[str, str]
    nodes: Omittable[list[NodeReached]] = UNSET


class Lifted(Result):
    """The memories that agents can read again here, and the members that were asked."""

    lifted: list[str]
    nodes: Omittable[list[NodeReached]] = UNSET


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


@operation(Permission.ERASE, Route("POST", "/api/restrictions"), rate="admin")
async def restrict(call: Call, given: RestrictionInput) -> Restricted:
    """Hide memories from all agents and peers until the restriction is lifted.

    Each memory is restricted on the node of its agent, if that allows this node.
    """
    listed = _listed_elsewhere(call, given)
    not_searched = [*map(call.member, given.not_searched)]
    await reach.check_request(call, given.subject_request)
    at = call.services.local.wall()
    actor = call.credential.actor
    gone = await _former_copies(call, given.memories)
    here = [each for each in given.memories if each not in gone]
    done = await restriction.restrict(call.services.writing, here, actor=actor, at=at)
    members = reach.members_of(call, None)
    for memory_id, home in {**gone, **done.elsewhere}.items():
        if home in members:
            listed.setdefault(home, set()).add(memory_id)
    nodes = await _change_listed(call, listed, partial(asks.Restrict, at=at))
    reached = {bytes.fromhex(each.node_id) for each in nodes if each.reached}
    unsearched = [reach.outcome(call, each, reach.NOT_SEARCHED) for each in not_searched]
    await reach.note_step(
        call, given.subject_request, RESTRICTION_STEP, TextFilter(), nodes + unsearched
    )
    left = {id_text(one): home.hex() for one, home in done.elsewhere.items() if home not in reached}
    return Restricted([*map(id_text, done.new)], left, nodes or UNSET)


@operation(Permission.ERASE, Route("POST", "/api/restrictions/lift"), rate="admin")
async def lift_restriction(call: Call, given: LiftInput) -> Lifted:
    """Let agents read restricted memories again."""
    listed = _listed_elsewhere(call, given)
    ids = await restriction.lift(call.services.writing, given.memories, actor=call.credential.actor)
    nodes = await _change_listed(call, listed, asks.Lift)
    return Lifted([*map(id_text, ids)], nodes or UNSET)


def _listed_elsewhere(call: Call, given: LiftInput) -> dict[NodeId, set[MemoryId]]:
    if not (given.memories or given.elsewhere):
        raise InvalidInput("memories is required")
    return reach.listed_by_node(call, given.elsewhere)


async def _change_listed(
    call: Call, listed: Mapping[NodeId, set[MemoryId]], ask: Callable[[TextFilter], asks.Ask]
) -> list[NodeReached]:
    parts = {home: reach.in_parts(TextFilter(ids=sorted(ids))) for home, ids in listed.items()}
    return await reach.change_members(call, {home: [*map(ask, parts[home])] for home in parts})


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
