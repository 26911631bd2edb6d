"""Comparison: the memory of a chat as one would write it in an afternoon, on pgvector.

It has one table, an exact search among the user's rows, and one durable commit for each exchange.
It has no profile, budget, edits or erasure. The client computes the vectors with the bundled model,
so only the CPU time of all processes compares with a node's.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import asyncpg

from node.embed.embedder import BundledEmbedder, load_bundled
from ops.bench.chat.chats import Chat, Message
from ops.bench.chat.clients import Context
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT
from storage.postgres.vector_types import register_vectors

CONNECTIONS: Final = 6

_SCHEMA: Final = """
CREATE EXTENSION IF NOT EXISTS vector;
CREATE TABLE messages (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    user_id text NOT NULL,
    session text NOT NULL,
    content text NOT NULL,
    embedding vector({dimension}) STORAGE PLAIN NOT NULL,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', content)) STORED
);
CREATE INDEX ON messages (user_id)
"""
_INSERT: Final = """
INSERT INTO messages (user_id, session, content, embedding) VALUES ($1, $2, $3, $4)
"""
_BY_VECTOR: Final = """
SELECT content FROM messages WHERE user_id = $1 ORDER BY embedding <#> $2 LIMIT 20
"""
_BY_FUSED_RANKS: Final = """
WITH by_vector AS (
    SELECT id, row_number() OVER (ORDER BY embedding <#> $2) AS place
    FROM messages WHERE user_id = $1
    ORDER BY place LIMIT 40
), by_words AS (
    SELECT id, row_number() OVER (ORDER BY ts_rank(words, any_word) DESC) AS place
    FROM messages, to_tsquery('english', $3) AS any_word WHERE user_id = $1 AND words @@ any_word
    ORDER BY place LIMIT 40
)
SELECT content FROM by_vector FULL JOIN by_words USING (id) JOIN messages USING (id)
ORDER BY coalesce(1.0 / (60 + by_vector.place), 0) + coalesce(1.0 / (60 + by_words.place), 0) DESC
LIMIT 20
"""
_WORD: Final = re.compile(r"[^\W_]+")


@dataclass(frozen=True, slots=True)
class ByHand:
    """A `ChatClient` that any number of tasks can share."""

    pool: Any
    embedder: BundledEmbedder
    is_hybrid: bool = True

    async def context(self, chat: Chat, prompt: str) -> Context:
        (vector,) = self.embedder._encode([prompt])
        if self.is_hybrid:
            any_word = " | ".join(dict.fromkeys(_WORD.findall(prompt.lower())))
            rows = await self.pool.fetch(_BY_FUSED_RANKS, chat.user, vector, any_word)
        else:
            rows = await self.pool.fetch(_BY_VECTOR, chat.user, vector)
        return Context("\n".join(row["content"] for row in rows))

    async def append(self, chat: Chat, conversation: Sequence[Message]) -> int:
        return await self._insert(chat, conversation[-2:])

    async def store(self, chats: Sequence[Chat]) -> None:
        """Store whole sessions."""
        for chat in chats:
            await self._insert(chat, chat.messages)
        await self.pool.execute("VACUUM ANALYZE messages")

    async def bytes_per_turn(self) -> int:
        """On disk, with the indexes."""
        query = "SELECT pg_total_relation_size('messages') / count(*) FROM messages"
        return int(await self.pool.fetchval(query))

    async def _insert(self, chat: Chat, messages: Sequence[Message]) -> int:
        texts = [message["content"] for message in messages]
        embedded = zip(texts, self.embedder._encode(texts), strict=True)
        rows = [(chat.user, chat.session, text, vector) for text, vector in embedded]
        await self.pool.executemany(_INSERT, rows)
        return len(rows)


@asynccontextmanager
async def open_by_hand(sockets: Path) -> AsyncIterator[ByHand]:
    """Create the table on the server whose socket is in that folder."""
    embedder = load_bundled()
    server = {"host": str(sockets), "port": PORT, "user": ROLE, "database": DATABASE}
    connection = await asyncpg.connect(**server)
    try:
        await connection.execute(_SCHEMA.format(dimension=embedder.dimension))
    finally:
        await connection.close()
    async with asyncpg.create_pool(
        **server,
        min_size=CONNECTIONS,
        max_size=CONNECTIONS,
        init=register_vectors,
        reset=_leave_as_it_is,
    ) as pool:
        yield ByHand(pool, embedder)


async def _leave_as_it_is(_connection: Any) -> None:
    """Saves the statement with which the pool would reset a connection after each use."""
