"""Rows of a re-embedding: vectors of a new model are stored beside the old ones, then replace them.

The progress is derived from the stored vectors, so an interrupted run resumes where it stopped.
Until `switch` the old vectors are complete, and searches use them.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.errors import Conflict
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.postgres.vector_types import encode_halfvecs
from storage.rows.local import node_state

SQL = load("reembed_rows")
SWITCHED: Final = "model switch"
"""The key in `node_state` of the last `Switched`."""


class ReembedProgress(msgspec.Struct, frozen=True):
    """A running re-embedding; `total` is the number of memories at its start."""

    old_model: str
    new_model: str
    total: int
    started_at: datetime
    settings: str | None = None
    """What configures the new model, as JSON; None if agent.yaml does."""
    is_abandoned: bool = False
    """Whether only the deletion of the vectors of `new_model` is left."""


class Switched(msgspec.Struct, frozen=True):
    """The model to which the database was switched, for processes that name a `former` one."""

    model: str
    settings: str
    former: list[str]


class Remaining(msgspec.Struct, frozen=True):
    """Memories without a vector of the new model, and the number of characters in them."""

    rows: int
    characters: int


async def progress(tx: Tx) -> ReembedProgress | None:
    """The running re-embedding."""
    row = await tx.fetchrow(SQL.progress)
    return None if row is None else ReembedProgress(*row)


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
        settings=new.settings,
    )


async def page(
    tx: Tx, old_model: str, new_model: str, after: MemoryId, limit: int
) -> list[tuple[MemoryId, str]]:
    """(id, text) of memories without the new vector, after an id, deleted ones included."""
    await tx.execute(SQL.walk_the_key)
    rows = await tx.fetch(
        SQL.page, old_model=old_model, new_model=new_model, after=after, limit=limit
    )
    return [(row["id"], row["content"]) for row in rows]


async def insert_vectors(
    tx: Tx,
    old_model: str,
    new_model: str,
    rows: Sequence[tuple[MemoryId, str, NDArray[np.float32]]],
    *,
    stamps: bool = False,
) -> int:
    """Insert the vectors of (id, text, vector) whose memories are unchanged; returns how many."""
    ids, texts, vectors = zip(*rows, strict=True)
    inserted = await tx.fetch(
        SQL.insert_vectors,
        old_model=old_model,
        new_model=new_model,
        ids=ids,
        texts=texts,
        vectors=encode_halfvecs(vectors),
    )
    if stamps:
        await tx.execute(SQL.stamp, ids=[row[0] for row in inserted])
    return len(inserted)


async def abandon(tx: Tx) -> str | None:
    """Give up the running re-embedding; returns its new model, or None if none runs."""
    model: str | None = await tx.fetchval(SQL.abandon)
    return model


async def switch(tx: Tx, new_model: str) -> None:
    """Make the new model the one in use. The caller has checked that no vector is missing.

    Raises Conflict if the database has no re-embedding to that model, as after a failover.
    """
    running = await progress(tx)
    before = await switched(tx)
    if running is None or running.is_abandoned or running.new_model != new_model:
        raise Conflict("the database no longer has this switch of models")
    # Clusters group memories by their old vectors; summaries are made from them.
    await tx.execute(SQL.delete_summaries)
    await tx.execute(SQL.delete_clusters)
    await tx.execute(SQL.exchange)
    if running.settings is None:
        await forget_switch(tx)
        return
    former = sorted({running.old_model, *(before.former if before else ())} - {running.new_model})
    record = Switched(running.new_model, running.settings, former)
    await node_state.put(tx, SWITCHED, msgspec.json.encode(record))


async def switched(tx: Tx) -> Switched | None:
    """The last switch, unless `forget_switch` was called since."""
    kept = await node_state.get(tx, SWITCHED)
    return None if kept is None else msgspec.json.decode(kept, type=Switched)


async def forget_switch(tx: Tx) -> None:
    """Drop the record of a switch that every configuration has followed."""
    await node_state.drop(tx, SWITCHED)


async def discard(tx: Tx, after: MemoryId, limit: int) -> MemoryId | None:
    """Delete the next vectors of an abandoned model; returns their last id, or None at the end."""
    running = await progress(tx)
    if running is None or not running.is_abandoned:
        return None
    await tx.execute(SQL.walk_the_key)
    last: MemoryId | None = await tx.fetchval(
        SQL.discard, model=running.new_model, after=after, limit=limit
    )
    if last is None:
        await tx.execute(SQL.finish)
    return last
