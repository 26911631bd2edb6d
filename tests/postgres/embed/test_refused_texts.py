"""A node whose embedding server refuses single texts."""

from __future__ import annotations

import json
import zlib
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from node.admin.doctor.graph_audit import UNEMBEDDED, audit_graph
from node.embed.calibration import Calibration, stored_calibration
from node.embed.embedder import EmbeddingUnavailable
from node.embed.embedder_health import TASK
from node.memory.agent_moves import MovedMemory, take_memories
from node.memory.items import store as item_store
from node.memory.items.store import NewItem
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import Turn, remember_batch
from node.memory.writing.writer import RememberResult
from node.sessions.store import Sessions, session_key
from storage.errors import InvalidInput
from storage.health import TaskKind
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


def is_bad(text: str) -> bool:
    return "sections" in text


async def test_a_text_with_nan_is_no_outage_and_ends_one(db: Database, tmp_path: Path) -> None:
    with embedding_server() as server:
        async with server.embedder() as embedder:
            world = await make_world(db, tmp_path, embedder=embedder)
            agent = await world.agent("a1")
            drafts = [Draft(text, agent.id) for text in ("a note", "read it in sections")]
            health = world.context.node.health
            server.fails_on = lambda _: True
            with pytest.raises(EmbeddingUnavailable):
                await remember_batch(world.context, drafts)
            assert health.has_failed(TaskKind.EMBEDDER, TASK)
            server.fails_on = is_bad
            stored, refused = await remember_batch(world.context, drafts)
            assert not health.has_failed(TaskKind.EMBEDDER, TASK)
    assert isinstance(stored, RememberResult)
    assert isinstance(refused, InvalidInput)
    assert "NaN" in str(refused)


@pytest.mark.slow
async def test_a_model_that_fails_on_some_samples_is_calibrated(db: Database) -> None:
    with embedding_server() as server:
        async with server.embedder() as embedder:
            server.fails_on = lambda text: text.startswith("gardening")
            assert await stored_calibration(db, embedder) == Calibration()
            server.fails_on = lambda text: zlib.crc32(text.encode()) % 16 == 0
            assert (await stored_calibration(db, embedder)).tau is not None


async def test_a_refused_text_holds_up_no_move_and_no_repair(db: Database, tmp_path: Path) -> None:
    with embedding_server() as server:
        async with server.embedder() as embedder:
            world = await make_world(db, tmp_path, embedder=embedder)
            agent = await world.agent("a1")
            rows = [await world.store(agent, text) for text in ("a note", "another note")]
            newer = [
                replace(row, content=text, hlc=row.hlc + 1)
                for row, text in zip(rows, ("the harbour", "in sections"), strict=True)
            ]
            lines = [json.loads(msgspec.json.encode(MovedMemory(memory=row))) for row in newer]
            server.fails_on = is_bad
            assert await take_memories(world.context, agent.id, lines) == (2, 0)
            assert (await audit_graph(world.context)).drift == {UNEMBEDDED: 1}

            await world.rows("DELETE FROM embeddings")
            await audit_graph(world.context, repair=True)
            assert (await audit_graph(world.context)).drift == {UNEMBEDDED: 1}
            answer = await world.recall(agent, "harbour")
    assert [hit.memory.id for hit in answer.hits] == [rows[0].id]


@pytest.mark.parametrize("shared", [False, True])
async def test_a_refused_item_holds_up_no_other(db: Database, tmp_path: Path, shared: bool) -> None:
    async def put(**texts: str) -> None:
        drafts = [NewItem((("n",), key), json.dumps({"t": text})) for key, text in texts.items()]
        await item_store.put(world.context, agent, drafts, shared=shared)

    with embedding_server(fails_on=is_bad) as server:
        async with server.embedder() as embedder:
            world = await make_world(db, tmp_path, embedder=embedder)
            agent = await world.agent("a1")
            await put(a="kept", b="old")
            with pytest.raises(InvalidInput, match="NaN"):
                await put(a="sections")
            with pytest.raises(InvalidInput, match="NaN"):
                await put(a="sections", b="replaced", c="sections", d="added")
    keys = [(("n",), key) for key in "abcd"]
    found = await item_store.get(world.context, agent, keys, refresh=False, shared=shared)
    texts = {key: json.loads(item.memory.content)["t"] for (_, key), item in found.items()}
    assert texts == {"a": "kept", "b": "replaced", "d": "added"}


async def test_a_refused_turn_is_stored_and_holds_up_no_later_one(
    db: Database, tmp_path: Path
) -> None:
    said = ["Hello", "I will read it in sections", "Thanks"]
    with embedding_server() as server:
        async with server.embedder() as embedder:
            world = await make_world(db, tmp_path, embedder=embedder)
            agent = await world.agent("a1")
            server.fails_on = is_bad
            sessions = Sessions(world.context)
            stored = []
            for count in (2, 3):
                history = [Turn(text=text, role="user", who="user") for text in said[:count]]
                done = await sessions.append(session_key(agent, "s"), Draft("", agent.id), history)
                stored += [each.content for each in done.turns]
    assert stored == said
