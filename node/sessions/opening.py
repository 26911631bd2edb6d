"""Where the last session ended, for the start of the next one."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final, NamedTuple

import msgspec

from node.sessions.entries import Entries
from node.sessions.packing import Entry, Section
from node.sessions.small_talk import is_pleasantry, is_trace
from node.sessions.store import session_key
from node.sessions.summaries import EXTRACTIVE, Summary, quotation, summaries
from storage.filters import Filters, passes
from storage.model import AgentProfile, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows import memory_lists, sessions
from storage.rows.sessions import Session

LAST_SESSIONS: Final = 50
SUMMARIES: Final = 5
"""Of the last sessions, so many are searched for a summary; old ones without turns are skipped."""
READ: Final = 50
"""The newest memories that are read."""
RECENT: Final = 12
"""The newest memories that are shown."""
LAST_TURNS: Final = 2
"""In a repository, the turns among them: the last request and its answer."""
LONGEST: Final = 600
"""Characters up to which such a turn is shown whole."""
LEAST_WORDS: Final = 4
"""In a repository, a shorter turn is a remark such as "run it again"."""


class Opening(NamedTuple):
    """The summaries of the last session that has any, and the user's newest memories."""

    summaries: Sequence[Summary]
    newest: Sequence[Memory]


async def read_opening(
    tx: Tx,
    entries: Entries,
    filters: Filters,
    hidden: Session | None,
    sections: Collection[Section],
) -> Opening:
    """`hidden` is the session whose turns the model already has."""
    context, agent = entries.context, entries.agent
    now, newest = context.now(), list[Memory]()
    if "recent" in sections or filters.repository is not None:
        viewer = context.agents.viewer(agent.for_user(agent.user_id))
        own = replace(filters, agents=filters.agents or frozenset([agent.id]))
        newest = await memory_lists.page(tx, viewer, now, limit=READ, filters=own)
    if "summary" not in sections:
        return Opening((), newest)
    last = await _last_sessions(tx, agent, None if filters.repository is None else newest)
    found = await _summaries(tx, [x for x in last if hidden is None or x.id != hidden.id], now)
    allowed = [x for x in found if all(passes(entries.resident(y), filters) for y in x.sources)]
    return Opening(allowed, newest if "recent" in sections else ())


async def _last_sessions(
    tx: Tx, agent: AgentProfile, turns: Sequence[Memory] | None
) -> list[Session]:
    """The last sessions; if `turns` are given, only theirs."""
    if turns is None:
        return await sessions.page(tx, session_key(agent, "any"), LAST_SESSIONS)
    keys = [*dict.fromkeys(each.sequence for each in turns if each.source_type == "turn")]
    found = [await sessions.get(tx, session_key(agent, key)) for key in keys[:SUMMARIES] if key]
    return [each for each in found if each is not None]


async def _summaries(tx: Tx, last: Sequence[Session], now: datetime) -> Sequence[Summary]:
    ids = [one.id for at, one in enumerate(last) if at < 2 or one.next_position][:SUMMARIES]
    known = await summaries(tx, ids, now) if ids else {}
    return next((known[each] for each in ids if each in known), ())


def summary_entry(summary: Summary, left_out: Collection[MemoryId]) -> Entry | None:
    """The entry of a summary. An extractive one does not quote the turns that are `left_out`."""
    if summary.kind != EXTRACTIVE:
        row = summary.sources[-1]
        return Entry("summary", [row.id], summary.text, None, row.updated_at)
    rows = [each for each in summary.sources if each.id not in left_out and _is_telling(each)]
    if not rows:
        return None
    text = "\n".join(f"{each.who}: {quotation(each.content)}" for each in rows)
    return Entry(
        "summary", [each.id for each in rows], text, "excerpts", rows[-1].created_at, start=0
    )


def recent_entries(entries: Entries, newest: Sequence[Memory]) -> list[Entry]:
    """The newest notes, and turns of the last session, that say something; the newest first."""
    found, turns = [], 0
    telling = [*filter(_is_telling, newest)]
    last = next((each.sequence for each in telling if each.source_type == "turn"), None)
    for row in (each for each in telling if each.source_type != "turn" or each.sequence == last):
        entry = entries.of("recent", entries.resident(row))
        if entries.repository is not None and row.source_type == "turn":
            if turns == LAST_TURNS or len(row.content.split(maxsplit=LEAST_WORDS)) < LEAST_WORDS:
                continue
            turns += 1
            if len(row.content) > LONGEST:
                entry = msgspec.structs.replace(entry, content=quotation(row.content), start=0)
        found.append(entry)
    return found[:RECENT]


def _is_telling(row: Memory) -> bool:
    return not (is_pleasantry(row.content) or is_trace(row.content[:LONGEST]))
