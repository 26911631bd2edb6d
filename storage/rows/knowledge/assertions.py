"""Assertions: attributed statements about an entity, read with their memory's text and state."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.entities import from_record
from storage.rows.knowledge.graphs import Graphs

SQL = load("assertions")


class Assertion(msgspec.Struct, frozen=True):
    """A statement with its speaker. Its id is that of its memory."""

    id: MemoryId
    entity_id: bytes
    entity_name: str
    claim_id: MemoryId | None
    """The claim (a stored fact about the entity) that it is about."""
    predicate: str
    """How it was said, such as `claims` or `denies`."""
    content: str | None
    """None if archived."""
    speaker: str | None
    confidence: float
    status: str
    """`active`, `superseded` or `archived`."""
    superseded_by: MemoryId | None
    proposal_id: bytes
    """The logged knowledge graph operation (proposal) that made it and has its evidence."""
    asserted_at: datetime
    updated_at: datetime


async def add(
    tx: Tx,
    graph: int,
    memory_id: MemoryId,
    *,
    entity_id: bytes,
    claim_id: MemoryId | None,
    predicate: str,
    confidence: float,
    proposal_id: bytes,
) -> None:
    """Add to a knowledge graph (by id) the assertion of a memory that this transaction stored."""
    await tx.execute(
        SQL.insert_assertion,
        id=memory_id,
        graph=graph,
        entity_id=entity_id,
        claim_id=claim_id,
        predicate=predicate,
        confidence=confidence,
        proposal_id=proposal_id,
    )


async def page(
    tx: Tx,
    graphs: Graphs,
    *,
    id: MemoryId | None = None,
    entity_id: bytes | None = None,
    claims: Sequence[MemoryId] | None = None,
    predicate: str | None = None,
    speaker: str | None = None,
    status: str | None = None,
    limit: int = 1,
    offset: int = 0,
) -> list[Assertion]:
    """Assertions in these knowledge graphs (ids), newest first; a filter of None matches all."""
    rows = await tx.fetch(
        SQL.assertions_page,
        **graphs.arguments,
        id=id,
        entity_id=entity_id,
        claims=None if claims is None else list(claims),
        predicate=predicate,
        speaker=speaker,
        status=status,
        limit=limit,
        offset=offset,
    )
    return [from_record(Assertion, row) for row in rows]


async def link(tx: Tx, assertion_id: MemoryId, claim_id: MemoryId) -> None:
    """Record the claim that an assertion is about."""
    await tx.execute(SQL.link_assertion, id=assertion_id, claim_id=claim_id)


async def move(
    tx: Tx, source: bytes, target: bytes, ids: Sequence[MemoryId] | None = None
) -> list[MemoryId]:
    """Reassign an entity's assertions, or only `ids`, to another entity; returns their ids."""
    given = None if ids is None else list(ids)
    rows = await tx.fetch(SQL.move_assertions, source=source, target=target, ids=given)
    return [row["id"] for row in rows]
