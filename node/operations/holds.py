"""Legal holds, which block deletion, and restrictions, which hide memories from all agents."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, ClassVar, Final

import msgspec
from pydantic import Field

from erasure import legal_holds
from erasure.requests import InvalidScope, requester_of
from node import restriction
from node.access.tokens import Permission
from node.memory.forget import MAX_IDS
from node.operations.erasures import READERS, ScopeInput, find_scope
from node.operations.inputs import (
    Day,
    Flag,
    Id,
    Input,
    SequenceNumber,
    StorableText,
    clamped,
    described,
)
from node.operations.operation import Call, Operation
from node.restriction import Restricted
from storage.errors import InvalidInput
from storage.model import MemoryId
from storage.rows.privacy import holds, restrictions
from storage.rows.privacy.holds import Hold, HoldFacts
from storage.rows.privacy.restrictions import RestrictedMemory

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


class HoldPage(msgspec.Struct, frozen=True):
    """Holds, newest first, and the cursor of the next page if there may be one."""

    rows: Sequence[Hold]
    cursor: int | None


async def place_hold(call: Call, given: HoldInput) -> Hold:
    """Protect an agent, a project or some memories from deletion until the hold is released."""
    if given.ground not in legal_holds.GROUNDS:
        raise InvalidInput(f"ground is none of {', '.join(sorted(legal_holds.GROUNDS))}")
    if (given.scope is None) == (given.memories is None):
        raise InvalidInput("scope or memories is required, and not both")
    if given.review_date is not None and given.review_date < call.services.local.wall():
        raise InvalidInput("review_date is in the past")
    facts = HoldFacts(
        ground=given.ground,
        placed_by=given.by or call.credential.actor,
        review_at=given.review_date,
    )
    context = call.services.erasure
    if given.scope is None:
        return await legal_holds.place(context, sorted(set(given.memories or ())), facts)
    scope = await find_scope(call, given.scope)
    if isinstance(scope, str):
        raise InvalidScope("it was erased; hold what is left of it by the ids of the memories")
    return await legal_holds.place(context, scope, facts)


async def list_holds(call: Call, given: HoldListInput) -> HoldPage:
    """Legal holds of this node, newest first."""
    rows = await call.services.db.read(
        holds.page, released=given.released, before=given.cursor, limit=given.limit
    )
    return HoldPage(rows, rows[-1].hold_id if len(rows) == given.limit else None)


async def release_hold(call: Call, given: HoldId) -> Hold:
    """Release a hold; erased data that it retained is deleted within seconds."""
    requester = requester_of(call.services.local, call.credential.actor)
    return await legal_holds.release(call.services.erasure, given.id, requester)


PLACE_HOLD: Final = Operation("place_hold", Permission.ERASE, HoldInput, place_hold, rate="admin")
# READERS: the permissions ERASE and AUDIT; either is enough.
LIST_HOLDS: Final = Operation("list_holds", READERS, HoldListInput, list_holds)
RELEASE_HOLD: Final = Operation(
    "release_hold", Permission.ERASE, HoldId, release_hold, rate="admin"
)


@dataclass(slots=True, kw_only=True)
class RestrictionInput(Input):
    """Up to 500 memories, such as those about a person."""

    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_IDS)]


@dataclass(slots=True, kw_only=True)
class RestrictionListInput(Input):
    """A page of restricted memories after the id in `cursor`."""

    cursor: Id | None = None
    limit: Annotated[int, clamped(200, 1, 1_000)] = 200


class RestrictionPage(msgspec.Struct, frozen=True):
    """Restricted memories in id order, and the cursor of the next page if there may be one."""

    rows: Sequence[RestrictedMemory]
    cursor: MemoryId | None


async def restrict(call: Call, given: RestrictionInput) -> Restricted:
    """Hide memories from all agents and peers until the restriction is lifted."""
    return await restriction.restrict(
        call.services.memory, given.memories, actor=call.credential.actor
    )


async def lift_restriction(call: Call, given: RestrictionInput) -> list[MemoryId]:
    """Let agents read restricted memories again."""
    return await restriction.lift(call.services.memory, given.memories, actor=call.credential.actor)


async def list_restricted(call: Call, given: RestrictionListInput) -> RestrictionPage:
    """Restricted memories of this node, without their texts."""
    rows = await call.services.db.read(
        restrictions.page, after=given.cursor or b"", limit=given.limit
    )
    return RestrictionPage(rows, rows[-1].id if len(rows) == given.limit else None)


RESTRICT: Final = Operation("restrict", Permission.ERASE, RestrictionInput, restrict, rate="admin")
LIFT_RESTRICTION: Final = Operation(
    "lift_restriction", Permission.ERASE, RestrictionInput, lift_restriction, rate="admin"
)
LIST_RESTRICTED: Final = Operation(
    "list_restricted", READERS, RestrictionListInput, list_restricted
)
