"""Items at every door: put, read, searched, expired, forgotten and erased as memories are."""

from __future__ import annotations

import json
import re
import unicodedata
from collections.abc import Iterator
from typing import Any

import numpy as np
import pytest
import trio

from mnemesh.client import Client, Refused, item_draft
from node.memory.forget import recover, soft_delete
from node.memory.settings import Quota, Quotas
from storage.model import ReadPolicy
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import Query
from storage.rows.memory import items
from tests.support.erasure_scopes import erased
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

ANN = ("users", "ann")
TO_COPY = {"to_agent": "copy", "adopt": True}
VALUES: list[dict[str, Any]] = [
    {"t": "two  spaces\n\tand lines "},
    {"t": unicodedata.normalize("NFD", "Zoë")},
    {"t": "nul \x00 \\u0000 \\", "n": [1, 1.0, -0.0, 1e300, 10**40, None, True, {}]},
    {},
]


async def keys(client: Client, *namespace: str, **options: Any) -> list[str]:
    return [item.key for item in await client.search_items(namespace, **options)]


async def test_values_and_keys_come_back_exactly_and_a_new_value_keeps_the_identity(
    port: Port,
) -> None:
    async with port.client() as client:
        for name in ("Doc", "doc", " doc ", unicodedata.normalize("NFD", "é"), "é"):
            await client.put_item(ANN, name, {"same": "value"})
        assert len(await keys(client, *ANN)) == 5
        first = await client.get_item(ANN, "Doc")
        assert first is not None
        port.edge.world.pass_time(seconds=1)
        for value in VALUES:
            await client.put_item(ANN, "Doc", value)
            found = await client.get_item(ANN, "Doc")
            assert found is not None
            assert repr(found.value) == repr(value)
        assert (found.id, found.created_at) == (first.id, first.created_at)
        assert found.updated_at > first.updated_at
        assert await client.delete_items([(ANN, "Doc"), (ANN, "missing")]) == 1
        assert await client.get_item(ANN, "Doc") is None
        assert (await client.get_item(ANN, "doc")) is not None


@pytest.mark.slow
async def test_what_does_not_fit_a_message_is_sent_in_several(port: Port) -> None:
    async with port.client() as client:
        large = [
            item_draft("files", f"{n}", {"text": f"{n}" * 900_000}, index=[]) for n in range(5)
        ]
        await client.put_items(large)
        assert await keys(client, "files", limit=50) == ["4", "3", "2", "1", "0"]
        found = await client.get_items([("files", key) for key in ("3", "missing", "0", "1", "4")])
        assert [(item.key, item.value["text"][:1]) for item in found] == [(n, n) for n in "3014"]


async def test_two_writers_of_a_key_end_with_one_row(port: Port) -> None:
    async with port.client() as client:

        async def write(number: int) -> None:
            visibility = "global" if number % 2 else "private"
            await client.put_item(ANN, "prefs", {"writer": number}, visibility=visibility)

        async with trio.open_nursery() as nursery:
            for number in range(8):
                nursery.start_soon(write, number)
        (item,) = await client.search_items()
        assert item.value["writer"] in range(8)
        assert await port.edge.world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 1


async def test_searches_compare_all_that_meet_the_filter(port: Port) -> None:
    async with port.client() as client:
        await client.put_items(
            [item_draft("notes", f"cat {n}", {"text": "my cat sleeps", "n": n}) for n in range(40)]
            + [
                item_draft("notes", "dog", {"text": "the dog barks", "n": 99, "nul": "\0"}),
                item_draft("notes", "title", {"text": "my cat", "title": "x"}, index=["title"]),
                item_draft("notes", "blind", {"text": "my cat sleeps"}, index=[]),
                item_draft(("notes", "old"), "fish", {"text": "a fish", "n": 1}),
                item_draft("notesbook", "bird", {"text": "a bird"}),
            ]
        )
        question = {"query": "what does my cat do?", "limit": 1}
        assert await keys(client, "notes", **question, filter={"n": {"$gt": 50}}) == ["dog"]
        assert await keys(client, "notes", **question, filter={"n": 7}) == ["cat 7"]
        ranked = await client.search_items("notes", query="my cat sleeps", limit=50)
        assert [item.score for item in ranked] == sorted((i.score for i in ranked), reverse=True)
        assert (ranked[0].score or 0) > 0.8
        assert {item.key for item in ranked[-3:]} == {"dog", "title", "fish"}
        assert "blind" not in [item.key for item in ranked]
        assert await keys(client, "notes", limit=2) == ["fish", "blind"]
        assert await keys(client, "notes", limit=2, offset=42) == ["cat 1", "cat 0"]
        assert await keys(client, "notes", filter={"n": {"$lte": 1}}) == ["fish", "cat 1", "cat 0"]
        recalled = await client.recall("a dog that barks", limit=1)
        assert recalled.hits[0].content == '{"text":"the dog barks","n":99,"nul":"\\u0000"}'


