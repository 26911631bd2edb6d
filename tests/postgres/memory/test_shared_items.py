"""Shared items on one node: the agents of a project see the newest value of each key."""

from __future__ import annotations

from contextlib import AsyncExitStack
from functools import partial

import pytest
import trio

from mnemesh.client import Refused, item_draft, without_user
from node.memory.items import outdated, store
from storage.model import ReadPolicy
from tests.support.port import port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

FINDINGS = ("team", "findings")


class Shared:
    """The shared calls of one client."""

    def __init__(self, client):
        self.client = client

    async def put(self, value, key="toll", namespace=FINDINGS, **options):
        await self.client.put_item(namespace, key, value, shared=True, **options)

    async def delete(self, key="toll"):
        return await self.client.delete_items([(FINDINGS, key)], shared=True)

    async def get(self, key="toll"):
        item = await self.client.get_item(FINDINGS, key, shared=True)
        return item and item.value

    async def search(self, **options):
        found = await self.client.search_items("team", shared=True, **options)
        return [item.value for item in found]

    async def namespaces(self, **options):
        return await self.client.list_namespaces(shared=True, **options)

    async def recalls(self, query):
        return [hit.content for hit in (await self.client.recall(query)).hits]

    async def sees_nothing(self):
        found = [await self.get(), await self.search(), await self.search(query="toll")]
        return not any([*found, await self.namespaces()])


@pytest.fixture
async def join(port):
    """Makes an agent, by default one that reads its colleagues in the project `team`."""
    world = port.edge.world
    projects = {name: await world.project(name) for name in ("team", "other")}

    async def agent(clients, name, policy=ReadPolicy.SHARED, project="team", **options):
        await world.agent(name, policy, project_id=projects.get(project), **options)
        return Shared(await clients.enter_async_context(port.client(name)))

    return agent


@pytest.fixture(params=["deleted at once", "still stored"])
def older_values(request, monkeypatch):
    """Reads must also be right while the node of an older value has not deleted it."""

    async def leave(*_):
        await trio.lowlevel.checkpoint()

    if request.param == "still stored":
        monkeypatch.setattr(outdated, "settle", leave)


@pytest.mark.usefixtures("older_values")
async def test_the_last_put_or_delete_of_a_key_counts_for_all(join):
    old, new = {"text": "the bridge toll", "euros": 12}, {"text": "a ferry", "euros": 14}
    async with AsyncExitStack() as clients:
        ann, bob, cleo = [await join(clients, name) for name in ("ann", "bob", "cleo")]
        await ann.put(old)
        assert (await bob.get(), await bob.namespaces()) == (old, [FINDINGS])
        await bob.put(new)
        for each in (ann, bob, cleo):
            assert await each.get() == new
            assert await each.search() == await each.search(query="bridge toll") == [new]
            assert await each.search(filter={"euros": 12}) == []
        await ann.put(old)  # the same as she put before
        assert await bob.get() == old
        assert await cleo.delete() == 1
        assert [await each.sees_nothing() for each in (ann, bob, cleo)] == [True] * 3
        assert await ann.delete() == 0
        await cleo.put(new)
        assert await ann.search(query="ferry") == [new]


async def test_recalls_find_neither_older_values_nor_deletions_nor_unindexed_values(join, port):
    async with AsyncExitStack() as clients:
        ann, bob = await join(clients, "ann"), await join(clients, "bob")
        await ann.put({"text": "the toll is 12"})
        await bob.put({"text": "the toll is 14"})
        assert await ann.recalls("toll") == ['{"text":"the toll is 14"}']
        await ann.delete()
        await bob.put({"text": "a blind toll"}, "blind", index=[])
        await bob.put({}, "empty")
        assert await ann.search() == [{}, {"text": "a blind toll"}]
        for query in ("toll", "unindexed"):
            assert await ann.search(query=query) == []
            assert await bob.client.search_items(query=query) == []
            assert await ann.recalls(query) == await bob.recalls(query) == []
        world = port.edge.world
        ids = [row["id"] for row in await world.rows("SELECT id FROM memories")]
        await world.context.residency.make_cold(ids)
        assert await ann.recalls("unindexed") == []


async def test_a_deletion_is_no_item_of_its_agent_and_a_later_value_is_new(join, port):
    async with AsyncExitStack() as clients:
        ann = await join(clients, "ann")
        client = ann.client
        await ann.put({"euros": 12})
        first = await client.get_item(FINDINGS, "toll")
        await ann.delete()
        assert await client.get_item(FINDINGS, "toll") is None
        assert await client.search_items() == await client.list_namespaces() == []
        assert await client.delete_items([(FINDINGS, "toll")]) == 0
        port.edge.world.pass_time(seconds=5)
        await ann.put({})
        again = await client.get_item(FINDINGS, "toll", shared=True)
        assert again.value == {}
        assert first.created_at < again.created_at <= again.updated_at


