"""Data derived from a memory: claims and assertions, which are memories too, and entity links.

They are deleted with their source, and so are entities that have no other data left.

A mention records that a memory names an entity.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence, Set
from contextlib import asynccontextmanager

import msgspec

from storage.model import AgentProfile, MemoryId, Visibility
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion import tombstones
from storage.rows.knowledge import mentions
from storage.rows.knowledge.entities import write
from storage.rows.maintenance import model_jobs
from storage.rows.privacy import restrictions

SQL = load("derived_memories")


class Derivation(msgspec.Struct, frozen=True):
    """A derived memory and one of its sources."""

    memory_id: MemoryId
    source_id: MemoryId
    is_quoted: bool
    """Whether this source states it; the others lend it words."""


class OrphanCandidates(msgspec.Struct, frozen=True):
    """Entities and aspects that may be orphaned once the memories are deleted, and their links."""

    entities: frozenset[bytes]
    aspects: frozenset[bytes] = frozenset()
    links: frozenset[bytes] = frozenset()  # derived from or changed by the memories


class GraphPurge(msgspec.Struct):
    """What `purging` takes out of the graphs."""

    derived: Sequence[MemoryId] = ()
    entities: int = 0  # deleted as orphans; set when the block ends


class DerivedFact(msgspec.Struct, frozen=True):
    """A claim, an assertion or a link that was derived from a memory."""

    id: bytes
    is_link: bool
    value: str
    """Its text; empty for a link."""
    names: str
    """The names of its entities."""
    is_summary: bool


async def facts_of(tx: Tx, memory_id: MemoryId) -> list[DerivedFact]:
    """The facts derived directly from a memory that are live, or will return without it."""
    return [DerivedFact(**dict(row)) for row in await tx.fetch(SQL.facts_of, id=memory_id)]


async def is_global_text(tx: Tx, memory_id: MemoryId) -> bool:
    """Whether a memory exists and is global."""
    return bool(await tx.fetchval(SQL.is_global_text, id=memory_id))


async def is_global_entity(tx: Tx, entity_id: bytes, source_id: MemoryId | None) -> bool:
    """Whether an entity comes from more than private texts."""
    return bool(await tx.fetchval(SQL.is_global_entity, id=entity_id, source_id=source_id))


async def private_source(tx: Tx, agent: AgentProfile, words: str) -> MemoryId | None:
    """A private general memory with these words, unless a global one has them too."""
    if agent.user_id is not None or not words:
        return None
    row = await tx.fetchrow(
        SQL.most_visible_with_words, agent_id=agent.id, project_id=agent.project_id, words=words
    )
    if row is None or row["visibility"] == Visibility.GLOBAL.value:
        return None
    return MemoryId(row["id"])


async def derive(tx: Tx, graph: int, made: Sequence[Derivation]) -> None:
    """Record derivations."""
    await write(tx, SQL.derive, made, graph=graph)


async def ending_with(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """Those of the `descendants` that are superseded together with `ids`."""
    return [row["memory_id"] for row in await tx.fetch(SQL.ending_with, ids=list(ids))]


async def with_dependents(tx: Tx, claims: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of the claims that a summary or a link may end with."""
    return {row["memory_id"] for row in await tx.fetch(SQL.with_dependents, ids=list(claims))}


