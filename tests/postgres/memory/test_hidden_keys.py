"""A write with the idempotency key of a restricted or archived memory stores nothing."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support.services import Edge, edge

__all__ = ["edge"]

WRITE = {"content": "Ann lives at 9 Kiln Row", "idempotency_key": "address"}


async def send(edge: Edge, way: str, **fields: str) -> dict[str, Any]:
    if way == "remember":
        return dict((await edge.post("/api/memory/remember", WRITE | fields)).json())
    line = json.dumps(WRITE | fields).encode()
    headers = {"Content-Type": "application/x-ndjson"}
    answer = await edge.request("POST", "/api/memory/import", content=line, headers=headers)
    return dict(answer.json()["results"][0])


async def listed(edge: Edge) -> list[str]:
    return [each["id"] for each in (await edge.get("/api/memories")).json()["memories"]]


@pytest.mark.parametrize("way", ["remember", "import"])
async def test_a_restricted_text_stays_out(edge: Edge, way: str) -> None:
    stored = await send(edge, way)
    selected = {"memories": [stored["id"]]}
    await edge.post("/api/restrictions", selected)
    assert (await send(edge, way))["code"] == "withheld"
    assert await listed(edge) == []
    await edge.post("/api/restrictions/lift", selected)
    assert (await send(edge, way))["id"] == stored["id"]


async def test_a_write_that_only_found_a_restricted_text_does_not_store_it(edge: Edge) -> None:
    stored = await send(edge, "remember", idempotency_key="first")
    assert (await send(edge, "remember"))["id"] == stored["id"]
    await edge.post("/api/restrictions", {"memories": [stored["id"]]})
    assert (await send(edge, "remember"))["code"] == "withheld"
    assert await listed(edge) == []
    assert not (await send(edge, "remember", scope="other"))["deduped"]
    await edge.post("/api/restrictions/lift", {"memories": [stored["id"]]})
    assert (await send(edge, "remember"))["id"] == stored["id"]


@pytest.mark.parametrize("way", ["remember", "import"])
async def test_an_archived_text_stays_archived(edge: Edge, way: str) -> None:
    stored = await send(edge, way)
    change = {"id": stored["id"], "visibility": "archived"}
    assert (await edge.post("/api/memory/modify", change)).status_code == 200
    again = await send(edge, way)
    assert (again["id"], again["deduped"]) == (stored["id"], True)
    assert await listed(edge) == []
    assert not (await send(edge, way, user_id="bob"))["deduped"]


async def test_a_delete_frees_the_key(edge: Edge) -> None:
    stored = await send(edge, "remember")
    await edge.post("/api/memory/delete", {"id": stored["id"]})
    assert not (await send(edge, "remember"))["deduped"]
