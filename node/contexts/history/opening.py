"""Where the last session ended, for the start of the next one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final, NamedTuple

import msgspec

from node.contexts.draft import ContextDraft
from node.contexts.entries import Entries
from node.contexts.packing import Entry
from node.contexts.small_talk import is_pleasantry, is_trace, says_little
from node.sessions.store import session_key
from node.sessions.summaries import EXTRACTIVE, GIVEN, Summary, quotation, summaries
from storage.conversations import TURN
from storage.filters import NO_FILTERS, Filters, passes
from storage.model import NO_DETAILS, Details, Memory, MemoryId, Resident
from storage.postgres.pool import Tx
from storage.rows.memory import memory_lists, sessions, standing
from storage.rows.memory.sessions import Session
from storage.text.traits import SHAPE, traits_of

LAST_SESSIONS: Final = 50
SESSIONS_WITH_SUMMARY: Final = 5
"""This many of the last sessions are searched for a summary. Old ones without turns are skipped."""
NEWEST_READ: Final = 50
"""The newest memories that are read."""
NEWEST_SHOWN: Final = 12
"""The newest memories that are shown."""


class Opening(NamedTuple):
    """The summaries of the last session that has any, and the user's newest memories."""

    summaries: Sequence[Summary]
    newest: Sequence[Resident]

    @property
    def ids(self) -> set[MemoryId]:
        """The memories that it may quote."""
        quoted = {source.id for summary in self.summaries for source in summary.sources}
        return quoted | {each.id for each in self.newest}


async def read_opening(tx: Tx, draft: ContextDraft) -> Opening:
    """Read the opening, without the summary of the session that the model already has."""
    entries = draft.entries
    filters = draft.wanted.filters
    hidden = draft.hidden
    now = entries.context.now()
    await standing.reuse_plans(tx)
    newest = await _newest(tx, entries, filters) if "recent" in draft.wanted.sections else []
    if "summary" not in draft.wanted.sections:
        return Opening((), newest)
    last = await sessions.page(tx, session_key(entries.agent, "any"), LAST_SESSIONS)
    if hidden is not None:
        last = [session for session in last if session.id != hidden.id]
    allowed = [
        summary
        for summary in await _latest_summaries(tx, last, now)
        if all(passes(entries.resident(source), filters) for source in summary.sources)
    ]
    return Opening(allowed, newest)


async def _newest(tx: Tx, entries: Entries, filters: Filters) -> list[Resident]:
    context = entries.context
    agent = entries.agent
    viewer = context.agents.viewer(agent.for_user(agent.user_id))
    now = context.now()
    if filters == NO_FILTERS:
        return await entries.records(tx, await standing.newest(tx, viewer, now, NEWEST_READ))
    own = replace(filters, agents=filters.agents or frozenset([agent.id]))
    await standing.allow_all_plans(tx)
    rows = await memory_lists.page(tx, viewer, now, limit=NEWEST_READ, filters=own)
    return list(map(entries.resident, rows))


async def _latest_summaries(tx: Tx, last: Sequence[Session], now: datetime) -> Sequence[Summary]:
    searched = [session for at, session in enumerate(last) if at < 2 or session.next_position]
    ids = [session.id for session in searched[:SESSIONS_WITH_SUMMARY]]
    known = await summaries(tx, ids, now) if ids else {}
    return next((known[each] for each in ids if each in known), ())


def summary_entry(
    entries: Entries, summary: Summary, left_out: Collection[MemoryId]
) -> Entry | None:
    """The entry of a summary. An extractive one does not quote the turns that are `left_out`."""
    if summary.kind != EXTRACTIVE:
        row = summary.sources[-1]
        entry = entries.of_summary(summary.text, None, [entries.resident(row)], is_excerpt=False)
        return msgspec.structs.replace(entry, at=row.updated_at) if summary.kind == GIVEN else entry
    rows = [each for each in summary.sources if each.id not in left_out and _has_substance(each)]
    rows = _without_recurring(rows[::-1], least=2)[::-1]
    if not rows:
        return None
    text = "\n".join(f"{each.who}: {quotation(each.content)}" for each in rows)
    return entries.of_summary(text, "excerpts", [*map(entries.resident, rows)], is_excerpt=True)


def recent_entries(entries: Entries, newest: Iterable[Resident]) -> list[Entry]:
    """The newest notes, and turns of the last session, that say something; the newest first."""
    found: list[Entry] = []
    sequences: list[str | None] = []
    for memory in _without_recurring(list(newest), least=3):
        if not _has_substance(memory):
            continue
        if _details(memory).source_type == TURN:
            sequences.append(_details(memory).sequence)
            if sequences[-1] != sequences[0]:
                continue
        found.append(entries.of("recent", memory))
        if len(found) == NEWEST_SHOWN:
            break
    return found


def _without_recurring[Said: (Resident, Memory)](
    newest_first: Sequence[Said], least: int
) -> list[Said]:
    """Of `least` or more messages of one shape (see `recurring.py`), only the newest stays."""
    shapes = [traits_of(each.content)[0] // SHAPE for each in newest_first]
    counts = Counter(shapes)
    return [
        each
        for at, (each, shape) in enumerate(zip(newest_first, shapes, strict=True))
        if counts[shape] < least or shapes.index(shape) == at
    ]


def _details(memory: Resident) -> Details:
    return memory.details or NO_DETAILS


def _has_substance(memory: Resident | Memory) -> bool:
    who = (memory if isinstance(memory, Memory) else _details(memory)).who
    is_remark = who is not None and says_little(memory.content)
    return not (is_remark or is_pleasantry(memory.content) or is_trace(memory.content))
