"""A node whose embedding server refuses single texts."""

from __future__ import annotations

from pathlib import Path

from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from node.memory.writing.writer import RememberResult
from storage.errors import InvalidInput
from storage.postgres.pool import Database
from tests.support.embedding_server import embedding_server
from tests.support.memory import make_world


async def test_a_refused_text_fails_alone_in_its_batch(db: Database, tmp_path: Path) -> None:
    texts = [f"note {number}" for number in range(40)]
    texts[3], texts[35] = "harbour " * 5_400, "a forbidden word"
    with embedding_server(max_texts=32, forbidden="forbidden") as server:
        async with server.embedder() as embedder:
            world = await make_world(db, tmp_path, embedder=embedder)
            agent = await world.agent("a1")
            outcomes = await remember_batch(world.context, [Draft(one, agent.id) for one in texts])
    refused = outcomes.pop(35)
    assert isinstance(refused, InvalidInput)
    assert "the embedding server refused this text" in str(refused)
    assert [type(each) for each in outcomes] == [RememberResult] * 39


async def test_a_refused_query_is_answered_by_words(db: Database, tmp_path: Path) -> None:
    with embedding_server(forbidden="forbidden") as server:
        async with server.embedder() as embedder:
            world = await make_world(db, tmp_path, embedder=embedder)
            agent = await world.agent("a1")
            memory = await world.store(agent, "the harbour opens at dawn")
            answer = await world.recall(agent, "forbidden harbour")
    assert [hit.memory.id for hit in answer.hits] == [memory.id]
    assert "embed: refused" in answer.degraded
