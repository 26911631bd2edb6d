"""The sources of a context that offer a team's documents, records and notes.

read_library  picks the memories to read, from the columns of all
Values        cuts those into passages, and says what each is worth
Library       offers the passages of each source, and makes their entries
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import Final, NamedTuple

import msgspec
import numpy as np

from node.contexts.columns import places_in
from node.contexts.draft import Considered, ContextDraft
from node.contexts.hits import CLEAR_RELEVANCE, MIN_COVERAGE_FOR_SECRETS, worth_of
from node.contexts.library.replacements import read_replacements
from node.contexts.library.rows import Found, Item, Reading, applies_here, read_library
from node.contexts.library.shelves import NOTES, is_in_library, is_long
from node.contexts.library.values import PASSAGE_BYTES, Values
from node.contexts.packing import Entry
from node.contexts.secret_texts import has_secret
from node.contexts.sharing import LESSER_WORTH, MIN_PRIORITY, Offer, Source
from node.contexts.small_talk import is_pleasantry
from node.sessions.summaries import quotation
from storage.model import NO_DETAILS, AgentId, MemoryId, Resident, to_ms
from storage.sections import is_past
from storage.text.languages import has_phrase, words_of
from storage.text.passages import quote_parts
from storage.text.question import Question, Wanted
from storage.text.quotes import MAX_ANSWER_CHARS
from storage.text.sentences import Span

ENTRY_TOKENS: Final = 20
"""About what the date, the author and the headings of an entry take."""
MIN_ROOM: Final = 200
"""Even a weak match may take this many tokens, which is enough for one passage."""
MISSED_SHARE: Final = 0.5
"""A memory that does not fit counts as omitted if it has this share of the best one's worth."""

type Replacements = Mapping[MemoryId, Resident]
type Companions = Callable[[Entry], Sequence[Entry]]
"""Returns the entries without which an entry would mislead."""


class Shelf(NamedTuple):
    """The memories that take their turns as one source.

    An agent's earlier runs match its task best, and a report has many passages. Notes are divided
    so that neither can crowd out a finding.
    """

    source: int
    is_own: bool = False
    is_long: bool = False

    @classmethod
    def of(cls, item: Item, reader: AgentId) -> Shelf:
        memory = item.memory
        if item.source != NOTES:
            return cls(item.source)
        return cls(NOTES, memory.agent_id == reader, is_long(memory))

    @property
    def has_findings(self) -> bool:
        return self.source == NOTES and not self.is_long


async def library_sources(draft: ContextDraft, companions: Companions) -> list[Source]:
    """Sources for the notes, one for the documents, and one for each type of record."""
    if not draft.has_search:
        return []
    question = draft.tables.queries[0].question
    found, replacements = await _read(draft, question)
    if not found.items:
        return []
    floor = draft.entries.context.settings.relevance_floor
    values = Values(found, draft.hits, question.periods, floor)
    relevant = np.unique(values.pool.texts[values.worth >= MIN_PRIORITY]).tolist()
    await draft.read_marks([*(found.items[at].memory for at in relevant), *replacements.values()])
    library = Library(draft, found, values, replacements, companions)
    return [library.offers(shelf) for shelf in sorted(library.shelves)]


async def _read(draft: ContextDraft, question: Question) -> tuple[Found, Replacements]:
    """The present memories, and for a question about the past also those that were replaced."""
    # A user's history takes half of the budget.
    max_tokens = draft.wanted.max_tokens // (1 if draft.tables.viewer.user_id is None else 2)
    has_hit = any(x.is_relevant and is_in_library(x.hit.memory) for x in draft.hits.values())
    wanted = Reading(draft.hits, max_tokens, only_for_type=not has_hit)
    present = await read_library(draft.tables, wanted)
    is_about_past = _is_about_past(question, to_ms(draft.wanted.now))
    if draft.tables.is_without_index and (has_hit or (is_about_past and present.size)):
        draft.tables.lacks_older = True  # such as the thread of a hit, or earlier wordings
    if draft.wanted.filters.as_of or not is_about_past:
        return present, {}
    # Many earlier wordings of a few sections could leave no room for the present ones.
    wanted = Reading(draft.hits, max_tokens, known_size=present.size)
    every = await read_library(draft.tables.with_superseded(), wanted)
    if not every.items:
        return present, {}
    replaced = {each.memory.id for each in every.items if _needs_replacement(each.memory)}
    replacements = {}
    if replaced:
        entries = draft.entries
        replacements = await entries.context.db.read(read_replacements, entries, replaced)
    lacking = replaced - {
        key
        for key, each in replacements.items()
        if applies_here(draft.tables, each) and not has_secret(each.content)
    }
    items = {each.memory.id: each for each in present.items if each.source != NOTES}
    for each in every.items:
        if each.memory.id not in lacking:
            items.setdefault(each.memory.id, each)
    return every._replace(items=list(items.values())), replacements


def _needs_replacement(memory: Resident) -> bool:
    """An earlier wording of a file was true in its time. Any other may simply have been wrong."""
    return memory.superseded and not is_past((memory.details or NO_DETAILS).source_id)


