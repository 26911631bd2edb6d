"""What a viewer (the querying agent) finds by looking around: labels, files, texts and versions."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Literal, NamedTuple, TypeAlias

from storage.filters import Filters, arguments
from storage.model import Memory, MemoryId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories, memory_lists
from storage.rows.memory.memories import from_row, viewer_arguments

SQL = load("browsing")

Facet: TypeAlias = Literal["files", "threads", "types", "tags", "agents", "speakers"]


class Label(NamedTuple):
    """A value of a facet; that of an agent is its id in hex."""

    facet: Facet
    name: str
    memories: int
    names: int  # how many values its facet has


class NamedFile(NamedTuple):
    """A file's sequence, and whether the file existed at the time in question."""

    sequence: str
    holds: bool


async def labels(
    tx: Tx,
    viewer: Viewer,
    now: datetime,
    filters: Filters,
    limit: int,
    wanted: Collection[str] = (),
) -> tuple[int, list[Label]]:
    """The number of listed memories, and the `limit` most frequent values of each facet.

    The facets take turns. The `wanted` values are included wherever they rank.
    """
    await tx.execute(memories.SQL.plan_for_values)
    rows = await tx.fetch(
        SQL.labels, limit=limit, wanted=[*wanted], **_listed(viewer, now, filters)
    )
    (total,) = (row["memories"] for row in rows if row["facet"] == "all")
    return total, [Label(*row) for row in rows if row["facet"] != "all"]


async def files_named(
    tx: Tx, viewer: Viewer, now: datetime, name: str, filters: Filters
) -> list[NamedFile]:
    """The present and former files with a name, in any folder; `as_of` decides which hold."""
    listed = _listed(viewer, now, replace(filters, as_of=None), superseded=True)
    rows = await tx.fetch(SQL.files_named, name=name, as_of=filters.as_of, **listed)
    return [NamedFile(*row) for row in rows]


async def has_any(tx: Tx, viewer: Viewer, now: datetime, filters: Filters) -> bool:
    """Whether the viewer may see a memory that passes the filters, superseded or not."""
    await tx.execute(memories.SQL.plan_for_values)
    (row,) = await tx.fetch(SQL.has_any, **_listed(viewer, now, filters, superseded=True))
    return bool(row[0])


async def containing(
    tx: Tx,
    viewer: Viewer,
    now: datetime,
    text: str,
    filters: Filters,
    *,
    superseded: bool,
    limit: int,
    part: slice,
) -> tuple[int, list[Memory]]:
    """How many memories have a text in any letter case, up to `limit`, and a part of them.

    Sequences are in their order, and the other memories follow newest first.
    """
    await tx.execute(memories.SQL.plan_for_values)
    listed = _listed(viewer, now, filters, superseded=superseded)
    rows = await tx.fetch(SQL.containing, text=text, is_ascii=text.isascii(), limit=limit, **listed)
    ids = [row["id"] for row in rows[part]]
    found = await memory_lists.visible_by_ids(tx, ids, viewer, now, superseded=True)
    by_id = {each.id: each for each in found}
    return len(rows), [by_id[each] for each in ids]


async def versions(tx: Tx, viewer: Viewer, now: datetime, memory_id: MemoryId) -> list[Memory]:
    """A memory with its earlier and later versions, oldest first; none if it is not visible."""
    rows = await tx.fetch(SQL.versions, id=memory_id, **viewer_arguments(viewer, now, True))

    def order(each: Memory) -> tuple[object, ...]:
        is_current = each.superseded_at is None
        return is_current, each.superseded_at or now, each.began_at, each.first_hlc, each.id

    return sorted(map(from_row, rows), key=order)


async def next_wordings(
    tx: Tx, viewer: Viewer, now: datetime, filters: Filters
) -> dict[MemoryId, MemoryId | None]:
    """All memories that pass the filters, superseded or not, with their `superseded_by`."""
    await tx.execute(memories.SQL.plan_for_values)
    rows = await tx.fetch(SQL.next_wordings, **_listed(viewer, now, filters, superseded=True))
    return {row["id"]: row["superseded_by"] for row in rows}


async def successors(
    tx: Tx, viewer: Viewer, now: datetime, ids: Sequence[MemoryId]
) -> dict[MemoryId, MemoryId]:
    """The current memory that has taken the place of each of these, where there is one."""
    rows = await tx.fetch(SQL.successors, ids=[*ids], **viewer_arguments(viewer, now, True))
    return {row["first"]: row["id"] for row in rows}


async def with_id_start(
    tx: Tx, viewer: Viewer, now: datetime, digits: str, limit: int
) -> list[Memory]:
    """The visible memories, superseded or not, whose ids start with these hex digits."""
    low = bytes.fromhex(digits.ljust(32, "0"))
    high = bytes.fromhex(digits.ljust(32, "f"))
    reader = viewer_arguments(viewer, now, True)
    rows = await tx.fetch(SQL.with_id_between, low=low, high=high, limit=limit, **reader)
    return [from_row(row) for row in rows]


def _listed(
    viewer: Viewer, now: datetime, filters: Filters, *, superseded: bool = False
) -> dict[str, Any]:
    """The parameters of the fragment `{is_listed}`."""
    with_superseded = superseded or filters.as_of is not None
    return arguments(filters) | viewer_arguments(viewer, now, with_superseded)
