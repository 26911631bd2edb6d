"""The events that a correction adds to the histories of both memories.

They are derived when they are read. Stored events would keep one agent's name and text in the rows
of another, where forgetting and erasing the first would miss them.
"""

from __future__ import annotations

from datetime import datetime
from typing import Final

from node.index.context import IndexContext
from storage.model import AgentProfile, Memory, MemoryId, id_text
from storage.postgres.pool import Tx
from storage.rows.memory import memory_lists
from storage.rows.memory.history import Event

FIRST_NUMBER: Final = 900
"""Orders them after the stored events of the same time."""


async def correction_events(
    tx: Tx, context: IndexContext, agent: AgentProfile, memory_id: MemoryId
) -> list[Event]:
    """What a memory corrects and what corrects it, as far as the agent may read them.

    For a colleague's memory, which has no history that the agent may read, its creation comes
    first. Empty for a memory that takes no part in a correction.
    """
    viewer = context.agents.viewer(agent)
    now = context.now()

    async def readable(*ids: MemoryId) -> list[Memory]:
        return await memory_lists.visible_by_ids(tx, ids, viewer, now, superseded=True)

    found = await readable(memory_id)
    if not found:
        return []
    (memory,) = found
    named = await readable(*memory.corrects) if memory.corrects else []
    named = [old for old in named if old.agent_id != memory.agent_id]  # own ones have stored events
    if not (named or memory.corrected):
        return []
    events: list[Event] = []

    def add(event: str, at: datetime, new: Memory, old: Memory | None, **metadata: str) -> None:
        reason = None
        if old is not None:
            reason = f"corrects a memory of {context.agents.author(old.agent_id)}"
        events.append(
            Event(
                number=FIRST_NUMBER + len(events),
                memory_id=memory.id,
                agent_id=memory.agent_id,
                project_id=memory.project_id,
                user_id=memory.user_id,
                event=event,
                old_content=None if old is None else old.content,
                new_content=new.content,
                changed_by=context.agents.author(new.agent_id),
                reason=reason,
                created_at=at,
                metadata=metadata,
            )
        )

    if not agent.owns(memory):
        add("created", memory.created_at, memory, None)
    for old in named:
        add("corrects", memory.created_at, memory, old, replaces=id_text(old.id))
    if memory.corrected and memory.superseded_by and memory.superseded_at:
        for new in await readable(memory.superseded_by):
            add("corrected", memory.superseded_at, new, memory, superseded_by=id_text(new.id))
    return events
