"""Picks the memories of the library that a context reads, from the columns of all."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import (
    Floats,
    Mask,
    Places,
    ScopePlaces,
    column_at,
    highest,
    id_of,
    places_in,
)
from node.contexts.hits import RatedHits
from node.contexts.library import shelves
from node.contexts.tables import Tables, View
from node.contexts.tokens import CHARS_PER_TOKEN
from node.memory.writing.drafts import DEFAULT_TYPE
from storage.filter_columns import AGENT, TYPE, needs_records
from storage.filters import in_repository
from storage.kernels.tables import Scope
from storage.kernels.vectors import Centred, cosines_at
from storage.kernels.words import word_scores
from storage.model import MemoryId, Resident
from storage.postgres.pool import Tx
from storage.row_table import LISTED
from storage.text.passages import searched_words
from storage.text.question import Question, Words
from storage.text.traits import LENGTH
from storage.words.bm25 import term_weights

MAX_COMPARED: Final = 1_000
"""Of a larger source, only the hits and this many best matches by words are compared by meaning."""
MIN_READ_TOKENS: Final = 500
"""Of each source, texts are read that could fill the budget, or else this many tokens."""
MAX_COUNTED_CHARS: Final = 180
"""A longer text counts as this long there, since its columns tell little about its passages."""
ENTRY_OVERHEAD_CHARS: Final = 20
SEEDS: Final = 3
"""This many of the best notes bring the others of their threads."""
READ_PER_SEED: Final = 15
READ_FINDINGS: Final = 3
"""This many short notes of the viewer, and of its colleagues, are read however low they rank."""
MEANING_WEIGHT: Final = 0.4


class Item(NamedTuple):
    """A memory of the library, with what the indexes know about it."""

    memory: Resident
    source: int
    source_share: float
    """The share of the library's memories that are from its source."""
    cosine: float
    words: float
    """Its BM25 score, divided by the best one. A type that the question names counts for half."""
    has_named_type: bool
    nearness: tuple[float, ...]
    """For a note, its cosine to each seed, without what all notes have in common."""


class Found(NamedTuple):
    """What a context considers of the library."""

    size: int
    """The number of all its memories that the viewer sees."""
    items: Sequence[Item] = ()
    words: Words = ()
    rarities: Sequence[float] = ()
    """The weight of each of the `words`."""
    seeds: Sequence[MemoryId] = ()


class Reading(NamedTuple):
    """What is read of the library."""

    hits: RatedHits
    max_tokens: int
    only_for_type: bool = False
    """Read nothing, unless the question names a type that some memory has."""
    known_size: int = 0
    """Read nothing if the library has no more memories than these, which were considered."""
    only_hits: bool = False


class _Picked(NamedTuple):
    found: Found
    """Without its items."""
    memories: Sequence[Resident | MemoryId] = ()
    values: Sequence[tuple[int, float, float, float, bool, tuple[float, ...]]] = ()
    """The other fields of each `Item`."""


async def read_library(tables: Tables, wanted: Reading) -> Found:
    """The best memories of each source, and the notes near the best notes."""
    if not tables.may_have_general:
        return Found(0)
    picked = await tables.columns(partial(_pick, tables, wanted), _only_hits)
    records = await tables.allowed_records(picked.memories)
    has_hidden_filter = needs_records(replace(tables.filters, as_of=None))
    if has_hidden_filter and 2 * records.count(None) > len(records):
        # The rejected texts have set the measure for the others. The hits have passed the filters.
        among_hits = partial(_pick, tables, wanted._replace(only_hits=True))
        picked = await tables.columns(among_hits, _only_hits)
        records = await tables.allowed_records(picked.memories)
    items = [
        Item(record, *values)
        for record, values in zip(records, picked.values, strict=True)
        if record is not None and applies_here(tables, record)
    ]
    return picked.found._replace(items=items)


def applies_here(tables: Tables, memory: Resident) -> bool:
    """The tables also allow the agent's notes from other repositories, for its profile."""
    repository = tables.filters.repository
    return repository is None or in_repository(memory, repository)


async def _only_hits(tx: Tx) -> list[MemoryId]:
    """Without the cold index, the recall alone finds the cold memories of the library."""
    return []


