"""Builds the context for a prompt from a recall and from what holds whatever the query.

The budget is a limit, not a goal. Constraints come first. The profile and the user's own hits then
each have a reserved share, and the other hits follow as long as they are relevant.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime, tzinfo
from typing import Final

import msgspec

from node.search.hits import RecallHit
from node.search.recall import RecallResult
from node.sessions.changes import Changes
from node.sessions.entries import Entries
from node.sessions.opening import Opening, read_opening, recent_entries, summary_entry
from node.sessions.packing import Entry, Packing, Section, by_value
from node.sessions.profile import (
    Profile,
    Rows,
    distinct,
    nearest_first,
    profile_of,
    read_rows,
    vectors_of,
)
from node.sessions.readings import SHORT
from node.sessions.small_talk import is_pleasantry, is_trace
from node.sessions.summaries import EXTRACTIVE
from storage.filters import NO_FILTERS, Filters
from storage.items.values import ITEM
from storage.model import NO_DETAILS, MemoryId, MemoryKind, Resident
from storage.postgres.pool import Tx
from storage.rows import memory_lists, sessions
from storage.rows.sessions import LoggedContext, Session, SessionKey
from storage.statements.cues import Weight

PROFILE_SHARE: Final = 1 / 3
OWN_SHARE: Final = 1 / 3
"""Of the budget, for the hits among a user's own memories, before any general one."""
WEAK_SHARE: Final = 1 / 2
"""The size of a context for a prompt to which no memory is clearly relevant."""
CLEAR: Final = 0.3
"""The relevance from which a hit is clearly relevant."""
ANSWERING: Final = 0.4
"""The relevance from which a prompt is taken to ask about the user's own memories. These then come
before the half of the profile that is farther from the prompt, except for vital statements."""
OF_BEST: Final = 0.25
"""A hit is left out if its relevance is below this share of the best one."""
OF_BEST_IN_REPOSITORY: Final = 0.5
"""The same for a coding assistant, whose contexts add up in its conversation."""
BESIDE: Final = 0.8
"""The share of a turn's relevance that its neighbours have."""
REST: Final = -1
"""The `start` of what is left of a text without its quoted statements."""
MATCHES: Final = 10
"""The best hits, whose words count as matching the prompt in the feedback of a session."""


class Background(msgspec.Struct, frozen=True):
    """What does not depend on the query."""

    session: Session | None
    rows: Rows
    opening: Opening | None


class Wanted(msgspec.Struct, frozen=True):
    """What a caller asks of a context."""

    query: str
    max_tokens: int
    sections: Collection[Section]
    own_turns: bool
    zone: tzinfo
    filters: Filters
    with_opening: bool
    """Whether it tells where the last session ended, as a session's first context always does."""
    exclude: Collection[str] = frozenset()
    """The keys of the entries that the model still has."""


async def read_background(entries: Entries, key: SessionKey | None, wanted: Wanted) -> Background:
    """The session, if it exists, with the constraints, the profile and the opening."""
    filters, sections = wanted.filters, wanted.sections

    async def read(tx: Tx) -> Background:
        session = None if key is None else await sessions.get(tx, key)
        rows = await read_rows(tx, entries, filters)
        is_start = key is not None and (session is None or session.next_position == 0)
        opening = None
        if (is_start or wanted.with_opening) and ("summary" in sections or "recent" in sections):
            hidden = None if wanted.own_turns else session
            opening = await read_opening(tx, entries, filters, hidden, sections)
        return Background(session, rows, opening)

    return await entries.context.db.read(read)


def is_own_turn(memory: Resident, session: Session | None) -> bool:
    """Whether it is a turn of the session that came after the session's summary."""
    details = memory.details or NO_DETAILS
    return (
        session is not None
        and (memory.agent_id, memory.user_id) == (session.agent_id, session.user_id)
        and details.sequence == session.key
        and (details.position is None or details.position >= session.summarised_to)
    )


