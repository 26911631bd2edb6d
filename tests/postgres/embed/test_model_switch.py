"""A switch of models beside a node's writes, deletions and erasures."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

import numpy as np
import pytest
import trio

from erasure import driver
from node.config.model_keys import ModelKeys
from node.embed.prefixes import PrefixedEmbedder
from node.runtime.app import check_model
from node.runtime.switched_model import follow_switch
from node.workers import model_switch
from node.workers.embedding_migration import discard, embed_missing
from storage.cold.index import ColdIndex
from storage.errors import Conflict, StartRefused
from storage.model import parse_id
from storage.rows.maintenance import reembed_rows
from storage.rows.memory import memories
from storage.rows.search import cold_rows
from tests.support.services import Edge, bundled, edge

__all__ = ["edge"]

KEYS = {"model": "bundled", "document_prefix": "note: "}


def new_model() -> PrefixedEmbedder:
    return PrefixedEmbedder(bundled(), "note: ", "")


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.embed.choose.load_bundled", lambda **_: bundled())
    monkeypatch.setattr(model_switch, "DISCARD_AFTER_S", 0)


async def call(edge: Edge, method: str, path: str, **body):
    response = await edge.request(method, f"/api/{path}", json=body or None)
    assert response.is_success, response.text
    return response.json()


async def remember(edge: Edge, *texts: str, **fields) -> list[str]:
    return [(await call(edge, "POST", "memory/remember", content=x, **fields))["id"] for x in texts]


async def begin(edge: Edge) -> str:
    """Start a switch; returns the id of the old model."""
    return (await call(edge, "POST", "model/switch", **KEYS))["model"]


async def vectors_of(edge: Edge, memory_id: str) -> int:
    key = parse_id(memory_id, "id").hex()
    return await edge.world.value(f"SELECT count(*) FROM embeddings WHERE memory_id = '\\x{key}'")


async def assert_switched(edge: Edge) -> None:
    """Each memory has one vector: that of its present text under the new model."""
    await discard(edge.services.db)
    rows = await edge.world.rows(
        "SELECT m.content, e.model, e.vector::text FROM memories m "
        "FULL JOIN embeddings e ON e.memory_id = m.id"
    )
    assert {row[1] for row in rows} == {new_model().model_id}
    stored = np.array([row[2].strip("[]").split(",") for row in rows], np.float32)
    assert np.allclose(stored, await new_model().embed([row[0] for row in rows]), atol=2e-3)
    assert await edge.services.db.read(reembed_rows.progress) is None


async def until(condition: Callable[[], Awaitable[object]]) -> None:
    with trio.fail_after(60):
        while not await condition():  # noqa: ASYNC110
            await trio.sleep(0.01)


async def test_changes_meanwhile_reach_the_new_vectors(edge: Edge) -> None:
    edited, forgotten, _ = await remember(edge, "tea at five", "a secret", "the gate is green")
    old = await begin(edge)
    await edge.services.workers.model_switch.run()
    assert (await call(edge, "GET", "model"))["switch"]["done"] >= 3
    assert await edge.services.db.read(memories.stored_model) == old
    assert await vectors_of(edge, forgotten) == 2
    await call(edge, "POST", "memory/forget", ids=[forgotten])
    assert await vectors_of(edge, forgotten) == 0
    await call(edge, "POST", "memory/modify", id=edited, content="coffee at nine")
    await remember(edge, "written last")
    assert (await call(edge, "POST", "memory/recall", query="green gate"))["results"]
    assert await edge.services.workers.model_switch.finish(edge.services.db)
    await assert_switched(edge)


async def test_a_text_that_changes_while_it_is_embedded_gets_no_vector(edge: Edge) -> None:
    edited, forgotten = await remember(edge, "tea at five", "a secret")
    old, model = await begin(edge), new_model()

    async def embed(texts):
        await call(edge, "POST", "memory/modify", id=edited, content="coffee at nine")
        await call(edge, "POST", "memory/forget", ids=[forgotten])
        return await new_model().embed(texts)

    model.embed = embed
    assert (await embed_missing(edge.services.db, model, old)).skipped == 2
    assert (await vectors_of(edge, edited), await vectors_of(edge, forgotten)) == (1, 0)


async def test_a_deletion_that_waited_for_a_new_vector_deletes_it(edge: Edge) -> None:
    (memory_id,) = await remember(edge, "a secret")
    old, db, key = await begin(edge), edge.services.db, parse_id(memory_id, "id")
    rows = [(key, "a secret", (await new_model().embed(["a secret"]))[0])]
    inserted, go_on = trio.Event(), trio.Event()

    async def wait() -> None:
        inserted.set()
        await go_on.wait()

    async def insert(tx) -> None:
        assert await reembed_rows.insert_vectors(tx, old, new_model().model_id, rows) == 1
        await edge.services.asyncio_thread.to_trio(wait)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(db.transact, insert)
        await inserted.wait()
        nursery.start_soon(db.transact, memories.purge_vectors, [key])
        await until(lambda: edge.world.value("SELECT count(*) FROM pg_locks WHERE NOT granted"))
        go_on.set()
    assert await vectors_of(edge, memory_id) == 0


async def test_an_erasure_clears_the_new_vectors_and_their_index(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(model_switch, "FEW_ROWS", 0)
    await call(edge, "POST", "agents", name="eve")
    (erased,) = await remember(edge, "the kettle of eve is red", agent_id="eve")
    await remember(edge, "the gate is green")
    await begin(edge)
    await edge.services.workers.model_switch.run()
    folder = edge.services.workspace.daemon / "next-cold"
    assert any(folder.iterdir())
    erasure = await call(edge, "POST", "erasures", scope={"kind": "agent", "id": "eve"})
    await driver.drive(edge.services.erasure, erasure["erasure_id"])
    assert (await call(edge, "GET", f"erasures/{erasure['erasure_id']}"))["certificate"]
    assert await vectors_of(edge, erased) == 0
    assert not folder.exists()
    assert await edge.services.workers.model_switch.finish(edge.services.db)
    await assert_switched(edge)


async def test_the_index_built_ahead_finds_memories_written_after_it(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(model_switch, "FEW_ROWS", 0)
    services, switch = edge.services, edge.services.workers.model_switch
    build = switch._next_index.build

    async def build_after_a_write(*arguments) -> None:
        await remember(edge, "indexed before it had a vector")
        await build(*arguments)

    monkeypatch.setattr(switch._next_index, "build", build_after_a_write)
    await remember(edge, "the gate is green")
    await begin(edge)
    await switch.run()
    await remember(edge, "written last")
    await switch.finish(services.db)
    index = ColdIndex(services.workspace.cold, new_model().model_id, 256)
    index.open()
    changed = await services.db.read(cold_rows.changes, index.progress.snapshot)
    assert (index.rows, len(changed.written)) == (2, 2)


async def test_cancelling_deletes_the_new_vectors(edge: Edge, nursery: trio.Nursery) -> None:
    (memory_id,) = await remember(edge, "tea at five")
    old = await begin(edge)
    await embed_missing(edge.services.db, new_model(), old)
    answer = await call(edge, "DELETE", "model/switch")
    assert answer == {"model": old, "cancelled": new_model().model_id}
    nursery.start_soon(edge.services.workers.model_switch.run)
    await until(lambda: edge.world.value("SELECT count(*) = 0 FROM reembeddings"))
    assert await vectors_of(edge, memory_id) == 1
    assert await call(edge, "GET", "model") == {"model": old, "switch": None}
    assert (await call(edge, "DELETE", "model/switch"))["cancelled"] is None


async def test_a_switch_that_the_database_has_given_up_is_not_made(edge: Edge) -> None:
    await remember(edge, "tea at five")
    old, db = await begin(edge), edge.services.db
    await db.transact(reembed_rows.abandon)
    with pytest.raises(Conflict, match="no longer has this switch"):
        await edge.services.workers.model_switch.finish(db)
    assert await db.read(memories.stored_model) == old


async def test_another_choice_replaces_a_running_switch(edge: Edge) -> None:
    await remember(edge, "tea at five")
    other = await call(edge, "POST", "model/switch", model="bundled", document_prefix="x ")
    await embed_missing(edge.services.db, PrefixedEmbedder(bundled(), "x "), other["model"])
    await begin(edge)
    await edge.services.workers.model_switch.run()
    await edge.services.workers.model_switch.finish(edge.services.db)
    await assert_switched(edge)


@pytest.mark.parametrize(
    ("model", "said"),
    [("minilm", "mnemesh model get minilm"), ("ann/x", "absolute path"), ("/none", "is missing")],
)
async def test_the_node_downloads_nothing(edge: Edge, model: str, said: str) -> None:
    response = await edge.post("/api/model/switch", {"model": model})
    assert (response.status_code, said in response.text) == (400, True)
    assert await edge.services.db.read(reembed_rows.progress) is None


@pytest.mark.parametrize("is_alone", [True, False])
@pytest.mark.slow
async def test_a_start_with_the_former_model_follows_the_switch(edge: Edge, is_alone: bool) -> None:
    services = edge.services
    await remember(edge, "tea at five")
    await services.workers.model_switch.start(ModelKeys.of("bundled", "", "note: "))
    await services.workers.model_switch.finish(services.db)  # and then a crash
    follow = partial(follow_switch, services.db, services.workspace, services.reloader)
    stranger = PrefixedEmbedder(bundled(), "x ")
    with pytest.raises(StartRefused, match="vectors of two models"):
        await services.db.read(check_model, await follow(stranger, is_alone=is_alone))
    assert (await follow(bundled(), is_alone=is_alone)).model_id == new_model().model_id
    assert services.reloader.load().config.embedding.document_prefix == "note: "
    assert (await services.db.read(reembed_rows.switched) is None) == is_alone
