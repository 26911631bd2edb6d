"""Rows of `entity_communities`: groups of linked entities of a knowledge graph."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Final, TypeAlias

import msgspec

from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.entities import from_record
from storage.rows.knowledge.graphs import Graphs

SQL = load("communities")
MAX_PAIRS: Final = 100_000
"""Most linked pairs used for community detection; the strongest are taken."""
MAX_NAMES: Final = 5
"""Most member names, and most link types, in the description of a community."""

Pair: TypeAlias = tuple[bytes, bytes, float]
"""Two entities and the total strength (weight times confidence) of their links."""


class Community(msgspec.Struct, frozen=True):
    """Entities that are linked with each other more than with others."""

    id: bytes
    """The member with the strongest links."""
    member_count: int
    members: Sequence[str]
    """Names of up to 5, those with the strongest links first."""
    link_types: Sequence[str] | None
    """Up to 5 types of the links between members, the most frequent first."""
    cohesion: float
    """Share of its members' links that lead to other members, by strength; 0 to 1."""
    created_at: datetime
    updated_at: datetime


async def changed(tx: Tx, graphs: Graphs) -> dict[int, str]:
    """Graphs whose links changed since the last detection, with a fingerprint for `replace`."""
    rows = await tx.fetch(SQL.changed_links, graphs=graphs.ids)
    return {row["graph_id"]: row["state"] for row in rows}


async def pairs(tx: Tx, graph: int) -> list[Pair]:
    """Linked entities of a graph, except archived ones."""
    rows = await tx.fetch(SQL.linked_pairs, graph=graph, limit=MAX_PAIRS)
    return [(row["one"], row["other"], row["weight"]) for row in rows]


async def replace(
    tx: Tx, graph: int, state: str, members: Mapping[bytes, bytes], now: datetime
) -> None:
    """Store the detected community of each entity of a graph; `state` is from `changed`."""
    await tx.execute(
        SQL.put_members,
        graph=graph,
        ids=list(members),
        communities=list(members.values()),
        now=now,
    )
    await tx.execute(SQL.drop_former, graph=graph, now=now)
    await tx.execute(SQL.set_detected, graph=graph, state=state)


async def page(tx: Tx, graphs: Graphs, limit: int, offset: int) -> list[Community]:
    """Communities, the largest first."""
    rows = await tx.fetch(
        SQL.communities, **graphs.arguments, names=MAX_NAMES, limit=limit, offset=offset
    )
    return [from_record(Community, row) for row in rows]