@pytest.mark.usefixtures("older_values")
async def test_pages_and_namespaces_count_each_key_once(join):
    async with AsyncExitStack() as clients:
        ann, bob = await join(clients, "ann"), await join(clients, "bob")
        for writer, numbers in ((ann, range(6)), (bob, range(3, 9))):
            drafts = [item_draft(FINDINGS, f"{n}", {"text": "a toll", "n": n}) for n in numbers]
            await writer.client.put_items(drafts, shared=True)
        for options in ({}, {"query": "toll"}):
            pages = [await ann.search(limit=4, offset=at, **options) for at in (0, 4, 8)]
            assert [len(page) for page in pages] == [4, 4, 1]
            assert sorted(value["n"] for page in pages for value in page) == [*range(9)]
        assert await ann.search(filter={"n": {"$gt": 7}}) == [{"text": "a toll", "n": 8}]
        for namespace in (("team", "plans", "old"), ("teams", "plans")):
            await bob.put({}, namespace=namespace)
        assert await ann.namespaces(prefix="team", max_depth=2) == [FINDINGS, ("team", "plans")]
        assert await ann.namespaces(prefix=("*", "plans"), offset=1) == [("teams", "plans")]
        assert await ann.namespaces(suffix="old") == [("team", "plans", "old")]


@pytest.mark.usefixtures("older_values")
async def test_a_ttl_runs_from_the_put_and_brings_no_older_value_back(join, port):
    world = port.edge.world
    async with AsyncExitStack() as clients:
        ann, bob = await join(clients, "ann"), await join(clients, "bob")
        await ann.put({"euros": 12})
        await bob.put({"euros": 14}, ttl_s=60)
        world.pass_time(seconds=50)
        assert await ann.get() == await bob.get() == {"euros": 14}
        world.pass_time(seconds=11)
        assert await ann.sees_nothing()
        await world.retention().tick()
        assert await ann.sees_nothing()
        await outdated.review(world.context)
        await world.retention().tick()
        assert await ann.sees_nothing()
        assert await world.value("SELECT count(*) FROM items") == 0
        await bob.put({"euros": 15})
        assert await ann.get() == {"euros": 15}


async def test_read_policies_and_projects_decide_whose_values_count(join):
    async with AsyncExitStack() as clients:
        ann = await join(clients, "ann")
        loner = await join(clients, "loner", ReadPolicy.ISOLATED)
        red, rose = [
            await join(clients, name, ReadPolicy.GROUP, policy_group="reds")
            for name in ("red", "rose")
        ]
        strangers = [await join(clients, f"in-{name}", project=name) for name in ("other", "none")]
        await loner.put({"by": "loner"})
        await red.put({"by": "red"})
        await ann.put({"by": "ann"})
        seen = [(await each.get())["by"] for each in (ann, loner, red, rose)]
        assert seen == ["ann", "loner", "red", "red"]
        for stranger in strangers:
            assert await stranger.sees_nothing()
            assert await stranger.delete() == 0
            await stranger.put({"by": "a stranger"})
        assert await ann.search() == [{"by": "ann"}]


async def test_items_that_were_not_shared_stay_their_agents(join):
    async with AsyncExitStack() as clients:
        ann, bob = await join(clients, "ann"), await join(clients, "bob")
        await ann.client.put_item(FINDINGS, "toll", {"is": "private"})
        assert await bob.sees_nothing()
        assert await bob.delete() == 0
        assert await ann.get() == {"is": "private"}
        await ann.client.put_item(FINDINGS, "open", {"is": "global"}, visibility="global")
        assert await bob.get("open") == {"is": "global"}
        for key in ("toll", "open"):
            await bob.put({"is": "bob's"}, key)
            assert await ann.get(key) == {"is": "bob's"}
        own = await ann.client.search_items()
        assert [item.value["is"] for item in own] == ["global", "private"]
        await ann.client.put_item(FINDINGS, "secret", {})
        assert await ann.delete("secret") == 1
        listed = (await bob.client.list()).memories
        assert "secret" not in [memory.source_id for memory in listed]
        with pytest.raises(Refused, match="shared items are global"):
            await ann.put({}, visibility="private")