class _Filler:
    """Adds entries to a packing, each with what was said later on its subject."""

    def __init__(
        self,
        wanted: Wanted,
        hidden: Session | None,
        profile: Profile,
        changes: Changes,
        repeated: Collection[str] = (),
    ) -> None:
        """The turns of the session `hidden` are left out, except for the keys in `repeated`."""
        self._repeated = repeated
        self.packing = Packing(wanted.max_tokens, wanted.zone)
        self._sections, self._hidden, self.changes = wanted.sections, hidden, changes
        self._quotes: dict[bytes, list[Entry]] = {}
        self._successors: set[MemoryId] = set()
        """The memories that stay in the profile, where an earlier statement needs them."""
        for entry in profile.statements:
            if entry.start is not None:
                self._quotes.setdefault(entry.ids[0], []).append(entry)

    def add(self, entries: Iterable[Entry], limit: float | None = None) -> list[Entry]:
        """Add those that keep the context within `limit` tokens; returns the others."""
        most = None if limit is None else int(limit)
        wanted = (x for x in entries if x.section in self._sections and self._is_new(x))
        return [each for each in wanted if not self._add(each, most)]

    def without_quotes(self, entries: Iterable[Entry], keys: Collection[str]) -> Iterator[Entry]:
        """The entries less their statements that have these keys, unless nothing else is left."""
        for entry in entries:
            quotes = [each for each in self._quotes.get(entry.ids[0], ()) if each.key in keys]
            if not quotes:
                yield entry
                continue
            text = entry.content
            for each in quotes:
                text = text.replace(each.content, "…", 1)
            if not is_pleasantry(text):
                yield msgspec.structs.replace(entry, content=text, start=REST)

    def _is_new(self, entry: Entry) -> bool:
        """Whether the model does not get the entry's text anyway."""
        if entry.memory is None:
            return True
        is_in_whole = entry.start is not None and self.packing.has_whole(entry.memory.id)
        is_hidden = is_own_turn(entry.memory, self._hidden) and entry.key not in self._repeated
        return not (is_in_whole or is_hidden)

    def _add(self, entry: Entry, limit: int | None) -> bool:
        packing = self.packing
        if packing.section_of(entry) is not None:
            return True
        if not packing.may_fit(entry, limit):
            return False
        replaces_quotes = entry.start is None and entry.ids[0] in self._quotes
        if not (replaces_quotes or packing.fits_alone(entry, limit)):
            return False
        is_fact = entry.memory is not None and entry.section != "constraints"
        later = (
            [each for each in self.changes.after(entry) if self._is_new(each)] if is_fact else []
        )
        # Sections are in the order of time, so an entry that joins its successor precedes it.
        in_profile = [each for each in later if packing.section_of(each) == "profile"]
        is_successor = entry.ids[0] in self._successors  # it takes the place of its quotation
        if is_successor or (in_profile and self._may_join(entry, in_profile)):
            entry = msgspec.structs.replace(entry, section="profile")
        for versions in (later, map(self.changes.excerpt, later)):
            group = [entry, *(self._beside(entry, each) for each in versions)]
            whole = {each.ids[0] for each in group if each.start is None}
            group = [each for each in group if each.start is None or each.ids[0] not in whole]
            quotes = [one for each in whole for one in self._quotes.get(each, ())]
            if packing.add_all(group, limit, instead_of=quotes):
                if entry.section == "profile":
                    self._successors.update(x.ids[0] for x in group[1:] if x.section == "profile")
                return True
        return False

    def _may_join(self, entry: Entry, later: Sequence[Entry]) -> bool:
        """Whether an entry belongs in the profile; a request with similar words does not."""
        return entry.ids[0] in self._quotes or self.changes.is_outdated(entry, later)

    def _beside(self, entry: Entry, later: Entry) -> Entry:
        """A successor in a section that is wanted, and that does not precede the entry's."""
        is_statement = later.ids[0] in self._quotes
        if entry.section == "profile" and later.section in self._sections and not is_statement:
            return later
        return msgspec.structs.replace(later, section=entry.section)


