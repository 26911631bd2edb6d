"""The client for programs on asyncio."""

from __future__ import annotations

import asyncio
import os
from types import TracebackType
from typing import Self

from mnemesh.client.address import Addresses, resolve_addresses
from mnemesh.client.client import CONNECT_TIMEOUT_S, Client
from mnemesh.client.connection import Connection
from mnemesh.client.wire import messages


class AsyncClient(Client):
    """`Client` for asyncio: the same calls, for all tasks of one event loop.

    It connects at the first call and stays open until `aclose` or the end of an `async with`
    block. Takes the arguments of `open_client`.
    """

    def __init__(
        self,
        address: Addresses | None = None,
        *,
        agent: str | None = None,
        token: str | None = None,
        fingerprint: str | None = None,
        connect_timeout_s: float = CONNECT_TIMEOUT_S,
    ) -> None:
        hello = messages.Hello(messages.VERSION, agent, token or os.environ.get("MNEMESH_TOKEN"))
        self._background = _Background(
            resolve_addresses(address, fingerprint), hello, connect_timeout_s
        )
        super().__init__(self._background)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the connection; pending calls raise Closed. Idempotent."""
        self._background.close()
        task = self._background.task
        if task is not None:
            task.cancel()
            await asyncio.wait([task])


class _Background(Connection):
    """A connection that runs in its own asyncio task, started by the first request."""

    task: asyncio.Task[None] | None = None

    def _wake(self) -> None:
        if self.task is None:
            self.task = asyncio.get_running_loop().create_task(self.run(), name="mnemesh-client")
        super()._wake()
