"""The synchronous client."""

from __future__ import annotations

import math
import os
from collections.abc import Awaitable, Callable, Iterable
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self, TypeVar, cast, overload

from mnemesh.client.address import Addresses
from mnemesh.client.arguments import Lifetime, Moment, check_number
from mnemesh.client.blocking_route import BlockingRoute
from mnemesh.client.client import (
    CONNECT_TIMEOUT_S,
    Client,
    destination_of,
)
from mnemesh.client.deliveries import Deliveries as Deliveries
from mnemesh.client.exceptions import Closed
from mnemesh.client.invocation import watch_request
from mnemesh.client.projects import TICKET_TTL_S, Project, ProjectAgent, welcome_of
from mnemesh.client.recall_filters import FiltersLike
from mnemesh.client.results import Delivery, Removal
from mnemesh.client.wire import messages
from mnemesh.client.wire.messages import Users
from mnemesh.generated.blocking_calls import BlockingCalls
from mnemesh.generated.operations import BlockingApi

if TYPE_CHECKING:
    from mnemesh import types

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
        require_user: bool = False,
    ) -> None:
        self._destination = destination_of(
            address, agent, token, fingerprint, connect_timeout_s, require_user
        )
        self._users: Users | None = None
        self._agent: ProjectAgent | None = None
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
            return self._call(lambda client: client._invoke_api(*call, is_read=is_read))

        return BlockingApi(blocking)

    @property
    def node(self) -> messages.Welcome | None:
        """See `Client.node`."""
        return welcome_of(self._destination, self._agent)

    @property
    def user_id(self) -> str | None:
        """See `Client.user_id`."""
        return None if self._users is None else self._users.user_id

    def for_user(self, user_id: str, *, include_general: bool = True) -> BlockingClient:
        """See `Client.for_user`."""
        client = Client(self._route(), self._users, self._agent)
        return _View(self, client.for_user(user_id, include_general=include_general))

    def project(self, name: str) -> BlockingProject:
        """See `Client.project`."""
        return BlockingProject(self, self._call(lambda client: client.project(name)))

    def join(
        self,
        ticket: str,
        *,
        name: str | None = None,
        listen: str | None = None,
        advertise: str | None = None,
    ) -> BlockingProject:
        """See `Client.join`."""
        joined = self._call(
            lambda client: client.join(ticket, name=name, listen=listen, advertise=advertise)
        )
        return BlockingProject(self, joined)

    def close(self) -> None:
        """Close the connection. Idempotent."""
        self._is_closed = True
        if route := self._routes.get(os.getpid()):
            route.close()

    def run(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Run `work` with an asynchronous `Client` in a trio thread; not possible under gevent."""
        loop = self._route().loop
        return loop.run(lambda: work(Client(loop.connection, self._users, self._agent)))

    @overload
    def watch(
        self,
        after: int | None = None,
        *,
        about: str | Iterable[str] | None = None,
        filters: FiltersLike | None = None,
        everything: bool = False,
        removals: Literal[False] = False,
        credit: int = 64,
        idle_s: float | None = None,
    ) -> Deliveries[Delivery]: ...

    @overload
    def watch(
        self,
        after: int | None = None,
        *,
        about: str | Iterable[str] | None = None,
        filters: FiltersLike | None = None,
        everything: bool = False,
        removals: bool,
        credit: int = 64,
        idle_s: float | None = None,
    ) -> Deliveries[Delivery | Removal]: ...

    def watch(
        self,
        after: int | None = None,
        *,
        about: str | Iterable[str] | None = None,
        filters: FiltersLike | None = None,
        everything: bool = False,
        removals: bool = False,
        credit: int = 64,
        idle_s: float | None = None,
    ) -> Deliveries[Any]:
        """See `Client.watch`. Returns an iterator; close it to unsubscribe.

        The iteration stops after `idle_s` seconds without a delivery; iterating again continues it.
        None: it never stops. If a busy consumer makes the client ask the node for deliveries,
        the node has at least 0.25 s to answer.
        """
        wait_s = math.inf if idle_s is None else idle_s
        check_number(wait_s, "idle_s")
        route = self._route()
        actor = Client(route, self._users, self._agent)._actor
        request = watch_request(
            route, actor, after, credit, about, filters, everything=everything, removals=removals
        )
        return Deliveries(route, request, wait_s)

    def _call(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Run a method of `Client` in this thread; it awaits only requests, which block here."""
        try:
            next(work(Client(self._route(), self._users, self._agent)).__await__())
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


class BlockingProject:
    """`Project` for synchronous programs."""

    name: str
    id: str  # a UUID, the same on every node

    def __init__(self, client: BlockingClient, project: Project[Client]) -> None:
        self._client = client
        self._info = project._info
        self.name = project.name
        self.id = project.id

    def __repr__(self) -> str:
        return f"BlockingProject(name={self.name!r}, id={self.id!r})"

    def agent(
        self, name: str, *, description: str | None = None, group: str | None = None
    ) -> BlockingClient:
        """See `Project.agent`."""
        agent = self._call(
            lambda project: project.agent(name, description=description, group=group)
        )
        return _View(self._client, agent)

    def invite(
        self,
        *,
        listen: str | None = None,
        advertise: str | None = None,
        ttl_s: Lifetime = TICKET_TTL_S,
        uses: int = 1,
    ) -> str:
        """See `Project.invite`."""
        return self._call(
            lambda project: project.invite(
                listen=listen, advertise=advertise, ttl_s=ttl_s, uses=uses
            )
        )

    def erase_user(
        self,
        user_id: str,
        *,
        basis: str | None = None,
        by: str | None = None,
        request_date: Moment | None = None,
        request_id: str | None = None,
        dry_run: bool = False,
        wait: bool = True,
    ) -> types.ErasureInfo:
        """See `Project.erase_user`."""
        return self._call(
            lambda project: project.erase_user(
                user_id,
                basis=basis,
                by=by,
                request_date=request_date,
                request_id=request_id,
                dry_run=dry_run,
                wait=wait,
            )
        )

    def _call(self, work: Callable[[Project[Client]], Awaitable[T]]) -> T:
        return self._client._call(lambda client: work(client._project_of(self._info)))


class _View(BlockingClient):
    """Acts for the user and the agent of `model`, over the connections of `parent`."""

    def __init__(self, parent: BlockingClient, model: Client) -> None:
        self._parent = parent
        self._destination = parent._destination
        self._users = model._users
        self._agent = model._agent

    def close(self) -> None:
        """Does nothing: the connection belongs to the client that made this one."""

    def _route(self) -> BlockingRoute:
        return self._parent._route()
