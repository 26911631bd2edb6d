"""An agent port on a real unix socket over real use cases, and clients of it."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
import trio

from mnemesh.client import Client, open_client
from mnemesh.client.address import SOCKET
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import FrameBuffer, encode, read_reply
from node.agentport import listener
from node.agentport.settings import PortSettings
from tests.support.services import Edge


@dataclass
class Port:
    """A served agent port."""

    edge: Edge
    nursery: trio.Nursery
    settings: PortSettings
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    ended: trio.Event = field(default_factory=trio.Event)
    places: tuple[str, ...] = ()

    @property
    def path(self) -> Path:
        return self.edge.services.workspace.daemon / SOCKET

    async def start(self) -> None:
        self.scope, self.ended = trio.CancelScope(), trio.Event()

        async def serve(*, task_status: trio.TaskStatus[tuple[str, ...]]) -> None:
            with self.scope:
                await listener.serve(self.edge.services, self.settings, task_status=task_status)
            self.ended.set()

        self.places = await self.nursery.start(serve)

    async def stop(self) -> None:
        self.scope.cancel()
        await self.ended.wait()

    async def restart(self, **settings: Any) -> None:
        await self.stop()
        self.settings = replace(self.settings, **settings)
        await self.start()

    @asynccontextmanager
    async def client(self, agent: str | None = None, **options: object) -> AsyncIterator[Client]:
        options.setdefault("connect_timeout_s", 60.0)
        place = f"unix:{self.path}"
        async with open_client(place, agent=agent, **options) as client:  # type: ignore[arg-type]
            yield client

    async def raw(self, hello: bool = True) -> Raw:
        """A bare connection, for saying what no client would say."""
        raw = Raw(await trio.open_unix_socket(str(self.path)))
        if hello:
            await raw.say(messages.Hello(messages.VERSION))
            assert isinstance(await raw.hear(), messages.Welcome)
        return raw


def call(number: int, operation: str, /, **fields: Any) -> messages.Invoke:
    """The request for an operation with these fields."""
    return messages.Invoke(number, operation, json.dumps(fields).encode())


def result_of(reply: messages.Reply | None) -> Any:
    """The JSON of a reply that must be a result."""
    assert isinstance(reply, messages.Result), reply
    return json.loads(reply.data)


def content_of(delivery: messages.Delivery) -> str:
    return json.loads(delivery.memory)["content"]


class Raw:
    """One connection without any manners."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self.stream = stream
        self._buffer = FrameBuffer()
        self._frames: list[bytes] = []

    async def say(self, *given: messages.Request | bytes) -> None:
        for each in given:
            await self.stream.send_all(each if isinstance(each, bytes) else encode(each))

    async def hear(self) -> messages.Reply | None:
        """The next answer, None at the end of the connection."""
        while not self._frames:
            try:
                data = await self.stream.receive_some(65536)
            except trio.BrokenResourceError:
                return None
            if not data:
                return None
            self._frames = self._buffer.feed(data)
        return read_reply(self._frames.pop(0))

    async def hears_the_answer_to(self, number: int) -> bool:
        """Whether the next reply is the result of this request."""
        reply = await self.hear()
        return isinstance(reply, messages.Result) and reply.id == number


@pytest.fixture
async def port(edge: Edge, nursery: trio.Nursery) -> AsyncIterator[Port]:
    """A node's agent port that serves. A test of a deadline shortens it with `restart`."""
    port = Port(edge, nursery, PortSettings(hello_s=120.0, frame_s=120.0, send_s=120.0))
    await port.start()
    yield port
    await port.stop()
