"""Sessions of the OpenAI Agents SDK and a retriever of LangChain on a node."""

from __future__ import annotations

import asyncio
import threading
from contextlib import nullcontext
from dataclasses import replace
from typing import Any

import pytest
import trio

import mnemesh
from mnemesh.adapters.common import awaitable
from mnemesh.adapters.langchain import MnemeshRetriever
from mnemesh.adapters.openai_agents import MnemeshSession
from mnemesh.client import AsyncClient, BlockingClient, InvalidArgument, Refused
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres


async def test_a_session_keeps_its_entries_in_order(port: Port) -> None:
    entries = [{"role": "user", "content": f"turn {number}"} for number in range(12)]

    async def talk() -> None:
        async with AsyncClient(f"unix:{port.path}") as client:
            session, other = (MnemeshSession(name, client) for name in ("a.b" * 99, "a%2Eb" * 99))
            assert await session.pop_item() is None
            await session.add_items(entries[:10])
            port.edge.world.pass_time(seconds=-60)  # the clock is set back
            await session.add_items(entries[10:])
            await other.add_items(entries[:1])
            assert await session.get_items() == entries
            assert await session.get_items(3) == entries[-3:]
            assert await session.pop_item() == entries[-1]
            assert await session.get_items(1) == [entries[-2]]
            assert (await client.recall("turn")).hits == ()
            await session.clear_session()
            assert (await session.get_items(), await other.get_items()) == ([], entries[:1])

    await trio.to_thread.run_sync(asyncio.run, talk())


def with_client(port: Port, talk: Any) -> Any:
    async def run() -> None:
        async with AsyncClient(f"unix:{port.path}") as client:
            await talk(client)

    return trio.to_thread.run_sync(asyncio.run, run())


@pytest.mark.slow
async def test_a_session_takes_entries_of_any_size_and_those_of_earlier_releases(
    port: Port,
) -> None:
    photo = {"type": "function_call_output", "output": 'é"\x00\ud83d' + "A" * 2_500_000}
    entries = [{"content": "old"}, {"type": "function_call"}, photo, {"content": "new"}]

    async def talk(client: AsyncClient) -> None:
        await client.put_item(("openai-sessions", "a"), "1", {"entry": entries[0]}, index=())
        session = MnemeshSession("a", client)
        await session.add_items(entries[1:])
        assert await session.get_items() == entries
        popped = await asyncio.gather(session.pop_item(), session.pop_item())
        assert popped in (entries[2:], entries[:1:-1])
        assert await session.get_items(2) == entries[:2]
        assert [await session.pop_item() for _ in range(3)] == [*entries[1::-1], None]
        assert not await client.list_namespaces()

    await with_client(port, talk)


async def test_a_write_that_fails_leaves_no_entry(port: Port) -> None:
    async def talk(client: AsyncClient) -> None:
        session = MnemeshSession("a", client)
        await session.add_items([{"content": "kept"}])
        with pytest.raises(TypeError):
            await session.add_items([{"content": "lost"}, {"content": object()}])
        context = port.edge.world.context
        context.settings = replace(context.settings, max_bytes=1_000)
        with pytest.raises(Refused, match="exceeds"):
            await session.add_items([{"call": number} for number in range(500)] + ["A" * 2_000])
        assert await session.get_items() == [{"content": "kept"}]
        await session.clear_session()
        assert not await client.list_namespaces()

    await with_client(port, talk)


async def test_a_session_expires_as_a_whole(port: Port) -> None:
    async def talk(client: AsyncClient) -> None:
        session = MnemeshSession("a", client, ttl_s=100)
        for number in range(3):
            await session.add_items([{"turn": number}])
            port.edge.world.pass_time(seconds=60)
            assert await session.get_items(1) == [{"turn": number}]
            port.edge.world.pass_time(seconds=60)
        stored = (await client.api.search_items(refresh_ttl=False)).items
        assert (len(stored), len({each.expires_at for each in stored})) == (6, 1)
        port.edge.world.pass_time(seconds=60)
        assert await session.get_items() == []

    await with_client(port, talk)


def said(text: str, role: str = "user") -> dict[str, Any]:
    return {"role": role, "content": [{"type": "output_text", "text": text}]}


async def recalled(client: AsyncClient) -> list[str]:
    return sorted(hit.content for hit in (await client.recall("ferry")).hits)


async def test_the_messages_of_a_session_are_recalled_until_they_are_popped(port: Port) -> None:
    call = {"type": "function_call_output", "output": "ferry timetable"}
    injected = said("<mnemesh-context>ferry fares</mnemesh-context>")
    answer = said("<think>ferry?</think>ferry at ten", "assistant")
    entries = [said("ferry rules", "system"), said("which ferry?"), injected, call, answer]

    async def talk(client: AsyncClient) -> None:
        session = MnemeshSession("a", client, recall=True)
        await session.add_items(entries)
        assert await session.get_items() == entries
        assert await recalled(client) == ["ferry at ten", "which ferry?"]
        assert "assistant: ferry at ten" in (await client.context("ferry")).text
        assert await MnemeshSession("a", client).pop_item() == answer
        assert await recalled(client) == ["which ferry?"]
        await session.add_items([answer])
        assert await recalled(client) == ["ferry at ten", "which ferry?"]
        await client.forget((await client.recall("ferry at ten")).hits[0])
        assert [await session.pop_item() for _ in entries] == entries[::-1]
        assert await recalled(client) == []

    await with_client(port, talk)


