"""Records of the hot graph as hypothesis draws them, and single searches by the kernels."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any

import numpy as np
from hypothesis import strategies as st
from numpy.typing import NDArray

from storage import row_table
from storage.filters import NO_FILTERS
from storage.hot.access_mask import AccessMask
from storage.hot.graph import HotGraph
from storage.hot.reports import HotHit
from storage.hot.searcher import SPARE
from storage.kernels.scores import SUMMED, Query
from storage.kernels.search import rank
from storage.kernels.tables import Part, Scope, Table
from storage.kernels.vectors import nearest
from storage.model import (
    LAST_POSITION,
    Details,
    MemoryKind,
    ReadPolicy,
    Resident,
    Viewer,
    Visibility,
)
from storage.words.bm25 import term_weights

AGENT = bytes(range(16))
PROJECT = bytes(range(16, 32))
NOW = 2_000_000_000_000
"""In the middle of the times at which records expire."""

texts = st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0"), max_size=40)
labels = st.none() | texts
milliseconds = st.integers(0, 4_000_000_000_000)

residents = st.builds(
    Resident,
    id=st.binary(min_size=16, max_size=16),
    kind=st.sampled_from(MemoryKind),
    agent_id=st.sampled_from([AGENT, bytes(16)]),
    project_id=st.sampled_from([None, PROJECT, bytes(16)]),
    visibility=st.sampled_from(Visibility),
    content=texts,
    created_ms=milliseconds,
    type=texts,
    tags=st.lists(texts, max_size=3).map(tuple),
    importance=st.floats(0, 1, width=32),
    foreign=st.booleans(),
    updated_ms=milliseconds,
    details=st.none()
    | st.builds(
        Details,
        source_type=labels,
        source_id=labels,
        sequence=labels,
        position=st.none() | st.integers(0, LAST_POSITION),
        metadata=st.sampled_from([None, '{"year":2026}', '{"n":1e300,"s":"é"}']),
        scope_label=labels,
        who=labels,
        pinned=st.booleans(),
        superseded=st.booleans(),
        expires_ms=st.none() | milliseconds,
    ),
)


readers = st.builds(
    Viewer,
    agent_id=st.sampled_from([AGENT, bytes(16)]),
    policy=st.sampled_from(ReadPolicy),
    group=st.sampled_from([frozenset(), frozenset([AGENT, bytes(16)])]),
    projects=st.sampled_from([frozenset(), frozenset([PROJECT]), frozenset([PROJECT, bytes(16)])]),
    project=st.sampled_from([None, PROJECT]),
    confined=st.booleans(),
)


def of_agents(*numbers: int) -> AccessMask:
    """The mask of a viewer who sees these agents."""
    return AccessMask(lambda one: int.from_bytes(one.agent_id) in numbers)


def by_vector(
    graph: HotGraph,
    vector: NDArray[Any],
    k: int,
    mask: AccessMask,
    accept: Callable[[Resident], bool] | None = None,
    now: int = NOW,
) -> list[HotHit]:
    """The nearest residents that a viewer sees, found in the way of a recall."""
    searcher, unit = graph.searcher, (vector / np.linalg.norm(vector)).astype(np.float32)
    with searcher.lock:
        records, parts = searcher.records, searcher.parts(mask, NO_FILTERS, (), unit, k + SPARE)
        scope = Scope(parts, now, accept=accept and (lambda _, row: accept(records[row])))
        rows = [row for _, row, _ in nearest(scope, unit, k + SPARE)]
        hits = [*map(HotHit, (records[row] for row in rows), searcher.exact_cosines(rows, unit))]
    return sorted(hits, key=lambda hit: -hit.score)[:k]


def table_of(size: int, **given: NDArray[Any]) -> Table:
    """A table whose other columns are zero. Its rows do not expire."""
    columns = {name: np.zeros(size, row_table.ROW[name]) for name in row_table.COLUMNS}
    columns |= {"classes": np.zeros(size, np.int32), "expires": np.full(size, row_table.NEVER)}
    if "codes" not in given:
        columns["cosines"] = np.zeros(size, np.float32)
    return Table(columns | given)


def query_of(words: Sequence[tuple[str, ...]], count: int, **changes: Any) -> Query:
    """A query for `count` hits by words alone, unless `changes` say otherwise."""
    fields: dict[str, Any] = {
        **dict.fromkeys(("speaker_mask", "marked_mask", "identifier_mask"), 0),
        **dict.fromkeys(("background_words", "wording", "language", "alpha"), 0),
        **dict.fromkeys(("keeps_alpha", "asks_when", "is_yearly", "follows_names"), False),
        **dict.fromkeys(("candidate_count", "word_pool_size", "limit", "depth"), count),
        **dict.fromkeys(("speakers", "periods"), ()),
        "vector": np.zeros(1, np.float32),
        "words": words,
        "is_plain": True,
        "weights": dict.fromkeys((*SUMMED, "link"), 1.0),
        "weigh": partial(term_weights, words),
        "text_rules": SimpleNamespace(names_period=lambda part, row: False),
    }
    return Query(**fields | changes)


def by_words(
    parts: Sequence[Part], words: Sequence[tuple[str, ...]], count: int = 1_000, now: int = NOW
) -> list[tuple[Part, int, float]]:
    """The best matches, each with its BM25 score as a share of the highest."""
    hits = rank(Scope(parts, now), query_of(words, count)).hits
    return [(part, row, scores[2]) for part, row, scores, *_ in hits if scores[2]]
