"""Reads the most important rows of a knowledge graph for visualisation, in one snapshot.

An agent with the read policy `shared` shares its graph, too. Others see it in the same project, if
they may read the memories of that agent: claims (statements about an entity, grouped by topic into
aspects) and assertions (what a speaker said about it) are memories. They see nothing that comes
from private texts alone.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final, Self

import msgspec

from node.index.context import IndexContext
from storage.errors import NotFound
from storage.model import AgentId, AgentProfile, ReadPolicy, Viewer
from storage.postgres.pool import Tx
from storage.rows.knowledge import drawn_rows, graph_summaries, graphs, outlines, proposals
from storage.rows.knowledge.drawn_rows import (
    DrawnAspect,
    DrawnAssertion,
    DrawnClaim,
    DrawnEntity,
    DrawnLink,
    NetworkEntity,
    NetworkLink,
    ProposalCounts,
)
from storage.rows.knowledge.graph_summaries import GraphSummary
from storage.rows.knowledge.graphs import Graphs
from storage.rows.knowledge.proposals import PENDING, Proposal
from storage.rows.memory.memories import viewer_arguments

RECENT: Final = timedelta(days=7)
MAX_LISTED: Final = 80
"""Maximum proposals (suggested changes to the graph), and maximum assertions."""


class SubgraphLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits and filters of a visualisation."""

    entities: int
    aspects: int
    """Maximum per entity."""
    claims: int
    """Maximum per aspect."""
    links: int
    types: Sequence[str] = ()
    """Entity types; empty means all."""
    min_mentions: int = 0
    """Minimum number of memories that mention an entity, unless it is pinned (listed first)."""
    entity: bytes | None = None
    """If set, the id of the only entity to draw."""


class Constellation(msgspec.Struct, frozen=True):
    """A subgraph to draw: entities with their aspects, claims, mutual links and assertions."""

    entities: Sequence[DrawnEntity]
    aspects: Sequence[DrawnAspect]
    claims: Sequence[DrawnClaim]
    links: Sequence[DrawnLink]
    proposals: Sequence[Proposal]
    """The agent's own pending proposals."""
    assertions: Sequence[DrawnAssertion]
    counts: ProposalCounts
    summaries: Sequence[GraphSummary]
    """Of the agent's own graphs and entities."""
    dreamed_at: datetime | None


class GraphViewer(msgspec.Struct, frozen=True):
    """A viewing agent, and the agents whose graphs are shared with it."""

    viewer: Viewer
    shared: Sequence[AgentId]

    @classmethod
    def of(cls, context: IndexContext, agent: AgentProfile, *, is_operator: bool) -> Self:
        """The viewer for an agent; an operator sees all shared graphs."""
        viewer = context.agents.viewer(agent)
        if is_operator:
            viewer = replace(viewer, policy=ReadPolicy.SHARED)
        shared = [
            each.id
            for each in context.agents.all()
            if each.read_policy is ReadPolicy.SHARED
            and each.id != agent.id
            and _reads(viewer, each)
        ]
        return cls(viewer, shared)

    async def graphs(self, tx: Tx) -> Graphs:
        """The agent's graphs, and those that are shared with it."""
        readable = await graphs.readable(tx, self.viewer)
        if not self.shared:
            return readable
        shared = await drawn_rows.shared_graphs(tx, self.shared, self.viewer.project)
        return Graphs(readable.ids + shared, readable.foreign + shared)


async def draw(
    context: IndexContext, agent: AgentProfile, limits: SubgraphLimits, *, is_operator: bool
) -> Constellation:
    """Read a subgraph of the agent's own and shared graphs; an operator sees all shared graphs.

    Raises NotFound if `limits.entity` is in none of them.
    """
    viewer = GraphViewer.of(context, agent, is_operator=is_operator)
    seen = viewer_arguments(viewer.viewer, context.now(), superseded=False)

    async def snapshot(tx: Tx) -> Constellation:
        readable = await viewer.graphs(tx)
        if limits.entity is None:
            ids = await outlines.ranked(
                tx,
                readable,
                types=limits.types,
                min_mentions=limits.min_mentions,
                limit=limits.entities,
            )
        else:
            ids = await drawn_rows.one_entity(tx, readable, limits.entity)
            if not ids:
                raise NotFound("Entity not found")
        aspects = await drawn_rows.aspects(tx, readable, ids, limits.aspects)
        return Constellation(
            await drawn_rows.entities(tx, ids),
            aspects,
            await drawn_rows.claims(tx, [each.id for each in aspects], seen, limits.claims),
            await drawn_rows.links(tx, readable, ids, limits.links),
            await proposals.page(
                tx, readable, status=PENDING, operation=None, limit=MAX_LISTED, offset=0
            ),
            await drawn_rows.assertions(tx, ids, seen, MAX_LISTED),
            await drawn_rows.count_proposals(tx, readable, context.now() - RECENT),
            await graph_summaries.current(tx, readable, ids, context.now()),
            await graph_summaries.last_dream(tx, readable),
        )

    return await context.db.read(snapshot)


class Network(msgspec.Struct, frozen=True):
    """The most important entities, and the strongest links between them."""

    entities: Sequence[NetworkEntity]
    links: Sequence[NetworkLink]


async def read_network(
    context: IndexContext, agent: AgentProfile, entities: int, links: int, *, is_operator: bool
) -> Network:
    """A limited number of entities and links from the same graphs as `draw`."""
    viewer = GraphViewer.of(context, agent, is_operator=is_operator)

    async def snapshot(tx: Tx) -> Network:
        readable = await viewer.graphs(tx)
        found = await drawn_rows.network_entities(tx, readable, entities)
        ids = [each.id for each in found]
        return Network(found, await drawn_rows.network_links(tx, readable, ids, links))

    return await context.db.read(snapshot)


def _reads(viewer: Viewer, other: AgentProfile) -> bool:
    return viewer.policy is ReadPolicy.SHARED or other.id in viewer.group
