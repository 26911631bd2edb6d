"""Builds the context for a prompt from the results of its recalls.

`fill` takes these steps:

    CandidateReader  copies the columns of the user's history, the profile and the hits
    TeamReader       picks the turns of the teams' conversations to which the hits lead
    Offers           decides which of those candidates may be shown, and values them
    Shortlist        picks the few whose texts are worth reading
    Chooser          ranks their whole texts and passages, and has `TeamPassages` rank the teams'
    Packing          takes constraints, pinned memories and then the best texts, up to the budget

The opening is the part of a context that tells where the last session ended. Room that is left
after that, or half the budget if nothing clearly matches the prompt, goes to the recent findings of
colleagues; see `briefing.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from node.contexts.columns import id_of
from node.contexts.entries import Entries
from node.contexts.history.candidates import Candidates
from node.contexts.history.chooser import Chooser
from node.contexts.history.offers import Offers
from node.contexts.history.opening import Opening, read_opening, recent_entries, summary_entry
from node.contexts.history.profile import profile_of
from node.contexts.history.rows import CandidateReader
from node.contexts.history.shortlist import Shortlist
from node.contexts.packing import Packing
from node.contexts.request import Background, ContextRequest, is_own_turn
from node.contexts.standing import Profile, first_entries, named_constraints
from node.contexts.tables import Tables
from node.contexts.work import briefing
from node.contexts.work.team_rows import TeamReader
from node.contexts.work.team_turns import Team
from node.search.degraded import COLD_NOT_SEARCHED, CONFLICTS_UNCHECKED
from node.search.recall import RecallResult
from node.sessions.summaries import EXTRACTIVE
from storage.model import MemoryId, Resident
from storage.row_table import is_listed
from storage.rows.memory.sessions import LoggedContext, Session

EARLY_TURNS: Final = 4
"""Up to this length, a session may be no more than a greeting."""
SHORTLIST_DEPTHS: Final = (1, 4, 16)
"""The factors on the length of the shortlist that are tried until the budget is filled."""
FULL_SHARE: Final = 0.85
"""The share of the budget from which a context counts as filled."""
LOGGED_MATCHES: Final = 10
"""The best hits, whose words count as matching the prompt in the feedback of a session."""


class Filled(NamedTuple):
    """A context, and what it was made of."""

    packing: Packing
    omitted: int
    """The number of constraints, profile entries and hits that did not fit."""
    profile: Profile
    candidates: Candidates
    degraded: Sequence[str]


async def fill(
    entries: Entries,
    background: Background,
    recalls: Sequence[RecallResult],
    wanted: ContextRequest,
    remote_turns: Sequence[Resident] = (),
) -> Filled:
    """Build the context from the results of a prompt's recalls. A profile passes no results.

    `remote_turns` are further turns of the hits' conversations, which only other nodes store.
    """
    context = entries.context
    budget = wanted.max_tokens
    session = background.session
    hidden = None if wanted.own_turns else session
    constraints = [rule for found in recalls for rule in await named_constraints(entries, found)]

    hits = [hit.memory for found in recalls for hit in found.hits]
    given = [*(memory for memory, _ in background.claims), *hits, *remote_turns]
    given = [each for each in given if not context.residency.was_removed(each.id)]
    queries = [each.prepared for each in recalls if each.prepared]
    viewer = context.agents.viewer(entries.agent)
    team_reader = None
    if queries and "memories" in wanted.sections and context.agents.has_colleagues(entries.agent):
        team_reader = TeamReader(context, viewer, recalls, wanted, hidden)
    reader = CandidateReader(Tables(context, viewer, wanted.filters, queries, given), team_reader)
    candidates = await reader.read_columns()
    team = await reader.read_team()
    is_young = session is not None and session.next_position <= EARLY_TURNS
    is_early = is_young or background.has_opening
    floor = context.settings.relevance_floor
    offers = Offers(candidates, recalls, wanted, hidden, floor, is_early=is_early, team=team)

    degraded: list[str] = []

    async def read_conflicts(memories: Iterable[Resident]) -> None:
        if wanted.filters.as_of is None and not await entries.read_conflicts(memories):
            degraded.append(CONFLICTS_UNCHECKED)

    async def load_opening() -> Opening:
        found = await context.db.read(
            read_opening, entries, wanted.filters, hidden, wanted.sections
        )
        await reader.read_texts(candidates, candidates.exchanges_of(found.ids))
        await read_conflicts(found.newest)
        return found

    async def load_findings() -> list[Resident]:
        found = await context.db.read(briefing.read_findings, entries, wanted)
        await read_conflicts(found)
        return found

    if team is not None:
        _note_places(entries, team)
        await read_conflicts(team.records)
    opening = await load_opening() if background.has_opening and wanted.with_opening else None
    is_briefed = briefing.is_due(entries, wanted)
    findings = await load_findings() if is_briefed and not offers.has_clear_hit else None
    for depth in SHORTLIST_DEPTHS:
        shortlist = Shortlist(offers, depth)
        await reader.read_texts(candidates, shortlist.is_listed)
        await read_conflicts(candidates.memories.values())
        profile = profile_of(entries, background.claims, candidates, wanted.filters)
        chooser = Chooser(entries, offers, profile)
        packing = chooser.packing
        first = first_entries(entries, constraints, profile)
        omitted = sum(not packing.add([x]) for x in first if x.section in wanted.sections)
        options = chooser.options(shortlist.with_passage)
        if opening is not None:
            # A prompt that also names a subject needs room for what was said about it.
            opening_tokens = budget // 4 if offers.has_clear_hit else budget // 2
            chooser.take(options, budget - opening_tokens)
            _add_opening(entries, chooser, opening, hidden, budget)
        if findings:  # weak matches, such as routine notes, must leave room for them
            chooser.take(options, budget // 2)
            _add_findings(entries, chooser, findings)
        chooser.take(options, budget)
        is_full = packing.tokens >= FULL_SHARE * budget
        if is_full or not shortlist.has_left_out(packing.characters_left(budget)):
            break

    if background.has_opening and opening is None and packing.tokens < budget // 2:
        _add_opening(entries, chooser, await load_opening(), hidden, budget // 2)
    if is_briefed and findings is None and packing.tokens < FULL_SHARE * budget:
        _add_findings(entries, chooser, await load_findings())
    chooser.repeats.drop_from(packing, packing.entries)
    expected = {*profile, *(each.id for each in hits)} - chooser.repeats.dropped
    offered = set(options.places)
    omitted += sum(
        candidates.index.get(memory_id) in offered and memory_id not in packing
        for memory_id in expected
    )
    if team is not None:
        omitted += sum(each not in packing for each in team.ids.intersection(team.hits))
    if "profile" in wanted.sections:
        omitted += shortlist.count_unlisted_statements()
    # Excluded entries are removed only now, so that no weaker entry has taken their room.
    packing.remove(wanted.exclude)
    if reader.lacks_older_history:
        degraded.append(COLD_NOT_SEARCHED)
    return Filled(packing, omitted, profile, candidates, degraded)


def _note_places(entries: Entries, team: Team) -> None:
    for conversation in team.conversations:
        for place, turn in zip(conversation.places, conversation.turns, strict=True):
            entries.places[id_of(turn)] = (conversation.name, place)


def _add_findings(entries: Entries, chooser: Chooser, findings: Iterable[Resident]) -> None:
    for finding in findings:
        if finding.id not in chooser.packing and not chooser.is_secret(finding):
            chooser.packing.add([entries.of("recent", finding)])


def _add_opening(
    entries: Entries, chooser: Chooser, opening: Opening, hidden: Session | None, limit: int
) -> None:
    """Add the last session's summary and the newest memories."""
    packing = chooser.packing
    newest = (each for each in opening.newest if is_listed(each) and not is_own_turn(each, hidden))
    recent = recent_entries(entries, (each for each in newest if not chooser.is_secret(each)))
    summarised: set[MemoryId] = set()
    for summary in opening.summaries:  # the stored one may be too long
        left_out = {each.id for each in summary.sources if each.id in packing}
        if summary.kind != EXTRACTIVE and left_out:
            break
        left_out |= chooser.repeats.dropped
        left_out |= {each.id for each in summary.sources if chooser.is_secret(each)}
        if entries.repository is not None:  # the last answer is shown at length
            left_out |= {each.ids[0] for each in recent}
        entry = summary_entry(summary, left_out)
        if entry is not None and packing.add([entry], limit):
            summarised.update(entry.ids)
            break
    for entry in recent:
        if entry.ids[0] not in summarised:
            packing.add([entry], limit)


def log_record(
    session: Session, packing: Packing, found: RecallResult, now: datetime
) -> LoggedContext:
    """The record of a context: its memories, and the best hits that share words with the query."""
    matched = {hit.memory.id for hit in found.hits[:LOGGED_MATCHES] if hit.words > 0}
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
