"""A context while its sources fill it, with what all of them need."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from typing import NamedTuple

from node.contexts.entries import Entries
from node.contexts.hits import RatedHits, rated_hits
from node.contexts.known_texts import KnownTexts
from node.contexts.packing import Entry, Packing
from node.contexts.request import Background, ContextRequest
from node.contexts.standing import Profile, named_constraints
from node.contexts.tables import Tables
from node.search.degraded import CONFLICTS_UNCHECKED, OUTDATED_UNCHECKED
from node.search.recall import RecallResult
from node.search.verdicts import NO_VERDICT, Ending, verdicts_on
from storage.model import MemoryId, Resident, id_text, short_id


def _id_form(
    wanted: ContextRequest, recalls: Sequence[RecallResult], remote_turns: Sequence[Resident]
) -> Callable[[MemoryId], str]:
    """How entries show their ids. A short one cannot name a memory that only a peer stores."""
    if not wanted.short_ids:
        return id_text
    remote = {hit.memory.id for found in recalls for hit in found.hits if hit.tier == "mesh"}
    remote |= {each.id for each in remote_turns}
    return lambda each: id_text(each) if each in remote else short_id(id_text(each))


class Considered(NamedTuple):
    """A memory that the library has offered."""

    memory: Resident
    worth: float
    """That of its best passage."""
    matches_itself: bool
    """False for a note that only belongs to the thread of a better one."""


class ContextDraft:
    """Holds the one packing to which every source adds its entries.

    `recalls` are the results of the prompt's searches; a profile has none. `remote_turns` are
    further turns of the hits' conversations, which only other nodes store.
    """

    def __init__(
        self,
        entries: Entries,
        wanted: ContextRequest,
        background: Background,
        recalls: Sequence[RecallResult] = (),
        remote_turns: Sequence[Resident] = (),
    ) -> None:
        self.entries = entries
        self.wanted = wanted
        self.background = background
        self.recalls = recalls
        self.hidden = None if wanted.own_turns else background.session
        """The session whose turns the model already has."""
        context = entries.context
        claims = [memory for memory, _ in background.claims]
        hits = [hit.memory for found in recalls for hit in found.hits]
        given = [
            x for x in (*claims, *hits, *remote_turns) if not context.residency.was_removed(x.id)
        ]
        queries = [each.prepared for each in recalls if each.prepared]
        viewer = context.agents.viewer(entries.agent)
        self.tables = Tables(context, viewer, wanted.filters, queries, given)
        knows_date = wanted.adds_up and bool(wanted.exclude)  # from an earlier context
        shown_id = _id_form(wanted, recalls, remote_turns) if wanted.with_ids else None
        new_among = KnownTexts.of_messages(wanted.history).lacks if wanted.history else None
        self.packing = Packing(
            wanted.max_tokens,
            wanted.now,
            with_date=not knows_date,
            shown_id=shown_id,
            new_among=new_among,
        )
        self.profile: Profile = {}
        self.omitted: set[MemoryId] = set()
        """The constraints, entries of the profile and hits that did not fit."""
        self.repeated: set[MemoryId] = set()
        """What was dropped because another entry says the same."""
        self.of_library: dict[MemoryId, Considered] = {}
        self.degraded: list[str] = []
        self._marked: set[MemoryId] = set()

    @cached_property
    def hits(self) -> RatedHits:
        return rated_hits(self.recalls, self.hidden, self.entries.context.settings.relevance_floor)

    @property
    def has_search(self) -> bool:
        """Whether the caller wants what matches the prompt, and the prompt has a subject."""
        return "memories" in self.wanted.sections and bool(self.tables.queries)

    async def read_marks(self, memories: Iterable[Resident]) -> None:
        """Call this before making the entries of memories, which show conflicts and endings."""
        entries = self.entries
        as_of = self.wanted.filters.as_of
        memories = [each for each in memories if each.id not in self._marked]
        self._marked.update(each.id for each in memories)
        if as_of is None and not await entries.read_conflicts(memories):
            self.degraded.append(CONFLICTS_UNCHECKED)
        known = self.background.known.versions
        verdicts = await verdicts_on(entries.context, self.tables.viewer, memories, as_of, known)
        if verdicts is None:
            self.degraded.append(OUTDATED_UNCHECKED)
        entries.verdicts.update(verdicts or {})
        for hit in (hit for found in self.recalls for hit in found.hits):
            own = entries.verdicts.get(hit.memory.id, NO_VERDICT)
            if hit.origin and hit.origin.endings and not own.endings:
                told = (Ending.of_peer(hit.memory.id, each) for each in hit.origin.endings)
                entries.verdicts[hit.memory.id] = own._replace(endings=tuple(told))

    async def first_entries(self) -> list[Entry]:
        """What comes before all else: each constraint once, and then what is pinned."""
        entries = self.entries
        constraints = [x for found in self.recalls for x in await named_constraints(entries, found)]
        constraints += [x.entry(entries) for x in self.profile.values() if x.kind == "constraint"]
        by_wording = {" ".join(each.content.casefold().split()): each for each in constraints}
        pinned = [each.entry(entries) for each in self.profile.values() if each.kind == "pinned"]
        return [
            each for each in (*by_wording.values(), *pinned) if each.section in self.wanted.sections
        ]

    def add_each(self, entries: Iterable[Entry], limit: int | None = None) -> None:
        """Add those entries that fit into `limit` tokens, and count the others as omitted."""
        for entry in entries:
            if self.packing.add([entry], limit):
                self.omitted.discard(entry.ids[0])
            else:
                self.omitted.add(entry.ids[0])

    def unseen(self, entries: Iterable[Entry]) -> list[Entry]:
        """Those entries that the model does not have from an earlier context."""
        others = [each for each in entries if not each.is_among(self.wanted.exclude)]
        return self._earlier_contexts.lacks(others)

    @cached_property
    def _earlier_contexts(self) -> KnownTexts:
        return KnownTexts.of_contexts(self.wanted.history)
