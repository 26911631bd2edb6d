"""Data derived from a memory: claims and quotes, which are memories too, and entity links.

They are deleted with their source, and so are entities that have no other data left.

A claim is a stored statement about an entity. An aspect groups the statements about an entity by
topic.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import dataclass

from storage.model import MemoryId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows import tombstones
from storage.rows.knowledge import mentions

SQL = load("derived_memories")


@dataclass(frozen=True, slots=True)
class OrphanCandidates:
    """Entities and aspects that may be orphaned once the memories are deleted, and their links."""

    entities: frozenset[bytes]
    aspects: frozenset[bytes] = frozenset()
    links: frozenset[bytes] = frozenset()  # derived from the memories; the caller deletes them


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

    Deletes the derived links with their history; call `erase` after deleting the memories.
    """
    made = await made_of(tx, ids)
    rows = await tx.fetch(SQL.traces, ids=[*ids, *made], derived=made)
    held = await tombstones.under_hold(tx, ids)
    await tx.execute(SQL.allow_purging)
    ends = await tx.fetch(SQL.drop_links, ids=sorted(set(ids) - held))
    return made, _candidates(rows, ends)


async def unlink(
    tx: Tx, ids: Sequence[MemoryId], held: Set[MemoryId] = frozenset()
) -> OrphanCandidates:
    """Delete the mentions of memories, and return what they and their claims and links refer to.

    Locks the graphs of these entities. For an erasure, which deletes the rest and calls `erase`.
    Memories that are `held` mention all their entities afterwards, which stay until the release.
    """
    rows = await tx.fetch(SQL.traces, ids=list(ids), derived=list(ids))
    others = await tx.fetch(SQL.other_traces, ids=list(ids))
    left = _candidates(rows, others)
    await tx.execute(mentions.SQL.lock_graphs_of, ids=list(left.entities))
    if held:
        await tx.execute(SQL.mention_traces, ids=list(held))
    await mentions.unlink(tx, sorted({*ids} - held))
    return left


def _candidates(traces: Sequence[Record], ends: Sequence[Record]) -> OrphanCandidates:
    return OrphanCandidates(
        frozenset(row["entity_id"] for row in [*traces, *ends]),
        frozenset(row["aspect_id"] for row in traces) - {None},
        frozenset(row["link_id"] for row in ends) - {None},
    )


async def erase(tx: Tx, left: OrphanCandidates) -> dict[str, set[str]]:
    """Delete the aspects and entities that have no data left; the ids of deleted records by tier.

    The logs about them, and about the deleted links, are deleted too.
    """
    if not left.entities:
        return {}
    rows = await tx.fetch(SQL.dependents, ids=list(left.entities))
    await tx.execute(SQL.allow_purging)
    aspects = await tx.fetch(SQL.drop_empty_aspects, ids=list(left.aspects))
    entities = set(await mentions.drop_unknown(tx, left.entities))
    gone = [("entity_aspects", row["id"]) for row in aspects]
    gone += [(row["place"], row["id"]) for row in rows if row["entity_id"] in entities]
    ids = [*left.links, *(one for _, one in gone)]
    if not ids:
        return {}
    logged = await tx.fetch(
        SQL.drop_logged, graphs=list({row["graph_id"] for row in rows}), ids=ids
    )
    found: dict[str, set[str]] = {}
    for table, one in gone:
        found.setdefault(f"pg.{table}", set()).add(one.hex())
    for row in logged:
        found.setdefault(f"pg.{row['place']}", set()).add(row["rid"])
    return found
