"""Legal holds, which block deletion; `node/privacy/orders.py` carries them out."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any, ClassVar, Final

from msgspec import UNSET, structs
from pydantic import Field

from erasure import legal_holds
from erasure.requests import InvalidScope
from erasure.tier_registry import has_rows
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
from node.api.operation import Call, operation
from node.api.results import CursorPage, Omittable, Time, UsedLimit
from node.api.route import Route
from node.privacy.operations import order_results, reach
from node.privacy.operations.erasures import READERS, ScopeInput, find_scope
from node.privacy.operations.order_results import OrderInfo
from node.privacy.operations.reach import MatchesAt
from node.validation import not_allowed, one_of
from storage.errors import InvalidInput, NotFound
from storage.identity.order_records import MAX_LISTED, Terms
from storage.model import OWNERS, MemoryId, NodeId, Scope, ScopeKind, id_text, iso_time
from storage.rows.privacy import data_subjects, holds, orders
from storage.rows.privacy.holds import Hold

MAX_HELD: Final = 10_000
"""The most memories of one node in a hold or a restriction."""
Elsewhere = Annotated[list[MatchesAt], Field(max_length=1_000)]
Label = Annotated[StorableText, Field(min_length=1, max_length=200)]
"""The requester: a case number or an office."""


@dataclass(slots=True, kw_only=True)
class HoldInput(Input):
    """A hold on one agent or project (`scope`), or on `memories` and on those `elsewhere`.

    `repeats` is the number of the same hold from an earlier call; no second hold is then placed.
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
    """A page of holds or restrictions below the number `cursor`; ended ones only if asked for."""

    released: Flag = False
    cursor: SequenceNumber = None
    limit: Annotated[int, clamped(50, 1, 200)] = 50


class HoldInfo(OrderInfo):
    """A legal hold."""

    hold: int
    ground: str
    review_at: Time | None
    found_nothing: Omittable[bool] = UNSET  # from `hold_user`: no node has the id


class HoldPage(CursorPage):
    """Legal holds, newest first."""

    holds: list[HoldInfo]
    limit: UsedLimit = UNSET


async def hold_info(call: Call, hold: Hold) -> HoldInfo:
    """A hold that was released in release 0.9 or earlier has no order."""
    found = await call.services.db.read(orders.select, kind="hold", numbers=[hold.hold_id])
    owner = None
    if hold.covers in OWNERS and hold.ext_id is not None:
        owner = Scope(ScopeKind(hold.covers), hold.ext_id)
    info = OrderInfo(
        covers=hold.covers,
        name=order_results.owner_name(call, owner),
        memories=hold.memories or None,
        placed_by=hold.placed_by,
        placed_at=iso_time(hold.placed_at),
        released_at=iso_time(hold.released_at),
    )
    if found:
        info = await order_results.with_progress(call, found[0], info)
    return HoldInfo(
        **structs.asdict(info),
        hold=hold.hold_id,
        ground=hold.ground,
        review_at=iso_time(hold.review_at),
    )


def hold_terms(call: Call, ground: str, by: str | None, review: datetime | None) -> Terms:
    """The checked fields of a new hold. Raises InvalidInput."""
    if ground not in legal_holds.GROUNDS:
        raise not_allowed("ground", one_of(sorted(legal_holds.GROUNDS)), ground)
    if review is not None and review < call.services.local.wall():
        raise InvalidInput("review_date is in the past")
    return Terms(ground=ground, placed_by=by or call.credential.actor, review_at=review)


@operation(Permission.ERASE, Route("POST", "/api/holds"), rate="admin")
async def place_hold(call: Call, given: HoldInput) -> HoldInfo:
    """Protect an agent, a project or some memories from deletion until the hold is released.

    The hold reaches each member by itself; `nodes` says which have confirmed it so far.
    """
    terms = hold_terms(call, given.ground, given.by, given.review_date)
    if (given.scope is None) == (given.memories is None and given.elsewhere is None):
        raise InvalidInput("exactly one of scope and memories is required")
    if given.repeats is not None:
        return await repeat_hold(call, given.repeats)
    if given.scope is None:
        ids, homes = await listed_memories(call, given.memories or [], given.elsewhere or [])
        terms = structs.replace(terms, memories=tuple(sorted(ids)))
        return await hold_everywhere(call, None, terms, homes={*homes.values()})
    scope = await find_scope(call, given.scope)
    if isinstance(scope, str):
        raise InvalidScope("it was erased; place a hold on the remaining memories by their ids")
    await check_known(call, scope, scope)
    return await hold_everywhere(call, scope, terms)


