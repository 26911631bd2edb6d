"""Re-embedding: vectors of another model for all memories.

`reembed` does it while the node is stopped, and `model_switch.py` while it runs.
Includes soft-deleted, superseded and archived memories, which can come back. The new vectors are
stored beside the old ones and replace them in one commit when they are complete. An interrupted run
continues where it stopped.
"""

from __future__ import annotations

import logging
import shutil
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Final

import msgspec

from node.embed.embedder import Embedder, EmbeddingFailed, Vectors, embed_each
from storage.errors import Conflict, InvalidInput, StartRefused
from storage.model import MemoryId, id_text
from storage.postgres.pool import Database
from storage.rows.maintenance import reembed_rows
from storage.rows.maintenance.reembed_rows import ReembedProgress
from storage.rows.memory import memories

log = logging.getLogger(__name__)

BATCH: Final = 256
"""Texts that are embedded in one call."""
SAMPLE_ROWS: Final = 256
"""Memories embedded for the estimate; their vectors are discarded."""
ROW_BYTES: Final = 220
"""Overhead in bytes of a stored vector, excluding its components."""
ROW_S: Final = 0.0005
"""Seconds to store a vector."""
LOG_SHARE: Final = 1.5
"""Room for the write-ahead log and old row versions, relative to the new rows."""
FIRST_ID: Final = b""
MAX_NAMED: Final = 20
"""Refused memories that an error lists."""
DISCARDED_ROWS: Final = 2_000
"""Vectors that are deleted per transaction."""
PRECOMPUTED: Final = (
    "clients supply this node's vectors (provider precomputed), and a model would replace them; to "
    "do that, edit agent.yaml and run `mnemesh reembed`"
)
ONLY_QUERY_PREFIX: Final = (
    "only the query prefix differs, which needs no new vectors; set embedding.query_prefix in "
    "agent.yaml and restart the node"
)


class DiskTooSmall(StartRefused):
    """The disk has too little space for the new vectors."""

    code = "disk_too_small"


@dataclass(frozen=True, slots=True)
class Estimate:
    """The expected cost of a re-embedding."""

    old_model: str
    new_model: str
    rows: int
    """Memories that lack a new vector."""
    done: int
    """Memories that have a new vector from an earlier run."""
    characters: int
    seconds: float
    bytes: int
    free_bytes: int | None
    """None for a database on another machine."""

    @property
    def fits(self) -> bool:
        """Whether the disk has enough space."""
        return self.free_bytes is None or self.bytes <= self.free_bytes


class Step(msgspec.Struct, frozen=True):
    """The progress of a run, in memories."""

    done: int
    total: int
    seconds_left: float


@dataclass(slots=True)
class Pass:
    """What one pass over the memories did."""

    written: int = 0
    skipped: int = 0
    """Memories that changed while they were embedded."""
    seconds: float = 0.0
    """Time spent on embedding and storing."""


def needed_bytes(rows: int, dimension: int) -> int:
    """The disk space that so many new vectors take until the old ones are deleted."""
    return int(rows * (2 * dimension + ROW_BYTES) * (1 + LOG_SHARE))


def check_room(needed: int, free: int | None) -> None:
    """Raise DiskTooSmall if the free bytes are known and too few."""
    if free is not None and needed > free:
        raise DiskTooSmall(f"about {needed >> 20} MiB are needed, {free >> 20} MiB are free")


async def estimate(db: Database, embedder: Embedder, folder: Path | None) -> Estimate | None:
    """The cost, measured on up to 256 memories; None when all have a vector of the model.

    `folder` is the data folder of the node's own PostgreSQL server, if any. Raises Conflict when
    vectors of more than two models are stored.
    """
    old = await _old_model(db, embedder.model_id)
    if old is None:
        return None
    left = await db.read(reembed_rows.remaining, old, embedder.model_id)
    stored = await db.read(reembed_rows.models)
    sample = await db.read(reembed_rows.page, old, embedder.model_id, FIRST_ID, SAMPLE_ROWS)
    per_character_s = 0.0
    if sample:
        started = time.perf_counter()
        for start in range(0, len(sample), BATCH):
            await embed_each(embedder, dict(sample[start : start + BATCH]))
        characters = max(sum(len(text) for _, text in sample), 1)
        per_character_s = (time.perf_counter() - started) / characters
    return Estimate(
        old_model=old,
        new_model=embedder.model_id,
        rows=left.rows,
        done=stored.get(embedder.model_id, 0),
        characters=left.characters,
        seconds=per_character_s * left.characters + left.rows * ROW_S,
        bytes=needed_bytes(left.rows, embedder.dimension),
        free_bytes=shutil.disk_usage(folder).free if folder is not None else None,
    )


