"""Texts come back exactly as they were given; equal ones are found by their normal form."""

from __future__ import annotations

import json

import pytest

from storage.model import parse_id
from storage.rows.deletion import erasures
from tests.support.memory_calls import remember
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

TEXT = "  # Nightly build\r\n\r\n```python\ndef f(x):\n    return  x\n```\n\n- one\n- two\n"
FLAT = " ".join(TEXT.split())


async def test_every_answer_over_http_has_the_text_as_given(edge: Edge) -> None:
    row = await remember(edge, TEXT)
    place = f"/api/memory/{row['id']}"
    question = {"query": "nightly build"}
    answers = {
        "remember": row["content"],
        "get": (await edge.get(place)).json()["content"],
        "list": (await edge.get("/api/memories")).json()["memories"][0]["content"],
        "export": json.loads((await edge.get("/api/memory/export")).text)["content"],
        "history": (await edge.get(f"{place}/history")).json()["events"][0]["new_content"],
    }
    for name, options in {"recall": {}, "fast recall": {"fast": True}}.items():
        found = (await edge.post("/api/memory/recall", question | options)).json()
        answers[name] = found["results"][0]["content"]
    assert answers == dict.fromkeys(answers, TEXT)
    stored = "SELECT content, original FROM memories WHERE kind = 'cell'"
    assert [tuple(each) for each in await edge.world.rows(stored)] == [(FLAT, TEXT)]


async def test_the_agent_port_has_the_text_as_given(port: Port) -> None:
    async with port.client() as client:
        told = await client.remember(TEXT)
        answers = [
            told.memory,
            await client.get(told.id),
            (await client.list()).memories[0],
            (await client.recall("nightly build")).hits[0],
            (await client.recall("nightly build", fast=True)).hits[0],
        ]
        assert [each.content for each in answers] == [TEXT] * 5
        assert (await client.history(told.id))[0].new_content == TEXT


async def test_the_first_text_stays_when_an_equal_one_is_given(edge: Edge) -> None:
    """On a dedup hit the first stays, and the answer says so."""
    first = await remember(edge, TEXT)
    again = await remember(edge, FLAT)
    assert (again["id"], again["deduped"], again["content"]) == (first["id"], True, TEXT)
    assert again["merged"] == []


async def test_another_form_from_the_same_source_replaces_the_text(edge: Edge) -> None:
    source = {"source_type": "file", "source_id": "build.md"}
    first = await remember(edge, "if x:\n    y()\n    z()", **source)
    again = await remember(edge, "if x:\n    y()\nz()", **source)
    assert (again["id"], again["merged"]) == (first["id"], ["content"])
    assert again["content"] == "if x:\n    y()\nz()"


async def test_a_modified_text_has_its_new_form(edge: Edge) -> None:
    row = await remember(edge, FLAT)
    changed = await edge.post("/api/memory/modify", {"id": row["id"], "content": TEXT})
    assert changed.json()["content"] == TEXT
    assert (await edge.get(f"/api/memory/{row['id']}")).json()["content"] == TEXT


async def test_an_export_imports_as_it_was(edge: Edge) -> None:
    await remember(edge, TEXT, metadata={"b": [1, 2.5], "a": "x"}, sequence="log", position=3)
    original = json.loads((await edge.get("/api/memory/export")).text)
    await edge.world.agent("ann")
    line = json.dumps(original | {"to_agent": "ann", "adopt": True})
    headers = {"Content-Type": "application/x-ndjson"}
    await edge.request("POST", "/api/memory/import", content=line.encode(), headers=headers)
    listed = await edge.get("/api/memories", params={"agent_id": "ann"})
    (copy,) = listed.json()["memories"]
    for name in ("content", "metadata", "sequence", "position"):
        assert copy[name] == original[name], name


async def test_an_erasure_searches_for_the_text_as_given(edge: Edge) -> None:
    """The erasure knows the text."""
    row = await remember(edge, TEXT)
    (sample,) = await edge.world.db.read(erasures.sample, [parse_id(row["id"], "id")])
    assert sample["content"] == TEXT
