"""Reads the turns that several agents share under one key; see `storage/conversations.py`."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import NamedTuple

from storage.conversations import ConversationKey
from storage.filters import Filters, arguments
from storage.model import AgentId, Hlc, MemoryId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.rows.memory.memories import viewer_arguments

SQL = load("conversations")


class OutlinedTurn(NamedTuple):
    """A turn without its text."""

    id: MemoryId
    agent_id: AgentId
    created_at: datetime
    first_hlc: Hlc
    scope_label: str | None


async def has_several_agents(tx: Tx, viewer: Viewer, now: datetime, filters: Filters) -> bool:
    """Whether the turns that match the filters are from more than one agent."""
    await tx.execute(memories.SQL.plan_for_values)
    visibility = viewer_arguments(viewer, now, superseded=filters.as_of is not None)
    return bool(await tx.fetchval(SQL.has_several_agents, **arguments(filters), **visibility))


async def outlines(
    tx: Tx,
    keys: Mapping[ConversationKey, AgentId | None],
    viewer: Viewer,
    now: datetime,
    metadata: str | None = None,
) -> dict[ConversationKey, list[OutlinedTurn]]:
    """The visible shared turns under each key that meet the conditions `metadata`, by time.

    A key is left out if only the agent that it maps to has used it, which saves reading a chat.
    """
    listed = await _used_by_others(tx, keys) if keys else []
    if not listed:
        return {}
    rows = await tx.fetch(
        SQL.outline,
        in_projects=[each.project_id for each in listed],
        users=[each.user_id for each in listed],
        sequences=[each.session for each in listed],
        of_metadata=metadata,
        **viewer_arguments(viewer, now, superseded=False),
    )
    found: dict[ConversationKey, list[OutlinedTurn]] = {}
    for number, *fields in rows:
        found.setdefault(listed[number - 1], []).append(OutlinedTurn(*fields))
    return found


async def _used_by_others(
    tx: Tx, keys: Mapping[ConversationKey, AgentId | None]
) -> list[ConversationKey]:
    listed = list(keys)
    rows = await tx.fetch(
        SQL.used_by_others,
        in_projects=[each.project_id for each in listed],
        users=[each.user_id for each in listed],
        sequences=[each.session for each in listed],
        agents=list(keys.values()),
    )
    return [listed[row["number"] - 1] for row in rows]
