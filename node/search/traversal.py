"""Knowledge graph traversals (walks) in a recall, and the claims (facts) they add to its hits."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

import numpy as np
import trio

from node.search.context import SearchContext
from node.search.hits import RecallHit, Source, best_of, claim_score, path_matcher
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import RecallQuery, now_ms, reads_graph
from node.search.walk_report import WalkReport
from storage.content import normal_label
from storage.errors import MnemeshError
from storage.filters import NO_FILTERS, Filters
from storage.model import AgentProfile
from storage.rows.knowledge.graph_walk import (
    HINT,
    STARTS,
    Step,
    Visited,
    WalkedClaim,
    WalkStart,
    walk,
)
from storage.text.entity_names import canonical, names_in
from storage.text.terms import query_words

MATCHED_FOLDERS: Final = 2
"""Number of trailing path components that are matched against project names."""
MIN_FOLDER_CHARS: Final = 2
HINT_SCORE: Final = 0.75
"""The score of a memory whose hint has exactly the words of the query."""
_SEPARATOR: Final = re.compile(r"[/\\]+")


@dataclass(slots=True)
class GraphWalk:
    """A walk, empty until it has run."""

    agent: AgentProfile
    start: WalkStart
    entities: Sequence[Visited] = ()
    claims: Sequence[WalkedClaim] = ()
    """Constraints first, then the claims of the start entities."""
    timed_out: bool = False

    async def run(self, context: SearchContext) -> None:
        """Read the claims of the start entities and of the entities that they link to.

        What was read before the timeout, a cancellation or an error stays.
        """
        viewer = context.agents.viewer(self.agent)
        config = context.settings.traversal
        steps: list[Step] = []
        self.timed_out = True
        try:
            with trio.move_on_after(config.timeout / 1000):
                await context.db.read_committed(walk, viewer, self.start, config, steps)
                self.timed_out = False
        except MnemeshError:
            self.timed_out = False
            raise
        finally:
            self.entities = steps[0][0] if steps else ()
            found = (each for _, claims in steps.copy() for each in claims)
            self.claims = sorted(found, key=lambda each: each.kind != "constraint")
        # Load them into the in-memory ("hot") vector index, whose memories are called residents.
        await context.residency.reload(context.db, [each.id for each in self.claims])

    def report(self, now: datetime, *, is_complete: bool) -> WalkReport:
        """The report for `traversal/status`."""
        reasons = [STARTS[each.start] for each in self.entities if each.start]
        return WalkReport(
            now,
            [(each.id, STARTS[each.start]) for each in self.entities if not each.hop],
            len(self.entities),
            len(self.claims),
            sum(each.kind == "constraint" for each in self.claims),
            is_complete,
            self.timed_out,
            next(iter(reasons), None if self.start.session is None else "session_key"),
            self.agent.user_id,
        )


def walk_from(
    agent: AgentProfile,
    text: str,
    entities: Sequence[bytes] = (),
    folder: str = "",
    filters: Filters = NO_FILTERS,
    session: str | None = None,
) -> GraphWalk:
    """A walk from `entities`, else from the project of `folder`, else from entities in `text`.

    `folder` is the caller's working directory, matched against the names of project entities.
    If nothing matches, the walk starts from the checkpoint of `session`.
    """
    folders = folder_names(folder)
    words = query_words(text)
    return GraphWalk(agent, WalkStart(entities, folders, names_in(text), filters, session, words))


def folder_names(path: str) -> list[str]:
    """The names of the last two folders of a path, in the form in which names are compared."""
    parts = [canonical(each) for each in _SEPARATOR.split(path) if each]
    return list(
        dict.fromkeys(part for part in parts[-MATCHED_FOLDERS:] if len(part) >= MIN_FOLDER_CHARS)
    )


def walk_of(context: SearchContext, query: RecallQuery) -> GraphWalk | None:
    """The traversal for a recall, if it has anything to start from and the agent a graph."""
    has_start = query.query or query.entities or query.folder or query.session
    if not has_start or not reads_graph(context, query.agent):
        return None
    session = None if query.session is None else normal_label(query.session, "session_key")
    return walk_from(query.agent, query.query, query.entities, query.folder, query.filters, session)


def with_claims(
    context: SearchContext,
    prepared: PreparedQuery,
    limit: int,
    ranked: Sequence[RecallHit],
    claims: Sequence[WalkedClaim],
    weights: Mapping[str, float],
) -> tuple[RecallHit, ...]:
    """Merge the claims of a walk into the ranked hits; returns the best `limit`.

    `weights` is the inverse document frequency of each query term.
    """
    lookup = context.residency.graph.lookup
    settings = context.settings
    accept = ResidentFilter(prepared, now_ms(context))
    hits = {hit.memory.id: hit for hit in ranked}
    labels = np.array(lookup.labels([claim.id for claim in claims]), np.int64)
    near = lookup.near_cosines(labels, prepared.vector).tolist()
    # A claim's path is its entity, topic, subtopic and name.
    match = path_matcher(prepared.question.words, weights)
    for claim, memory, estimated in zip(claims, lookup.records(labels), near, strict=True):
        if memory is None or not accept(memory):
            continue
        known = hits.get(claim.id)
        cosine = max(estimated, 0.0) if known is None else known.cosine
        matched = match(claim.path)
        score = claim_score(cosine, claim.importance, matched, settings.graph_weight)
        signal = "graph"
        if claim.kind == HINT:
            score = HINT_SCORE * claim.importance
            signal = HINT
            matched = claim.importance
        if known is None and score >= settings.min_score:
            hits[claim.id] = RecallHit(
                memory,
                score,
                Source.GRAPH,
                "hot",
                cosine,
                0.0,
                signals={signal: score},
                coverage=matched,
            )
        elif known is not None and score > max(known.score, settings.min_score):
            hits[claim.id] = replace(
                known,
                score=score,
                source=Source.GRAPH,
                coverage=max(known.coverage, matched),
                signals={
                    **known.signals,
                    signal: known.signals.get(signal, 0.0) + score - known.score,
                },
            )
    best = sorted(hits.values(), key=lambda hit: -hit.score)
    paths = {claim.id: claim.path for claim in claims if claim.path}
    from_graph = [hit.source is Source.GRAPH for hit in best]
    kept = [best[at] for at in best_of(from_graph, limit)]
    return tuple(replace(hit, claim=paths.get(hit.memory.id, "")) for hit in kept)
