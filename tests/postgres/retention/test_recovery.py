"""A recovery asks why a memory was deleted, and leaves what returns as it was."""

from __future__ import annotations

from contextlib import AsyncExitStack

import pytest

from mnemesh.adapters.openai_agents import MnemeshSession
from node.memory import forget as ending
from storage.model import find_id
from storage.rows.deletion import deletion_log
from tests.support.port import port
from tests.support.retention import configure, live_texts, recover_all, sweep
from tests.support.rollback_histories import RollbackHistory
from tests.support.rollbacks import servers, site
from tests.support.sessions import append, transcript
from tests.support.user_erasures import ok

__all__ = ["port", "servers", "site"]

pytestmark = pytest.mark.slow

NAMESPACE = ["settings"]


async def mistake(edge):
    """A rule deletes all that is stored, and is then taken back."""
    configure(edge.world, rules=[{"agent": "default", "ttl": "1d"}])
    edge.world.pass_time(days=2)
    assert await sweep(edge.world)
    configure(edge.world)


async def put(edge, key, value=1, namespace=NAMESPACE):
    item = {"namespace": namespace, "key": key, "value": {"n": value}}
    await ok(edge, "/api/items/put", {"items": [item]})


async def items(edge):
    found = await ok(edge, "/api/items/search", {"namespace": [], "limit": 100})
    return [(each["key"], each["value"]["n"]) for each in found["items"]]


async def test_a_chat_returns_in_its_order_unless_it_was_cleared(port):
    def said(*texts):
        return [{"role": "user", "content": text} for text in texts]

    async with port.client() as client:
        kept, cleared = (MnemeshSession(name, client) for name in ("kept", "cleared"))
        for text in "123456":
            await kept.add_items(said(text))
        await cleared.add_items(said("I have epilepsy"))
        await mistake(port.edge)
        await kept.add_items(said("7"))
        await cleared.clear_session()
        await recover_all(port.edge.world)
        assert await kept.get_items() == said(*"1234567")
        assert await cleared.get_items() == []


async def test_items_keep_the_order_of_their_puts_until_the_next_put(edge):
    for key in "abcdef":
        await put(edge, key)
    await put(edge, "b", 2)
    before = await items(edge)
    await mistake(edge)
    await recover_all(edge.world)
    assert await items(edge) == before
    await put(edge, "a", 2)
    assert [key for key, _ in await items(edge)] == [*"abfedc"]


async def test_of_two_deleted_values_of_a_key_the_newer_one_returns(edge):
    for value in range(4):
        await put(edge, "k", value)
        await mistake(edge)
    assert await recover_all(edge.world) == (1, 0, 3)
    assert await items(edge) == [("k", 3)]


@pytest.mark.parametrize(
    "deletion",
    [
        {"keys": [{"namespace": [*NAMESPACE, "below"], "key": "gone"}]},
        {"keys": [{"namespace": [*NAMESPACE, "below"], "key": "gone"}], "shared": True},
        {"keys": [], "namespace": NAMESPACE},
    ],
)
async def test_an_item_that_was_deleted_meanwhile_stays_deleted(edge, deletion):
    await put(edge, "gone", namespace=[*NAMESPACE, "below"])
    await put(edge, "kept", namespace=["settings2"])
    await mistake(edge)
    assert (await ok(edge, "/api/items/delete", deletion))["count"] == 0
    assert await recover_all(edge.world) == (1, 0, 0)
    assert await items(edge) == [("kept", 1)]


async def test_a_namespace_is_deleted_in_pages(edge, monkeypatch):
    monkeypatch.setattr("node.memory.items.store.MAX_IDS", 2)
    for key in "abcde":
        await put(edge, key)
    deletion = {"keys": [], "namespace": NAMESPACE}
    assert (await ok(edge, "/api/items/delete", deletion))["count"] == 5
    assert await items(edge) == []


async def test_an_empty_namespace_does_not_stand_for_all(edge):
    await put(edge, "k")
    await ok(edge, "/api/items/delete", {"keys": [], "namespace": []})
    assert await items(edge) == [("k", 1)]


@pytest.mark.parametrize("by", ["id", "filters"])
async def test_a_note_that_was_deleted_meanwhile_stays_deleted(edge, by):
    gone = await ok(edge, "/api/memory/remember", {"content": "gone", "tags": ["x"]})
    await ok(edge, "/api/memory/remember", {"content": "kept"})
    await mistake(edge)
    deletion = {"id": gone["id"]} if by == "id" else {"filters": {"tags": ["x"]}}
    await ok(edge, "/api/memory/delete", deletion)
    await recover_all(edge.world)
    assert await live_texts(edge.world) == {"kept"}
    await ok(edge, "/api/memory/recover", {"id": gone["id"]})
    assert await live_texts(edge.world) == {"kept", "gone"}


async def test_turns_that_were_replaced_meanwhile_stay_deleted(edge):
    await append(edge, "chat", "Book Paris", "Booked", "For one night", "Done")
    await mistake(edge)
    await append(edge, "chat", "For two nights", position=2)
    await recover_all(edge.world)
    turns = (await transcript(edge, "chat"))["turns"]
    assert [each["content"] for each in turns] == ["Book Paris", "Booked", "For two nights"]


async def old_notes(history, *texts):
    body = {"created_at": "2001-01-01T00:00:00Z", "tags": ["old"]}
    notes = [await ok(history.edge, "/api/memory/remember", body | {"content": x}) for x in texts]
    return [find_id(each["id"]) for each in notes]


@pytest.mark.parametrize("way", ["copy", "dump", "backup"])
async def test_the_cause_survives_a_failover_and_a_restore(site, way):
    site.use_keyring()
    async with AsyncExitStack() as stack:
        await (history := RollbackHistory(site, stack)).run("remember")
        gone, _ = await old_notes(history, "old and deleted", "old and kept")
        await history.take(way)
        world = history.edge.world
        configure(world, rules=[{"tags": "old", "ttl": "1d"}])
        assert await sweep(world) == 2
        await ending.soft_delete(world.context, world.context.agents.resolve(None), [gone])
        await history.go_back(0)
        assert await recover_all(history.edge.world) == (1, 0, 0)
        assert "old and kept" in await live_texts(history.edge.world)


async def test_the_log_of_an_earlier_release_is_repeated_without_causes(site):
    async with AsyncExitStack() as stack:
        await (history := RollbackHistory(site, stack)).run("remember")
        deleted, restricted = await old_notes(history, "deleted", "restricted")
        await history.take("copy")

        async def log_restriction(tx):
            tx.log_deletion("deleted", [restricted])
            tx.log_deletion("restricted", [restricted])

        await history.edge.world.db.transact(deletion_log.note, "deleted", [deleted])
        await history.edge.world.db.transact(log_restriction)
        await history.go_back(0)
        rows = await history.edge.world.rows(
            "SELECT content, deleted_cause FROM memories WHERE deleted_at IS NOT NULL"
        )
        assert dict(rows) == {"deleted": "unknown", "restricted": "restriction"}
