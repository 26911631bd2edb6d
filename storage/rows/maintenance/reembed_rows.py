"""Rows of a re-embedding: vectors of a new model are stored beside the old ones, then replace them.

The progress is derived from the stored vectors, so an interrupted run resumes where it stopped.
Until `swap` the old vectors are complete, and searches use them.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("reembed_rows")


class ReembedProgress(msgspec.Struct, frozen=True):
    """A running re-embedding; `total` is the number of memories at its start."""

    old_model: str
    new_model: str
    total: int
    started_at: datetime


class Remaining(msgspec.Struct, frozen=True):
    """Memories without a vector of the new model, and the number of characters in them."""

    rows: int
    characters: int


async def progress(tx: Tx) -> ReembedProgress | None:
    """The running re-embedding."""
    row = await tx.fetchrow(SQL.progress)
    if row is None:
        return None
    return ReembedProgress(row["old_model"], row["new_model"], row["total"], row["started_at"])


async def models(tx: Tx) -> dict[str, int]:
    """The number of vectors of each model."""
    return {row["model"]: row["n"] for row in await tx.fetch(SQL.models)}


async def remaining(tx: Tx, old_model: str, new_model: str) -> Remaining:
    """What is left to embed."""
    row = await tx.fetchrow(SQL.remaining, old_model=old_model, new_model=new_model)
    return Remaining(int(row["rows"]), int(row["characters"])) if row else Remaining(0, 0)


async def begin(tx: Tx, new: ReembedProgress) -> None:
    """Record the start; deletes the vectors of an unfinished re-embedding to another model."""
    before = await progress(tx)
    if before is not None and before.new_model != new.new_model:
        await tx.execute(SQL.delete_model, model=before.new_model)
    await tx.execute(
        SQL.begin,
        old_model=new.old_model,
        new_model=new.new_model,
        total=new.total,
        now=new.started_at,
    )


async def page(
    tx: Tx, old_model: str, new_model: str, after: MemoryId, limit: int
) -> list[tuple[MemoryId, str]]:
    """(id, text) of memories without the new vector, after an id, deleted ones included."""
    rows = await tx.fetch(
        SQL.page, old_model=old_model, new_model=new_model, after=after, limit=limit
    )
    return [(row["id"], row["content"]) for row in rows]


async def insert_vectors(
    tx: Tx, model: str, rows: Sequence[tuple[MemoryId, NDArray[np.float32]]]
) -> None:
    """Insert new vectors for those memories that still exist."""
    await tx.executemany(
        SQL.insert_vector,
        [{"id": memory_id, "model": model, "vector": vector} for memory_id, vector in rows],
    )


async def swap(tx: Tx, old_model: str, new_model: str) -> bool:
    """Delete the old vectors and all clusters; False, without effect, if a vector is missing."""
    if (await remaining(tx, old_model, new_model)).rows:
        return False
    # Clusters group memories by their old vectors; summaries are made from them.
    await tx.execute(SQL.delete_summaries)
    await tx.execute(SQL.delete_clusters)
    await tx.execute(SQL.delete_model, model=old_model)
    await tx.execute(SQL.finish)
    return True