async def check_known(call: Call, held: Scope, owner: Scope) -> None:
    """Raise NotFound for a scope of which neither this node nor a member can have data."""
    is_here = await call.services.db.read(has_rows, call.services.local, held)
    if not is_here and not reach.members_of(call, owner):
        raise NotFound(f"{held.kind} not found")


async def listed_memories(
    call: Call, here: Sequence[MemoryId], elsewhere: Sequence[MatchesAt]
) -> tuple[set[MemoryId], dict[MemoryId, NodeId]]:
    """All ids, and the other nodes that have some. Raises NotFound and InvalidInput."""
    db = call.services.db
    access = call.services.access.current
    listed = reach.listed_by_node(call, elsewhere)
    homes = {each: node_id for node_id, ids in listed.items() for each in ids}
    withdrawn = await db.read(data_subjects.withdrawn, here)  # as a restriction does with copies
    for memory_id, agent_id in withdrawn.items():
        for card in access.cards_of(agent_id):
            homes[memory_id] = card.home_node
    ids = {*here, *homes}
    if len(ids) > MAX_LISTED:
        raise InvalidInput(f"a list may have at most {MAX_LISTED} memories")
    homes |= await db.read(data_subjects.homes, sorted(ids))
    if absent := sorted(ids - homes.keys()):
        raise NotFound(f"memory {id_text(absent[0])} not found")
    own = call.services.local.node_id
    return ids, {memory_id: home for memory_id, home in homes.items() if home != own}


async def hold_everywhere(
    call: Call,
    owner: Scope | None,
    terms: Terms,
    *,
    user_id: str | None = None,
    homes: Collection[NodeId] | None = None,
) -> HoldInfo:
    """Place a hold, and wait for the members that are within reach."""
    placing = call.services.orders
    actor = call.credential.actor
    done = await placing.place("hold", owner, terms, actor=actor, user_id=user_id, homes=homes)
    await placing.await_answers([done.order])
    return await _open_hold(call, done.order.number)


async def repeat_hold(call: Call, number: int) -> HoldInfo:
    """Raises NotFound."""
    for order in await call.services.db.read(orders.select, kind="hold", numbers=[number]):
        await call.services.orders.send_again(order)
        await call.services.orders.await_answers([order])
    return await _open_hold(call, number)


async def _open_hold(call: Call, number: int) -> HoldInfo:
    """Raises NotFound."""
    found = await call.services.db.read(holds.page, hold_id=number, released=False)
    if not found:
        raise NotFound(f"hold {number} not found, or released")
    return await hold_info(call, found[0])


@operation(READERS, Route("GET", "/api/holds"))
async def list_holds(call: Call, given: HoldListInput) -> HoldPage:
    """Legal holds of this node, newest first, with the releases that are still on their way."""
    db = call.services.db
    also = [each.number for each in await db.read(orders.select, kind="hold", only_live=True)]
    rows = await db.read(
        holds.page, released=given.released, also=also, before=given.cursor, limit=given.limit
    )
    cursor = str(rows[-1].hold_id) if len(rows) == given.limit else UNSET
    return HoldPage([await hold_info(call, each) for each in rows], given.limit, next_cursor=cursor)


@operation(Permission.ERASE, Route("DELETE", "/api/holds/{id}"), rate="admin")
async def release_hold(call: Call, given: HoldId) -> HoldInfo:
    """Release a hold; erased data that it retained is deleted within seconds.

    The release reaches each member by itself; `nodes` says which have confirmed it so far.
    """
    db = call.services.db
    if not await db.read(holds.page, hold_id=given.id):
        raise NotFound("hold not found")
    await call.services.orders.adopt()
    found = await db.read(orders.select, kind="hold", numbers=[given.id])
    await order_results.end_all(call, found)
    (hold,) = await db.read(holds.page, hold_id=given.id)
    return await hold_info(call, hold)
