"""The synchronous client."""

from __future__ import annotations

import math
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Never, Self, TypeVar

import trio

from mnemesh.client.address import Addresses
from mnemesh.client.client import CONNECT_TIMEOUT_S, Client, Subscription, open_client
from mnemesh.client.exceptions import Closed
from mnemesh.client.invocation import invoke
from mnemesh.client.results import (
    Delivery,
)
from mnemesh.client.wire import messages
from mnemesh.generated.blocking_calls import BlockingCalls
from mnemesh.generated.blocking_operations import BlockingApi

T = TypeVar("T")


class BlockingClient(BlockingCalls):
    """`Client` for synchronous programs: calls block, and several threads can share it.

    The connection runs in its own thread until `close` or the end of the `with` block. Takes the
    arguments of `open_client`.
    """

    def __init__(
        self,
        address: Addresses | None = None,
        *,
        agent: str | None = None,
        token: str | None = None,
        fingerprint: str | None = None,
        connect_timeout_s: float = CONNECT_TIMEOUT_S,
        place: str | Path | None = None,
        patience_s: float | None = None,
        **unknown: Never,
    ) -> None:
        self._connecting = open_client(
            address,
            agent=agent,
            token=token,
            fingerprint=fingerprint,
            connect_timeout_s=connect_timeout_s,
            place=place,
            patience_s=patience_s,
            **unknown,
        )
        self._ready = threading.Event()
        self._client: Client | None = None
        self._token: trio.lowlevel.TrioToken | None = None
        self._stop: trio.Event | None = None
        self._failure: BaseException | None = None
        self._thread = threading.Thread(target=self._run, name="mnemesh-client", daemon=True)
        self._thread.start()
        self._ready.wait()
        if self._failure is not None:
            raise self._failure

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    @property
    def api(self) -> BlockingApi:
        """All operations of the node, such as `client.api.list_agents()`."""

        def blocking(*call: Any, is_read: bool) -> Any:
            return self._call(lambda client: invoke(client._connection, *call, is_read=is_read))

        return BlockingApi(blocking)

    @property
    def node(self) -> messages.Welcome | None:
        """See `Client.node`."""
        client = self._client
        return None if client is None else client.node

    def for_user(self, user_id: str, *, include_general: bool = True) -> BlockingClient:
        """See `Client.for_user`."""
        return _ForUser(self, self._open()[0].for_user(user_id, include_general=include_general))

    def close(self) -> None:
        """Close the connection. Idempotent."""
        if self._stop is not None:
            self._soon(self._stop.set)
            self._thread.join()

    def run(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Run `work` with the `Client` of this connection, in its thread, for several calls."""
        return self._call(work)

    def watch(
        self, after: int | None = None, *, credit: int = 64, idle_s: float | None = None
    ) -> Deliveries:
        """See `Client.watch`. Returns an iterator; close it to unsubscribe.

        A delivery is another agent's memory that is similar to the interest vectors of this one.
        `credit` is the number of deliveries that the node may send ahead.

        The iteration stops after `idle_s` seconds without a delivery; iterating again continues it.
        None: it never stops.
        """

        async def subscribe(client: Client) -> Subscription:
            subscription = client._subscribe(after, credit)
            try:
                await subscription.ready()
            except BaseException:
                subscription.end()
                raise
            return subscription

        return Deliveries(self, self._call(subscribe), idle_s)

    def _call(self, work: Callable[[Client], Awaitable[T]]) -> T:
        client, token = self._open()

        scope = trio.CancelScope()

        async def run() -> T:
            with scope:
                return await work(client)
            raise Closed

        try:
            return trio.from_thread.run(run, trio_token=token)
        except (trio.RunFinishedError, trio.Cancelled):
            raise Closed from self._failure  # another thread closed the client
        except KeyboardInterrupt:
            self._soon(scope.cancel)
            raise

    def _soon(self, work: Callable[[], object]) -> None:
        """Run `work` in the connection's thread, unless it has ended."""
        if self._token is not None:
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(work)

    def _open(self) -> tuple[Client, trio.lowlevel.TrioToken]:
        client, token = self._client, self._token
        if client is None or token is None or not self._thread.is_alive():
            raise Closed from self._failure
        return client, token

    def _run(self) -> None:
        try:
            trio.run(self._serve)
        except BaseException as error:  # noqa: BLE001 - raised by `__init__` or by the next call
            self._failure = error
        finally:
            self._client = None
            self._ready.set()

    async def _serve(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        self._stop = trio.Event()
        async with self._connecting as client:
            self._client = client
            self._ready.set()
            await self._stop.wait()


class _ForUser(BlockingClient):
    """Runs the calls of a user's `Client` in the thread of the client that made it."""

    def __init__(self, parent: BlockingClient, client: Client) -> None:
        self._parent = parent
        self._client = client
        self._for_user = client

    def close(self) -> None:
        """Does nothing: the connection belongs to the client that made this one."""

    def _soon(self, work: Callable[[], object]) -> None:
        self._parent._soon(work)

    def _open(self) -> tuple[Client, trio.lowlevel.TrioToken]:
        return self._for_user, self._parent._open()[1]

    def _call(self, work: Callable[[Client], Awaitable[T]]) -> T:
        return self._parent._call(lambda _: work(self._for_user))


class Deliveries:
    """A subscription of a BlockingClient: an iterator, and a context manager that closes it.

    Raises the errors of `Subscription`, and Closed when another thread closes it or the client.
    Stops after `idle_s` seconds without a delivery.
    """

    def __init__(
        self, client: BlockingClient, subscription: Subscription, idle_s: float | None
    ) -> None:
        self._client = client
        self._subscription = subscription
        self._idle_s = math.inf if idle_s is None else idle_s

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Delivery:
        async def take(client: Client) -> Delivery | None:
            with trio.move_on_after(self._idle_s):
                return await self._subscription.__anext__()
            return None

        delivery = self._client._call(take)
        if delivery is None:
            raise StopIteration
        return delivery

    def __del__(self) -> None:
        self.close()

    def close(self) -> None:
        """Unsubscribe. Idempotent, also after the client was closed."""
        self._client._soon(self._subscription.end)