async def test_each_user_has_keys_of_their_own(join):
    async with AsyncExitStack() as clients:
        ann, bob = await join(clients, "ann"), await join(clients, "bob")
        await Shared(ann.client.for_user("ada")).put({"of": "ada"})
        assert await bob.sees_nothing()
        for_eve = Shared(bob.client.for_user("eve"))
        assert await for_eve.sees_nothing()
        with without_user():
            await bob.put({"of": "nobody"})
        await for_eve.put({"of": "eve"})
        assert await for_eve.delete() == 1
        assert await Shared(bob.client.for_user("ada")).search() == [{"of": "ada"}]
        assert await ann.search() == [{"of": "nobody"}]


async def test_changing_the_tags_of_an_older_value_does_not_make_it_the_newest(join):
    async with AsyncExitStack() as clients:
        loner, bob = await join(clients, "loner", ReadPolicy.ISOLATED), await join(clients, "bob")
        await loner.put({"euros": 12})
        await bob.put({"euros": 14})
        older = await loner.client.get_item(FINDINGS, "toll")
        await loner.client.modify(older.id, add_tags=["seen"])
        assert await bob.get() == {"euros": 14}


async def test_a_put_survives_the_deletion_of_the_row_that_it_replaces(join, port, monkeypatch):
    context = port.edge.world.context
    settle, replace_items = outdated.settle, store.replace_items

    async def leave(*_):
        await trio.lowlevel.checkpoint()

    async def settle_first(*arguments):
        await settle(context, [("team.findings", "toll")])
        await replace_items(*arguments)

    async with AsyncExitStack() as clients:
        ann, bob = await join(clients, "ann"), await join(clients, "bob")
        monkeypatch.setattr(outdated, "settle", leave)
        await ann.put({"euros": 12})
        await bob.put({"euros": 14})
        monkeypatch.setattr(store, "replace_items", settle_first)
        await ann.put({"euros": 15})
        assert await bob.get() == {"euros": 15}


async def test_http_has_the_same_option(edge):
    project = await edge.world.project("team")
    for name in ("ann", "bob"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    key = {"namespace": ["team"], "key": "toll"}

    async def call(route, agent, **body):
        body |= {"agent_id": agent, "shared": True}
        return (await edge.post(f"/api/items/{route}", body)).json()

    assert await call("put", "ann", items=[key | {"value": {"euros": 12}}]) == {"count": 1}
    for answer in (await call("get", "bob", keys=[key]), await call("search", "bob")):
        assert [item["value"] for item in answer["items"]] == [{"euros": 12}]
    assert (await call("namespaces", "bob"))["namespaces"] == [["team"]]
    assert await call("delete", "bob", keys=[key]) == {"count": 1}
    assert (await call("search", "ann"))["items"] == []


@pytest.mark.parametrize("shared", [True, False])
async def test_concurrent_edits_that_state_their_version_are_all_kept(join, shared):
    async def append(client, step):
        while True:
            item = await client.get_item(FINDINGS, "plan", shared=shared)
            steps, version = (item.value["steps"], item.version) if item else ([], "absent")
            try:
                value = {"steps": [*steps, step]}
                return await client.put_item(
                    FINDINGS, "plan", value, shared=shared, if_version=version
                )
            except Refused as error:
                if error.code != "version_conflict":
                    raise

    async with AsyncExitStack() as clients:
        ann = await join(clients, "ann")
        other = await join(clients, "bob") if shared else ann
        async with trio.open_nursery() as edits:
            for step, each in enumerate([ann, other] * 3):
                edits.start_soon(append, each.client, step)
        item = await ann.client.get_item(FINDINGS, "plan", shared=shared)
        assert sorted(item.value["steps"]) == [*range(6)]


async def test_a_stale_version_neither_deletes_an_item_nor_brings_one_back(join):
    async with AsyncExitStack() as clients:
        ann, bob = await join(clients, "ann"), await join(clients, "bob")
        delete = partial(ann.client.delete_items, [(FINDINGS, "toll")], shared=True)
        versions = []
        for each in (ann, bob):
            await each.put({"toll": len(versions)})
            versions.append((await ann.client.get_item(FINDINGS, "toll", shared=True)).version)
        with pytest.raises(Refused, match="has changed"):
            await delete(if_version=versions[0])
        assert await delete(if_version=versions[1]) == 1
        with pytest.raises(Refused, match="has no item"):
            await bob.put({"toll": 2}, if_version=versions[1])
        with pytest.raises(Refused, match="exactly one item"):
            await ann.client.delete_items([("a", "b"), ("a", "c")], if_version="absent")
        assert await bob.get() is None
