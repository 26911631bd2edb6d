"""Summaries of the knowledge graph for lists and trees; all counts are of active rows.

A claim is a stored statement about an entity. It is an attribute (a fact) or a constraint (a rule).
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec

from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.claims import Claim
from storage.rows.knowledge.entities import Entity, from_record
from storage.rows.knowledge.graphs import Graphs
from storage.rows.knowledge.tasks import Task

SQL = load("outlines")
PREVIEW: Final = 200
"""Characters of a claim in `SlotSummary.preview`."""
MAX_LINKS: Final = 500  # most links that are listed for one entity


class EntitySummary(msgspec.Struct, frozen=True):
    """An entity with the counts of its related rows."""

    entity: Entity
    aspects: int
    attributes: int
    constraints: int
    incoming: int
    """Links from other entities."""
    outgoing: int
    mentions: int
    """Number of memories that mention it."""
    task: Task | None
    """Set for an entity that is a task (a work item)."""


class SlotSummary(msgspec.Struct, frozen=True):
    """A slot, one group and claim key of an aspect, with the counts of its values."""

    aspect_id: bytes
    group_key: str  # names a subtopic of the aspect
    claim_key: str  # names the statement within that group
    attributes: int
    constraints: int
    superseded: int
    updated_at: datetime
    preview: str | None
    """The start of the most important active value."""


class NamedLink(msgspec.Struct, frozen=True):
    """A link with the names of its source and target."""

    id: bytes
    dependency_type: str
    strength: float
    confidence: float
    reason: str | None
    source_entity_id: bytes
    source_entity_name: str
    target_entity_id: bytes
    target_entity_name: str
    aspect_id: bytes | None
    created_at: datetime
    updated_at: datetime


class SameName(msgspec.Struct, frozen=True):
    """A canonical name that several active entities have."""

    canonical_name: str
    ids: Sequence[bytes]
    types: Sequence[str]


class GraphTotals(msgspec.Struct, frozen=True):
    """The size of an agent's graph."""

    entities: int
    aspects: int
    attributes: int
    constraints: int
    links: int
    pending: int
    """Proposed changes that wait for a decision."""
    texts: int
    """Memories that mention an entity."""
    used: int
    """How many of `texts` are a claim or the source of one."""
    weight: float
    """The mean weight of aspects; a weight, 0 to 1, orders the aspects of an entity."""


async def candidate_names(tx: Tx, graphs: Graphs, name: str, limit: int) -> list[str]:
    """Names of active entities: those that overlap a canonical name, then the most mentioned."""
    rows = await tx.fetch(SQL.candidate_names, **graphs.arguments, name=name, limit=limit)
    return [row["name"] for row in rows]


async def ranked(
    tx: Tx,
    graphs: Graphs,
    *,
    types: Sequence[str] = (),
    part: str | None = None,
    pinned: bool = False,
    latest: bool = False,
    min_mentions: int = 0,
    limit: int,
    offset: int = 0,
) -> list[bytes]:
    """Ids of active entities, pinned ones first, then the most mentioned.

    No type means all; `part` is a substring of the canonical name; `pinned` selects only pinned
    ones; `min_mentions` is a lower limit. With `latest` the most recently changed are first.
    """
    rows = await tx.fetch(
        SQL.ranked_entities,
        **graphs.arguments,
        types=list(types) or None,
        part=part,
        pinned=pinned,
        latest=latest,
        min_mentions=min_mentions,
        limit=limit,
        offset=offset,
    )
    return [row["id"] for row in rows]


async def summaries(tx: Tx, graphs: Graphs, ids: Sequence[bytes]) -> list[EntitySummary]:
    """Entities with the counts of their related rows, in the order of `ids`."""
    rows = await tx.fetch(SQL.entity_summaries, **graphs.arguments, ids=list(ids))
    counts = ("aspects", "attributes", "constraints", "incoming", "outgoing", "mentions")
    return [
        EntitySummary(
            from_record(Entity, row),
            **{name: row[name] for name in counts},
            task=None if row["status"] is None else from_record(Task, row),
        )
        for row in rows
    ]


async def slots(
    tx: Tx, graphs: Graphs, aspects: Sequence[bytes], as_of: datetime | None = None
) -> list[SlotSummary]:
    """The slots of the given aspects by group and claim key."""
    rows = await tx.fetch(
        SQL.slots_of, **graphs.arguments, aspects=list(aspects), preview=PREVIEW, as_of=as_of
    )
    return [from_record(SlotSummary, row) for row in rows]


async def claims(
    tx: Tx,
    graphs: Graphs,
    aspect_id: bytes,
    *,
    group_key: str | None = None,
    claim_key: str | None = None,
    kind: str | None = None,
    status: str | None = None,
    version: int | None = None,
    as_of: datetime | None = None,
    limit: int,
    offset: int = 0,
) -> list[Claim]:
    """Claims of an aspect, newest first; a filter of None matches all."""
    rows = await tx.fetch(
        SQL.claims_page,
        **graphs.arguments,
        aspect_id=aspect_id,
        group_key=group_key,
        claim_key=claim_key,
        kind=kind,
        status=status,
        version=version,
        as_of=as_of,
        limit=limit,
        offset=offset,
    )
    return [from_record(Claim, row) for row in rows]


async def links(
    tx: Tx,
    graphs: Graphs,
    entity_id: bytes,
    *,
    incoming: bool,
    outgoing: bool,
    as_of: datetime | None = None,
) -> list[NamedLink]:
    """The 500 strongest active links of an entity."""
    rows = await tx.fetch(
        SQL.links_page,
        **graphs.arguments,
        entity_id=entity_id,
        incoming=incoming,
        outgoing=outgoing,
        as_of=as_of,
        limit=MAX_LINKS,
    )
    return [from_record(NamedLink, row) for row in rows]


async def totals(tx: Tx, graphs: Graphs) -> GraphTotals:
    """The size of these graphs."""
    row = await tx.fetchrow(SQL.graph_totals, **graphs.arguments)
    assert row is not None
    return from_record(GraphTotals, row)


async def same_names(tx: Tx, graphs: Graphs, limit: int) -> list[SameName]:
    """Names that several active entities have, the most frequent first."""
    rows = await tx.fetch(SQL.same_names, **graphs.arguments, limit=limit)
    return [from_record(SameName, row) for row in rows]
