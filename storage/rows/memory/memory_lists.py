"""Lists of memories: those that the querying agent (viewer) may see, and an agent's own ids."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.file_order import Place, order_at
from storage.filters import NO_FILTERS, Filters, arguments
from storage.model import (
    NO_DETAILS,
    AgentId,
    Memory,
    MemoryId,
    ProjectId,
    ReadPolicy,
    Resident,
    SortKey,
    Viewer,
    position_at,
)
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.rows.memory.memories import from_row, viewer_arguments
from storage.users import GENERAL, UserView

SQL = load("memory_lists")

LABEL: Final = 200
"""Characters of a memory's label on a map, a plot of memories as points."""
NEIGHBOUR_BYTES: Final = 16 << 10
"""Bytes of the longest neighbour that is returned as context of a hit; a response has up to 300."""
FEW: Final = 500
"""So many memories are sorted faster than they are found among the newest ones."""
NEWEST: Final = 5_000
"""How many of an agent's newest memories `for_summary` considers."""


class MapLabel(msgspec.Struct, frozen=True):
    """The label of a memory on a map."""

    id: MemoryId
    content: str
    """Its first 200 characters."""
    who: str | None
    importance: float
    type: str
    tags: Sequence[str]
    pinned: bool
    source_type: str | None
    source_id: str | None
    created_at: datetime
    project_id: ProjectId | None
    agent_id: AgentId


async def visible_by_ids(
    tx: Tx, ids: Sequence[MemoryId], viewer: Viewer, now: datetime, *, superseded: bool = False
) -> list[Memory]:
    """Those of `ids` that the viewer may see, in no particular order."""
    rows = await tx.fetch(
        SQL.visible_by_ids, ids=list(ids), **viewer_arguments(viewer, now, superseded)
    )
    return [from_row(row) for row in rows]


async def around(
    tx: Tx,
    found: Sequence[Resident],
    distance: int,
    viewer: Viewer,
    now: datetime,
    metadata: str | None = None,
    as_of: datetime | None = None,
) -> list[list[Memory]]:
    """For each memory its visible neighbours up to `distance` positions away, in their order.

    `found` are residents, entries of the in-memory index. Neighbours have the same agent, project,
    scope label (free text) and sequence (conversation or file), and at most 16 KiB of text. They
    satisfy the conditions `metadata`, and held at `as_of` or are current.
    """
    details = [each.details or NO_DETAILS for each in found]
    rows = await tx.fetch(
        SQL.around,
        agents=[each.agent_id for each in found],
        in_projects=[each.project_id for each in found],
        users=[each.user_id for each in details],
        labels=[each.scope_label for each in details],
        sequences=[each.sequence for each in details],
        positions=[each.position for each in details],
        distance=distance,
        of_metadata=metadata,
        longest=NEIGHBOUR_BYTES,
        as_of=as_of,
        **viewer_arguments(viewer, now, superseded=as_of is not None),
    )
    neighbours: list[list[Memory]] = [[] for _ in found]
    for row in rows:
        neighbours[row["place"] - 1].append(from_row(row))
    return neighbours


async def page(
    tx: Tx,
    viewer: Viewer,
    now: datetime,
    *,
    limit: int,
    filters: Filters = NO_FILTERS,
    words: Sequence[str] = (),
    after: SortKey | None = None,
    offset: int = 0,
    is_conversation: bool = False,
) -> list[Memory]:
    """Visible memories, newest first; those of one sequence by position, or else oldest first.

    The latter is for a sequence that `is_conversation` of several agents. `after` is the `place` of
    the previous page's last row, or its `place_in_sequence` in the order by position. Each text
    contains all `words`, in any letter case. The sections of a file at `as_of` have the positions
    of that time.
    """
    listed = {
        "limit": limit,
        "offset": offset,
        "words": list(words) or None,
        **arguments(filters),
        **viewer_arguments(viewer, now, superseded=filters.as_of is not None),
    }
    among = await _few_looked_up(tx, filters) if filters.sequence is None else None
    # These conditions have indexes of their own, and sorting their few rows can be the best plan.
    indexed = filters.agents, filters.projects, filters.sequence, filters.source_id, filters.pinned
    in_order = among is None and not any(indexed) and viewer.policy is not ReadPolicy.GROUP
    await tx.execute(SQL.plan_in_index_order if in_order else memories.SQL.plan_for_values)
    if not is_conversation and (ids := await _earlier_order(tx, viewer, now, filters)):
        after_place = -1 if after is None else position_at(after.created_at)
        rows = await tx.fetch(SQL.page_in_order, ids=ids, after_place=after_place, **listed)
        return [replace(from_row(row), position=row["place"]) for row in rows]
    if filters.sequence is None:
        query = SQL.page
        bounds = _keyset_arguments("before", after) | {"among": among}
    elif is_conversation:
        query = SQL.conversation_page
        bounds = _keyset_arguments("after", after)
    else:
        query = SQL.sequence_page
        bounds = _keyset_arguments("after", after)
        at = bounds.pop("after_at")
        bounds["after_position"] = None if at is None else position_at(at)
    return [from_row(row) for row in await tx.fetch(query, **bounds, **listed)]


async def _few_looked_up(tx: Tx, filters: Filters) -> list[MemoryId] | None:
    """All memories with the tags, scope and metadata values that are asked for; None for many.

    Many are found sooner by reading all memories in their order.
    """
    if not (filters.tags or filters.any_tags or filters.is_indexed):
        return None
    given = arguments(filters)
    used = {name: given[name] for name in SQL.looked_up.params if name in given}
    await tx.execute(SQL.plan_by_lookup)
    rows = await tx.fetch(SQL.looked_up, limit=FEW + 1, **used)
    return [row["id"] for row in rows] if len(rows) <= FEW else None


