"""Comparison: a user's exact hybrid search in one SQL statement, by a B-tree on the user.

It needs no vector or full-text index, since every row of the user is scored.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import asyncpg

from ops.bench.synthetic import Vectors
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT
from storage.postgres.vector_types import register_vectors

_TABLE: Final = """
CREATE EXTENSION IF NOT EXISTS vector;
CREATE TABLE user_texts (
    id bigint GENERATED ALWAYS AS IDENTITY,
    user_id text NOT NULL,
    content text NOT NULL,
    embedding halfvec({dimension}) NOT NULL,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', content)) STORED
)
"""
_SEARCH: Final = """
SELECT id, content FROM user_texts, to_tsquery('english', $3) AS q WHERE user_id = $1
ORDER BY 0.7 * -(embedding <#> $2) + 0.3 * ts_rank(words, q, 32) DESC LIMIT 10
"""
_WORD: Final = re.compile(r"[^\W_]+")


async def _plain_connection(sockets: Path) -> Any:
    place = {"host": str(sockets), "port": PORT, "user": ROLE, "database": DATABASE}
    return await asyncpg.connect(**place, server_settings={"synchronous_commit": "off"})


async def _execute(sockets: Path, *statements: str) -> None:
    connection = await _plain_connection(sockets)
    try:
        for statement in statements:
            await connection.execute(statement)
    finally:
        await connection.close()


async def create(sockets: Path, dimension: int) -> None:
    await _execute(sockets, _TABLE.format(dimension=dimension))


async def index(sockets: Path) -> None:
    await _execute(sockets, "CREATE INDEX ON user_texts (user_id)", "VACUUM ANALYZE user_texts")


async def connect(sockets: Path) -> Any:
    connection = await _plain_connection(sockets)
    await register_vectors(connection)
    return connection


async def copy(connection: Any, rows: Sequence[tuple[str | None, str]], vectors: Vectors) -> None:
    """Store (user, text) rows with their vectors."""
    await connection.copy_records_to_table(
        "user_texts",
        records=[(*row, vector) for row, vector in zip(rows, vectors, strict=True)],
        columns=["user_id", "content", "embedding"],
    )


async def search(connection: Any, user_id: str, text: str, vector: Vectors) -> list[str]:
    """The user's ten best texts; the words of the query are OR-ed."""
    words = " | ".join(dict.fromkeys(_WORD.findall(text.lower())))
    return [row["content"] for row in await connection.fetch(_SEARCH, user_id, vector, words)]
