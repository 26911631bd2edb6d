"""Recall queries: validated, embedded, and searched in the hot graph (in-memory vector index).

Nothing here reads the database.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from node.embed.embedder import EmbeddingFailed, EmbeddingUnavailable, TextsRefused, client_vector
from node.memory.context import MemoryContext
from node.search.prepared_query import (
    PreparedQuery,
    ResidentFilter,
)
from node.search.ranking.question import among, understand
from storage.content import collapse_space, normal_label
from storage.errors import InvalidInput, MnemeshError
from storage.filters import NO_FILTERS, Filters, readable_agents
from storage.hot.reports import HotHit
from storage.hot.searcher import VectorQuery
from storage.model import AgentId, AgentProfile, Viewer
from storage.users import GENERAL, UserView

MAX_LIMIT = 50
MAX_QUERY_CHARACTERS = 16 * 1024

INLINE_ROWS = 256
"""Residents that a filtered search checks on the event loop; more go to a thread."""

EMBEDDING_DEADLINE_S = 10.0
"""How long a recall waits for its vector; a model server may have to load the model first."""
_NO_VECTOR = np.zeros(0, np.float32)


class RecallQuery(msgspec.Struct, frozen=True, eq=False):
    """A recall as an agent requests it."""

    query: str
    """May be empty when `vector` is given."""
    agent: AgentProfile
    limit: int = 10
    """Hits, 1 to 50."""
    filters: Filters = NO_FILTERS
    superseded: bool = False
    """Whether superseded memories may be hits."""
    fast: bool = False
    """Search by vector alone, and without the database if all memories are resident."""
    vector: NDArray[np.float32] | None = None
    """Shape (dim,); the query is embedded when None."""
    deadline_s: float | None = None
    """Timeout of the searches in seconds, capped by `recall_deadline_s` of the settings."""
    entities: tuple[bytes, ...] = ()
    """Knowledge graph entities to start from, instead of those named in the query."""
    folder: str = ""
    """The agent's working directory, matched against project names in the knowledge graph."""
    now: datetime | None = None
    """The moment from which "yesterday" counts, in the caller's time zone; None for the clock."""
    session: str | None = None
    """The key of the session whose checkpoint starts a traversal if the query names no entity."""
    all_matches: bool = False
    """Whether it wants every text like the query, and no other: no folding and no `link`."""

    @property
    def as_of(self) -> datetime | None:
        """The time whose facts are wanted; None for the present."""
        return self.filters.as_of


def check_query(query: RecallQuery) -> str:
    """The text in its normal form. Raises InvalidInput for text or limit."""
    text = normal_label(query.query, "query")
    if not text and query.vector is None:
        raise InvalidInput("query is required")
    if len(text) > MAX_QUERY_CHARACTERS:
        raise InvalidInput(f"query is longer than {MAX_QUERY_CHARACTERS} characters")
    if not 1 <= query.limit <= MAX_LIMIT:
        raise InvalidInput(f"limit must be between 1 and {MAX_LIMIT}")
    return text


async def prepare_queries(
    context: MemoryContext, queries: Sequence[RecallQuery], speakers: Collection[str] = ()
) -> list[PreparedQuery | MnemeshError]:
    """Validate, read and embed queries; the result of an invalid query is its error.

    `speakers` are known besides those of the residents. All queries without a vector are embedded
    in one call. If that fails they are answered by words, unless one is `fast`: then this raises
    what the embedder raises.
    """
    searches: list[PreparedQuery | MnemeshError] = []
    viewers: dict[tuple[AgentId, UserView], Viewer] = {}
    texts: dict[int, str] = {}
    backgrounds: dict[int, str] = {}
    for query in queries:
        whose = query.agent.id, query.agent.users
        if whose not in viewers:
            viewers[whose] = context.agents.viewer(query.agent)
        try:
            text = check_query(query)
            search = prepare_query(context, query, query.vector, viewers[whose])
        except InvalidInput as error:
            searches.append(error)
            continue
        if not query.fast and text:
            search = read_question(context, search, text, query.now, speakers)
        if query.vector is None:
            texts[len(searches)] = search.question.topic or text
            if search.question.background:
                backgrounds[len(searches)] = text
        searches.append(search)
    if texts:
        every = [*texts.values(), *backgrounds.values()]
        changes = await _embedded(context, every, any(each.fast for each in queries))
        wholes = dict(zip(backgrounds, changes[len(texts) :], strict=True))
        for position, change in zip(texts, changes, strict=False):
            if isinstance(unfinished := searches[position], PreparedQuery):
                if position in wholes and "degraded" not in change:
                    weight = unfinished.question.background
                    mixed = change["vector"] + weight * wholes[position]["vector"]
                    change["vector"] = mixed / np.linalg.norm(mixed)
                searches[position] = msgspec.structs.replace(unfinished, **change)
    return searches


async def _embedded(
    context: MemoryContext, texts: Sequence[str], is_required: bool
) -> list[dict[str, Any]]:
    """For each text, the fields of its PreparedQuery that embedding sets."""
    if is_required:
        return [{"vector": each} for each in await embed_queries(context, texts)]
    reason = "deadline"
    try:
        with trio.move_on_after(EMBEDDING_DEADLINE_S):
            return [{"vector": each} for each in await embed_queries(context, texts)]
    except (EmbeddingFailed, EmbeddingUnavailable) as error:
        reason = error.code
    except TextsRefused:
        reason = "refused"
    zeros = np.zeros(context.embedder.dimension, np.float32)
    return [{"vector": zeros, "degraded": (f"embed: {reason}",)}] * len(texts)