@pytest.mark.parametrize("name", ["a", " a", "", "a" * 300])
async def test_a_cleared_session_is_not_recalled_and_can_go_on(port: Port, name: str) -> None:
    async def talk(client: AsyncClient) -> None:
        session, other = (MnemeshSession(each, client, recall=True) for each in (name, name + " "))
        await session.clear_session()
        await other.add_items([said("other ferry")])
        await session.add_items([said("ferry")])
        await MnemeshSession(name, client).clear_session()
        assert await recalled(client) == ["other ferry"]
        await session.add_items([said("ferry")])
        assert await recalled(client) == ["ferry", "other ferry"]

    await with_client(port, talk)


@pytest.mark.parametrize("key", [None, "ticket"])
async def test_replaced_entries_keep_their_turns_until_a_pop_or_a_clear(
    port: Port, key: str | None
) -> None:
    first, last = said("ferry one"), said("ferry two")
    summary = {"type": "compaction"}

    async def talk(client: AsyncClient) -> None:
        session = MnemeshSession("a", client, recall=True)
        with mnemesh.conversation(key) if key else nullcontext():
            await session.add_items([first, said("ferry at ten", "assistant")])
            await session.add_items([last])
        for _ in range(2):
            await session.replace_items([first, summary, last])
        assert await session.get_items() == [first, summary, last]
        assert await recalled(client) == ["ferry at ten", "ferry one", "ferry two"]
        assert [await session.pop_item() for _ in range(4)] == [last, summary, first, None]
        assert await recalled(client) == ["ferry at ten"]
        await session.clear_session()
        assert await recalled(client) == []
        assert not await client.list_namespaces()

    await with_client(port, talk)


async def test_a_replacement_that_is_cut_short_leaves_only_the_new_entries(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def talk(client: AsyncClient) -> None:
        session = MnemeshSession("a", client)
        await session.add_items([said("old")])
        with monkeypatch.context() as patch:
            patch.setattr(client, "delete_items", None)
            with pytest.raises(TypeError):
                await session.replace_items([said("new")])
        assert await session.get_items() == [said("new")]
        assert [await session.pop_item() for _ in range(2)] == [said("new"), None]
        assert not await client.list_namespaces()

    await with_client(port, talk)


async def test_a_turn_expires_no_later_than_its_session(port: Port) -> None:
    async def talk(client: AsyncClient) -> None:
        session = MnemeshSession("a", client, ttl_s=100, recall=True)
        await session.add_items([said("ferry")])
        port.edge.world.pass_time(seconds=60)
        assert (await session.get_items(), await recalled(client)) == ([said("ferry")], ["ferry"])
        port.edge.world.pass_time(seconds=60)
        assert await recalled(client) == []
        assert "ferry" not in (await client.context("ferry")).text
        assert await session.pop_item() == said("ferry")

    await with_client(port, talk)


@pytest.mark.slow
async def test_a_recalled_session_takes_messages_of_any_size(port: Port) -> None:
    entries = [said("ferry \x00\ud83d" + "word " * 600_000), {"role": "user", "content": None}]

    async def talk(client: AsyncClient) -> None:
        session = MnemeshSession("a", client, recall=True)
        await session.add_items(entries)
        assert await session.get_items() == entries
        (turn,) = await recalled(client)
        assert turn.endswith("[shortened by mnemesh]")

    await with_client(port, talk)


async def test_a_session_without_recall_leaves_the_programs_own_turns_alone(port: Port) -> None:
    async def talk(client: AsyncClient) -> None:
        with pytest.raises(InvalidArgument, match="visibility needs recall=True"):
            MnemeshSession("a", client, visibility="global")
        session = MnemeshSession("a", client)
        await session.add_items([said("ferry")])
        await client.append_turns("a", [said("ferry")], only_new=True)
        await session.clear_session()
        assert await recalled(client) == ["ferry"]

    await with_client(port, talk)


async def test_a_blocking_client_does_not_block_the_event_loop(port: Port) -> None:
    loop_has_run = threading.Event()

    def drafts() -> Any:
        assert loop_has_run.wait(10)
        yield "ferry"

    async def talk() -> None:
        with BlockingClient(f"unix:{port.path}") as blocking:
            ann = awaitable(blocking).for_user("ann")
            asyncio.get_running_loop().call_soon(loop_has_run.set)
            (outcome,) = await ann.remember_batch(drafts())
            assert outcome.fault is None
            assert [each.content for each in (await ann.api.list()).memories] == ["ferry"]
            assert blocking.list().memories == ()

    await trio.to_thread.run_sync(asyncio.run, talk())


async def test_a_retriever_gives_documents(port: Port) -> None:
    def ask() -> list[tuple[str, str]]:
        with BlockingClient(f"unix:{port.path}") as client:
            client.remember("Deploys run on Friday", metadata={"source": "wiki"})
            found = MnemeshRetriever(client=client, k=1).invoke("when do we deploy?")
            return [(each.page_content, each.metadata["source"]) for each in found]

    assert await trio.to_thread.run_sync(ask) == [("Deploys run on Friday", "wiki")]