async def reembed(
    db: Database,
    embedder: Embedder,
    plan: Estimate,
    wall: Callable[[], datetime],
    report: Callable[[Step], None],
    *,
    settings: str | None = None,
    batch: int = BATCH,
    after_commit: Callable[[], Awaitable[None]] | None = None,
) -> int:
    """Store all new vectors, then replace the old ones; returns how many were embedded now.

    `report` is called after each commit and must not block. Raises DiskTooSmall before the first
    write, and what the embedder raises; committed vectors stay. If the model refuses some texts,
    the others are embedded first, and EmbeddingFailed names them. With `settings` (see
    `ReembedProgress`) a node continues an interrupted run. `after_commit` is for tests.
    """
    check_room(plan.bytes, plan.free_bytes)
    total = plan.rows + plan.done
    await db.transact(
        reembed_rows.begin, ReembedProgress(plan.old_model, plan.new_model, total, wall(), settings)
    )
    started, written = time.perf_counter(), 0

    async def count(more: int) -> None:
        nonlocal written
        written += more
        per_row_s = (time.perf_counter() - started) / max(written, 1)
        report(Step(plan.done + written, total, per_row_s * max(plan.rows - written, 0)))
        if after_commit is not None:
            await after_commit()

    while (await embed_missing(db, embedder, plan.old_model, count, batch)).seconds:
        pass  # until a pass finds nothing
    await db.transact(reembed_rows.switch, plan.new_model)
    await discard(db)
    return written


async def embed_missing(
    db: Database,
    embedder: Embedder,
    old_model: str,
    stored: Callable[[int], Awaitable[None]] | None = None,
    batch: int = BATCH,
    *,
    stamps: bool = False,
) -> Pass:
    """Embed each memory that lacks a new vector; `stored` gets the number of each commit.

    `stamps` marks the memories as changed, for a cold index that has read them without the vector.
    Raises what the embedder raises. If the model refuses some texts, the others are embedded first,
    and EmbeddingFailed names them.
    """
    result = Pass()
    after = FIRST_ID
    new_model = embedder.model_id
    refused: dict[MemoryId, InvalidInput] = {}
    while texts := dict(await db.read(reembed_rows.page, old_model, new_model, after, batch)):
        started = time.perf_counter()
        vectors, errors = await _embed_each(embedder, texts)
        refused |= errors
        if len(errors) == batch:  # the fault is the model's
            break
        rows = [(memory_id, texts[memory_id], vector) for memory_id, vector in vectors.items()]
        written = 0
        if rows:
            written = await db.transact(
                reembed_rows.insert_vectors, old_model, new_model, rows, stamps=stamps
            )
        result.written += written
        result.skipped += len(rows) - written
        result.seconds += time.perf_counter() - started
        if stored is not None:
            await stored(written)
        if len(texts) < batch:
            break
        after = max(texts)
    if refused:
        raise _unfinished(refused)
    return result


async def _embed_each(
    embedder: Embedder, texts: dict[MemoryId, str]
) -> tuple[dict[MemoryId, Vectors], dict[MemoryId, InvalidInput]]:
    """`embed_each`, which also singles out the texts on which the model fails."""
    try:
        return await embed_each(embedder, texts)
    except EmbeddingFailed:
        log.info("the model has failed on a batch, whose texts are tried one by one")
    vectors: dict[MemoryId, Vectors] = {}
    errors: dict[MemoryId, InvalidInput] = {}
    for memory_id, text in texts.items():
        try:
            (vectors[memory_id],) = await embedder.embed([text])
        except (EmbeddingFailed, InvalidInput) as error:
            errors[memory_id] = InvalidInput(str(error))
    return vectors, errors


async def discard(db: Database) -> None:
    """Delete the vectors of an abandoned model in small transactions, then the record of it."""
    after: MemoryId | None = FIRST_ID
    while after is not None:
        after = await db.transact(reembed_rows.discard, after, DISCARDED_ROWS)


def _unfinished(refused: dict[MemoryId, InvalidInput]) -> EmbeddingFailed:
    named = [f"  {id_text(memory_id)}: {error}" for memory_id, error in refused.items()]
    if len(named) > MAX_NAMED:
        named[MAX_NAMED:] = [f"  and {len(named) - MAX_NAMED:,} more"]
    return EmbeddingFailed(
        "\n".join(["these memories have no new vector, so the old model stays in use:", *named])
        + "\nEdit or forget them while the node runs with the old model; the re-embedding then "
        "continues where it stopped"
    )


async def _old_model(db: Database, new_model: str) -> str | None:
    unfinished = await db.read(reembed_rows.progress)
    if unfinished is not None:
        return unfinished.old_model if unfinished.old_model != new_model else None
    stored = await db.read(memories.stored_model)
    if stored is None or stored == new_model:
        return None
    others = set(await db.read(reembed_rows.models)) - {stored, new_model}
    if others:
        raise Conflict(f"vectors of other models are stored too: {', '.join(sorted(others))}")
    return stored
