"""The rows next to memories in their sequences, as candidates of a recall."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import numpy as np
from numpy.typing import NDArray

from storage.model import NO_DETAILS, MemoryId, Resident, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory.memories import FoundRow, from_row, viewer_arguments

SQL = load("neighbours")


async def around(
    tx: Tx,
    memories: Sequence[Resident],
    reach: int,
    vector: NDArray[np.float32],
    model: str,
    viewer: Viewer,
    now: datetime,
    *,
    superseded: bool,
    known: Sequence[MemoryId],
) -> list[FoundRow]:
    """The visible rows up to `reach` positions from these memories, except those in `known`."""
    details = [each.details or NO_DETAILS for each in memories]
    rows = await tx.fetch(
        SQL.around,
        agents=[each.agent_id for each in memories],
        users=[each.user_id for each in details],
        sequences=[each.sequence for each in details],
        positions=[each.position for each in details],
        reach=reach,
        vector=vector,
        model=model,
        known=known,
        **viewer_arguments(viewer, now, superseded),
    )
    return [FoundRow(from_row(row), row["score"]) for row in rows]
