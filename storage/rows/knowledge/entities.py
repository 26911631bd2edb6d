"""Rows of `entities`, `entity_aliases` and `entity_aspects` of the knowledge graph.

Each agent has its own graphs; `graph` is the id of one, `graphs` those that a request may read.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import msgspec

from storage.postgres.pool import Record, Tx
from storage.postgres.queries import Query, load
from storage.rows.knowledge.graphs import Graphs

SQL = load("entities")


@dataclass(frozen=True, slots=True, kw_only=True)
class Archivable:
    """The fields of rows that are archived instead of deleted."""

    id: bytes
    name: str
    canonical_name: str  # normalised and lowercased, for comparisons
    proposal_id: bytes
    """The recorded change request that wrote the row last."""
    created_at: datetime
    updated_at: datetime
    archived_at: datetime | None = None
    archived_by: str | None = None
    archive_reason: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Entity(Archivable):
    """A vertex of the knowledge graph, such as a person, a project or a tool."""

    entity_type: str
    description: str | None = None
    pinned_at: datetime | None = None  # if set: listed first, and kept even when unused
    last_synthesized_at: datetime | None = None  # when its summary was last written
    source_id: bytes | None = None
    """The text that gave it its description, or else its name; see `Graphs.foreign`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Aspect(Archivable):
    """A topic that groups the statements about an entity; aspects sort by `weight`, 0 to 1."""

    entity_id: bytes
    weight: float


class Alias(msgspec.Struct, frozen=True):
    """Another name of an entity."""

    id: bytes
    alias: str
    proposal_id: bytes
    created_at: datetime


def from_record[T](kind: type[T], row: Record) -> T:
    """Build a dataclass or Struct from the columns named like its fields."""
    return kind(**{name: row[name] for name in field_names(kind)})


def field_names(kind: Any) -> Iterable[str]:
    """The names of the fields of a dataclass or Struct."""
    names: Iterable[str] = getattr(kind, "__struct_fields__", None) or kind.__dataclass_fields__
    return names


async def write(tx: Tx, query: Query, rows: Collection[Any], **others: Any) -> None:
    """Execute one statement for all rows, if there are any.

    Each parameter is the array of the rows' field of that name, unless `others` has a value for it.
    """
    if rows:
        own = [name for name in query.params if name not in others]
        await tx.execute(
            query, **{name: [getattr(row, name) for row in rows] for name in own}, **others
        )


async def add(tx: Tx, graph: int, rows: Collection[Entity]) -> None:
    """Insert entities; no active one may have the same name and type."""
    await write(tx, SQL.insert_entities, rows, graph=graph)


async def by_id(tx: Tx, graphs: Graphs, entity_id: bytes) -> Entity | None:
    """An entity, also an archived one."""
    row = await tx.fetchrow(SQL.entity_by_id, id=entity_id, **graphs.arguments)
    return None if row is None else from_record(Entity, row)


async def named(tx: Tx, graphs: Graphs, names: Collection[str]) -> dict[str, list[Entity]]:
    """Active entities by canonical name, falling back to aliases."""
    found: dict[str, list[Entity]] = {name: [] for name in names}
    for row in await tx.fetch(SQL.entities_named, **graphs.arguments, names=list(names)):
        same = found[row["wanted"]]
        if not (row["is_alias"] and same):
            same.append(from_record(Entity, row))
    return found


async def of_users(tx: Tx, ids: Collection[bytes]) -> set[bytes]:
    """Those of the ids whose entities are in a user's graph."""
    return {row["id"] for row in await tx.fetch(SQL.entities_of_users, ids=list(ids))}


async def update(tx: Tx, rows: Collection[Entity]) -> None:
    """Store changed entities."""
    await write(tx, SQL.update_entities, rows)


async def add_alias(
    tx: Tx,
    graph: int,
    *,
    id: bytes,
    entity_id: bytes,
    alias: str,
    canonical_alias: str,
    proposal_id: bytes,
    source_id: bytes | None,
    now: datetime,
) -> bool:
    """Insert an alias; False when an entity of the graph has it."""
    row = await tx.fetchrow(
        SQL.insert_alias,
        id=id,
        graph=graph,
        entity_id=entity_id,
        alias=alias,
        canonical_alias=canonical_alias,
        proposal_id=proposal_id,
        source_id=source_id,
        now=now,
    )
    return row is not None


async def drop_alias(tx: Tx, entity_id: bytes, alias_id: bytes) -> bool:
    """Delete an alias; False when the entity does not have it."""
    return await tx.execute(SQL.delete_alias, id=alias_id, entity_id=entity_id) > 0


async def aliases(tx: Tx, graphs: Graphs, entity_id: bytes) -> list[Alias]:
    """The aliases of an entity, by name."""
    rows = await tx.fetch(SQL.aliases_of, entity_id=entity_id, foreign=graphs.foreign)
    return [from_record(Alias, row) for row in rows]


async def move_aliases(
    tx: Tx, source: bytes, target: bytes, ids: Sequence[bytes] | None = None
) -> list[bytes]:
    """Reassign an entity's aliases, or only `ids`, to another entity; returns their ids."""
    given = None if ids is None else list(ids)
    rows = await tx.fetch(SQL.move_aliases, source=source, target=target, ids=given)
    return [row["id"] for row in rows]


async def add_aspects(tx: Tx, graph: int, rows: Collection[Aspect]) -> None:
    """Insert aspects; each name must be new for its entity."""
    await write(tx, SQL.insert_aspects, rows, graph=graph)


async def aspects(tx: Tx, graphs: Graphs, of: Collection[bytes]) -> list[Aspect]:
    """All aspects of the given entities by descending weight, archived ones included."""
    rows = await tx.fetch(SQL.aspects_of, entities=list(of), **graphs.arguments)
    return [from_record(Aspect, row) for row in rows]


async def update_aspects(tx: Tx, rows: Collection[Aspect]) -> None:
    """Update aspects, including the entity that they belong to."""
    await write(tx, SQL.update_aspects, rows)
