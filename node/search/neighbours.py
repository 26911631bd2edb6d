"""Adds to each hit the memories before and after it, for a recall with `around`."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from node.search.context import SearchContext
from node.search.query import RecallQuery
from node.search.recall import RecallResult
from storage.conversations import LONGEST_SILENCE_MS, ConversationKey, conversation_key
from storage.model import NO_DETAILS, AgentId, Memory, MemoryId, Resident, to_ms
from storage.postgres.pool import Tx
from storage.row_table import is_ordered
from storage.rows.memory import conversations, memory_lists
from storage.rows.memory.conversations import OutlinedTurn
from storage.rows.memory.memory_lists import NEIGHBOUR_BYTES


class _Sides(NamedTuple):
    """The neighbours of a hit, in their order."""

    before: Sequence[Memory | OutlinedTurn]
    after: Sequence[Memory | OutlinedTurn]


async def with_neighbours(
    context: SearchContext, query: RecallQuery, found: RecallResult, distance: int
) -> RecallResult:
    """Add to each hit up to `distance` memories before it, and as many after it.

    The neighbours are rows of this node that the agent may see, in the hit's scope. Those of a
    shared turn may be any agent's. Of the filters, only `metadata` applies to them, since metadata
    can tell users apart, and `as_of`. Others would hide the neighbours that the caller asked for.
    """
    if not any(is_ordered(hit.memory) for hit in found.hits):
        return found
    return await context.db.read_committed(_read_neighbours, context, query, found, distance)


async def _read_neighbours(
    tx: Tx, context: SearchContext, query: RecallQuery, found: RecallResult, distance: int
) -> RecallResult:
    viewer = context.agents.viewer(query.agent)
    now = context.now()
    metadata = query.filters.metadata
    memories = [hit.memory for hit in found.hits]
    in_sequences = await memory_lists.around(
        tx, memories, distance, viewer, now, metadata, query.as_of
    )
    rows = {row.id: row for each in in_sequences for row in each}
    sides = list(map(_by_position, memories, in_sequences))

    keys = _keys_with_authors(memories) if context.agents.has_colleagues(query.agent) else {}
    outlines = await conversations.outlines(tx, keys, viewer, now, metadata)
    for at, memory in enumerate(memories):
        key = conversation_key(memory)
        if key in outlines:
            sides[at] = _with_colleagues(memory, sides[at], outlines[key], distance)
    unread = {turn.id for each in sides for turn in (*each.before, *each.after)} - rows.keys()
    if unread:
        for row in await memory_lists.visible_by_ids(tx, list(unread), viewer, now):
            if len(row.content.encode()) <= NEIGHBOUR_BYTES:
                rows[row.id] = row

    hits = []
    for hit, each in zip(found.hits, sides, strict=True):
        before = _shown(each.before, rows, query.as_of)
        after = _shown(each.after, rows, query.as_of)
        hits.append(replace(hit, around=(*before, *after), around_before=len(before)))
    return replace(found, hits=tuple(hits))


def _by_position(memory: Resident, rows: Sequence[Memory]) -> _Sides:
    position = (memory.details or NO_DETAILS).position or 0
    before = sum((row.position or 0) < position for row in rows)
    return _Sides(rows[:before], rows[before:])


def _keys_with_authors(memories: Iterable[Resident]) -> dict[ConversationKey, AgentId | None]:
    """The key of each shared turn with the turn's agent, or with None if several have that key."""
    found: dict[ConversationKey, AgentId | None] = {}
    for memory in memories:
        key = conversation_key(memory)
        if key is not None and found.setdefault(key, memory.agent_id) != memory.agent_id:
            found[key] = None
    return found


def _with_colleagues(
    memory: Resident, own: _Sides, outline: Sequence[OutlinedTurn], distance: int
) -> _Sides:
    """The nearest among a turn's neighbours in its `own` session and in its conversation."""
    scope_label = (memory.details or NO_DETAILS).scope_label
    turns = [each for each in outline if each.scope_label == scope_label]
    at = next((at for at, each in enumerate(turns) if each.id == memory.id), None)
    if at is None:  # only another node stores the hit
        at = bisect_left(turns, memory.created_ms, key=lambda each: to_ms(each.created_at))
        later = turns[at:]
    else:
        later = turns[at + 1 :]
    before = _until_silence(memory.created_ms, turns[:at][::-1][:distance])
    after = _until_silence(memory.created_ms, later[:distance])
    if all(each.agent_id == memory.agent_id for each in (*before, *after)):
        return own
    return _Sides(
        _by_time([*own.before, *before])[-distance:], _by_time([*own.after, *after])[:distance]
    )


def _until_silence(start_ms: int, turns: Sequence[OutlinedTurn]) -> list[OutlinedTurn]:
    """Those of the turns, which lead away from a time, that come before the first long silence."""
    found = []
    last_ms = start_ms
    for turn in turns:
        if abs(to_ms(turn.created_at) - last_ms) > LONGEST_SILENCE_MS:
            break
        found.append(turn)
        last_ms = to_ms(turn.created_at)
    return found


def _by_time(turns: Iterable[Memory | OutlinedTurn]) -> list[Memory | OutlinedTurn]:
    distinct = {each.id: each for each in turns}
    return sorted(distinct.values(), key=lambda each: (each.created_at, each.first_hlc, each.id))


def _shown(
    turns: Iterable[Memory | OutlinedTurn], rows: dict[MemoryId, Memory], as_of: datetime | None
) -> list[Memory]:
    found = [rows[each.id] for each in turns if each.id in rows]
    return [row for row in found if as_of is None or to_ms(row.began_at) <= to_ms(as_of)]
