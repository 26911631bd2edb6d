"""The store of LangGraph on a node, as the framework calls it."""

from __future__ import annotations

import asyncio
import gc
import json
import time
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import DEFAULT, Mock

import pytest
import trio
from langgraph.store.base import (
    BaseStore,
    GetOp,
    InvalidNamespaceError,
    Item,
    ListNamespacesOp,
    MatchCondition,
    PutOp,
    SearchOp,
    get_text_at_path,
)
from langgraph.store.memory import InMemoryStore

from mnemesh.adapters.langgraph import MnemeshStore
from mnemesh.client import AsyncClient, BlockingClient, InvalidArgument, Refused, open_client
from storage.items.values import item_content, item_options
from storage.model import ReadPolicy
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

ANN = ("users", "ann")


async def with_store[T](port: Port, work: Callable[[BaseStore], T], **options: object) -> T:
    """Run `work` in a thread, as a program without an event loop does."""

    def run() -> T:
        with MnemeshStore(f"unix:{port.path}", **options) as store:  # type: ignore[arg-type]
            return work(store)

    return await trio.to_thread.run_sync(run)


async def test_a_batch_reads_first_and_answers_in_order(port: Port) -> None:
    def work(store: BaseStore) -> None:
        store.put(ANN, "a", {"n": 1})
        store.put(ANN, "b", {"n": 2})
        results = store.batch(
            [
                PutOp(ANN, "a", {"n": 10}),
                GetOp(ANN, "a"),
                PutOp(ANN, "a", {"n": 11}),
                GetOp(ANN, "missing"),
                SearchOp(("users",), filter={"n": {"$gte": 2}}),
                PutOp(ANN, "b", None),
                GetOp(ANN, "a", refresh_ttl=False),
                ListNamespacesOp(match_conditions=(MatchCondition("suffix", ("ann",)),)),
            ]
        )
        assert [type(each) for each in results[:4]] == [type(None), Item, type(None), type(None)]
        assert results[1] == results[6] == Item(**vars_of(results[1]) | {"value": {"n": 1}})
        assert [item.key for item in results[4]] == ["b"]
        assert results[7] == [ANN]
        (left,) = store.search(())
        assert (left.key, left.value, left.score) == ("a", {"n": 11}, None)

    await with_store(port, work)


async def test_values_and_keys_come_back_as_they_were_put(port: Port) -> None:
    def work(store: BaseStore) -> None:
        same = {"text": "two  spaces\n"}
        values = {"Doc": same, "doc": same, "e\u0301": {"text": "e\u0301"}, "\u00e9": same}
        for key, value in values.items():
            store.put(ANN, key, value)
        first = store.get(ANN, "Doc")
        port.edge.world.pass_time(seconds=1)
        store.put(ANN, "Doc", {"text": "new"})
        again = store.get(ANN, "Doc")
        assert first is not None
        assert again is not None
        assert (again.created_at, again.updated_at > first.updated_at) == (first.created_at, True)
        found = {item.key: item.value for item in store.search(ANN)}
        assert found == values | {"Doc": {"text": "new"}}

    await with_store(port, work)


def vars_of(item: Item) -> dict[str, object]:
    return {name: getattr(item, name) for name in Item.__slots__}


async def test_what_is_searched_is_chosen_by_store_and_item(port: Port) -> None:
    def work(store: BaseStore) -> None:
        store.put(ANN, "title", {"title": "zebra", "text": "a ship"})
        store.put(ANN, "text", {"title": "a ship", "text": "zebra"}, index=["text"])
        store.put(ANN, "none", {"title": "zebra"}, index=False)
        found = store.search(ANN, query="zebra", limit=3)
        assert {item.key for item in found} == {"title", "text"}
        assert [item.score for item in found] == pytest.approx([1, 1], abs=0.01)

    await with_store(port, work, fields=["title"])