async def fill(
    entries: Entries, background: Background, found: RecallResult, wanted: Wanted
) -> tuple[Packing, int]:
    """The context, and the number of constraints, profile entries and hits that did not fit."""
    context, budget = entries.context, wanted.max_tokens
    hidden = None if wanted.own_turns else background.session
    hits = [each for each in found.hits if _is_listed(each.memory, hidden)]
    profile = profile_of(entries, background.rows, wanted.filters, (x.memory for x in hits))
    matches = [entries.of("memories", each.memory, each.claim, each.score) for each in hits]
    relevance = _relevance(hits)
    compared = [*profile.claims, *profile.statements]
    if compared:
        compared += [each for each in matches if len(each.content) <= SHORT]
    vectors = await vectors_of(context.embedder, wanted.query, compared) if compared else {}
    changes = Changes(wanted.query, [*profile.claims, *profile.statements], matches, vectors)
    filler = _Filler(wanted, hidden, profile, changes, _repeated(entries, profile, wanted))
    packing = filler.packing

    left = filler.add(distinct([*await _rules(entries, found), *profile.constraints]))
    before, share = packing.limit_after(0), PROFILE_SHARE * budget
    pinned = filler.add(profile.pinned, before + share)
    own = [x.relevance for x in hits if x.memory.user_id == entries.agent.user_id]
    first_share = share / 2 if max(own, default=0.0) >= ANSWERING else share
    nearest = nearest_first(profile, vectors, relevance)
    others = filler.add(nearest, min(before + share, packing.limit_after(int(first_share))))
    vital = [each for each in others if profile.weights.get(each.key) is Weight.VITAL]
    filler.add(vital, before + share)
    share -= packing.limit_after(0) - before

    best = max(relevance.values(), default=0.0)
    of_best = OF_BEST if entries.repository is None else OF_BEST_IN_REPOSITORY
    least = max(context.settings.relevance_floor, of_best * best)
    good = [each for each in matches if relevance[each.ids[0]] >= least]
    if entries.repository is not None:  # where the same requests and errors come every day
        good = distinct(x for x in good if is_trace(wanted.query) or not is_trace(x.content))
    good = by_value([*filler.without_quotes(good, wanted.exclude)])
    limit = budget if best >= CLEAR else max(WEAK_SHARE * budget, packing.tokens + budget / 8)
    of_user = [each for each in good if each.memory and each.memory.user_id is not None]
    filler.add(of_user, min(limit, packing.limit_after(int(OWN_SHARE * budget))))
    left += filler.add(good, limit) + filler.add(pinned)
    left += filler.add(others, packing.limit_after(int(share)))

    limit = WEAK_SHARE * budget if wanted.query.strip() else budget
    if background.opening is not None and packing.tokens < limit:
        _add_opening(entries, filler, background.opening, hidden, limit)
    omitted = sum(packing.section_of(each) is None for each in left)
    known = wanted.exclude  # they were packed too, so that no weaker entry takes their room
    packing.remove([x.key for x in packing.entries if x.key in known or x.whole_key in known])
    return packing, omitted


async def fill_profile(
    entries: Entries, profile: Profile, max_tokens: int, zone: tzinfo
) -> tuple[Packing, int]:
    """A profile alone, and the number of its entries that did not fit."""
    statements = [*profile.claims, *profile.statements]
    vectors = await vectors_of(entries.context.embedder, "", statements) if statements else {}
    wanted = Wanted("", max_tokens, ("constraints", "profile"), True, zone, NO_FILTERS, False)
    filler = _Filler(wanted, None, profile, Changes("", statements, (), vectors))
    left = filler.add([*profile.constraints, *profile.pinned, *statements])
    return filler.packing, sum(filler.packing.section_of(each) is None for each in left)


