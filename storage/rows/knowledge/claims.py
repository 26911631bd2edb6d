"""Claims: rows of `entity_attributes`, read together with the text and state of their memories.

A slot (aspect, kind, group key, claim key) contains the versions of one statement.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime

import msgspec

from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.entities import from_record, write
from storage.rows.knowledge.graphs import Graphs
from storage.text.calendar_dates import CalendarDate, end_moment, first_moment, is_date

SQL = load("claims")
CLAIM = "semantic"
"""The type of the memories of claims."""
ACTIVE = "active"
SUPERSEDED = "superseded"


class Slot(msgspec.Struct, frozen=True):
    """The key shared by all versions of one statement."""

    aspect_id: bytes
    kind: str
    """`attribute` (a fact) or `constraint` (a rule to follow)."""
    group_key: str  # a subtopic within the aspect
    claim_key: str  # the name of the statement within its group


@dataclass(frozen=True, slots=True)
class Claim:
    """One value of a slot. Its id is that of its memory."""

    id: MemoryId
    aspect_id: bytes
    kind: str
    group_key: str
    claim_key: str
    content: str | None
    """None if deleted."""
    status: str
    """`active`, `superseded` or `deleted`."""
    confidence: float
    importance: float
    pinned: bool
    version: int
    """From 1 within the slot."""
    version_root_id: MemoryId
    previous_attribute_id: MemoryId | None
    superseded_by: MemoryId | None
    proposal_id: bytes
    """The operation that made the claim and has its evidence."""
    created_at: datetime
    """When it became true; for a plan, or a text such as "last week", when it was said."""
    updated_at: datetime
    superseded_at: datetime | None = None
    scope_label: str | None = None
    metadata: str | None = None
    holds_from: CalendarDate | None = None
    holds_until: CalendarDate | None = None
    is_private: bool = False
    """Whether it is in a general graph, and hidden from the agent's users and colleagues."""

    @property
    def starts_at(self) -> datetime:
        """See `start_of`."""
        return start_of(self.holds_from, self.created_at)

    @property
    def slot(self) -> Slot:
        """The slot that the claim belongs to."""
        return Slot(self.aspect_id, self.kind, self.group_key, self.claim_key)

    @property
    def is_active(self) -> bool:
        """Whether it is a current value."""
        return self.status == ACTIVE


def start_of(holds_from: CalendarDate | None, created_at: datetime) -> datetime:
    """When a claim begins to hold. One that begins on the day of its creation begins with that."""
    if holds_from is None or first_moment(holds_from) <= created_at < end_moment(holds_from):
        return created_at
    return first_moment(holds_from)


def period_tags(holds_from: CalendarDate | None, holds_until: CalendarDate | None) -> list[str]:
    """A claim's dates as tags of its memory, which reach peers, exports and every kind of hit."""
    dates = {"from": holds_from, "until": holds_until}
    return [f"{word}:{date}" for word, date in dates.items() if date is not None]


def period_in(tags: Sequence[str]) -> tuple[CalendarDate | None, CalendarDate | None]:
    """The dates of `period_tags`."""
    pairs = (tag.partition(":") for tag in reversed(tags))
    dates = {word: date for word, _, date in pairs if is_date(date)}
    return dates.get("from"), dates.get("until")


async def add(tx: Tx, graph: int, rows: Collection[Claim]) -> None:
    """Insert the claims of memories that this transaction stored."""
    await write(tx, SQL.insert_claims, rows, graph=graph)


async def by_id(tx: Tx, graphs: Graphs, claim_id: MemoryId) -> Claim | None:
    """A claim in any state."""
    row = await tx.fetchrow(SQL.claim_by_id, id=claim_id, graphs=graphs.ids)
    return None if row is None else from_record(Claim, row)


async def stated_in(tx: Tx, graphs: Graphs, source: MemoryId) -> list[Claim]:
    """The current claims that quote a text."""
    rows = await tx.fetch(SQL.stated_in, source=source, graphs=graphs.ids)
    return [from_record(Claim, row) for row in rows]


async def in_slots(
    tx: Tx, graphs: Graphs, aspects: Collection[bytes], keys: Collection[str]
) -> list[Claim]:
    """The active claims and the newest claim of each slot with these aspects and keys.

    The newest version comes first.
    """
    rows = await tx.fetch(SQL.values_of, graphs=graphs.ids, aspects=list(aspects), keys=list(keys))
    return [from_record(Claim, row) for row in rows]


async def history(tx: Tx, graphs: Graphs, slot: Slot) -> list[Claim]:
    """The active and superseded values of a slot, in the order in which they became true."""
    rows = await tx.fetch(SQL.history_of, graphs=graphs.ids, **msgspec.structs.asdict(slot))
    return [from_record(Claim, row) for row in rows]


async def active(
    tx: Tx, graphs: Graphs, aspects: Sequence[bytes], as_of: datetime | None = None
) -> list[Claim]:
    """The claims of the given aspects that are active, or were at `as_of`."""
    rows = await tx.fetch(SQL.active_of, **graphs.arguments, aspects=list(aspects), as_of=as_of)
    return [from_record(Claim, row) for row in rows]


async def count_active(tx: Tx, aspects: Collection[bytes]) -> dict[bytes, int]:
    """The numbers of active claims of those aspects that have any."""
    rows = await tx.fetch(SQL.count_active, aspects=list(aspects))
    return {row["aspect_id"]: row["count"] for row in rows}


async def move(
    tx: Tx, source: bytes, target: bytes, ids: Sequence[MemoryId] | None = None
) -> list[MemoryId]:
    """Reassign an aspect's claims, or only `ids`, to another aspect; returns their ids."""
    given = None if ids is None else list(ids)
    rows = await tx.fetch(SQL.move_claims, source=source, target=target, ids=given)
    return [row["id"] for row in rows]


async def is_hidden(tx: Tx, claim: Claim) -> bool:
    """Whether the aspect or the entity of a claim is archived."""
    return bool(await tx.fetchval(SQL.is_hidden, aspect_id=claim.aspect_id))


class Contradiction(msgspec.Struct, frozen=True):
    """Two values of a slot that exclude each other."""

    id: bytes
    left_id: MemoryId
    right_id: MemoryId
    left_content: str | None
    right_content: str | None
    reason: str
    """`negation_mismatch` or `antonym_conflict`."""
    resolution: str | None
    """Why the contradiction is resolved; None while both claims are active."""
    detected_at: datetime


class NewContradiction(msgspec.Struct, frozen=True):
    """A contradiction between a new claim and another one of its slot."""

    id: bytes
    one: MemoryId
    other: MemoryId
    reason: str
    now: datetime


async def add_contradictions(tx: Tx, graph: int, rows: Collection[NewContradiction]) -> None:
    """Insert contradictions."""
    await write(tx, SQL.insert_contradictions, rows, graph=graph)


async def contradictions(
    tx: Tx,
    graphs: Graphs,
    *,
    id: bytes | None = None,
    claims: Sequence[MemoryId] | None = None,
    resolved: bool | None = None,
    limit: int = 1,
    offset: int = 0,
) -> list[Contradiction]:
    """Contradictions, newest first; a filter of None matches all."""
    rows = await tx.fetch(
        SQL.contradictions,
        **graphs.arguments,
        id=id,
        claims=None if claims is None else list(claims),
        resolved=resolved,
        limit=limit,
        offset=offset,
    )
    return [from_record(Contradiction, row) for row in rows]