async def test_an_exact_code_comes_first(port: Port) -> None:
    def work(store: BaseStore) -> None:
        for code in ("ZX-4471", "ZX-4417", "ZX-7144"):
            store.put(ANN, code, {"text": f"Ticket {code}: the printer jams"})
        story = "After the storm the roof of the warehouse leaked and the insurer opened a claim"
        store.put(ANN, "long", {"text": f"{story}, filed as INV-2093."})
        store.put(ANN, "short", {"text": "INV-2039"})
        for query, key in (
            ("ZX-4471", "ZX-4471"),
            ("what is the status of zx-7144?", "ZX-7144"),
            ("4417", "ZX-4417"),
            ("INV-2093", "long"),
            ("water damage to a building", "long"),
        ):
            first, second = store.search(ANN, query=query, limit=2)
            assert (first.key, (first.score or 0) > (second.score or 0)) == (key, True), query
            assert store.search(ANN, query=query, limit=1, offset=1)[0].key == second.key

    await with_store(port, work)


async def test_lifetimes_are_in_minutes_and_start_anew_when_read(port: Port) -> None:
    world = port.edge.world

    def work(store: BaseStore) -> list[bool]:
        store.put(ANN, "default", {"v": 1})
        store.put(ANN, "longer", {"v": 1}, ttl=4)
        store.put(ANN, "for ever", {"v": 1}, ttl=None)
        there = []
        for refresh in (True, False, None):
            world.pass_time(seconds=50)
            there.append(store.get(ANN, "default", refresh_ttl=refresh) is not None)
        world.pass_time(seconds=60)
        assert {item.key for item in store.search(ANN)} == {"longer", "for ever"}
        return there

    assert await with_store(port, work, ttl={"default_ttl": 1}) == [True, True, False]


async def test_errors_name_the_fault(port: Port) -> None:
    def work(store: BaseStore) -> None:
        with pytest.raises(InvalidNamespaceError, match="periods"):
            store.batch([GetOp(("a.b",), "k")])
        with pytest.raises(Refused, match="filter has an unknown comparison"):
            store.batch([SearchOp(ANN, filter={"n": {"$in": [1]}}), GetOp(ANN, "a")])
        with pytest.raises(ValueError, match="at most one prefix"):
            store.batch([ListNamespacesOp((MatchCondition("prefix", ("a",)),) * 2)])

    await with_store(port, work)


async def test_event_loops_share_a_store_and_other_agents_recall_what_is_global(port: Port) -> None:
    world = port.edge.world
    project = await world.project("red")
    for name in ("ann", "bob"):
        await world.agent(name, ReadPolicy.SHARED, project_id=project)
    store = MnemeshStore(f"unix:{port.path}", agent="ann", visibility="global")

    async def work(number: int) -> int:
        await asyncio.gather(*(store.aput(ANN, f"{number}", {"text": "figs"}) for _ in range(5)))
        assert (await store.aget(ANN, f"{number}")) is not None
        wrong = store.asearch(ANN, filter={"n": {"$in": [1]}})
        refused, found = await asyncio.gather(wrong, store.asearch(ANN), return_exceptions=True)
        assert isinstance(refused, Refused)
        return len(found)  # type: ignore[arg-type]

    assert [await trio.to_thread.run_sync(asyncio.run, work(n)) for n in range(2)] == [1, 2]
    async with port.client("bob") as bob:
        assert len((await bob.recall("figs")).hits) == 2


def test_threads_that_share_a_store_open_one_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    def slowly() -> object:
        time.sleep(0.1)
        return DEFAULT

    connect = Mock(side_effect=slowly)
    with MnemeshStore("unix:/nowhere") as store, ThreadPoolExecutor(2) as pool:
        monkeypatch.setattr(store._clients, "_open_blocking", connect)
        list(pool.map(store.batch, [[], []], timeout=10))
    assert connect.call_count == 1


