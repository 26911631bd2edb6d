"""Reads what claims say about the texts that they come from."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.model import Memory, MemoryId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.knowledge.claims import period_in
from storage.rows.knowledge.entities import from_record
from storage.rows.memory.memories import from_row
from storage.text.calendar_dates import CalendarDate

SQL = load("claim_sources")
TURNS_BEFORE: Final = 5
"""A reply may repeat what was said in so many turns before it."""


class Version(msgspec.Struct, frozen=True):
    """A memory with its dates; usually a value of a claim."""

    memory: Memory
    said_at: datetime
    said_position: int | None
    """Of the turn in which it was said."""
    source_id: MemoryId | None
    """The text that it quotes."""
    holds_from: CalendarDate | None
    holds_until: CalendarDate | None
    is_about_graph: bool
    """Whether it is the summary of a whole graph, which repeats those of its entities."""


class StatedClaim(msgspec.Struct, frozen=True):
    """A claim that a memory states, or may repeat from the claim's source."""

    memory_id: MemoryId
    source_id: MemoryId
    claim_id: MemoryId
    claim_key: str
    entity: str
    """Empty for the claim of another node."""


async def versions(tx: Tx, ids: Collection[MemoryId]) -> dict[MemoryId, Version]:
    """The live ones among these memories and among all that have superseded them in turn."""
    return {row["id"]: _version(row) for row in await tx.fetch(SQL.versions, ids=list(ids))}


def _version(row: Record) -> Version:
    memory = from_row(row)
    period = row["holds_from"], row["holds_until"]
    if row["is_copied_claim"]:
        period = period_in(memory.tags)
    said = row["said_at"], row["said_position"], row["quoted_id"]
    return Version(memory, *said, *period, row["is_about_graph"])


async def note_sources(tx: Tx, ids: Collection[MemoryId]) -> None:
    """Let locked claims that were imported name the texts that they quote, as new claims do."""
    await tx.execute(SQL.note_sources, ids=list(ids))


async def stated_claims(
    tx: Tx,
    ids: Collection[MemoryId],
    *,
    replies: Collection[MemoryId],
    paraphrases: Collection[MemoryId],
) -> list[StatedClaim]:
    """The claims of those memories of which something may have ended.

    `replies` also get the claims of earlier turns, and `paraphrases` those of their sources.
    """
    rows = await tx.fetch(
        SQL.stated_claims,
        ids=list(ids),
        replies=list(replies),
        paraphrases=list(paraphrases),
        turns_before=TURNS_BEFORE,
    )
    return [from_record(StatedClaim, row) for row in rows]


async def cosines(
    tx: Tx, ids: Collection[MemoryId], vector: NDArray[np.float32], model: str
) -> dict[MemoryId, float]:
    """How close these memories are to a vector."""
    rows = await tx.fetch(SQL.cosines, ids=list(ids), vector=vector, model=model)
    return {row["memory_id"]: row["cosine"] for row in rows}
