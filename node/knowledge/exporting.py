"""Collects the history and the graph rows that leave with memories, in an export or a move.

A row leaves only if the memories that it comes from do, so the file says nothing more than they.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence, Set
from itertools import batched
from typing import Final, NamedTuple, TypeAlias
from uuid import UUID

import msgspec
from msgspec import structs

from storage.identity import clock
from storage.model import Hlc, Memory, MemoryId, to_ms
from storage.postgres.pool import Database, Tx
from storage.rows.deletion.scopes import Epochs
from storage.rows.knowledge import related_rows
from storage.rows.knowledge.related import Event, Related, supported
from storage.rows.knowledge.related_rows import Graph, Key, Owner

PART_KEYS: Final = 200
PART_BYTES: Final = 256 << 10
"""A part is larger only if one row is."""

Leaving: TypeAlias = Callable[[Tx, list[MemoryId]], Awaitable[Sequence[Memory]]]
"""Reads those of the memories that the file has."""


class Part(NamedTuple):
    """The rows of one line."""

    owner: Owner
    epochs: Epochs
    made: Hlc
    """A user's erasure after this time keeps the rows out."""
    related: Related

    @classmethod
    def of(cls, row: Memory, related: Related) -> Part:
        """Rows that belong to a memory."""
        owner = Owner(row.agent_id, row.project_id, row.user_id)
        return cls(owner, Epochs(row.agent_epoch, row.project_epoch), row.hlc, related)


async def of_memories(
    tx: Tx, rows: Sequence[Memory], leaving: Leaving, *, is_move: bool = False
) -> dict[MemoryId, Related]:
    """The history, sources and readings of those memories that have any.

    Only a move has the hints here, and the history of a memory that was merely created.
    """
    ids = [row.id for row in rows]
    kinds = ("sources", "readings", "hints") if is_move else ("sources", "readings")
    found = await related_rows.of_memories(tx, ids, kinds)
    changed = ids if is_move else await related_rows.changed(tx, ids)
    if changed:
        found.add(await related_rows.of_memories(tx, changed, ["history"]))
    present = await _leaving(tx, leaving, {each.source_id for each in found.sources})
    found.sources = [
        structs.replace(each, place="export")
        if each.source_id in present and each.place != "colleague"
        else each
        for each in found.sources
    ]
    return by_memory(found)


def by_memory(related: Related) -> dict[MemoryId, Related]:
    """Sort rows that each belong to one memory."""
    found: dict[MemoryId, Related] = defaultdict(Related)
    for kind, rows in related.kinds().items():
        for row in rows:
            getattr(found[row.memory_id.bytes], kind).append(row)
    return dict(found)


async def _leaving(tx: Tx, leaving: Leaving, ids: Set[UUID]) -> set[UUID]:
    rows = await leaving(tx, [each.bytes for each in ids]) if ids else ()
    return {UUID(bytes=row.id) for row in rows}


def split_history(related: Related) -> list[Related]:
    """The rows of a memory in parts; only a long history needs more than one."""
    first, *others = [*_pages(related.history)] or [[]]
    return [structs.replace(related, history=first), *(Related(history=page) for page in others)]


def _pages(events: Sequence[Event]) -> Iterator[list[Event]]:
    """Events of the same time stay together, since an import tells them apart by their order."""
    page: list[Event] = []
    size = 0
    for event in events:
        if size > PART_BYTES and event.created_at != page[-1].created_at:
            yield page
            page = []
            size = 0
        page.append(event)
        size += len(msgspec.json.encode(event))
    if page:
        yield page


async def graph_parts(
    db: Database, graphs: Sequence[Graph], leaving: Leaving
) -> AsyncIterator[Part]:
    """The rows of graphs, in the order in which they must be imported."""
    for graph in graphs:
        reader, keys = await db.read(plan_graph, graph, leaving)
        async for part in reader.parts(db, keys):
            yield part


class GraphReader(NamedTuple):
    """Reads one graph. It keeps only ids."""

    graph: Graph
    made: Hlc
    leaving: Leaving
    written: set[UUID]

    async def parts(self, db: Database, keys: Sequence[Key]) -> AsyncIterator[Part]:
        """The rows with these keys, which must be read in the order of `plan_graph`."""
        waiting = [*batched(keys, PART_KEYS, strict=False)][::-1]
        while waiting:
            page = waiting.pop()
            rows = await db.read(_read, self.graph, page, self.leaving, self.written)
            if len(page) > 1 and len(msgspec.json.encode(rows)) > PART_BYTES:
                waiting += [page[len(page) // 2 :], page[: len(page) // 2]]
            elif rows.kinds():
                self.written.update(row.id for row in (*rows.entities, *rows.aspects, *rows.links))
                yield Part(self.graph.owner, self.graph.epochs, self.made, rows)


async def plan_graph(tx: Tx, graph: Graph, leaving: Leaving) -> tuple[GraphReader, list[Key]]:
    """A reader for a graph, and the keys of all its rows."""
    keys = await related_rows.keys(tx, graph.id)
    begun_at = await related_rows.begun_at(tx, graph.id)
    made = clock.from_millis(max(0, to_ms(begun_at))) if begun_at else 0
    return GraphReader(graph, made, leaving, set()), keys if begun_at else []


async def _read(
    tx: Tx, graph: Graph, keys: Sequence[Key], leaving: Leaving, written: Set[UUID]
) -> Related:
    rows = await related_rows.of_graph(tx, graph.id, keys)
    named = {each for row in rows.rows() for each in row.memories() if each}
    named |= {one for each in rows.entities for one in (each.source_id, each.summary_id) if one}
    owner = graph.owner.agent_id, graph.owner.user_id
    found = await leaving(tx, [each.bytes for each in named]) if named else ()
    own = {UUID(bytes=row.id) for row in found if (row.agent_id, row.user_id) == owner}
    return supported(rows, own, written)
