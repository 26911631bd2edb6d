"""Gives a store both blocking and async calls, whichever kind of client it was made with."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, TypeAlias, TypeVar

import anyio
import anyio.to_thread

from mnemesh.client import AsyncClient, BlockingClient, Client, InvalidArgument
from mnemesh.client.address import Addresses
from mnemesh.client.connection import Connection

T = TypeVar("T")
RunAll: TypeAlias = Callable[[Sequence[Callable[[], Any]]], Awaitable[None]]
Work: TypeAlias = Callable[[Client, RunAll], Awaitable[T]]
"""Makes calls of a client. It passes independent ones to `RunAll`, and awaits nothing else."""


class OwnClients:
    """Opens a client of each kind at its first use."""

    def __init__(self, address: Addresses | None, connection: Mapping[str, Any]) -> None:
        self._open_blocking = partial(BlockingClient, address, **connection)
        self._open_async = partial(AsyncClient, address, **connection)
        self._opening = threading.Lock()
        self._blocking: BlockingClient | None = None
        self._async: AsyncClient | None = None

    def run(self, work: Work[T]) -> T:
        with self._opening:
            if self._blocking is None:
                self._blocking = self._open_blocking()
            blocking = self._blocking
        return _run_blocking(blocking, work)

    async def arun(self, work: Work[T]) -> T:
        with self._opening:
            self._async = self._async or self._open_async()
        return await work(self._async, _together)

    def close(self) -> None:
        with self._opening:
            client = self._blocking
            self._blocking = None
        if client is not None:
            client.close()

    async def aclose(self) -> None:
        if self._async is not None:
            await self._async._connections.disconnect()


class _Borrowed:
    """A client that belongs to the caller, who also closes it."""

    def close(self) -> None:
        """Leaves the client open."""

    async def aclose(self) -> None:
        """Leaves the client open."""


class BorrowedBlocking(_Borrowed):
    """Runs async calls in a worker thread."""

    def __init__(self, client: BlockingClient) -> None:
        self._client = client

    def run(self, work: Work[T]) -> T:
        return _run_blocking(self._client, work)

    async def arun(self, work: Work[T]) -> T:
        return await anyio.to_thread.run_sync(self.run, work, abandon_on_cancel=True)


class BorrowedAsync(_Borrowed):
    """Runs blocking calls in the event loop that last used the client, else in a new one."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._loop = _running_loop()

    def run(self, work: Work[T]) -> T:
        if _running_loop() is not None:
            raise InvalidArgument(
                "a store with an async client cannot block in an event loop; "
                "await its async methods, such as `aget`, or give it a BlockingClient"
            )
        loop = self._loop
        if loop is not None and loop.is_running():
            return asyncio.run_coroutine_threadsafe(self.arun(work), loop).result()
        if isinstance(self._client._shared, Connection):  # it works only in the loop that opened it
            raise InvalidArgument(
                "create the store in the asyncio event loop of its client, "
                "or give it a BlockingClient"
            )
        return anyio.run(work, self._client, _together)

    async def arun(self, work: Work[T]) -> T:
        self._loop = _running_loop()
        return await work(self._client, _together)


def clients_for(
    given: Addresses | BlockingClient | Client | None, connection: Mapping[str, Any]
) -> OwnClients | BorrowedBlocking | BorrowedAsync:
    """For a client, or for the arguments of `open_client`. Raises InvalidArgument for both."""
    if not isinstance(given, BlockingClient | Client):
        return OwnClients(given, connection)
    if connection:
        raise InvalidArgument(f"a client cannot be combined with {', '.join(connection)}")
    return BorrowedBlocking(given) if isinstance(given, BlockingClient) else BorrowedAsync(given)


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def _run_blocking(blocking: BlockingClient, work: Work[T]) -> T:
    return blocking._call(lambda client: work(client, _in_turn))


async def _in_turn(calls: Sequence[Callable[[], Any]]) -> None:
    """Run calls one after another, which needs no event loop."""
    for call in calls:
        await call()


async def _together(calls: Sequence[Callable[[], Any]]) -> None:
    """Run calls concurrently; the first error is raised unwrapped."""
    if len(calls) == 1:
        await calls[0]()
        return
    try:
        async with anyio.create_task_group() as tasks:
            for call in calls:
                tasks.start_soon(call)
    except BaseExceptionGroup as group:
        raise group.exceptions[0] from None
