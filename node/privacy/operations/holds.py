"""Legal holds, which block deletion, and restrictions, which hide memories from all agents."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any, ClassVar, Final

from msgspec import UNSET
from pydantic import Field

from erasure import legal_holds
from erasure.requests import InvalidScope, requester_of
from node.access.tokens import Permission
from node.api.inputs import (
    Day,
    Flag,
    Id,
    Input,
    SequenceNumber,
    StorableText,
    clamped,
    described,
)
from node.api.operation import Call, operation, project_label
from node.api.results import CursorPage, Result, Time, UsedLimit
from node.api.route import Route
from node.memory.forget import MAX_IDS
from node.privacy import restriction
from node.privacy.operations.erasures import READERS, ScopeInput, find_scope
from node.validation import not_allowed, one_of
from storage.errors import InvalidInput
from storage.model import ScopeKind, id_text, iso_time
from storage.rows.privacy import holds, restrictions
from storage.rows.privacy.holds import Hold, HoldFacts

MAX_HELD: Final = 10_000
"""Maximum memories per hold."""
Label = Annotated[StorableText, Field(min_length=1, max_length=200)]
"""The requester: a case number or an office."""


@dataclass(slots=True, kw_only=True)
class HoldInput(Input):
    """A hold on one agent or project (`scope`), or on `memories`."""

    RULES: ClassVar[Mapping[str, Any]] = {
        "oneOf": [{"required": [name]} for name in ("scope", "memories")]
    }

    scope: ScopeInput | None = None
    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_HELD)] | None = None
    ground: Annotated[str, described(enum=sorted(legal_holds.GROUNDS))]  # its legal basis
    by: Label | None = None
    review_date: Day = None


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
    """Protect an agent, a project or some memories from deletion until the hold is released."""
    facts = hold_facts(call, given.ground, given.by, given.review_date)
    if (given.scope is None) == (given.memories is None):
        raise InvalidInput("exactly one of scope and memories is required")
    context = call.services.erasure
    if given.scope is None:
        ids = sorted(set(given.memories or ()))
        return hold_info(call, await legal_holds.place(context, ids, facts))
    scope = await find_scope(call, given.scope)
    if isinstance(scope, str):
        raise InvalidScope("it was erased; place a hold on the remaining memories by their ids")
    return hold_info(call, await legal_holds.place(context, scope, facts))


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
    """Release a hold; erased data that it retained is deleted within seconds."""
    requester = requester_of(call.services.local, call.credential.actor)
    return hold_info(call, await legal_holds.release(call.services.erasure, given.id, requester))


@dataclass(slots=True, kw_only=True)
class RestrictionInput(Input):
    """Up to 500 memories, such as those about a person."""

    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_IDS)]


@dataclass(slots=True, kw_only=True)
class RestrictionListInput(Input):
    """A page of restricted memories after the id in `cursor`."""

    cursor: Id | None = None
    limit: Annotated[int, clamped(200, 1, 1_000)] = 200


class Restricted(Result):
    """The memories that are restricted now, and by memory id the nodes that must do the rest."""

    restricted: list[str]
    elsewhere: dict[str, str]


class Lifted(Result):
    """The memories that agents can read again."""

    lifted: list[str]


class RestrictionInfo(Result):
    """A restricted memory, without its text."""

    id: str
    agent: str
    project: str | None
    restricted_at: Time


class RestrictionPage(CursorPage):
    """Restricted memories in id order."""

    memories: list[RestrictionInfo]
    limit: UsedLimit = UNSET


@operation(Permission.ERASE, Route("POST", "/api/restrictions"), rate="admin")
async def restrict(call: Call, given: RestrictionInput) -> Restricted:
    """Hide memories from all agents and peers until the restriction is lifted."""
    done = await restriction.restrict(
        call.services.writing, given.memories, actor=call.credential.actor
    )
    elsewhere = {id_text(one): node_id.hex() for one, node_id in done.elsewhere.items()}
    return Restricted([*map(id_text, done.new)], elsewhere)


@operation(Permission.ERASE, Route("POST", "/api/restrictions/lift"), rate="admin")
async def lift_restriction(call: Call, given: RestrictionInput) -> Lifted:
    """Let agents read restricted memories again."""
    ids = await restriction.lift(call.services.writing, given.memories, actor=call.credential.actor)
    return Lifted([*map(id_text, ids)])


@operation(READERS, Route("GET", "/api/restrictions"))
async def list_restricted(call: Call, given: RestrictionListInput) -> RestrictionPage:
    """Restricted memories of this node, without their texts."""
    services = call.services
    rows = await services.db.read(restrictions.page, after=given.cursor or b"", limit=given.limit)
    memories = [
        RestrictionInfo(
            id=id_text(each.id),
            agent=services.agents.label(each.agent_id),
            project=project_label(services, each.project_id),
            restricted_at=iso_time(each.restricted_at),
        )
        for each in rows
    ]
    cursor = id_text(rows[-1].id) if len(rows) == given.limit else UNSET
    return RestrictionPage(memories, given.limit, next_cursor=cursor)