PEOPLE = {
    "a": {"address": {"city": "Ulm", "zip": 89073}, "age": "10", "pets": [{"k": "cat", "n": 1}]},
    "b": {"address": {"city": "Bonn", "zip": 53111}, "age": 9, "pets": []},
    "c": {"address": ["Ulm"], "age": 11.5, "pets": {"0": {"k": "cat"}}},
    "d": {"age": 3, "pets": [{"k": "cat"}, {"k": "dog"}]},
}
FILTERS = [
    {"address": {"city": "Ulm"}},
    {"address": {"city": {"$ne": "Ulm"}}},
    {"address": {"city": "Ulm", "zip": {"$gt": 80000}}},
    {"address": {"$eq": {"city": "Ulm"}}},
    {"address": {"street": None}},
    {"address": {"0": "Ulm"}},
    {"address": {}},
    {"address": None},
    {"address": ["Ulm"]},
    {"pets": [{"k": "cat"}]},
    {"pets": []},
    {"age": {"$gt": 9}},
    {"age": {"$gte": "9", "$lt": "11"}},
]


async def test_filters_select_what_they_do_in_the_in_memory_store(port: Port) -> None:
    def selected(store: BaseStore) -> list[list[str]]:
        for key, value in PEOPLE.items():
            store.put(ANN, key, value)
        return [sorted(item.key for item in store.search(ANN, filter=each)) for each in FILTERS]

    assert await with_store(port, selected) == selected(InMemoryStore())


@pytest.mark.parametrize(
    "path",
    [
        *("{title,body}", "{ title, d.x }", "d.*", "d.{x,y}", "*.x", "msgs.*.t", "msgs[*].{t,u}"),
        *("msgs[-1].t", "msgs[-2].t", "msgs[-3].t", "msgs[2].t", "grid[0][-1]", "d[*]"),
    ],
)
def test_paths_select_the_texts_that_langgraph_indexes(path: str) -> None:
    value = {
        "title": "one",
        "body": "two",
        "d": {"x": "three", "y": "four"},
        "msgs": [{"t": "five", "u": "six"}, {"t": "seven"}],
        "grid": [["eight", "nine"]],
    }
    found = item_content(json.dumps(value), item_options([path], None))
    assert found.storage.split() == get_text_at_path(value, path)


@pytest.mark.slow
async def test_a_store_keeps_no_closed_event_loop(port: Port) -> None:
    store, loops = MnemeshStore(f"unix:{port.path}"), weakref.WeakSet()

    async def put() -> None:
        loops.add(asyncio.get_running_loop())
        await store.aput(("notes",), "key", {"text": "tea"})

    for _ in range(3):
        await trio.to_thread.run_sync(asyncio.run, put())
    gc.collect()
    assert not loops


def use_both_ways(store: BaseStore) -> list[object]:
    store.put(ANN, "sync", {"n": 1})
    asyncio.run(store.aput(ANN, "async", {"n": 2}))
    store.close()
    return [asyncio.run(store.aget(ANN, "sync")).value, store.get(ANN, "async").value]


@pytest.mark.parametrize("kind", [BlockingClient, AsyncClient])
async def test_a_store_makes_both_kinds_of_calls_with_a_given_client(port: Port, kind) -> None:
    await port.edge.world.agent("ann")
    client = kind(f"unix:{port.path}", agent="ann").for_user("ada")
    found = await trio.to_thread.run_sync(use_both_ways, MnemeshStore(client))
    assert found == [{"n": 1}, {"n": 2}]
    async with port.client("ann") as ann:
        assert len(await ann.for_user("ada").search_items()) == 2


async def test_threads_of_an_async_graph_use_the_loop_of_its_client(port: Port) -> None:
    async def work() -> None:
        async with open_client(f"unix:{port.path}") as client:
            store = MnemeshStore(client, shared=True)
            await asyncio.to_thread(store.put, ANN, "a", {"n": 1})
            assert (await store.aget(ANN, "a")).value == {"n": 1}
            with pytest.raises(InvalidArgument, match="cannot block in an event loop"):
                store.get(ANN, "a")

    await trio.to_thread.run_sync(asyncio.run, work())


def test_arguments_that_contradict_each_other_are_refused() -> None:
    with pytest.raises(InvalidArgument, match="a client cannot be combined with agent"):
        MnemeshStore(BlockingClient("unix:/nowhere"), agent="ann")
    with pytest.raises(InvalidArgument, match="leave out visibility"):
        MnemeshStore(shared=True, visibility="private")
