"""The query of a recall: validated, read as a question, and embedded."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from node.embed.embedder import EmbeddingFailed, EmbeddingUnavailable, TextsRefused, client_vector
from node.search.context import SearchContext
from node.search.prepared_query import HiddenTurns, PreparedQuery
from storage.content import collapse_space, normal_label
from storage.errors import InvalidInput
from storage.filters import NO_FILTERS, Filters
from storage.model import AgentProfile
from storage.text.question import Question, among, understand

MAX_LIMIT = 50
MAX_QUERY_CHARACTERS = 16 * 1024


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
    """Return every similar text and no others: rewordings are not folded, nor names followed."""
    hidden_turns: HiddenTurns | None = None
    """Turns that cannot be hits on this node, because the caller's model already has them."""
    is_for_context: bool = False
    """Whether the hits are for a context, which also considers every turn by itself."""
    keeps_weak: bool = False
    """Whether matches below `min_score`, and rewordings, are hits too."""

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


async def prepare(
    context: SearchContext, query: RecallQuery, speakers: Collection[str] = ()
) -> PreparedQuery:
    """Validate, read and embed a query. Raises InvalidInput.

    `speakers` are known besides those of the residents. If the embedder fails, the query is
    answered by words, unless it is `fast`: then this raises what the embedder raises.
    """
    text = check_query(query)
    prepared = PreparedQuery(
        _NO_VECTOR if query.vector is None else client_vector(context.embedder, query.vector),
        query.limit,
        context.agents.viewer(query.agent),
        query.filters,
        query.superseded,
        all_matches=query.all_matches,
        hidden_turns=query.hidden_turns,
        is_for_context=query.is_for_context,
        keeps_weak=query.keeps_weak,
        writes=None if query.fast else context.db.writes,
    )
    if text and not query.fast:
        prepared = read_question(context, prepared, text, query.now, speakers)
    if query.vector is not None:
        return prepared
    if query.fast:
        vectors = await embed_queries(context, [text])
        return msgspec.structs.replace(prepared, vector=vectors[0])
    reason = "deadline"
    try:
        with trio.move_on_after(EMBEDDING_DEADLINE_S):
            vector = await _embed_question(context, prepared.question)
            return msgspec.structs.replace(prepared, vector=vector)
    except (EmbeddingFailed, EmbeddingUnavailable) as error:
        reason = error.code
    except TextsRefused:
        reason = "refused"
    zeros = np.zeros(context.embedder.dimension, np.float32)
    return msgspec.structs.replace(prepared, vector=zeros, degraded=(f"embed: {reason}",))


async def _embed_question(context: SearchContext, question: Question) -> NDArray[np.float32]:
    """Embed a question's topic. In a long prompt, the rest of the text has a small share too."""
    texts = [question.topic or question.text]
    if question.background:
        texts.append(question.text)
    vectors = await embed_queries(context, texts)
    unit: NDArray[np.float32] = vectors[0]
    if question.background:
        unit = unit + question.background * vectors[1]
        unit /= np.linalg.norm(unit)
    return unit


def read_question(
    context: SearchContext,
    prepared: PreparedQuery,
    text: str,
    now: datetime | None,
    speakers: Collection[str] = (),
) -> PreparedQuery:
    """The query with its `question`; it can name only speakers whose memories the viewer sees."""
    residency = context.residency
    mask = context.masks.of(prepared)
    others = among(speakers)
    question = understand(
        text,
        now or prepared.as_of or context.now(),
        lambda words: [*residency.graph.searcher.speakers(words, mask), *others(words)],
        {*residency.words.languages, *context.cold.index.languages},
    )
    return msgspec.structs.replace(prepared, question=question)


async def embed_queries(context: SearchContext, texts: Sequence[str]) -> NDArray[np.float32]:
    """Embed queries, with whitespace normalised as in memories; propagates embedder errors."""
    if context.settings.collapse_storage_whitespace:
        texts = [collapse_space(text) for text in texts]
    return await context.query_embedder.embed(texts)


def reads_graph(context: SearchContext, agent: AgentProfile) -> bool:
    """Whether recalls of an agent also read its knowledge graph."""
    return context.settings.graph_weight > 0 and agent.id in context.graph_owners


def degraded_searches(context: SearchContext) -> tuple[str, ...]:
    """Why answers from the hot graph alone are incomplete now; empty when they are complete."""
    return ("hot: being filled",) if context.residency.state.degraded else ()


def now_ms(context: SearchContext) -> int:
    """The wall clock in milliseconds since 1970."""
    return int(context.now().timestamp() * 1000)
