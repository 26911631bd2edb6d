"""The notes that a coding assistant gets: the newest at its start, and then those that match."""

from __future__ import annotations

from functools import partial
from typing import Final

import numpy as np

from node.contexts.columns import column_at, highest, places_in
from node.contexts.draft import ContextDraft
from node.contexts.hits import CLEAR_RELEVANCE, is_update
from node.contexts.library.shelves import is_in_library
from node.contexts.packing import Entry
from node.contexts.secret_texts import has_secret
from node.contexts.small_talk import is_trace
from node.contexts.tables import View
from node.search.hits import RecallHit
from node.sessions.summaries import quotation
from storage.conversations import TURN
from storage.filter_columns import AGENT, HAS_USER, REPOSITORY, SOURCE_TYPE, applies_in
from storage.model import NO_DETAILS, MemoryId, Resident
from storage.row_table import LISTED, is_ordered
from storage.rows.memory import sessions
from storage.text.passages import best_passage, is_one_passage, keywords_of, searched_words
from storage.text.standing import NOT_SAID

NEWEST_NOTES: Final = 12
MIN_NOTE_RELEVANCE: Final = CLEAR_RELEVANCE * 2 / 3
"""A note is short and was stored on purpose, so missing it costs more than a needless one."""


async def matching_notes(draft: ContextDraft) -> list[Entry]:
    """The hits that are no turns and that the model has yet to get, the best first.

    Without being asked, the context has only clear matches, and no summary beside its turns. A
    caller that asks gets the library from its own sources.
    """
    if not draft.has_search:
        return []
    hits = [x.hit for x in draft.hits.values() if x.is_relevant and not _is_turn(x.hit.memory)]
    if draft.wanted.adds_up:
        hits = [each for each in hits if _is_clear_note(each, draft.wanted.query)]
    else:
        hits = [each for each in hits if not is_in_library(each.memory)]
    await draft.read_marks(each.memory for each in hits)
    words = searched_words(draft.tables.queries[0].question.topic_words)
    keywords = keywords_of(words, [1.0] * len(words))
    found = []
    for hit in hits:
        known = draft.profile.get(hit.memory.id)
        if known is None or known.text != hit.memory.content:
            entry = draft.entries.of("memories", hit.memory, hit.claim, hit.score)
            if len(entry.content) > draft.packing.characters_left(draft.wanted.max_tokens) // 4:
                entry = entry.quoting(best_passage(entry.content, keywords).text)
            found.append(entry)
    return draft.unseen(found)


def _is_turn(memory: Resident) -> bool:
    details = memory.details or NO_DETAILS
    return details.source_type == TURN and details.who is not None and is_ordered(memory)


def _is_clear_note(hit: RecallHit, prompt: str) -> bool:
    is_summary = (hit.memory.details or NO_DETAILS).source_type == sessions.SUMMARY
    if is_summary or (is_trace(hit.memory.content) and not is_trace(prompt)):
        return False
    return hit.relevance >= MIN_NOTE_RELEVANCE or is_update(hit) or bool(hit.claim)


async def newest_notes(draft: ContextDraft) -> list[Entry]:
    """The agent's newest notes, those of this repository first. A part of a document is none."""
    if "recent" not in draft.wanted.sections:
        return []
    tables = draft.tables
    newest = await tables.columns(partial(_newest, draft), tables.newest_ids)
    records = await tables.records_of(newest, tables.filters)
    notes = [each for each in records.values() if each.id not in draft.profile]
    notes = [each for each in notes if not (has_secret(each.content) or is_trace(each.content))]
    await draft.read_marks(notes)
    entries = (draft.entries.of("recent", each) for each in notes)
    return draft.unseen(
        each if is_one_passage(each.content) else each.quoting(quotation(each.content))
        for each in entries
    )


def _newest(draft: ContextDraft, view: View) -> list[Resident | MemoryId]:
    scope = view.scope
    viewer = draft.tables.viewer
    places = scope.with_traits(LISTED, in_shared_parts=viewer.user_id is None)
    places = np.append(places, view.unindexed)
    places = places[column_at(scope, "sequences", places) == 0]
    authors = column_at(scope, "authors", places)
    kinds = column_at(scope, "kinds", places)
    is_note = AGENT.one_of([viewer.agent_id]).among(authors)
    is_note &= column_at(scope, "traits", places) & LISTED > 0
    is_note &= HAS_USER.one_of([viewer.user_id is not None]).among(kinds)
    is_note &= ~SOURCE_TYPE.one_of(NOT_SAID).among(kinds)
    is_of_repository = np.zeros(len(places), np.bool_)
    if (repository := draft.wanted.filters.repository) is not None:
        is_note &= applies_in(repository).among(authors)
        is_of_repository = REPOSITORY.one_of([repository]).among(authors)
    created = column_at(scope, "created", places)
    chosen: list[int] = []
    for group in (is_note & is_of_repository, is_note & ~is_of_repository):
        newest = highest(places_in(group), created[group], NEWEST_NOTES)
        chosen += newest[(-created[newest]).argsort(kind="stable")].tolist()
    return scope.memories_at(places[list(dict.fromkeys(chosen))[:NEWEST_NOTES]])