def _best_match(draft: ContextDraft, found: Found, values: Values) -> tuple[float, float]:
    """The share and the relevance of the best match, as `worth_of` takes them."""
    if any(each.has_named_type for each in found.items):
        return 1.0, CLEAR_RELEVANCE
    hits = [each for each in draft.hits.values() if is_in_library(each.hit.memory)]
    relevance = max([values.best_relevance, *(each.hit.relevance for each in hits)])
    return hits[0].share if hits else 1.0, relevance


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
        replacements: Replacements,
        companions: Companions,
    ) -> None:
        self._draft = draft
        self._items = found.items
        self._values = values
        self._pool = values.pool
        share, relevance = _best_match(draft, found, values)
        self._best_worth = worth_of(share, relevance)
        self._has_clear_match = relevance >= CLEAR_RELEVANCE
        self._worth = values.worth * self._best_worth
        self._replacements = replacements
        self._companions = companions
        self._sources = np.array([each.source for each in found.items], np.intp)[values.pool.texts]
        shelves = [Shelf.of(each, draft.entries.agent.id) for each in found.items]
        self.shelves: dict[Shelf, list[int]] = defaultdict(list)
        """The passages of each, the best first."""
        for source in {each.source for each in found.items}:
            for at in self._distinct(source):
                self.shelves[shelves[values.pool.texts.item(at)]].append(at)
        self._quoted: dict[MemoryId, list[Span]] = defaultdict(list)

    @cached_property
    def _room(self) -> int:
        """The tokens that all shelves together may still take, from their first offer on."""
        packing = self._draft.packing
        if self._has_clear_match:
            return packing.room
        return max(packing.room - packing.max_tokens // 2, MIN_ROOM)

    async def offers(self, shelf: Shelf) -> Source:
        """The passages of one shelf."""
        draft = self._draft
        for rank, at in enumerate(self.shelves[shelf]):
            memory = self._memory_of(at)
            worth = self._worth.item(at)
            is_match = self._values.matches_itself.item(at)
            draft.of_library.setdefault(memory.id, Considered(memory, worth, is_match))
            tokens = self._pool.tokens.item(at)
            if tokens <= min(self._room, draft.packing.room):
                offer = Offer(min(worth, self._best_worth), tokens + ENTRY_TOKENS)
                if shelf.has_findings and rank == 0 and MIN_PRIORITY <= offer.worth < LESSER_WORTH:
                    offer = offer._replace(worth=LESSER_WORTH)
                is_unwanted = is_pleasantry(memory.content) or self._has_unasked_secret(at)
                if is_unwanted or not (yield offer) or self._add(at):
                    continue
            if worth >= MISSED_SHARE * self._best_worth:
                draft.omitted.add(memory.id)

    def _has_unasked_secret(self, at: int) -> bool:
        """A prompt asks for a secret by sharing words with it, but never for a replaced one."""
        memory = self._memory_of(at)
        if memory.superseded and self._draft.wanted.filters.as_of is None:
            return has_secret(memory.content)
        if self._values.coverage[at] >= MIN_COVERAGE_FOR_SECRETS:
            return False
        # The words that tell a secret may be beyond the edge of the passage.
        start, end = self._pool.span(at)
        body = self._values.bodies[self._pool.texts.item(at)]
        return has_secret(body[max(start - MAX_ANSWER_CHARS, 0) : end + MAX_ANSWER_CHARS])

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
        return list(latest.values())

    def _memory_of(self, at: int) -> Resident:
        return self._items[self._pool.texts.item(at)].memory

    def _age(self, at: int) -> tuple[bool, int]:
        memory = self._memory_of(at)
        return memory.superseded, -memory.stated_ms

    def _add(self, at: int) -> bool:
        """Add a passage if it fits, after the headings of its section, and with its replacement."""
        draft = self._draft
        number = self._pool.texts.item(at)
        item = self._items[number]
        memory = item.memory
        body_start = len(memory.content) - len(self._values.bodies[number])
        span = self._pool.span(at)
        parts = [*self._quoted[memory.id], Span(body_start + span.start, body_start + span.end)]
        text = quote_parts(memory.content, [Span(0, body_start), *parts])
        entry = self._entry(item).quoting(text)
        group = [entry, *self._companions(entry)]
        if (current := self._replacements.get(memory.id)) and current.id not in draft.packing:
            start = quotation(current.content, PASSAGE_BYTES)
            group.append(draft.entries.of("memories", current).quoting(start))
        packing = draft.packing
        room_before = packing.room
        if not packing.add(group, packing.max_tokens - room_before + self._room):
            return False
        self._room -= room_before - packing.room
        self._quoted[memory.id] = parts
        return True

    def _entry(self, item: Item) -> Entry:
        entries = self._draft.entries
        rated = self._draft.hits.get(item.memory.id)
        entry = entries.of("memories", item.memory, score=rated.hit.score if rated else None)
        if item.source != NOTES:
            return msgspec.structs.replace(entry, shelf=entries.shelf_of(item.memory))
        if item.has_named_type:
            return msgspec.structs.replace(entry, kind=item.memory.type)
        return entry
