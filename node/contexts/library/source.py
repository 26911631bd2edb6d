"""The sources of a context that offer a team's documents, records and notes.

read_library  picks the memories to read, from the columns of all
Values        cuts those into passages, and says what each is worth
Library       offers the passages of each source, and makes their entries
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Final

import msgspec
import numpy as np

from node.contexts.columns import places_in
from node.contexts.draft import Considered, ContextDraft
from node.contexts.hits import worth_of
from node.contexts.library.rows import Found, read_library
from node.contexts.library.shelves import NOTES, is_in_library
from node.contexts.library.values import Values
from node.contexts.packing import Entry
from node.contexts.secret_texts import has_secret
from node.contexts.sharing import MIN_PRIORITY, Offer, Source
from node.contexts.small_talk import is_pleasantry
from storage.model import MemoryId, Resident, to_ms
from storage.text.languages import has_phrase, words_of
from storage.text.passages import quote_parts
from storage.text.question import Question, Wanted
from storage.text.sentences import Span

ENTRY_TOKENS: Final = 20
"""About what the date, the author and the headings of an entry take."""
MISSED_SHARE: Final = 0.5
"""A memory that does not fit counts as omitted if it has this share of the best one's worth."""

type Companions = Callable[[Entry], Sequence[Entry]]
"""Returns the entries without which an entry would mislead."""


async def library_sources(draft: ContextDraft, companions: Companions) -> list[Source]:
    """A source for the notes, one for the documents, and one for each type of record."""
    hits = [each for each in draft.hits.values() if is_in_library(each.hit.memory)]
    question = draft.tables.queries[0].question if draft.has_search else None
    if question is None or not hits:
        return []
    found = await _read(draft, question)
    await draft.read_marks(each.memory for each in found.items)
    floor = draft.entries.context.settings.relevance_floor
    values = Values(found, draft.hits, question.periods, floor)
    best_relevance = max(values.relevance.max(initial=0.0), *(each.hit.relevance for each in hits))
    library = Library(draft, found, values, worth_of(hits[0].share, best_relevance), companions)
    return [library.offers(source) for source in sorted({each.source for each in found.items})]


async def _read(draft: ContextDraft, question: Question) -> Found:
    """The present memories, and for a question about the past also those that were replaced."""
    max_tokens = draft.wanted.max_tokens
    present = await read_library(draft.tables, draft.hits, max_tokens)
    if draft.wanted.filters.as_of or not _is_about_past(question, to_ms(draft.wanted.now)):
        return present
    # Many earlier wordings of a few sections could leave no room for the present ones.
    every = await read_library(draft.tables.with_superseded(), draft.hits, max_tokens)
    items = {each.memory.id: each for each in present.items if each.source != NOTES}
    for each in every.items:
        if not (each.memory.superseded and has_secret(each.memory.content)):
            items.setdefault(each.memory.id, each)
    return every._replace(items=list(items.values()))


def _is_about_past(question: Question, now_ms: int) -> bool:
    if question.wanted is not Wanted.LATEST or any(x.end_ms <= now_ms for x in question.periods):
        return True
    return has_phrase(question.language.past_tense, words_of(question.topic))


class Library:
    """The passages that one context considers. An entry grows with each one that is chosen."""

    def __init__(
        self,
        draft: ContextDraft,
        found: Found,
        values: Values,
        best_worth: float,
        companions: Companions,
    ) -> None:
        self._draft = draft
        self._items = found.items
        self._values = values
        self._pool = values.pool
        self._best_worth = best_worth
        self._worth = values.worth * best_worth
        self._companions = companions
        self._sources = np.array([each.source for each in found.items], np.intp)[values.pool.texts]
        self._quoted: dict[MemoryId, list[Span]] = defaultdict(list)

    async def offers(self, source: int) -> Source:
        """The passages of one source."""
        draft = self._draft
        passages = self._distinct(source)
        for at in reversed(passages):  # so that the best passage of a memory stands for it
            memory = self._memory_of(at)
            worth = self._worth.item(at)
            is_match = self._values.matches_itself.item(at)
            draft.of_library[memory.id] = Considered(memory, worth, is_match)
            if worth >= MISSED_SHARE * self._best_worth:
                draft.omitted.add(memory.id)
        for at in passages:
            tokens = self._pool.tokens.item(at)
            offer = Offer(min(self._worth.item(at), self._best_worth), tokens + ENTRY_TOKENS)
            if tokens <= draft.packing.room and (yield offer):
                self._add(at)

    def _distinct(self, source: int) -> list[int]:
        """The passages that are worth offering, the best first. Of equal ones, the latest stays."""
        pool = self._pool
        passages = places_in((self._sources == source) & (self._worth >= MIN_PRIORITY))
        passages = passages[(-self._worth[passages]).argsort(kind="stable")]
        latest: dict[int, int] = {}  # by fingerprint, in the order of their best worth
        for at in passages.tolist():
            rival = latest.setdefault(pool.fingerprints.item(at), at)
            if self._age(at) < self._age(rival):
                self._worth[at] = self._worth[rival]
                latest[pool.fingerprints.item(at)] = at
        return [at for at in latest.values() if not is_pleasantry(self._memory_of(at).content)]

    def _memory_of(self, at: int) -> Resident:
        return self._items[self._pool.texts.item(at)].memory

    def _age(self, at: int) -> tuple[bool, int]:
        memory = self._memory_of(at)
        return memory.superseded, -memory.stated_ms

    def _add(self, at: int) -> None:
        """Add a passage, after the headings of its section, if it fits."""
        draft = self._draft
        number = self._pool.texts.item(at)
        item = self._items[number]
        memory = item.memory
        body_start = len(memory.content) - len(self._values.bodies[number])
        span = self._pool.span(at)
        parts = [*self._quoted[memory.id], Span(body_start + span.start, body_start + span.end)]
        rated = draft.hits.get(memory.id)
        entry = draft.entries.of("memories", memory, score=rated.hit.score if rated else None)
        entry = entry.quoting(quote_parts(memory.content, [Span(0, body_start), *parts]))
        if item.source != NOTES:
            entry = msgspec.structs.replace(entry, shelf=draft.entries.shelf_of(memory))
        elif item.has_named_type:
            entry = msgspec.structs.replace(entry, kind=memory.type)
        if draft.packing.add([entry, *self._companions(entry)]):
            self._quoted[memory.id] = parts