def _pick(tables: Tables, wanted: Reading, view: View) -> _Picked:
    scope = view.scope
    query = tables.queries[0]
    words = _searched_words(query.question)
    places = scope.with_traits(LISTED)
    if wanted.only_hits:
        places = places[np.isin(places, view.given)]
    rows = {name: column_at(scope, name, places) for name in shelves.ROW_NAMES}
    is_in_library = shelves.are_in_library(rows)
    places = places[is_in_library]
    rows = {name: column[is_in_library] for name, column in rows.items()}
    has_named_type = _have_named_type(rows["kinds"], words)
    if len(places) <= wanted.known_size or (wanted.only_for_type and not has_named_type.any()):
        return _Picked(Found(len(places)))

    sources = shelves.sources_of(rows)
    sizes = np.bincount(sources)
    scores, rarities = word_scores(scope, words, partial(term_weights, words), places)
    scores /= scores.max(initial=0.0) or 1.0
    has_named_type &= sources != shelves.DOCUMENTS
    scores[has_named_type] = (1 + scores[has_named_type]) / 2
    cosines_of_hits = _cosines_of_hits(view, places, wanted.hits)
    chars = max(wanted.max_tokens, MIN_READ_TOKENS) * CHARS_PER_TOKEN

    cosines = np.zeros(len(places), np.float32)
    is_read = np.zeros(len(places), np.bool_)
    is_read[list(cosines_of_hits)] = True
    nearness = np.zeros((0, len(places)), np.float32)
    seeds = np.zeros(0, np.intp)
    for source in places_in(sizes).tolist():
        own = places_in(sources == source)
        own = np.sort(highest(own, scores[own] + is_read[own], MAX_COMPARED))
        if query.has_vector:
            cosines[own] = cosines_at(scope, places[own], query.vector).clip(min=0)
        ranked = own[(-meaning_and_words(cosines[own], scores[own])).argsort(kind="stable")]
        is_read[ranked[: _count_within(scope, places[ranked], chars)]] = True
        if periods := query.question.periods:  # later texts must not take all places
            end_ms = max(each.end_ms for each in periods)
            early = ranked[column_at(scope, "created", places[ranked]) < end_ms]
            is_read[early[: _count_within(scope, places[early], chars // 2)]] = True
        if source == shelves.NOTES:
            is_read[ranked[_best_findings(tables, scope, places[ranked])]] = True
            seeds = ranked[:SEEDS]
            dimension = tables.context.embedder.dimension
            nearness = np.zeros((len(seeds), len(places)), np.float32)
            nearness[:, own] = _nearness(scope, places[own], dimension, own.searchsorted(seeds))
            for to_seed in nearness:
                is_read[highest(own, to_seed[own], READ_PER_SEED)] = True
    # A hit of another node has no vector here.
    cosines[list(cosines_of_hits)] = list(cosines_of_hits.values())

    read = places_in(is_read)
    values = zip(
        sources[read].tolist(),
        (sizes[sources[read]] / len(places)).tolist(),
        cosines[read].tolist(),
        scores[read].tolist(),
        has_named_type[read].tolist(),
        map(tuple, nearness[:, read].T.tolist()),
        strict=True,
    )
    seed_ids = [*map(id_of, scope.memories_at(places[seeds]))]
    found = Found(len(places), (), words, rarities, seed_ids)
    return _Picked(found, scope.memories_at(places[read]), list(values))


def _best_findings(tables: Tables, scope: Scope, ranked: ScopePlaces) -> Places:
    """The indexes of the viewer's best short notes and of its colleagues', among ranked notes."""
    is_short = column_at(scope, "traits", ranked) & LENGTH <= shelves.MAX_SHORT_NOTE_CHARS
    of_viewer = AGENT.one_of([tables.viewer.agent_id])
    is_own = of_viewer.among(column_at(scope, of_viewer.column, ranked))
    own = places_in(is_short & is_own)
    of_colleagues = places_in(is_short & ~is_own)
    return np.append(own[:READ_FINDINGS], of_colleagues[:READ_FINDINGS])


def _searched_words(question: Question) -> Words:
    """Without the words of a date, since a period counts by the dates of the memories."""
    aside = [(each,) for each in sorted(question.names | question.identifiers)]
    return searched_words([*question.topic_words, *aside])


def _count_within(scope: Scope, places: ScopePlaces, chars: int) -> int:
    """How many of the first of these texts fill so many characters."""
    lengths = (column_at(scope, "traits", places) & LENGTH).clip(max=MAX_COUNTED_CHARS)
    return int((lengths + ENTRY_OVERHEAD_CHARS).cumsum().searchsorted(chars))


def meaning_and_words(cosines: Floats, words: Floats) -> Floats:
    """How well some texts match, from their cosines and their word scores between 0 and 1."""
    meaning = cosines / (cosines.max(initial=0.0) or 1.0)
    found: Floats = MEANING_WEIGHT * meaning + (1 - MEANING_WEIGHT) * words
    return found


def _have_named_type(kinds: NDArray[np.uint64], words: Words) -> Mask:
    """Mark the rows whose type is a word of the question, as in "our decisions"."""
    names = {name for forms in words for name in (*forms, forms[0].removesuffix("s"))}
    names.discard(DEFAULT_TYPE)
    return np.isin(TYPE.of(kinds), np.array([*map(TYPE.packed, names)], np.uint64))


def _cosines_of_hits(view: View, places: ScopePlaces, hits: RatedHits) -> Mapping[int, float]:
    """By the index of each hit among the ascending `places`."""
    indexes = places.searchsorted(view.given).tolist()
    given = zip(view.scope.memories_at(view.given), view.given.tolist(), indexes, strict=True)
    return {
        index: rated.hit.cosine
        for memory, place, index in given
        if (rated := hits.get(id_of(memory))) and index < len(places) and places[index] == place
    }


def _nearness(scope: Scope, places: ScopePlaces, dimension: int, seeds: Places) -> Floats:
    """A row for each seed, which is an index into `places`, with its cosine to each of those."""
    codes = scope.copy_column("codes", places, np.empty((len(places), dimension), np.int8))
    scales = scope.copy_column("scales", places, np.empty(len(places), np.float32))
    return Centred(codes, scales, 1).cosines_between(seeds, np.arange(len(places)))
