"""Conversations as chat models get them: each message with a text is a memory."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import pytest

from mnemesh.client import InvalidArgument, Refused, filters
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

TALK: list[dict[str, Any]] = [
    {"role": "user", "name": "ann", "content": "Where is the key of the boat house?"},
    {"role": "assistant", "content": None, "tool_calls": [{"id": "1"}]},
    {"role": "tool", "tool_call_id": "1", "content": ""},
    {"role": "assistant", "content": "Yes"},
    {"role": "user", "name": "ann", "content": "Thanks"},
    {"role": "assistant", "content": "Yes"},
]
SAID = [
    ("ann", "user", "Where is the key of the boat house?", 0),
    ("assistant", "assistant", "Yes", 3),
    ("ann", "user", "Thanks", 4),
    ("assistant", "assistant", "Yes", 5),
]


async def test_each_message_keeps_speaker_and_place_also_when_it_repeats_another(
    port: Port,
) -> None:
    async with port.client() as client:
        done = await client.remember_messages(TALK, tags=["boats"], metadata={"room": "7"})
        page = await client.list(filters(sequence=done.sequence, metadata={"room": "7"}))
        assert [(m.who, m.metadata["role"], m.content, m.position) for m in page.memories] == SAID
        assert {(m.type, m.tags) for m in page.memories} == {("turn", ("boats",))}
        assert [m.raw_id for m in page.memories] == [*done.memories]
        assert (done.next_position, done.deduped) == (6, False)
        again = await client.remember_messages(TALK, tags=["boats"], metadata={"room": "7"})
        assert (again.sequence, again.memories, again.deduped) == (
            done.sequence,
            done.memories,
            True,
        )


async def test_a_conversation_grows_and_an_edited_message_replaces_the_old_one(port: Port) -> None:
    said = datetime(2026, 5, 1, 12, tzinfo=UTC)
    async with port.client() as client:
        first = await client.remember_messages(
            [{"role": "user", "content": "We meet at six", "created_at": said}],
            sequence="chat",
            position=0,
        )
        await client.remember_messages(
            [{"role": "assistant", "content": "I will be there"}],
            sequence=first.sequence,
            position=first.next_position,
        )
        edited = await client.remember_messages(
            [{"role": "user", "content": "We meet at seven"}], sequence="chat", position=0
        )
        page = await client.list(filters(sequence="chat"))
        assert [each.content for each in page.memories] == ["We meet at seven", "I will be there"]
        assert edited.memories == first.memories
        assert page.memories[0].created_at == said


MIXED: list[dict[str, Any]] = [
    {"role": "user", "content": [{"type": "text", "text": "List the files"}]},
    {"type": "function_call", "call_id": "1", "name": "find", "arguments": "{}"},
    {"type": "function_call_output", "call_id": "1", "output": "a.txt\x00b.txt"},
]


async def test_the_client_and_http_read_the_forms_of_model_apis(port: Port, edge: Edge) -> None:
    wanted = [("user", "List the files", 0), ("tool", "a.txt\ufffdb.txt", 2)]
    async with port.client() as client:
        done = await client.remember_messages(MIXED)
        page = await client.list(filters(sequence=done.sequence))
        assert [(each.who, each.content, each.position) for each in page.memories] == wanted
    await edge.post("/api/memory/remember", {"messages": MIXED, "sequence": "b", "position": 0})
    found = (await edge.get("/api/memories?sequence=b")).json()["memories"]
    assert [(each["who"], each["content"], each["position"]) for each in found] == wanted


async def test_http_takes_them_in_place_of_a_content(edge: Edge) -> None:
    answer = await edge.post("/api/memory/remember", {"messages": TALK})
    found = answer.json()
    assert (answer.status_code, len(found["ids"]), found["next_position"]) == (200, 4, 6)
    ids = [*found["ids"], "0" * 32]
    many = (await edge.post("/api/memory/get", {"ids": ids[::-1]})).json()
    assert [each["id"] for each in many["memories"]] == found["ids"][::-1]
    assert len(many["missing"]) == 1


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"messages": []}, "messages must have 1 to 500 items"),
        ({"messages": [{"content": "x"}]}, "messages[0] must have a role"),
        ({"messages": [{"role": "user", "content": " "}]}, "messages have no text"),
        ({"messages": TALK, "content": "x"}, "content, chunks and messages cannot be combined"),
        ({"messages": TALK, "who": "x"}, "who and messages cannot be combined"),
        (
            {"messages": TALK, "sequence": "x"},
            "sequence and position (the index of the first message) must be given together",
        ),
    ],
)
@pytest.mark.slow
async def test_what_does_not_fit_is_told_and_nothing_is_stored(
    edge: Edge, fields: dict[str, Any], text: str
) -> None:
    answer = await edge.post("/api/memory/remember", fields)
    assert (answer.status_code, answer.json()["error"]) == (400, text)
    assert (await edge.get("/api/memories")).json()["memories"] == []


async def test_the_client_names_a_wrong_message(port: Port) -> None:
    async with port.client() as client:
        with pytest.raises(InvalidArgument, match=r"messages\[0\] must have a role"):
            await client.remember_messages([{"content": "x"}])
        with pytest.raises(InvalidArgument, match=r"messages\[0\] must have text or a list"):
            await client.remember_messages([{"role": "user", "content": 5}])
        with pytest.raises(Refused, match="must be given together"):
            await client.remember_messages(TALK, sequence="x")
