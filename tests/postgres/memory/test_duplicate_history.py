"""A text that is stored again leaves one event in the history of the existing memory."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from erasure import driver
from tests.support.services import Edge, edge

__all__ = ["edge"]


async def remember(edge: Edge, content: str, **fields: str) -> str:
    answer = await edge.post("/api/memory/remember", {"content": content, **fields})
    return str(answer.json()["id"])


async def events(edge: Edge, memory_id: str) -> list[dict[str, Any]]:
    return list((await edge.get(f"/api/memory/{memory_id}/history")).json()["events"])


async def test_any_number_of_repeats_leave_one_event_with_the_existing_id(edge: Edge) -> None:
    memory_id = await remember(edge, "Ann likes tea")
    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(remember, edge, "ann likes TEA!")
    await remember(edge, "Ann likes tea")
    _, repeat = await events(edge, memory_id)
    assert (repeat["event"], repeat["new_content"]) == ("none", None)
    assert repeat["metadata"] == {"dedupedExistingId": memory_id}


async def test_a_retry_is_no_repeat(edge: Edge) -> None:
    for _ in range(2):
        memory_id = await remember(edge, "Ann likes tea", idempotency_key="once")
    assert [each["event"] for each in await events(edge, memory_id)] == ["created"]


async def test_a_new_text_of_a_source_is_no_repeat(edge: Edge) -> None:
    for text in ("Ann likes tea", "Ann likes coffee"):
        memory_id = await remember(edge, text, source_id="drinks")
    assert [each["event"] for each in await events(edge, memory_id)] == ["created", "updated"]


@pytest.mark.parametrize("removal", ["forget", "erase"])
async def test_the_key_of_an_update_keeps_its_retry_from_undoing_a_removal(
    edge: Edge, removal: str
) -> None:
    memory_id = await remember(edge, "Ann likes tea", source_id="drinks")
    update = {"content": "Ann likes coffee", "source_id": "drinks", "idempotency_key": "update"}
    assert await remember(edge, **update) == memory_id
    _, found, updated = await events(edge, memory_id)
    assert found["reason"] == "another text was sent for its source"
    assert found["metadata"] == {"idempotencyKey": "update"}
    assert updated["new_content"] == "Ann likes coffee"
    if removal == "forget":
        await edge.post("/api/memory/forget", {"ids": [memory_id]})
    else:
        begun = await edge.post("/api/erasures/selection", {"memories": [memory_id]})
        await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    assert (await edge.post("/api/memory/remember", update)).status_code == 410


@pytest.mark.parametrize("removal", ["forget", "erase"])
async def test_the_key_of_a_repeat_keeps_its_retry_from_undoing_a_removal(
    edge: Edge, removal: str
) -> None:
    async def send(content: str, key: str) -> int:
        body = {"content": content, "idempotency_key": key, "user_id": "ann"}
        return (await edge.post("/api/memory/remember", body)).status_code

    memory_id = await remember(edge, "Ann likes tea", user_id="ann")
    repeats = [("Ann likes tea", "first"), ("ann likes TEA!", "second")]
    assert [await send(*each) for each in repeats] == [200, 200]
    if removal == "forget":
        await edge.post("/api/memory/forget", {"ids": [memory_id], "user_id": "ann"})
    else:
        begun = await edge.post("/api/erasures/user", {"user_id": "ann", "wait": False})
        await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    assert [await send(*each) for each in repeats] == [410, 410]
    assert await send("Ann likes tea", "new") == 200
