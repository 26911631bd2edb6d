"""The synchronous client."""

from __future__ import annotations

import math
import os
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from types import TracebackType
from typing import Any, Never, Self, TypeVar, cast

from mnemesh.client.address import Addresses
from mnemesh.client.arguments import check_number
from mnemesh.client.blocking_route import BlockingRoute
from mnemesh.client.client import (
    CONNECT_TIMEOUT_S,
    Client,
    destination_of,
)
from mnemesh.client.deliveries import Deliveries as Deliveries
from mnemesh.client.exceptions import Closed
from mnemesh.client.invocation import invoke
from mnemesh.client.recall_filters import FiltersLike
from mnemesh.client.watching import watch_request
from mnemesh.client.wire import messages
from mnemesh.client.wire.values import Users
from mnemesh.generated.blocking_calls import BlockingCalls
from mnemesh.generated.blocking_operations import BlockingApi

T = TypeVar("T")


class BlockingClient(BlockingCalls):
    """`Client` for synchronous programs: calls block, and threads or greenlets can share it.

    It connects at the first call, also the first after a fork, and stays open until `close`, the
    end of the `with` block, or its garbage collection. Takes the arguments of `open_client`.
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
        for name in unknown:
            raise TypeError(f"BlockingClient() got an unexpected keyword argument {name!r}")
        self._destination = destination_of(
            address, agent, token, fingerprint, connect_timeout_s, place, patience_s
        )
        self._users: Users | None = None
        self._routes: dict[int, BlockingRoute] = {}
        """By process id. A forked process leaves that of its parent alone."""
        self._is_closed = False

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
        return self._destination.welcome

    def for_user(self, user_id: str, *, include_general: bool = True) -> BlockingClient:
        """See `Client.for_user`."""
        client = Client(self._route(), self._users)
        return _ForUser(self, client.for_user(user_id, include_general=include_general)._users)

    def close(self) -> None:
        """Close the connection. Idempotent."""
        self._is_closed = True
        if route := self._routes.get(os.getpid()):
            route.close()

    def run(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Run `work` with an asynchronous `Client` in a trio thread; not possible under gevent."""
        loop = self._route().loop
        return loop.run(lambda: work(Client(loop.connection, self._users)))

    def watch(
        self,
        after: int | None = None,
        *,
        about: str | Iterable[str] | None = None,
        filters: FiltersLike | None = None,
        everything: bool = False,
        credit: int = 64,
        idle_s: float | None = None,
    ) -> Deliveries:
        """See `Client.watch`. Returns an iterator; close it to unsubscribe.

        The iteration stops after `idle_s` seconds without a delivery; iterating again continues it.
        None: it never stops.
        """
        request = watch_request(after, credit, about, filters, everything=everything)
        wait_s = math.inf if idle_s is None else idle_s
        check_number(wait_s, "idle_s")
        return Deliveries(self._route(), self._users, request, wait_s)

    def _call(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Run a method of `Client` in this thread; it awaits only requests, which block here."""
        try:
            next(work(Client(self._route(), self._users)).__await__())
        except StopIteration as done:
            return cast("T", done.value)
        raise RuntimeError("a blocking call must not wait for an event loop")

    def _route(self) -> BlockingRoute:
        pid = os.getpid()
        if pid not in self._routes:
            self._routes.setdefault(pid, BlockingRoute(self._destination))  # atomic
        if self._is_closed:
            raise Closed
        return self._routes[pid]


class _ForUser(BlockingClient):
    """Makes a user's calls over the connection of the client that made it."""

    def __init__(self, parent: BlockingClient, users: Users | None) -> None:
        self._parent = parent
        self._destination = parent._destination
        self._users = users

    def close(self) -> None:
        """Does nothing: the connection belongs to the client that made this one."""

    def _route(self) -> BlockingRoute:
        return self._parent._route()
