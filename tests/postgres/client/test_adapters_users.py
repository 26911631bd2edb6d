"""The store, the retriever and the session write for a closed block, but do not read for it."""

from __future__ import annotations

import asyncio
import contextvars

import pytest
import trio
from langgraph.store.base import GetOp, PutOp

import mnemesh
from mnemesh import AsyncClient, BlockingClient, UserRequired
from mnemesh.adapters.langchain import MnemeshRetriever
from mnemesh.adapters.langgraph import MnemeshStore
from mnemesh.adapters.openai_agents import MnemeshSession
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

NOTES = ("notes",)
SAID = [{"role": "user", "content": "I take insulin"}]


async def with_client(port: Port, work, **options) -> None:
    def run() -> None:
        with BlockingClient(f"unix:{port.path}", **options) as client:
            work(client)

    await trio.to_thread.run_sync(run)


def after_block():
    """Runs a function in the context of Ann's block, which has closed."""
    with mnemesh.conversation("ticket-7", user_id="ann"):
        return contextvars.copy_context().run


@pytest.mark.parametrize("given", ["address", "blocking", "async"])
async def test_a_store_requires_a_user_with_any_kind_of_client(port: Port, given: str) -> None:
    def work(client: BlockingClient) -> None:
        address = f"unix:{port.path}"
        store = {
            "address": lambda: MnemeshStore(address, require_user=True),
            "blocking": lambda: MnemeshStore(client),
            "async": lambda: MnemeshStore(AsyncClient(address, require_user=True)),
        }[given]()
        with store:
            with pytest.raises(UserRequired):
                store.put(NOTES, "lost", {})
            with pytest.raises(UserRequired):
                asyncio.run(store.asearch(NOTES))
            with mnemesh.without_user():
                asyncio.run(store.aput(NOTES, "general", {}))
                assert [each.key for each in store.search(NOTES)] == ["general"]

    await with_client(port, work, require_user=True)


async def test_after_its_block_a_store_writes_for_the_user_and_cannot_read(port) -> None:
    def work(client: BlockingClient) -> None:
        store = MnemeshStore(client)
        hers = MnemeshStore(client, user_id="ann")
        hers.put(NOTES, "old", {})
        batch = [GetOp(NOTES, "old"), PutOp(NOTES, "old", None)]
        with pytest.raises(UserRequired, match="outside the `conversation` block"):
            after_block()(asyncio.run, store.abatch(batch))
        assert hers.get(NOTES, "old") is not None
        after_block()(asyncio.run, store.adelete(NOTES, "old"))
        after_block()(asyncio.run, store.aput(NOTES, "new", {}))
        assert [each.key for each in hers.search(NOTES)] == ["new"]
        assert store.search(NOTES) == []

    await with_client(port, work)


async def test_after_its_block_a_session_adds_and_clears_but_gives_nothing_out(port) -> None:
    def work(client: BlockingClient) -> None:
        later = after_block()
        session = MnemeshSession("chat", client, recall=True)
        hers = MnemeshSession("chat", client, user_id="ann")
        later(asyncio.run, session.add_items(SAID))
        for read in (session.get_items, session.pop_item):
            with pytest.raises(UserRequired):
                later(asyncio.run, read())
        assert asyncio.run(hers.get_items()) == SAID
        assert len(client.api.get_session("ticket-7", user_id="ann").turns) == 1
        later(asyncio.run, session.clear_session())
        assert client.list(user_id="ann").memories == ()

    await with_client(port, work, require_user=True)


async def test_a_block_in_an_abandoned_generator_does_not_reopen_in_a_thread(port) -> None:
    def work(client: BlockingClient) -> None:
        client.remember("Takes insulin", user_id="ann")
        retriever = MnemeshRetriever(client=client)

        async def reply():
            with mnemesh.conversation(user_id="ann"):
                yield await retriever.ainvoke("insulin")

        async def two_jobs():
            documents = reply()
            async for found in documents:
                assert len(found) == 1
                break
            with pytest.raises(UserRequired):
                retriever.invoke("insulin")
            with pytest.raises(UserRequired):
                await retriever.ainvoke("insulin")
            await documents.aclose()

        asyncio.run(two_jobs())

    await with_client(port, work)
