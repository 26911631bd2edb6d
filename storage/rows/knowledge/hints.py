"""Rows of `memory_hints`: questions that a memory answers. A traversal searches them."""

from __future__ import annotations

from collections.abc import Sequence

from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.text.terms import query_words

SQL = load("hints")


async def replace(tx: Tx, graph: int, memory_id: MemoryId, hints: Sequence[str]) -> None:
    """Make these the hints of a memory; each must have a word."""
    await delete(tx, memory_id)
    for number, hint in enumerate(hints):
        words = query_words(hint)
        terms = sorted({term for forms in words for term in forms})
        row = {"memory_id": memory_id, "number": number, "hint": hint}
        await tx.execute(SQL.insert, graph=graph, terms=terms, words=len(words), **row)


async def delete(tx: Tx, memory_id: MemoryId) -> None:
    """Delete the hints of a memory."""
    await tx.execute(SQL.delete, memory_id=memory_id)


async def of_memories(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, list[str]]:
    """The hints of those memories that have any."""
    return {row["memory_id"]: row["hints"] for row in await tx.fetch(SQL.of_memories, ids=ids)}
