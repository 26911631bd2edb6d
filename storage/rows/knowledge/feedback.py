"""Aspect weights and rows of `entity_comparisons`, which follow the outcomes of sessions."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from storage.model import EPOCH, MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.graphs import Graphs

SQL = load("feedback")
KEPT: Final = 100
"""Comparisons that are kept of each entity."""


class Bounds(NamedTuple):
    """The weights between which feedback and decay move an aspect."""

    floor: float
    ceiling: float


class Comparisons(NamedTuple):
    """The outcomes of an entity, oldest first, and their mean margin."""

    entity_id: bytes
    name: str
    wins: Sequence[bool]
    margin: float


class WeightCounts(NamedTuple):
    """Numbers of active aspects."""

    confirmed: int
    at_ceiling: int
    at_floor: int


async def mark_reviewed(tx: Tx, session_id: bytes, now: datetime) -> datetime:
    """Record that a session has been fed back; returns the time of its previous review."""
    return await tx.fetchval(SQL.mark_reviewed, id=session_id, now=now) or EPOCH


async def count_end(tx: Tx, graph: int) -> int:
    """Count the end of a session; returns how many the graph has seen."""
    return int(await tx.fetchval(SQL.count_end, graph=graph))


async def confirm(
    tx: Tx, graph: int, hits: Mapping[MemoryId, int], delta: float, bounds: Bounds, now: datetime
) -> None:
    """Raise the aspects of these memories by `delta` for each hit."""
    given = {"ids": [*hits], "hits": [*hits.values()]}
    await tx.execute(SQL.confirm, graph=graph, delta=delta, now=now, **given, **bounds._asdict())


async def decay(
    tx: Tx, graph: int, rate: float, floor: float, before: datetime, now: datetime
) -> None:
    """Lower the aspects that have been idle since `before`."""
    await tx.execute(SQL.decay, graph=graph, rate=rate, floor=floor, before=before, now=now)


async def compare(tx: Tx, graph: int, hits: Mapping[MemoryId, int], now: datetime) -> None:
    """Record one comparison for each entity of the memories that a session's contexts contained."""
    rows = await tx.fetch(SQL.compare, graph=graph, ids=[*hits], hits=[*hits.values()], now=now)
    await tx.execute(SQL.trim, graph=graph, entities=[row[0] for row in rows], kept=KEPT)


async def comparisons(
    tx: Tx, graphs: Graphs, since: datetime | None, fewest: int, limit: int
) -> list[Comparisons]:
    """The entities with at least `fewest` comparisons, by ascending share of wins."""
    rows = await tx.fetch(
        SQL.comparisons, **graphs.arguments, since=since, fewest=fewest, limit=limit
    )
    return [Comparisons(*row) for row in rows]


async def weights(tx: Tx, graphs: Graphs, since: datetime, bounds: Bounds) -> WeightCounts:
    """How many aspects were confirmed since a time, and how many are at each bound."""
    (row,) = await tx.fetch(SQL.weights, **graphs.arguments, since=since, **bounds._asdict())
    return WeightCounts(*row)