async def _earlier_order(tx: Tx, viewer: Viewer, now: datetime, filters: Filters) -> list[MemoryId]:
    """The order of a file's sections at `as_of`; empty if their stored positions give it."""
    if filters.sequence is None or filters.as_of is None:
        return []
    reader = viewer_arguments(viewer, now, superseded=True)
    rows = await tx.fetch(SQL.places, sequence=filters.sequence, **reader)
    return order_at([Place(*row) for row in rows], filters.as_of)


async def export_page(
    tx: Tx, agent_id: AgentId, viewer: Viewer, now: datetime, *, after: SortKey | None, limit: int
) -> list[Memory]:
    """Visible memories of one agent after `after`, oldest first."""
    await tx.execute(memories.SQL.plan_for_values if viewer.user_id else SQL.plan_in_index_order)
    rows = await tx.fetch(
        SQL.export_page,
        agent_id=agent_id,
        limit=limit,
        **_keyset_arguments("after", after),
        **viewer_arguments(viewer, now, True),
    )
    return [from_row(row) for row in rows]


async def matching(
    tx: Tx,
    agent_id: AgentId,
    filters: Filters,
    limit: int,
    *,
    after: MemoryId = b"",
    deleted: bool,
    returning: bool = False,
    restricted: bool = False,
    users: UserView = GENERAL,
) -> list[MemoryId]:
    """Ids of an agent's memories that match the filters, after `after`, in id order.

    Expired, archived and superseded ones too, and `deleted` or `restricted` ones if asked for.
    `returning` adds those that a rule or a source has taken along, and that could return.
    Only those that `users` owns.
    """
    await tx.execute(memories.SQL.plan_for_values)
    rows = await tx.fetch(
        SQL.matching,
        with_returning=returning,
        agent_id=agent_id,
        after=after,
        with_deleted=deleted,
        with_restricted=restricted,
        general=users.general,
        user_id=users.user_id,
        all_users=users.all_users,
        limit=limit,
        **arguments(filters),
    )
    return [row["id"] for row in rows]


async def ids_of_agent(
    tx: Tx, agent_id: AgentId, limit: int, *, after: MemoryId = b"", readable: bool = False
) -> list[MemoryId]:
    """Ids of an agent's memories after `after`; `readable` omits deleted, erased, archived ones."""
    rows = await tx.fetch(
        SQL.ids_of_agent, agent_id=agent_id, after=after, readable=readable, limit=limit
    )
    return [row["id"] for row in rows]


async def unshared_of_agent(tx: Tx, agent_id: AgentId) -> list[MemoryId]:
    """Ids of the agent's memories that its colleagues cannot read, in a safe order to remove."""
    return [row["id"] for row in await tx.fetch(SQL.unshared_of_agent, agent_id=agent_id)]


async def map_ids(
    tx: Tx, agent_id: AgentId | None, viewer: Viewer, now: datetime, model: str, limit: int
) -> tuple[int, list[MemoryId]]:
    """The number of memories that a map can show, and the newest ids; agent None means all."""
    await tx.execute(memories.SQL.plan_for_values)
    rows = await tx.fetch(
        SQL.map_ids,
        agent_id=agent_id,
        model=model,
        limit=limit,
        **viewer_arguments(viewer, now, False),
    )
    return rows[0]["total"] if rows else 0, [row["id"] for row in rows]


async def map_matches(
    tx: Tx,
    ids: Sequence[MemoryId],
    viewer: Viewer,
    now: datetime,
    filters: Filters,
    text: str,
    importance_max: float | None,
) -> set[MemoryId]:
    """Those of `ids` that the viewer may see, match the filters and have `text` in a field."""
    await tx.execute(memories.SQL.plan_for_values)
    rows = await tx.fetch(
        SQL.map_matches,
        ids=list(ids),
        text=text,
        importance_max=importance_max,
        **arguments(filters),
        **viewer_arguments(viewer, now, False),
    )
    return {row["id"] for row in rows}


async def vectors_of(
    tx: Tx, ids: Sequence[MemoryId], model: str
) -> dict[MemoryId, NDArray[np.float32]]:
    """The vectors of memories, each of shape (dim,)."""
    rows = await tx.fetch(SQL.vectors_of, ids=list(ids), model=model)
    return {row["memory_id"]: row["vector"] for row in rows}


async def map_labels(
    tx: Tx, ids: Sequence[MemoryId], viewer: Viewer, now: datetime
) -> dict[MemoryId, MapLabel]:
    """The map labels of those of `ids` that the viewer may see."""
    rows = await tx.fetch(
        SQL.map_labels, ids=list(ids), characters=LABEL, **viewer_arguments(viewer, now, False)
    )
    return {row["id"]: MapLabel(**dict(row)) for row in rows}


async def for_summary(
    tx: Tx, agent_id: AgentId, viewer: Viewer, now: datetime, limit: int
) -> list[MapLabel]:
    """An agent's pinned memories, then the important ones among its newest 5,000.

    For the summary file `MEMORY.md`. Those that expire, and parts of conversations, are left out.
    """
    rows = await tx.fetch(
        SQL.for_summary,
        agent_id=agent_id,
        among=NEWEST,
        limit=limit,
        characters=LABEL,
        **viewer_arguments(viewer, now, False),
    )
    return [MapLabel(**dict(row)) for row in rows]


def _keyset_arguments(name: str, key: SortKey | None) -> dict[str, Any]:
    at, stamp, memory_id = key or (None, None, None)
    return {f"{name}_at": at, f"{name}_hlc": stamp, f"{name}_id": memory_id}