def read_question(
    context: MemoryContext,
    search: PreparedQuery,
    text: str,
    now: datetime | None,
    speakers: Collection[str] = (),
) -> PreparedQuery:
    """The query with its `question`; it can name only speakers whose memories the viewer sees."""
    residency, mask, others = context.residency, context.masks.of(search), among(speakers)
    question = understand(
        text,
        now or search.as_of or context.now(),
        lambda words: [*residency.graph.lookup.speakers(words, mask), *others(words)],
        {*residency.words.languages, *context.cold.index.languages},
    )
    return msgspec.structs.replace(search, question=question)


async def embed_queries(context: MemoryContext, texts: Sequence[str]) -> NDArray[np.float32]:
    """Embed queries, with whitespace normalised as in memories; propagates embedder errors."""
    if context.settings.collapse_storage_whitespace:
        texts = [collapse_space(text) for text in texts]
    return await context.query_embedder.embed(texts)


def prepare_query(
    context: MemoryContext, query: RecallQuery, vector: NDArray[np.float32] | None, viewer: Viewer
) -> PreparedQuery:
    """A checked query with its vector, if it has one. Raises InvalidInput for an unusable one."""
    unit = _NO_VECTOR if vector is None else client_vector(context.embedder, vector)
    return PreparedQuery(
        unit, query.limit, viewer, query.filters, query.superseded, all_matches=query.all_matches
    )


def reads_graph(context: MemoryContext, agent: AgentProfile) -> bool:
    """Whether recalls of an agent also read its knowledge graph."""
    return context.settings.graph_weight > 0 and agent.id in context.graph_owners


def has_words(context: MemoryContext, search: PreparedQuery) -> bool:
    """Whether a search in memory finds the words of all residents that the viewer may see."""
    return context.residency.has_words and not search.viewer.users.all_users


def degraded_searches(context: MemoryContext) -> tuple[str, ...]:
    """Why answers from the hot graph alone are incomplete now; empty when they are complete."""
    return ("hot: being filled",) if context.residency.state.degraded else ()


async def search_hot(context: MemoryContext, search: PreparedQuery) -> list[HotHit]:
    """Hits of one query by descending cosine, all visible to the viewer.

    Concurrent searches share one call into the graph; one with filters other than `agents` runs in
    its own thread, which stops soon after the caller is cancelled, unless they select few rows.
    """
    query = vector_query(context, search)
    if not search.filters.has_other_filters:
        return await context.queries.search(query)
    accept = ResidentFilter(search, now_ms(context))
    query = msgspec.structs.replace(query, accept=accept)
    if (among := selected(context, search)) is not None:
        query = VectorQuery(query.vector, query.k, accept=accept, among=among)
    if is_inline(context, query.among):
        await trio.lowlevel.checkpoint()
        return context.residency.graph.search_many([query])[0]
    try:
        (hits,) = await trio.to_thread.run_sync(
            context.residency.graph.search_many, [query], abandon_on_cancel=True
        )
    finally:
        accept.is_needed = False
    return hits


def selected(context: MemoryContext, search: PreparedQuery) -> NDArray[np.int64] | None:
    """The labels of the residents that can pass a query's filters, if these are selective."""
    return context.residency.graph.lookup.selected(search.filters, context.masks.of(search))


def is_inline(context: MemoryContext, chosen: NDArray[np.int64] | None) -> bool:
    """Whether a search of the `selected` residents is faster than a switch to a thread."""
    return chosen is not None and len(chosen) <= INLINE_ROWS and not context.residency.graph.is_busy


class GoodHits(NamedTuple):
    """Hits whose score reaches `min_score`; `weak` when all that were found are below it."""

    hits: list[HotHit]
    weak: bool


def search_hot_blocking(
    context: MemoryContext, searches: Sequence[PreparedQuery]
) -> list[GoodHits]:
    """Hits of each query from the hot graph, in one call. Blocking, for any thread.

    The queries may filter by agent only. See `visible_hits`.
    """
    graph = context.residency.graph
    return visible_hits(
        context, graph.search_many([vector_query(context, search) for search in searches])
    )


def visible_hits(context: MemoryContext, found: Iterable[Sequence[HotHit]]) -> list[GoodHits]:
    """Hits whose cosine times its weight `alpha` reaches `min_score`, except those removed since.

    Counts an access for each.
    """
    alpha, min_score = context.settings.alpha, context.settings.min_score
    was_removed = context.residency.was_removed
    kept: list[GoodHits] = []
    for hits in found:
        visible = [hit for hit in hits if not was_removed(hit.resident.id)]
        good = [hit for hit in visible if alpha * max(hit.score, 0.0) >= min_score]
        kept.append(GoodHits(good, weak=bool(visible) and not good))
    ids = [hit.resident.id for found_hits in kept for hit in found_hits.hits]
    if ids:
        context.residency.graph.touch(ids, now_ms(context))
    return kept


def now_ms(context: MemoryContext) -> int:
    """The wall clock in milliseconds since 1970."""
    return int(context.now().timestamp() * 1000)


def vector_query(context: MemoryContext, search: PreparedQuery) -> VectorQuery:
    """Build the hot graph query for a search.

    If the viewer sees few residents, it is limited to their agents, to avoid filtering each record.
    """
    lookup, viewer = context.residency.graph.lookup, search.viewer
    agents = readable_agents(viewer, search.filters.agents)
    if agents is None or viewer.users != GENERAL:
        agents = lookup.agents(context.masks.of(search))
    own = None if viewer.user_id is None else lookup.of_user(viewer.user_id)
    if viewer.users.all_users:
        own = lookup.of_all_users()
    elif own is None and len(lookup) > lookup.general:
        own = np.empty(0, np.int64)
    accept = ResidentFilter(search, now_ms(context))
    return VectorQuery(search.vector, search.wanted, agents, accept, also=own)
