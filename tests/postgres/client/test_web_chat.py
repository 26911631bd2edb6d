"""The web chat example, with a node and a scripted model."""

from __future__ import annotations

import asyncio

import httpx
import pytest
import trio

from erasure import driver
from mnemesh.client import open_client
from ops.examples.web_chat.app import Chat
from tests.support.chat_server import ChatServer, Status, chat
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["chat", "edge", "port"]

pytestmark = pytest.mark.postgres

ALLERGY = "I'm allergic to wool"


async def talk(address: str, chat: ChatServer) -> None:
    async with (
        open_client(address) as memory,
        httpx.AsyncClient(base_url=chat.url) as api,
    ):
        site = httpx.ASGITransport(Chat(memory, api, "scripted").app())
        ann, bob = (httpx.AsyncClient(transport=site, base_url="http://chat") for _ in range(2))
        assert (await ann.get("/profile")).status_code == 401
        for browser in (ann, bob):
            assert "<form>" in (await browser.get("/")).text

        async def prompt_for(browser, session, text):
            chat.script.append("Sure.")
            assert (await browser.post(f"/chats/{session}", content=text)).json()[
                "content"
            ] == "Sure."
            return chat.requests[-1]["messages"][-1]["content"]

        await prompt_for(ann, "monday", f"{ALLERGY}, do you have socks?")
        await prompt_for(ann, "monday", "In green?")
        assert len(chat.requests[-1]["messages"]) == 4
        assert ALLERGY in await prompt_for(ann, "friday", "Which base layer is the warmest?")
        assert await prompt_for(bob, "monday", "Any wool socks?") == "Any wool socks?"
        chat.script.append(Status(500))
        assert (await ann.post("/chats/monday", content="Hello?")).status_code == 502
        assert len((await ann.get("/chats/monday")).json()) == 4

        (entry,) = (await ann.get("/profile")).json()
        shown = [each["content"] for each in entry["exchange"]]
        assert shown == [entry["content"], "Sure."] == [f"{ALLERGY}, do you have socks?", "Sure."]
        chat.script.append("FORGET: wool allergy")
        answer = await ann.post("/chats/friday", content="Please forget what I said about wool")
        assert answer.json() == {"forget": entry["exchange"]}
        ids = {"id": [each["id"] for each in entry["exchange"]]}
        assert (await bob.delete("/messages", params=ids)).is_error
        assert (await ann.delete("/messages", params=ids)).is_success
        assert (await ann.get("/profile")).json() == []
        assert "wool" not in await prompt_for(ann, "sunday", "Any socks for me?")
        assert (await ann.delete("/profile")).json()["complete"] is True
        assert [len((await each.get("/chats/monday")).json()) for each in (ann, bob)] == [0, 2]


async def test_each_user_is_remembered_apart_and_can_be_forgotten(
    port: Port, chat: ChatServer
) -> None:
    async with trio.open_nursery() as nursery:
        await nursery.start(driver.run, port.edge.services.erasure)
        await trio.to_thread.run_sync(asyncio.run, talk(f"unix:{port.path}", chat))
        nursery.cancel_scope.cancel()
