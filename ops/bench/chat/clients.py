"""The two calls of a chat's loop, through the Python client and over HTTP."""

from __future__ import annotations

import asyncio
import http.client
import json
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, closing
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol
from urllib.parse import urlsplit

from mnemesh import AsyncClient
from ops.bench.chat.chats import Chat, Message
from ops.bench.request_load import HttpFailed
from ops.mesh.nodes import Node


class Context(NamedTuple):
    text: str
    is_degraded: bool = False


class ChatClient(Protocol):
    """A connection to a program that keeps chats."""

    async def context(self, chat: Chat, prompt: str) -> Context:
        """What the model should know for this prompt."""

    async def append(self, chat: Chat, conversation: Sequence[Message]) -> int:
        """Store the last exchange of the conversation; returns the number of new turns."""


Connect = Callable[[], AbstractAsyncContextManager[ChatClient]]


@dataclass(frozen=True, slots=True)
class _PythonClient:
    client: AsyncClient
    max_tokens: int

    async def context(self, chat: Chat, prompt: str) -> Context:
        found = await self.client.context(
            prompt, self.max_tokens, user_id=chat.user, session=chat.session, own_turns=False
        )
        return Context(found.text, bool(found.degraded))

    async def append(self, chat: Chat, conversation: Sequence[Message]) -> int:
        appended = await self.client.append_turns(chat.session, conversation, user_id=chat.user)
        return len(appended.ids)


@dataclass(frozen=True, slots=True)
class _RoutingClient:
    """Sends each call to the node of its user."""

    by_node: Sequence[ChatClient]

    async def context(self, chat: Chat, prompt: str) -> Context:
        return await self.by_node[chat.shard(len(self.by_node))].context(chat, prompt)

    async def append(self, chat: Chat, conversation: Sequence[Message]) -> int:
        return await self.by_node[chat.shard(len(self.by_node))].append(chat, conversation)


@dataclass(frozen=True, slots=True)
class _HttpClient:
    """Uses the standard library in a thread, for the reason that `request_load` gives."""

    connection: http.client.HTTPConnection
    headers: dict[str, str]
    thread: ThreadPoolExecutor
    max_tokens: int

    async def context(self, chat: Chat, prompt: str) -> Context:
        found = await self._post(
            "/api/context", chat, query=prompt, max_tokens=self.max_tokens, own_turns=False
        )
        return Context(found["text"], bool(found["degraded"]))

    async def append(self, chat: Chat, conversation: Sequence[Message]) -> int:
        appended = await self._post("/api/sessions/append", chat, messages=conversation)
        return len(appended["ids"])

    async def _post(self, path: str, chat: Chat, **fields: Any) -> Any:
        body = json.dumps({"user_id": chat.user, "session": chat.session, **fields}).encode()
        return await asyncio.wrap_future(self.thread.submit(self._post_blocking, path, body))

    def _post_blocking(self, path: str, body: bytes) -> Any:
        self.connection.request("POST", path, body, self.headers)
        response = self.connection.getresponse()
        content = response.read()
        if response.status != 200:
            raise HttpFailed(f"POST {path}: {response.status} {content[:200]!r}")
        return json.loads(content)


@asynccontextmanager
async def python_client(node: Node, max_tokens: int) -> AsyncIterator[ChatClient]:
    async with AsyncClient(node.workspace) as client:
        await client.ping()  # connects
        yield _PythonClient(client, max_tokens)


@asynccontextmanager
async def routing_client(nodes: Sequence[Node], max_tokens: int) -> AsyncIterator[ChatClient]:
    async with AsyncExitStack() as stack:
        clients = [python_client(node, max_tokens) for node in nodes]
        yield _RoutingClient([await stack.enter_async_context(each) for each in clients])


@asynccontextmanager
async def http_client(node: Node, max_tokens: int) -> AsyncIterator[ChatClient]:
    connection = http.client.HTTPConnection(urlsplit(node.api.url).netloc, timeout=60)
    headers = {"Content-Type": "application/json"} | node.api.headers
    with closing(connection), ThreadPoolExecutor(1) as thread:
        yield _HttpClient(connection, headers, thread, max_tokens)