def _repeated(entries: Entries, profile: Profile, wanted: Wanted) -> set[str]:
    """The keys of the statements that a context has even if it leaves out their session's turns.

    A chat may send its model only the last messages, and must not lose an allergy that way. A
    coding assistant keeps its whole conversation, and reports when it replaces that by a summary.
    """
    if wanted.own_turns or entries.repository is not None or "profile" not in wanted.sections:
        return set()
    return {each.key for each in profile.statements if each.content not in wanted.query}


def _relevance(hits: Sequence[RecallHit]) -> dict[MemoryId, float]:
    """By id. A turn is nearly as relevant as one beside it: it may answer it in other words."""
    own = {each.memory.id: each.relevance for each in hits}
    places = {
        (details.sequence, details.position): own[each.memory.id]
        for each in hits
        if (details := each.memory.details) and details.position is not None
    }
    for each in hits:
        if (details := each.memory.details) and details.position is not None:
            beside = (places.get((details.sequence, details.position + x), 0.0) for x in (-1, 1))
            own[each.memory.id] = max(own[each.memory.id], BESIDE * max(beside))
    return own


def _is_listed(memory: Resident, hidden: Session | None) -> bool:
    is_item = (memory.details or NO_DETAILS).source_type == ITEM
    return memory.kind is MemoryKind.CELL and not (
        is_item or is_own_turn(memory, hidden) or is_pleasantry(memory.content)
    )


async def _rules(entries: Entries, found: RecallResult) -> list[Entry]:
    """The constraints on the entities that the query names."""
    paths = {each.id: each.path for each in found.constraints if each.content}
    if not paths:
        return []
    context = entries.context
    viewer = context.agents.viewer(entries.agent)
    rows = await context.db.read_committed(
        lambda tx: memory_lists.visible_by_ids(tx, [*paths], viewer, context.now(), superseded=True)
    )
    known = {row.id: entries.resident(row) for row in rows}
    return [entries.of("constraints", known[x], path) for x, path in paths.items() if x in known]


def _add_opening(
    entries: Entries, filler: _Filler, opening: Opening, hidden: Session | None, limit: float
) -> None:
    """Add the last session's summary and the newest memories."""
    packing = filler.packing
    recent = recent_entries(entries, (x for x in opening.newest if _is_listed(x, hidden)))
    for summary in opening.summaries:  # the stored one may be too long
        sources: Sequence[Entry] = [
            entries.of("summary", entries.resident(x)) for x in summary.sources
        ]
        left_out = {one for each in packing.entries for one in each.ids}
        if summary.kind != EXTRACTIVE and summary.sources[0].id in left_out:
            break
        left_out |= {each.ids[0] for each in sources if filler.changes.after(each)}
        if entries.repository is not None:  # the last answer is shown at length
            left_out |= {each.ids[0] for each in recent}
        entry = summary_entry(summary, left_out)
        if entry is not None and not filler.add([entry], limit):
            break
    shown = packing.entries
    summarised = {one for each in shown if each.section == "summary" for one in each.ids}
    keys = {each.key for each in shown}
    recent = [each for each in recent if each.ids[0] not in summarised]
    filler.add(filler.without_quotes(recent, keys), limit)


def logged(session: Session, packing: Packing, found: RecallResult, now: datetime) -> LoggedContext:
    """The record of a context: its memories, and the best hits that share words with the query."""
    matched = {hit.memory.id for hit in found.hits[:MATCHES] if hit.words > 0}
    sections: dict[bytes, str | None] = {}
    for entry in packing.entries:
        for memory_id in entry.ids:
            sections.setdefault(memory_id, entry.section)
    items = len(sections)
    sections |= dict.fromkeys(matched - sections.keys())
    return LoggedContext(
        session.id,
        session.next_position,
        packing.tokens,
        packing.max_tokens,
        items,
        now,
        list(sections),
        list(sections.values()),
        [memory_id in matched for memory_id in sections],
    )
