"""What a context contains whatever its query: pinned memories and the claims about a user."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec

from storage.model import MemoryId, Reader
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows import memories
from storage.rows.knowledge import graphs

SQL = load("standing")
MOST: Final = 200
"""Rows of each kind."""


class Standing(msgspec.Struct, frozen=True):
    """A pinned memory with its speaker, or a claim with its path."""

    id: MemoryId
    content: str
    label: str | None
    is_constraint: bool


async def pinned(tx: Tx, reader: Reader, now: datetime) -> list[Standing]:
    """The reader's own pinned memories, the most important first."""
    rows = await tx.fetch(SQL.pinned, limit=MOST, **memories.reader_arguments(reader, now, False))
    return [Standing(*row) for row in rows]


async def claims(tx: Tx, reader: Reader, names: Sequence[str]) -> list[Standing]:
    """Current claims: about the entities with these canonical `names`, pinned ones, the user's."""
    arguments = graphs.reader_arguments(reader)
    return [
        Standing(*row) for row in await tx.fetch(SQL.claims, names=names, limit=MOST, **arguments)
    ]
