"""What goes with memories that are removed for good, by a forget or by an officer's erasure.

A user cannot see what her memory has replaced, and would be surprised to find her former address
in place of the one that was removed. So a user's memory takes its earlier versions along. Removing
any other memory undoes its correction. A section of a file takes its earlier wordings along.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

import msgspec

from storage.conversations import TURN
from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.knowledge import derived_memories
from storage.rows.memory import corrections, imported, memories, sessions
from storage.rows.privacy import restrictions

MayRemove: TypeAlias = Callable[[Memory], bool]
Descendants: TypeAlias = Callable[[Tx, Sequence[Memory]], Awaitable[list[MemoryId]]]


class Reach(msgspec.Struct):
    """What a removal concerns."""

    rows: list[Memory]
    """Those asked for, their `repetitions` and earlier wordings, and a user's earlier versions."""
    derived: list[Memory] = []
    """What was derived from those."""
    replaced: list[MemoryId] = []
    """What those without a user have superseded, which may become current."""


async def _descendants(tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
    return await derived_memories.descendants(tx, [row.id for row in rows])


async def reach_of(
    tx: Tx,
    rows: list[Memory],
    may_remove: MayRemove,
    *,
    lock: bool,
    descendants: Descendants = _descendants,
) -> Reach:
    """The reach of `rows`. Of their repetitions and earlier versions, it has the `removable` ones.

    An earlier turn has repetitions too, and its claims have earlier values, so this repeats.
    """
    reach = Reach([])
    seen: set[MemoryId] = set()
    while rows:
        repeated = await repetitions(tx, rows, may_remove, lock=lock)
        rows = rows + [row for row in repeated if row.id not in seen]
        seen.update(row.id for row in rows)
        if wordings := {*await imported.earlier_wordings(tx, rows)} - seen:
            rows += await removable(tx, sorted(wordings), may_remove, lock=lock)
            seen.update(wordings)
        made = {*await descendants(tx, rows)} - seen
        derived = await memories.by_ids(tx, [*made], lock=lock) if made else []
        seen.update(made)
        reach.rows += rows
        reach.derived += derived

        general = [row.id for row in rows + derived if row.user_id is None and row.corrects]
        of_users = [row.id for row in rows + derived if row.user_id is not None]
        reach.replaced += await corrections.earlier_versions(tx, general)
        # An earlier claim goes only with its source text, which it marks as outdated.
        stated = await corrections.earlier_versions(tx, of_users, with_derived=False)
        earlier = sorted({*stated} - seen)
        if not earlier:
            break
        seen.update(earlier)
        rows = await removable(tx, earlier, may_remove, lock=lock)
    return reach


async def repetitions(
    tx: Tx, rows: Sequence[Memory], may_remove: MayRemove, *, lock: bool = True
) -> list[Memory]:
    """What repeats the turns among `rows`, though the caller has not stored it and may not know it.

    Those are their superseded copies, and the summary of an assistant's compaction.
    """
    turns = [row.id for row in rows if row.source_type == TURN]
    if not turns:
        return []
    copies = set(await sessions.abandoned_copies(tx, turns))
    copies.update(await sessions.compaction_summaries(tx, turns))
    copies.difference_update(row.id for row in rows)
    return await removable(tx, sorted(copies), may_remove, lock=lock) if copies else []


async def removable(
    tx: Tx, ids: Sequence[MemoryId], may_remove: MayRemove, *, lock: bool = True
) -> list[Memory]:
    """The rows that the caller may remove, except those under a processing restriction."""
    rows = await memories.by_ids(tx, ids, lock=lock)
    restricted = await restrictions.among(tx, [row.id for row in rows if row.deleted_at])
    return [row for row in rows if may_remove(row) and row.id not in restricted]
