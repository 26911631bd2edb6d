"""Collects the history and the graph rows that leave with memories, in an export or a move.

A row leaves only if the memories that it comes from do, so the file says nothing more than they.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence, Set
from datetime import datetime
from itertools import pairwise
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
    """Rows that an import stores in one transaction."""

    owner: Owner
    epochs: Epochs
    made: Hlc
    """A user's erasure after this time keeps the rows out."""
    related: Related
    continued_at: datetime | None = None
    """For earlier events of a history, the time of the event that follows them."""

    @classmethod
    def of(cls, row: Memory, related: Related, continued_at: datetime | None = None) -> Part:
        """Rows that belong to a memory."""
        owner = Owner(row.agent_id, row.project_id, row.user_id)
        epochs = Epochs(row.agent_epoch, row.project_epoch)
        return cls(owner, epochs, row.hlc, related, continued_at)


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


def split_history(row: Memory, related: Related) -> list[Part]:
    """The rows of a memory in parts. Only a long history needs several, and its end comes first."""
    pages = [*_pages(related.history)][::-1] or [[]]
    parts = [Part.of(row, structs.replace(related, history=pages[0]))]
    for later, page in pairwise(pages):
        parts.append(Part.of(row, Related(history=page), later[0].created_at))
    return parts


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


class _GraphPlan(NamedTuple):
    graph: Graph
    made: Hlc
    keys: Sequence[Key]
    written: set[UUID]


class GraphReader:
    """Reads graphs in the order in which they must be imported. It keeps only ids."""

    def __init__(self, plans: Sequence[_GraphPlan], leaving: Leaving) -> None:
        self._plans = plans
        self._leaving = leaving
        self.key_count = sum(len(each.keys) for each in plans)

    @classmethod
    async def open(cls, tx: Tx, graphs: Sequence[Graph], leaving: Leaving) -> GraphReader:
        plans = []
        for graph in graphs:
            if begun_at := await related_rows.begun_at(tx, graph.id):
                made = clock.from_millis(max(0, to_ms(begun_at)))
                plans.append(_GraphPlan(graph, made, await related_rows.keys(tx, graph.id), set()))
        return cls(plans, leaving)

    async def parts(self, db: Database, start: int = 0) -> AsyncGenerator[tuple[int, Part]]:
        """The parts from the key with the number `start` on, each with the number of its first."""
        offset = 0
        for plan in self._plans:
            for first in range(max(start - offset, 0), len(plan.keys), PART_KEYS):
                for number, part in await self._page(db, plan, first, PART_KEYS):
                    yield offset + number, part
            offset += len(plan.keys)

    async def _page(
        self, db: Database, plan: _GraphPlan, first: int, count: int
    ) -> list[tuple[int, Part]]:
        keys = plan.keys[first : first + count]
        rows = await db.read(_read, plan.graph, keys, self._leaving, plan.written)
        if len(keys) > 1 and len(msgspec.json.encode(rows)) > PART_BYTES:
            half = len(keys) // 2
            before = await self._page(db, plan, first, half)
            return before + await self._page(db, plan, first + half, len(keys) - half)
        if not rows.kinds():
            return []
        plan.written.update(row.id for row in (*rows.entities, *rows.aspects, *rows.links))
        return [(first, Part(plan.graph.owner, plan.graph.epochs, plan.made, rows))]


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
