"""Data derived from a memory: claims and quotes, which are memories too, and entity links.

They are deleted with their source, and so are entities that have no other data left.

A claim is a stored statement about an entity. An aspect groups the statements about an entity by
topic.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import dataclass

from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows import tombstones
from storage.rows.knowledge import mentions

SQL = load("derived_memories")


@dataclass(frozen=True, slots=True)
class OrphanCandidates:
    """Entities and aspects that may be orphaned once the memories are deleted."""

    entities: frozenset[bytes]
    aspects: frozenset[bytes]


async def derive(tx: Tx, graph: int, made: Sequence[tuple[MemoryId, MemoryId]]) -> None:
    """Record derivations, as pairs of the derived memory and its source."""
    if made:
        new, sources = zip(*made, strict=True)
        await tx.execute(SQL.derive, ids=new, sources=sources, graph=graph)


async def made_of(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The memories derived from `ids`, directly or transitively."""
    found = await tx.fetch(SQL.derived_from, ids=list(ids))
    return [row["memory_id"] for row in found if row["memory_id"] not in set(ids)]


async def take(tx: Tx, ids: Sequence[MemoryId]) -> tuple[list[MemoryId], OrphanCandidates]:
    """Prepare the deletion of `ids`; returns the derived memories and the possible orphans.

    Deletes the derived links with their history; call `drop` after deleting the memories.
    """
    made = await made_of(tx, ids)
    rows = await tx.fetch(SQL.traces, ids=[*ids, *made], derived=made)
    held = await tombstones.under_hold(tx, ids)
    await tx.execute(SQL.allow_purging)
    ends = await tx.fetch(SQL.drop_links, ids=sorted(set(ids) - held))
    aspects = {row["aspect_id"] for row in rows} - {None}
    return made, OrphanCandidates(
        frozenset(row["entity_id"] for row in [*rows, *ends]), frozenset(aspects)
    )


async def unlink(
    tx: Tx, ids: Sequence[MemoryId], held: Set[MemoryId] = frozenset()
) -> OrphanCandidates:
    """Delete the mentions of memories, and return what they and their claims and links refer to.

    Locks the graphs of these entities. For an erasure, which deletes the rest and calls `erase`.
    Memories that are `held` mention all their entities afterwards, which stay until the release.
    """
    rows = await tx.fetch(SQL.traces, ids=list(ids), derived=list(ids))
    others = await tx.fetch(SQL.other_traces, ids=list(ids))
    entities = frozenset(row["entity_id"] for row in [*rows, *others])
    await tx.execute(mentions.SQL.lock_graphs_of, ids=list(entities))
    if held:
        await tx.execute(SQL.mention_traces, ids=list(held))
    await mentions.unlink(tx, sorted({*ids} - held))
    return OrphanCandidates(entities, frozenset(row["aspect_id"] for row in rows) - {None})


async def drop(tx: Tx, left: OrphanCandidates) -> dict[str, list[bytes]]:
    """Delete the aspects and entities that have no data left; their ids by table."""
    aspects = await tx.fetch(SQL.drop_empty_aspects, ids=list(left.aspects))
    entities = await mentions.drop_unknown(tx, left.entities)
    return {"entity_aspects": [row["id"] for row in aspects], "entities": entities}


async def erase(tx: Tx, left: OrphanCandidates) -> dict[str, set[str]]:
    """As `drop`, with the logs about these entities; the ids of all deleted records by tier."""
    if not left.entities:
        return {}
    rows = await tx.fetch(SQL.dependents, ids=list(left.entities))
    await tx.execute(SQL.allow_purging)
    dropped = await drop(tx, left)
    entities = set(dropped["entities"])
    rows = [row for row in rows if row["entity_id"] in entities]
    gone = [("entity_aspects", one) for one in dropped["entity_aspects"]]
    gone += [(row["place"], row["id"]) for row in rows]
    logged = await tx.fetch(
        SQL.drop_logged,
        graphs=list({row["graph_id"] for row in rows}),
        ids=[row["id"] for row in rows],
    )
    found: dict[str, set[str]] = {}
    for table, one in gone:
        found.setdefault(f"pg.{table}", set()).add(one.hex())
    for row in logged:
        found.setdefault(f"pg.{row['place']}", set()).add(row["rid"])
    return found
