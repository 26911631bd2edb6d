"""Builds the context for a prompt from a recall and from what holds whatever the query."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import UTC, datetime, tzinfo
from typing import Final

import msgspec

from node.knowledge.entity_names import canonical
from node.memory.context import MemoryContext
from node.memory.ranking import RecallHit
from node.memory.recall import RecallResult
from node.sessions.packing import Entry, Packing, Section, by_value
from node.sessions.store import session_key
from node.sessions.summaries import EXTRACTIVE, Summary, summaries
from storage.item_values import ITEM
from storage.model import NO_DETAILS, AgentProfile, Memory, MemoryKind, Reader, Resident
from storage.postgres.pool import Tx
from storage.rows import memory_lists, sessions, standing
from storage.rows.sessions import LoggedContext, Session, SessionKey
from storage.rows.standing import Standing

PROFILE_SHARE: Final = 3
"""The profile gets a third of the budget before the memories that match, and the rest after."""
USER_NAMES: Final = ("user", "the user", "me")
"""Names of the entity that stands for the user, besides the user's id."""
LAST_SESSIONS: Final = 50
SUMMARIES: Final = 5
"""Of the last sessions, so many are searched for a summary; old ones without turns are skipped."""
RECENT: Final = 50
MATCHES: Final = 10
"""The best hits, whose words count as matching the prompt in the feedback of a session."""


class Background(msgspec.Struct, frozen=True):
    """What does not depend on the query."""

    session: Session | None
    standing: Sequence[Standing]


class Wanted(msgspec.Struct, frozen=True):
    """The form of a context."""

    max_tokens: int
    sections: Collection[Section]
    own_turns: bool
    zone: tzinfo


async def read_background(
    context: MemoryContext, agent: AgentProfile, key: SessionKey | None
) -> Background:
    """The session, if it exists, with the constraints and the profile."""
    reader, now = context.agents.reader(agent), context.now()
    has_graph = agent.id in context.graph_owners

    async def read(tx: Tx) -> Background:
        found = await standing.pinned(tx, reader, now)
        if has_graph:
            names = [*USER_NAMES, canonical(agent.user_id or "")]
            claims = await standing.claims(tx, reader, names)
            known = {each.id for each in claims}
            found = [each for each in found if each.id not in known] + claims
        return Background(None if key is None else await sessions.get(tx, key), found)

    return await context.db.read_committed(read)


def is_own_turn(memory: Resident, session: Session | None) -> bool:
    """Whether it is a turn of the session that came after the session's summary."""
    details = memory.details or NO_DETAILS
    return (
        session is not None
        and (memory.agent_id, memory.user_id) == (session.agent_id, session.user_id)
        and details.sequence == session.key
        and (details.position is None or details.position >= session.summarised_to)
    )


async def fill(
    context: MemoryContext,
    agent: AgentProfile,
    background: Background,
    found: RecallResult,
    wanted: Wanted,
) -> tuple[Packing, int]:
    """The context, and the number of constraints, profile entries and hits that did not fit."""
    hidden = None if wanted.own_turns else background.session

    def is_shown(memory: Resident) -> bool:
        is_item = (memory.details or NO_DETAILS).source_type == ITEM
        return memory.kind is MemoryKind.CELL and not is_item and not is_own_turn(memory, hidden)

    entries = [
        Entry("constraints", [each.id], each.content, each.path, None)
        for each in found.constraints
        if each.content
    ]
    entries += [
        Entry(
            "constraints" if one.is_constraint else "profile",
            [one.id],
            one.content,
            one.label,
            None,
        )
        for one in background.standing
    ]
    entries += [
        _entry(context, agent, "memories", hit.memory, hit)
        for hit in found.hits
        if is_shown(hit.memory)
    ]

    def of(section: Section) -> list[Entry]:
        return [each for each in entries if each.section == section and section in wanted.sections]

    packing = Packing(wanted.max_tokens, wanted.zone)
    left = packing.add(of("constraints"))
    profile = packing.add(of("profile"), wanted.max_tokens // PROFILE_SHARE)
    hits = packing.add(by_value(of("memories")))
    left += hits + packing.add(profile)
    # Beside hits that did not fit, the room that is left is rarely worth another read.
    has_room = not hits or packing.tokens < 0.9 * wanted.max_tokens
    if has_room and not {"summary", "recent"}.isdisjoint(wanted.sections):
        reader = context.agents.reader(agent)
        last, recent = await context.db.read(_latest, agent, reader, context.now(), hidden, wanted)
        for summary in last:  # the stored one may be too long
            if not packing.add([_summary_entry(summary)]):
                break
        residents = (Resident.of(row, context.node.node_id) for row in recent)
        packing.add(_entry(context, agent, "recent", one) for one in residents if is_shown(one))
    return packing, len(left)


async def _latest(
    tx: Tx,
    agent: AgentProfile,
    reader: Reader,
    now: datetime,
    hidden: Session | None,
    wanted: Wanted,
) -> tuple[Sequence[Summary], list[Memory]]:
    """The summaries of the last session that has any, and the newest memories."""
    last: Sequence[Summary] = ()
    if "summary" in wanted.sections:
        page = await sessions.page(tx, session_key(agent, "any"), LAST_SESSIONS)
        others = [each for each in page if hidden is None or each.id != hidden.id]
        ids = [one.id for at, one in enumerate(others) if at < 2 or one.next_position][:SUMMARIES]
        known = await summaries(tx, ids, now) if ids else {}
        last = next((known[each] for each in ids if each in known), ())
    if "recent" not in wanted.sections:
        return last, []
    return last, await memory_lists.page(tx, reader, now, limit=RECENT)


def _entry(
    context: MemoryContext,
    agent: AgentProfile,
    section: Section,
    memory: Resident,
    hit: RecallHit | None = None,
) -> Entry:
    details = memory.details or NO_DETAILS
    label = (hit and hit.claim) or details.who
    if not label and details.source_type == sessions.SUMMARY:
        label = "summary"
    if memory.agent_id != agent.id:
        writer = context.agents.get(memory.agent_id)
        source = "another agent" if writer is None else f"agent {writer.name}"
        label = f"{label} (from {source})" if label else source
    return Entry(
        section,
        [memory.id],
        memory.content,
        label or None,
        datetime.fromtimestamp(memory.created_ms / 1000, UTC),
        (details.sequence or "", details.position or 0),
        None if hit is None else hit.score,
    )


def _summary_entry(summary: Summary) -> Entry:
    ids = [row.id for row in summary.sources]
    at = (
        summary.sources[-1].created_at
        if summary.kind == EXTRACTIVE
        else summary.sources[-1].updated_at
    )
    if summary.kind == EXTRACTIVE:
        return Entry("summary", ids, summary.text.replace("\n", "\n  "), "excerpts", at)
    return Entry("summary", ids, summary.text, None, at)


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