async def test_an_item_that_is_searched_no_more_leaves_every_search(port: Port) -> None:
    async with port.client() as client:
        await client.put_item("notes", "a", {"text": "the zebra"})
        await client.put_item("notes", "a", {"text": "the zebra"}, index=[])
        assert (await client.recall("the zebra")).hits == ()
        assert await keys(client, "notes", query="the zebra") == []
        await client.put_item("notes", "a", {"text": "the zebra"})
        assert len((await client.recall("the zebra")).hits) == 1
        residency = port.edge.world.context.residency
        await residency.load(port.edge.world.db)
        assert residency.is_complete


async def test_namespaces_are_listed_by_their_ends_and_depth(port: Port) -> None:
    spaces = [("a", "b", "c"), ("a", "b-x"), ("a", "b", "d", "c"), ("a+", "c"), ("é", "*x", "c")]
    last = ("\U0010ffff" * 5, "\U0010ffff")
    async with port.client() as client:
        await client.put_items([item_draft(each, "k", {"v": 1}) for each in spaces])
        assert await client.list_namespaces() == sorted(spaces)
        assert await client.list_namespaces(prefix=("a", "b")) == [spaces[0], spaces[2]]
        assert await client.list_namespaces(prefix="a+") == [spaces[3]]
        assert await client.list_namespaces(prefix=("a", "*", "c")) == [spaces[0]]
        assert await client.list_namespaces(prefix="é", suffix=("*", "c")) == [spaces[4]]
        assert await client.list_namespaces(suffix="c", max_depth=1) == [("a",), ("a+",), ("é",)]
        assert await client.list_namespaces(max_depth=2, limit=1, offset=1) == [("a", "b-x")]
        await client.put_item(last, "last", {"v": 1})
        assert await keys(client, last[0]) == ["last"]
        assert await keys(client) == ["last", *"kkkkk"]


class Explained(Tx):
    """Collects the plans of queries in place of their rows."""

    def __init__(self, tx: Tx) -> None:
        super().__init__(tx._connection)
        self.plans: list[Any] = []

    async def fetch(self, query: Query, **params: Any) -> list[Record]:
        explain = Query("explain", f"EXPLAIN (FORMAT JSON) {query.text}", query.params)
        ((plan,),) = await super().fetch(explain, **params)
        self.plans.append(json.loads(plan)[0]["Plan"])
        return []


