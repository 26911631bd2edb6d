"""Metadata, sequence and source of memories: given, filtered and returned at every door."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from mnemesh.client import ListedPage, MemoryDraft, Refused, filters
from storage.model import ReadPolicy
from tests.support.commands import done, run
from tests.support.memory_calls import remember
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.slow

OPEN, DONE = {"status": "open", "year": 2024}, {"status": "done", "year": 2026, "parts": [1, 2]}


async def two_roofs(edge: Edge) -> None:
    """Two memories that differ in their metadata."""
    await remember(edge, "The roof of the barn leaks", metadata=OPEN)
    await remember(edge, "The roof of the barn was mended", metadata=DONE)


def texts(rows: list[dict[str, Any]]) -> list[str]:
    return [row["content"].rpartition(" ")[2] for row in rows]


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        ({"status": "open"}, ["leaks"]),
        ({"parts": [1, 2]}, ["mended"]),
        ({"status": {"$ne": "open"}}, ["mended"]),
        ({"year": {"$gt": 2024}}, ["mended"]),
        ({"year": {"$gte": 2024, "$lt": 2026}}, ["leaks"]),
        ({"year": {"$lte": 2023}}, []),
    ],
)
async def test_lists_and_both_searches_filter_by_metadata(
    edge: Edge, wanted: dict[str, Any], expected: list[str]
) -> None:
    await two_roofs(edge)
    question = {"query": "the roof of the barn", "limit": 1, "filters": {"metadata": wanted}}
    query = {"metadata": json.dumps(wanted)}
    listed = (await edge.get("/api/memories", params=query)).json()["memories"]
    searched = await edge.get("/api/memory/search", params=query | {"q": "roof", "limit": 1})
    recalled = await edge.post("/api/memory/recall", question)
    assert [
        texts(listed),
        texts(searched.json()["results"]),
        texts(recalled.json()["results"]),
    ] == [expected] * 3


async def test_forget_and_delete_by_metadata(edge: Edge) -> None:
    await two_roofs(edge)
    body = {"filters": {"metadata": {"status": "done"}}}
    assert (await edge.post("/api/memory/forget", body)).json() == {"count": 1}
    assert texts((await edge.get("/api/memories")).json()["memories"]) == ["leaks"]
    refused = await edge.post("/api/memory/forget", {"filters": {"metadata": {}}})
    assert refused.status_code == 400


async def test_modify_by_metadata(edge: Edge) -> None:
    await two_roofs(edge)
    body = {"filters": {"metadata": {"status": "open"}}, "add_tags": ["urgent"]}
    assert (await edge.post("/api/memory/modify", body)).json() == {"count": 1}
    listed = await edge.get("/api/memories", params={"tags": "urgent"})
    assert texts(listed.json()["memories"]) == ["leaks"]
    for wrong in ({"content": "x"}, {"if_version": "0" * 16}, {"id": "0" * 32}, {"filters": {}}):
        assert (await edge.post("/api/memory/modify", body | wrong)).status_code == 400


async def test_modify_replaces_metadata_and_a_repeated_text_adds_to_it(edge: Edge) -> None:
    row = await remember(edge, "The roof leaks", metadata={"a": 1})
    again = await remember(edge, "The roof leaks", metadata={"b": 2})
    assert again["merged"] == ["metadata"]
    shown = (await edge.get(f"/api/memory/{row['id']}")).json()
    assert shown["metadata"] == {"a": 1, "b": 2}
    for given in ({"c": 3}, {}):
        body = {"id": row["id"], "metadata": given}
        assert (await edge.post("/api/memory/modify", body)).json()["metadata"] == given


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ({"metadata": "text"}, "metadata must be an object, not a string"),
        ({"metadata": {"a": "x" * 17_000}}, "metadata exceeds 16384 bytes"),
        ({"metadata": {"a": "\x00"}}, "metadata contains a character that cannot be stored"),
        ({"position": -1}, "position must be between 0 and 2147483647"),
    ],
)
async def test_a_bad_field_is_named_and_nothing_is_stored(
    edge: Edge, body: dict[str, Any], error: str
) -> None:
    answer = await edge.post("/api/memory/remember", {"content": "x"} | body)
    assert (answer.status_code, answer.json()["error"]) == (400, error)
    assert (await edge.get("/api/memories")).json()["memories"] == []


async def test_a_sequence_is_listed_in_its_order_page_by_page(edge: Edge) -> None:
    for position in (2, 0, 3, 1):
        await remember(edge, f"turn {position}", sequence="talk", position=position)
    await remember(edge, "turn of another talk", sequence="other", position=0)
    query = {"sequence": "talk", "limit": "3"}
    first = (await edge.get("/api/memories", params=query)).json()
    rest = await edge.get("/api/memories", params=query | {"cursor": first["nextCursor"]})
    assert texts(first["memories"] + rest.json()["memories"]) == ["0", "1", "2", "3"]
    assert "nextCursor" not in rest.json()


async def test_a_source_finds_its_memories(edge: Edge) -> None:
    source = {"source_type": "file", "source_id": "notes/a,b.md"}
    await remember(edge, "from the file", **source)
    await remember(edge, "from elsewhere", source_type="mail", source_id="notes/a,b.md")
    query = {"type": "file", "id": "notes/a,b.md"}
    found = (await edge.get("/api/memory/by-source", params=query)).json()
    assert texts(found["memories"]) == ["file"]
    missing = await edge.get("/api/memory/by-source", params={"id": "none"})
    assert missing.json()["memories"] == []


async def test_hits_say_where_they_come_from(edge: Edge) -> None:
    fields = {
        "source_type": "file",
        "source_id": "barn.md",
        "sequence": "barn.md",
        "position": 4,
        "metadata": OPEN,
        "visibility": "private",
    }
    await remember(edge, "The roof leaks", **fields)
    (row,) = (await edge.get("/api/memories")).json()["memories"]
    for options in ({}, {"fast": True}):
        answer = await edge.post("/api/memory/recall", {"query": "the roof leaks"} | options)
        (hit,) = answer.json()["results"]
        for name in (*fields, "updated_at", "version", "agent"):
            assert hit[name] == row[name], name
        assert hit["agent"] == "default"


async def test_weak_matches_are_told_from_an_empty_memory(served: Edge) -> None:
    question = {"query": "submarine periscopes"}
    for options in ({}, {"fast": True}):
        empty = (await served.post("/api/memory/recall", question | options)).json()
        assert (empty["results"], empty["meta"]["weak"]) == ([], False)
    assert "no results" in (await run(served, "recall", "submarine periscopes")).stdout
    await remember(served, "Alice likes green tea")
    served.world.configure(min_score=0.9)
    for options in ({}, {"fast": True}):
        weak = (await served.post("/api/memory/recall", question | options)).json()
        assert (weak["results"], weak["meta"]["weak"]) == ([], True)
    assert "all matches are weak" in (await run(served, "recall", "submarine periscopes")).stdout


async def test_an_unknown_agent_is_an_error_with_similar_names(served: Edge) -> None:
    await served.world.agent("nobby")
    for verb in (["recall", "anything"], ["list"]):
        found = await run(served, *verb, "--agent", "nobody")
        assert found.exit_code == 1
        assert "agent not found: nobody; similar: nobby" in found.output
    token = served.token("agent", {"agent": "nobby"})
    for name in ("nobody", "default"):
        answer = await served.get("/api/memories", params={"agent_id": name}, token=token)
        assert (answer.status_code, "similar" in answer.text) == (403, False)


async def test_list_by_shows_what_an_agent_wrote(served: Edge, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "120")  # wide enough for a table
    for name in ("ann", "bob"):
        await served.world.agent(name, ReadPolicy.SHARED)
        await done(served, "remember", f"written by {name}", "--agent", name)
    read = await done(served, "list", "--agent", "ann")
    wrote = await done(served, "list", "--by", "ann")
    assert sorted(texts(read["memories"])) == ["ann", "bob"]
    assert texts(wrote["memories"]) == ["ann"]
    told = (await run(served, "list", "--agent", "ann", "--limit", "1")).stdout
    assert re.search(r"id +created +agent +type +text", told), told
    assert "more: rerun with --cursor " in told


async def test_metadata_on_the_command_line(served: Edge) -> None:
    options = ["--metadata", "status=open", "--metadata", "build=1.10", "--metadata", '{"n": 2}']
    row = await done(served, "remember", "the roof leaks", *options)
    assert row["metadata"] == {"status": "open", "build": "1.10", "n": 2}
    found = await done(served, "recall", "roof", "--metadata", '{"n": {"$gt": 1}}')
    assert texts(found["results"]) == ["leaks"]
    assert (await done(served, "list", "--metadata", "n=3"))["memories"] == []
    changed = await done(served, "modify", row["id"], "--metadata", "status=done")
    assert changed["metadata"] == {"status": "done"}
    assert (await done(served, "modify", row["id"], "--no-metadata"))["metadata"] == {}


async def test_metadata_and_sequence_on_the_agent_port(port: Port) -> None:
    async with port.client() as client:
        drafts = [
            MemoryDraft(f"turn {n}", sequence="talk", position=n, metadata=json.dumps({"n": n}))
            for n in (1, 0)
        ]
        await client.remember_batch(drafts)
        page = await client.list(filters(sequence="talk"), limit=1)
        last = await client.list(filters(sequence="talk"), limit=1, cursor=page.cursor)
        assert [each.metadata for each in (*page.memories, *last.memories)] == [{"n": 0}, {"n": 1}]
        assert last == ListedPage(last.memories, None)
        for fast in (False, True):
            answer = await client.recall("turn", filters=filters(metadata={"n": 1}), fast=fast)
            assert [(hit.position, hit.metadata) for hit in answer.hits] == [(1, {"n": 1})]
        memory = await client.modify(page.memories[0].id, metadata={"m": 1}, add_tags="new")
        assert (memory.metadata, memory.tags) == ({"m": 1}, ("new",))
        with pytest.raises(Refused, match="version"):
            await client.modify(memory.id, pinned=True, if_version=page.memories[0].version)
