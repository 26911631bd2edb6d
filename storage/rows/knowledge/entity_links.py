"""Links between entities: rows of `entity_dependencies` and of their append-only history."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import TypeAlias

import msgspec

from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.entities import from_record, write
from storage.rows.knowledge.graphs import Graphs

SQL = load("entity_links")
SOURCE_ENDED = "Its source was superseded"
SOURCE_DELETED = "Its source was deleted"
CLAIM_ENDED = "The claim that stated it was superseded"

LinkKey: TypeAlias = tuple[bytes, bytes, str]
"""Source, target and type of a link."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EntityLink:
    """A directed link; `strength` and `confidence` are 0 to 1."""

    id: bytes
    source_entity_id: bytes
    target_entity_id: bytes
    dependency_type: str
    strength: float
    confidence: float
    reason: str | None
    memory_id: MemoryId | None
    """The memory that last stated the link; the link is deleted with it."""
    proposal_id: bytes
    """The operation on the graph that changed the link last."""
    created_at: datetime
    updated_at: datetime
    aspect_id: bytes | None = None
    """The aspect of the source entity that the link belongs to."""
    archived_at: datetime | None = None
    archived_by: str | None = None
    archive_reason: str | None = None

    @property
    def key(self) -> LinkKey:
        """The unique key: source, target and type."""
        return self.source_entity_id, self.target_entity_id, self.dependency_type


class LinkEvent(msgspec.Struct, frozen=True):
    """A change of a link, as a trigger recorded it."""

    event: str
    """`created`, `updated` or `deleted`."""
    dependency_type: str
    source_entity_id: bytes
    target_entity_id: bytes
    reason: str | None
    previous_reason: str | None
    proposal_id: bytes
    created_at: datetime


async def put(tx: Tx, graph: int, rows: Collection[EntityLink]) -> None:
    """Upsert links by source, target and type."""
    await write(tx, SQL.put_links, rows, graph=graph)


async def between(tx: Tx, ends: Collection[LinkKey]) -> dict[LinkKey, EntityLink]:
    """The existing links with these keys, in any state."""
    sources, targets, types = zip(*ends, strict=True)
    rows = await tx.fetch(SQL.links_between, sources=sources, targets=targets, types=types)
    found = [from_record(EntityLink, row) for row in rows]
    return {each.key: each for each in found}


async def by_id(tx: Tx, graphs: Graphs, link_id: bytes) -> EntityLink | None:
    """A link, also an archived one."""
    row = await tx.fetchrow(SQL.link_by_id, id=link_id, **graphs.arguments)
    return None if row is None else from_record(EntityLink, row)


async def of_entity(tx: Tx, graphs: Graphs, entity_id: bytes) -> list[EntityLink]:
    """All links from and to an entity, archived ones included."""
    rows = await tx.fetch(SQL.links_of, entity_id=entity_id, graphs=graphs.ids)
    return [from_record(EntityLink, row) for row in rows]


async def update(tx: Tx, link: EntityLink) -> None:
    """Update a link; its source, target and type must stay unique."""
    await write(tx, SQL.update_links, [link])


async def exists(tx: Tx, source: bytes, target: bytes, link_type: str) -> bool:
    """Whether a link with these ends and type exists, in any state."""
    found = await tx.fetchval(SQL.link_exists, source=source, target=target, link_type=link_type)
    return bool(found)


async def history(tx: Tx, graphs: Graphs, link_id: bytes) -> list[LinkEvent]:
    """The changes of a link, the oldest first."""
    rows = await tx.fetch(SQL.history_of_link, id=link_id, graphs=graphs.own)
    return [from_record(LinkEvent, row) for row in rows]


async def end_with_sources(
    tx: Tx, sources: Sequence[bytes], at: datetime, actor: str, reason: str = SOURCE_ENDED
) -> None:
    """Archive the links derived from memories that were superseded or deleted at `at`."""
    await tx.execute(SQL.end_with_sources, sources=list(sources), at=at, actor=actor, reason=reason)


async def resume_with_sources(tx: Tx, sources: Sequence[bytes], reason: str = SOURCE_ENDED) -> None:
    """Undo the `end_with_sources` that had this reason, for memories that are current again."""
    await tx.execute(SQL.resume_with_sources, sources=list(sources), reason=reason)


class LinkOfClaim(msgspec.Struct, frozen=True):
    """A link between the entity of a claim and `other_name`, which the claim may name."""

    claim_id: MemoryId
    id: bytes
    dependency_type: str
    other_name: str
    said_at: datetime
    archived_at: datetime | None
    archive_reason: str | None


async def of_claims(tx: Tx, ids: Sequence[MemoryId]) -> list[LinkOfClaim]:
    """The links from texts, archived ones included, that may say the same as these claims."""
    rows = await tx.fetch(SQL.links_of_claims, ids=list(ids))
    return [from_record(LinkOfClaim, row) for row in rows]


async def resume(tx: Tx, ids: Sequence[bytes]) -> None:
    """Undo `archive`."""
    if ids:
        await tx.execute(SQL.resume_links, ids=list(ids))


async def archive(tx: Tx, ids: Sequence[bytes], now: datetime, actor: str, reason: str) -> None:
    """Archive links by id."""
    if ids:
        await tx.execute(SQL.archive_links, ids=list(ids), now=now, actor=actor, reason=reason)
