"""Finds what stands in the place of a replaced note or a corrected text today."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from node.contexts.entries import Entries
from storage.model import Memory, MemoryId, Resident
from storage.postgres.pool import Tx
from storage.rows.memory import memory_lists

MAX_STEPS: Final = 8
"""A memory that has been replaced more often in a row is too old to be shown."""


async def read_replacements(
    tx: Tx, entries: Entries, replaced: Collection[MemoryId]
) -> dict[MemoryId, Resident]:
    """The current end of each one's chain of replacements, if the viewer may see all of it."""
    context = entries.context
    viewer = context.agents.viewer(entries.agent)
    current: dict[MemoryId, Resident] = {}
    reached = {each: each for each in replaced}
    for _ in range(MAX_STEPS + 1):
        ids = list({*reached.values()})
        rows = await memory_lists.visible_by_ids(tx, ids, viewer, context.now(), superseded=True)
        found: dict[MemoryId, Memory] = {row.id: row for row in rows}
        following = {}
        for first, last in reached.items():
            if (row := found.get(last)) is None:
                continue
            if row.superseded_by is None:
                current[first] = entries.resident(row)
            else:
                following[first] = row.superseded_by
        if not (reached := following):
            break
    return current
