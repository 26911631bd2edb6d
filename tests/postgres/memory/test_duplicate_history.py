"""A text that is stored again leaves one event in the history of the existing memory."""

from __future__ import annotations

from typing import Any

import trio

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
