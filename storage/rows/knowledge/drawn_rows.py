"""Rows for the visualisation of knowledge graphs, with a separate limit for each kind.

There can be thousands, so they are tuples in column order.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

from storage.model import AgentId, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.graphs import Graphs

SQL = load("drawn_rows")
MAX_COUNTED: Final = 1_000
"""Cap on the reported number of operations in one state."""


class DrawnEntity(NamedTuple):
    """An entity of any of the graphs."""

    id: bytes
    agent_id: AgentId
    """The owner of its graph."""
    name: str
    canonical_name: str
    entity_type: str
    mentions: int
    """Number of memories that mention it."""
    pinned_at: datetime | None
    proposal_id: bytes
    """Its entry (proposal) in the log of graph operations."""


class DrawnAspect(NamedTuple):
    """An aspect of a drawn entity."""

    id: bytes
    entity_id: bytes
    name: str
    weight: float
    proposal_id: bytes


class DrawnClaim(NamedTuple):
    """An active claim, with the source of the operation that made it."""

    id: MemoryId
    aspect_id: bytes
    kind: str  # `attribute` (a fact) or `constraint` (a rule)
    group_key: str  # names a subtopic of the aspect
    claim_key: str  # names the statement within that group
    content: str
    importance: float
    version: int
    version_root_id: MemoryId
    previous_attribute_id: MemoryId | None  # the previous version of the claim
    proposal_id: bytes
    source_kind: str | None
    source_path: str | None
    evidence: int
    """Number of its evidence entries."""


class DrawnLink(NamedTuple):
    """A link between two drawn entities."""

    id: bytes
    source_entity_id: bytes
    target_entity_id: bytes
    dependency_type: str  # the type of the link
    strength: float
    proposal_id: bytes
    evidence: int


class NetworkEntity(NamedTuple):
    """An entity as a vertex of the view that shows only entities and links."""

    id: bytes
    agent_id: AgentId
    """The owner of its graph."""
    name: str
    entity_type: str
    mentions: int
    """Number of memories that mention it."""


class NetworkLink(NamedTuple):
    """A link between two entities of a list, given as indices into it."""

    source: int
    target: int
    dependency_type: str
    strength: float


class DrawnAssertion(NamedTuple):
    """An active assertion (a statement attributed to a speaker) about a drawn entity."""

    id: MemoryId
    entity_id: bytes
    predicate: str  # the speaker's attitude, such as `believes` or `denies`
    content: str
    speaker: str | None
    claim_id: MemoryId | None
    evidence: int


class ProposalCounts(NamedTuple):
    """Numbers of pending and of recently applied or failed operations, up to MAX_COUNTED."""

    pending: int
    applied: int
    failed: int


async def shared_graphs(
    tx: Tx, agents: Collection[AgentId], project: ProjectId | None
) -> tuple[int, ...]:
    """The graphs of the given agents in `project`; for None, those without a project."""
    rows = await tx.fetch(SQL.shared_graphs, agents=sorted(agents), project=project)
    return tuple(row["graph_id"] for row in rows)


async def one_entity(tx: Tx, graphs: Graphs, entity_id: bytes) -> list[bytes]:
    """The given id, if it is an active entity in one of these graphs."""
    return [row["id"] for row in await tx.fetch(SQL.one_entity, **graphs.arguments, id=entity_id)]


async def entities(tx: Tx, ids: Sequence[bytes]) -> list[DrawnEntity]:
    """Entities in the order of `ids`."""
    rows = await tx.fetch(SQL.drawn_entities, ids=list(ids))
    return [DrawnEntity(*row.values()) for row in rows]


async def aspects(
    tx: Tx, graphs: Graphs, entity_ids: Sequence[bytes], limit: int
) -> list[DrawnAspect]:
    """The aspects of each entity with the highest weights."""
    rows = await tx.fetch(
        SQL.drawn_aspects, entities=list(entity_ids), foreign=graphs.foreign, limit=limit
    )
    return [DrawnAspect(*row.values()) for row in rows]


async def claims(
    tx: Tx, aspect_ids: Sequence[bytes], viewer: Mapping[str, Any], limit: int
) -> list[DrawnClaim]:
    """The most important claims of each aspect; `viewer` is from `memories.viewer_arguments`."""
    rows = await tx.fetch(SQL.drawn_claims, aspects=list(aspect_ids), limit=limit, **viewer)
    return [DrawnClaim(*row.values()) for row in rows]


async def links(tx: Tx, graphs: Graphs, entity_ids: Sequence[bytes], limit: int) -> list[DrawnLink]:
    """The strongest links between the given entities."""
    rows = await tx.fetch(
        SQL.drawn_links, entities=list(entity_ids), foreign=graphs.foreign, limit=limit
    )
    return [DrawnLink(*row.values()) for row in rows]


async def network_entities(tx: Tx, graphs: Graphs, limit: int) -> list[NetworkEntity]:
    """The most important entities of the given graphs."""
    rows = await tx.fetch(SQL.network_entities, **graphs.arguments, limit=limit)
    return [NetworkEntity(*row.values()) for row in rows]


async def network_links(
    tx: Tx, graphs: Graphs, entity_ids: Sequence[bytes], limit: int
) -> list[NetworkLink]:
    """The strongest links between the given entities."""
    rows = await tx.fetch(
        SQL.network_links, entities=list(entity_ids), foreign=graphs.foreign, limit=limit
    )
    return [NetworkLink(*row.values()) for row in rows]


async def assertions(
    tx: Tx, entity_ids: Sequence[bytes], viewer: Mapping[str, Any], limit: int
) -> list[DrawnAssertion]:
    """The newest assertions about the given entities; `viewer` as for `claims`."""
    rows = await tx.fetch(SQL.drawn_assertions, entities=list(entity_ids), limit=limit, **viewer)
    return [DrawnAssertion(*row.values()) for row in rows]


async def count_proposals(tx: Tx, graphs: Graphs, since: datetime) -> ProposalCounts:
    """The operations of the given graphs by state."""
    row = await tx.fetchrow(SQL.count_proposals, graphs=graphs.own, since=since, most=MAX_COUNTED)
    assert row is not None
    return ProposalCounts(*row.values())