async def borrowed_by_colleagues(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The memories of other agents that take words from `ids`."""
    rows = await tx.fetch(SQL.borrowed_by_colleagues, ids=list(ids))
    return [row["memory_id"] for row in rows]


async def blank_operations_of_colleagues(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Remove the texts from other agents' operations that take words from `ids`."""
    await tx.execute(SQL.blank_operations_of_colleagues, ids=list(ids))


async def descendants(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The memories derived from `ids`, directly or transitively; some may be among `ids`."""
    return [row["memory_id"] for row in await tx.fetch(SQL.derived_from, ids=list(ids))]


async def derived_from(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The `descendants` that are not among `ids`."""
    given = set(ids)
    return [one for one in await descendants(tx, ids) if one not in given]


async def recoverable_with(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The memories derived directly from `ids` that were deleted with a source and may return."""
    rows = await tx.fetch(SQL.recoverable_with, ids=list(ids))
    return [row["id"] for row in rows]


async def released_with(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The memories derived from `ids` that have no other restricted source."""
    made = await derived_from(tx, ids)
    rows = await tx.fetch(SQL.other_restricted_sources, derived=made, ids=[*ids, *made])
    return sorted({*made} - {*await derived_from(tx, [row["source_id"] for row in rows])})


async def _prepare_deletion(
    tx: Tx, ids: Sequence[MemoryId]
) -> tuple[list[MemoryId], OrphanCandidates]:
    """Prepare the deletion of `ids`; returns the derived memories and the possible orphans.

    Deletes the derived links with their history; call `erase` after deleting the memories.
    """
    made = await derived_from(tx, ids)
    every = [*ids, *made]
    left = await _candidates(tx, every)
    if left.links:
        held = await tombstones.under_hold(tx, every)
        await tx.execute(SQL.allow_purging)
        await tx.execute(SQL.drop_links, ids=sorted(set(every) - held))
    return made, left


async def lock_graphs(tx: Tx, ids: Sequence[MemoryId]) -> bool:
    """Lock the graphs of the agents of these memories; False if there is none.

    Writers of a graph lock it before any memory.
    """
    return bool(ids and await tx.fetch(SQL.lock_graphs_of_memories, ids=list(ids)))


@asynccontextmanager
async def purging(tx: Tx, ids: Sequence[MemoryId]) -> AsyncIterator[GraphPurge]:
    """Delete the graph data of the memories that the body purges.

    Derived memories that the body does not delete are removed from the graph but stay as memories,
    since only the node that hosts their agent can delete them. Rows that are restricted or under a
    legal hold keep their place in the graph. The language model reads the other sources of lost
    claims again.
    """
    if not await lock_graphs(tx, ids):
        yield GraphPurge()
        return
    made, left = await _prepare_deletion(tx, ids)
    await model_jobs.never_read_again(tx, facts=ids)
    if made:
        await model_jobs.read_again(tx, lost=made, gone=ids)
    purge = GraphPurge(made)
    yield purge
    if made:
        kept = await tombstones.under_hold(tx, made) | await restrictions.among(tx, made)
        await tx.execute(SQL.detach, ids=sorted(set(made) - kept))
    orphans = await erase(tx, left)
    purge.entities = len(orphans.get("pg.entities", ()))


async def unlink(
    tx: Tx, ids: Sequence[MemoryId], held: Set[MemoryId] = frozenset()
) -> OrphanCandidates:
    """Delete the mentions of memories; returns the entities, aspects and links that they refer to.

    Locks the graphs of these entities. Called by an erasure, which deletes the rest and calls
    `erase`. The `held` memories, those under a legal hold, get mentions of all their entities
    instead, which keeps these until the hold is released.
    """
    left = await _candidates(tx, ids)
    await tx.execute(mentions.SQL.lock_graphs_of, ids=list(left.entities))
    if held:
        await tx.execute(SQL.mention_traces, ids=list(held))
    await mentions.unlink(tx, sorted({*ids} - held))
    return left


async def _candidates(tx: Tx, ids: Sequence[MemoryId]) -> OrphanCandidates:
    rows = await tx.fetch(SQL.traces, ids=list(ids))  # traces: what the memories refer to
    return OrphanCandidates(
        frozenset(row["entity_id"] for row in rows) - {None},
        frozenset(row["aspect_id"] for row in rows) - {None},
        frozenset(row["link_id"] for row in rows) - {None},
    )


async def erase(tx: Tx, left: OrphanCandidates) -> dict[str, set[str]]:
    """Delete the aspects and entities that have no data left; returns the ids by `pg.<table>`.

    Also deletes the entities that were merged into them, and the logged graph changes and link
    history about all these and about the deleted links.
    """
    if not left.entities:
        return {}
    rows = await tx.fetch(SQL.dependents, ids=list(left.entities))  # `place` is the table name
    await tx.execute(SQL.allow_purging)
    aspects = await tx.fetch(SQL.drop_empty_aspects, ids=list(left.aspects))
    entities = set(await mentions.drop_orphans(tx, left.entities))
    gone = [("entity_aspects", row["id"]) for row in aspects]
    gone += [(row["place"], row["id"]) for row in rows if row["entity_id"] in entities]
    gone += await _drop_merged(tx, list(entities))
    ids = [*left.links, *(one for table, one in gone if table != "entity_comparisons")]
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


async def _drop_merged(tx: Tx, ids: list[bytes]) -> list[tuple[str, bytes]]:
    """Delete the entities merged into these, transitively; returns (table, id) of deleted rows."""
    gone: list[tuple[str, bytes]] = []
    while ids and (ids := [row["id"] for row in await tx.fetch(SQL.merged_into, ids=ids)]):
        gone += [(row["place"], row["id"]) for row in await tx.fetch(SQL.dependents, ids=ids)]
        await tx.execute(SQL.drop_entities, ids=ids)
    return gone