def scans(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """The scans of `memories` in a plan."""
    if plan.get("Relation Name") == "memories":
        yield plan
    for part in plan.get("Plans", ()):
        yield from scans(part)


async def test_no_query_reads_the_items_of_others_without_statistics(port: Port) -> None:
    """A planner that expects one row takes any index for good enough, also for all its rows."""
    world = port.edge.world
    ann, now = await world.agent("ann"), world.now[0]
    found: dict[str, Any] = {"conditions": None, "model": "m", "limit": 1, "offset": 0}
    ends: dict[str, Any] = {"prefix": (), "suffix": (), "depth": None, "limit": 1, "offset": 0}

    async def explain(tx: Tx) -> list[Any]:
        explained = Explained(tx)
        await items.by_keys(explained, ann, [("a", "b")], now)
        await items.namespaces(explained, ann, now, **ends)
        for vector in (None, np.ones(256, np.float32)):
            await items.search(explained, ann, "a", now, vector=vector, words=[["7"]], **found)
        return explained.plans

    async with port.client("ann") as client:
        await client.put_items([item_draft("a", f"{n}", {"text": f"{n}"}) for n in range(500)])
    for plan in await world.db.read(explain):
        read = [*scans(plan)]
        assert read
        for scan in read:
            assert re.search(r"\b(agent_id|id)\b", scan.get("Index Cond", "")), scan


async def test_a_search_over_http_ranks_by_words_and_takes_any_query(port: Port) -> None:
    async with port.client() as client:
        for code in (4417, 4471, 7144):
            await client.put_item("tickets", str(code), {"number": code, "state": "open"})
    for query in ("4471", "4471 it's & | ! (\\ :*", "東京 4471"):
        answer = await port.edge.post("/api/items/search", {"query": query})
        assert [each["key"] for each in answer.json()["items"]][:1] == ["4471"], query
    for query in ("?!", "'", "the"):
        answer = await port.edge.post("/api/items/search", {"query": query})
        assert len(answer.json()["items"]) == 3


async def test_an_item_expires_after_its_last_read(port: Port) -> None:
    world = port.edge.world
    async with port.client() as client:
        await client.put_item("cache", "a", {"v": "short"}, ttl_s=60)
        for refresh in (True, False):
            world.pass_time(seconds=50)
            assert await client.get_item("cache", "a", refresh_ttl=refresh) is not None
            assert len((await client.recall("short")).hits) == 1
        world.pass_time(seconds=11)
        assert await client.get_item("cache", "a") is None
        assert await client.search_items("cache") == []
        assert await client.list_namespaces() == []
        assert (await client.recall("short")).hits == ()
        await client.put_item("cache", "a", {"v": "again"})
        world.pass_time(days=1)
        item = await client.get_item("cache", "a")
        assert (item and item.value, item and item.expires_ms) == ({"v": "again"}, None)


async def test_only_the_agent_reads_an_item_unless_it_is_shared(port: Port) -> None:
    world = port.edge.world
    project = await world.project("red")
    await world.agent("ann", project_id=project)
    await world.agent("bob", ReadPolicy.SHARED, project_id=project)
    async with port.client("ann") as ann, port.client("bob") as bob:
        await ann.put_item("notes", "a", {"text": "the key is under the mat"})
        assert (await bob.recall("where is the key?")).hits == ()
        await ann.put_item("notes", "a", {"text": "the key is under the mat"}, visibility="global")
        assert len((await bob.recall("where is the key?")).hits) == 1
        assert await bob.get_item("notes", "a") is None
        await ann.put_item("notes", "a", {"text": "the key is under the mat"})
        assert (await bob.recall("where is the key?")).hits == ()


async def test_bad_items_are_refused_by_name_and_nothing_is_stored(edge: Edge) -> None:
    good = {"namespace": ["a"], "key": "k", "value": {}}
    for changes, error in (
        ({"namespace": []}, "items[1].namespace must not be empty"),
        ({"namespace": ["a.b"]}, "namespace has a label that is empty or contains a dot"),
        ({"value": 1}, "items[1].value must be an object, not 1"),
        (
            {"index": ["a["]},
            "index fields must be paths such as `a.b[0].c`",
        ),
        ({"value": {"a": "x" * (1 << 20)}}, "value exceeds 1048576 bytes"),
        ({"key": "é" * 256 + "x"}, "items[1].key must have at most 256 characters, not 257"),
    ):
        answer = await edge.post("/api/items/put", {"items": [good, good | changes]})
        assert answer.json()["error"] == error
    assert (await edge.post("/api/items/search", {})).json() == {"items": [], "limit": 10}
    answer = await edge.post("/api/items/search", {"filter": {"a": {"$in": [1]}}})
    assert answer.json()["error"].startswith("filter has an unknown comparison; the known ones")


async def test_an_item_is_a_memory_for_changes_exports_and_deletions(port: Port) -> None:
    edge = port.edge
    await edge.world.agent("copy")
    value = {"text": "two  blanks", "secret": "zebra"}
    async with port.client() as client, port.client("copy") as copy:
        await client.put_item("notes", " a ", value, index=["text"])
        item = await client.get_item("notes", " a ")
        assert item is not None
        with pytest.raises(Refused, match="put its key again"):
            await client.modify(item.id, content="no object")
        exported = (await edge.get("/api/memory/export")).text.splitlines()
        lines = [json.dumps(json.loads(line) | TO_COPY) for line in exported]
        headers = {"Content-Type": "application/x-ndjson"}
        content = "\n".join(lines).encode()
        for _ in range(2):
            await edge.request("POST", "/api/memory/import", content=content, headers=headers)
        (taken,) = await copy.search_items(query="two blanks")
        assert (taken.key, taken.value) == (" a ", value)
        assert (await copy.recall("zebra")).hits == ()
        await client.forget(item.id)
        assert await client.get_item("notes", " a ") is None
        assert len(await copy.search_items()) == 1


async def test_a_held_item_keeps_its_value_and_a_quota_counts_it(port: Port) -> None:
    world = port.edge.world
    async with port.client() as client:
        await client.put_item("notes", "a", {"text": "evidence"})
        item = await client.get_item("notes", "a")
        assert item is not None
        await world.change(
            "INSERT INTO erasure_holds (memory_id, ground, placed_by) "
            f"VALUES ('\\x{item.raw_id.hex()}', 'case 1', 'officer')"
        )
        await client.put_item("notes", "free", {"text": "old"})
        several = [item_draft("notes", key, {"text": "nothing"}) for key in ("free", "a")]
        with pytest.raises(Refused, match="hold"):
            await client.put_items(several)
        world.configure(quotas=Quotas(agent=Quota(memories=1)))
        with pytest.raises(Refused, match="quota"):
            await client.put_item("notes", "b", {"text": "more"})
        found = {each.key: each.value["text"] for each in await client.search_items()}
        assert found == {"a": "evidence", "free": "nothing"}


async def test_the_port_refuses_values_of_too_many_elements(port: Port) -> None:
    async with port.client() as client:
        with pytest.raises(Refused, match="more than 1,000,000 objects, arrays and strings"):
            await client.put_item("notes", "a", {"a": ["x"] * 1_000_000})


async def test_an_erasure_takes_all_items(port: Port) -> None:
    edge = port.edge
    await edge.world.agent("bob")
    async with port.client("bob") as bob:
        await bob.put_item("notes", "seen", {"text": "a zebra"})
        await bob.put_item("notes", "hidden", {"text": "a zebra"}, index=[])
    erasure_id = await erased(edge, "bob")
    assert (await edge.get(f"/api/erasures/{erasure_id}")).json()["state"] == "closed"
    assert await edge.world.value("SELECT count(*) FROM memories WHERE content_hash <> ''") == 0


async def test_a_token_that_only_reads_extends_no_lifetime(port: Port) -> None:
    edge = port.edge
    token = edge.token("readonly", {"agent": "default"})
    async with port.client() as client:
        await client.put_item("cache", "a", {"v": "short"}, ttl_s=60)
        edge.world.pass_time(seconds=50)
        keys = {"keys": [{"namespace": ["cache"], "key": "a"}]}
        for path, body in (("/api/items/get", keys), ("/api/items/search", {})):
            assert len((await edge.post(path, body, token=token)).json()["items"]) == 1
        edge.world.pass_time(seconds=11)
        assert await client.get_item("cache", "a") is None


async def test_an_impossible_lifetime_in_the_metadata_of_an_item_stops_no_search(
    port: Port,
) -> None:
    async with port.client() as client:
        await client.put_item("notes", "odd", {"a": "b"}, ttl_s=100)
        await port.edge.world.rows("""UPDATE memories SET metadata = '{"ttl_s":1e300}'""")
        assert await keys(client, "notes") == ["odd"]


async def test_a_deleted_item_without_indexed_fields_is_recovered(port: Port) -> None:
    world = port.edge.world
    bob = await world.agent("bob")
    async with port.client("bob") as client:
        await client.put_item("notes", "a", {"text": "a zebra"}, index=[])
        item = await client.get_item("notes", "a")
        assert item is not None
        await soft_delete(world.context, bob, [item.raw_id])
        await recover(world.context, bob, item.raw_id)
        assert await keys(client, "notes") == ["a"]
