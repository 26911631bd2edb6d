"""Opens and runs a reader: a process that answers reads and passes the rest to the active node."""

from __future__ import annotations

import array
import logging
import os
import socket
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from typing import Final, NamedTuple

import msgspec
import trio

from node.access import token_uses
from node.access.cluster_keys import open_shared
from node.agentport import listener
from node.asgi import server
from node.config.reload import Reloader
from node.embed.calibration import Calibration, stored_calibration
from node.embed.embedder import Embedder
from node.embed.embedder_health import PROBE_INTERVAL_S
from node.embed.reranker import load_reranker
from node.monitoring.durations import record_durations
from node.process.periodic import every
from node.process.workspace import Workspace
from node.readers import link, pool
from node.readers.connections import open_reader_database
from node.readers.follower import Follower, open_follower
from node.readers.http_gateway import ReaderApplication
from node.readers.pool import Orders
from node.readers.port_gateway import ReaderSession
from node.runtime import app
from node.runtime.composition import compose
from node.runtime.failover import StartAgain
from node.runtime.failover_start import Candidate, FailoverStart
from node.runtime.switched_model import follow_switch
from node.services import Services
from storage.errors import MnemeshError, StartRefused, Unavailable
from storage.identity.clock import HybridClock, wall_ms
from storage.identity.keyring import KeyStore
from storage.local_node import LocalNode
from storage.model import AgentId
from storage.postgres import migrate
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.connector import Target
from storage.postgres.pool import Tx
from storage.rows.deletion.scopes import Scopes
from storage.rows.local import node_state
from storage.rows.local.node_state import ClockStart
from storage.rows.memory import memories

log = logging.getLogger(__name__)

ACCESSES_S: Final = 2.0
CHECK_S: Final = 5.0
FLUSH_S: Final = 1.0
"""Seconds for the last bookkeeping at a stop."""


class Parent(NamedTuple):
    """The node that has started this reader beside itself."""

    control: socket.socket
    orders: Orders

    @classmethod
    def on_standard_input(cls) -> Parent:
        """Read its orders. Raises StartRefused."""
        try:
            control = socket.socket(fileno=os.dup(0))
            line = b""
            while not line.endswith(b"\n") and (part := control.recv(4096)):
                line += part
            control.setblocking(False)
            return cls(control, msgspec.json.decode(line, type=Orders))
        except (OSError, msgspec.DecodeError):
            raise StartRefused("--beside is for the readers of `mnemesh up --readers`") from None


@asynccontextmanager
async def open_reader(
    workspace: Workspace, reloader: Reloader, candidate: Candidate | None, orders: Orders | None
) -> AsyncIterator[Follower]:
    """Yield a loaded reader that follows nothing yet. Raises StartRefused and NotConnected.

    With `orders` it uses the keys of the active node's workspace; else it needs a `candidate`.
    """
    config = reloader.current
    primary: Target = orders.database if orders else config.database.dsn or ""
    settings = config.reranker.settings(workspace.root)
    reranker = await trio.to_thread.run_sync(load_reranker, settings)
    async with AsyncExitStack() as stack:
        asyncio_thread = await stack.enter_async_context(open_asyncio_thread())
        cluster = None
        shared = None
        if await migrate.pending(asyncio_thread, primary):
            raise StartRefused(
                "the database is empty or from an earlier version: start the active node first"
            )
        if candidate is not None and orders is None:
            cluster = FailoverStart(candidate, workspace, asyncio_thread, str(primary))
            await cluster.read_keys()
        db = await stack.enter_async_context(
            open_reader_database(asyncio_thread, primary, config.readers.replica)
        )
        if candidate is not None:
            shared = await open_shared(db, candidate.key)  # refuses a database without keys
        if cluster is not None:
            await cluster.attach(db)
            shared = cluster.shared
        models: list[Embedder] = []
        await app.open_model(stack, config, workspace, models.append)
        configured = await follow_switch(db, workspace, reloader, models[0], is_alone=False)
        config = reloader.current
        embedder = await db.read(app.check_model, configured)
        keys = KeyStore(workspace.keys, shared)
        mesh_id = await db.read(_mesh_id)
        if mesh_id is None:
            raise StartAgain("the active node has not finished its first start")
        reserve = await db.read(node_state.stored_reserve)
        node = LocalNode(
            identity=keys.node(),
            keys=keys,
            clock=HybridClock(partial(wall_ms, app.wall), reserve),
            scopes=Scopes(keys.own_handle_key()),
            mesh_id=mesh_id,
            wall=app.wall,
        )
        calibration = Calibration()
        if config.embedding.provider != "precomputed":
            calibration = await stored_calibration(db, embedder, stores=False)
        services = compose(
            workspace,
            reloader,
            db,
            node,
            embedder,
            calibration,
            ClockStart(reserve, None),
            config.eviction.settings(config.search.index),
            reranker,
            shared=shared,
            shared_tiers=(cluster.files.tier,) if cluster else (),
        )
        services.lifecycle.become_reader()
        record_durations(services)
        reloader.on_change(partial(app.apply_config, services))
        follower = await stack.enter_async_context(open_follower(services, primary))
        services.lifecycle.follow(lambda: follower.refusal)
        db.has_lease = lambda: follower.has_lease
        services.search.is_catching_up = lambda _: follower.active.is_catching_up
        services.search.lacks_copies = lambda _: follower.active.lacks_copies
        services.search.is_in_step = lambda _: follower.active.is_in_step
        await follower.load()
        yield follower


async def _mesh_id(tx: Tx) -> str | None:
    kept = await node_state.get(tx, "mesh_id")
    return None if kept is None else kept.decode()


async def serve_reader(
    follower: Follower,
    announce: Callable[[str], None],
    port: int = 0,
    parent: Parent | None = None,
    *,
    task_status: trio.TaskStatus[str] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Follow and serve until cancelled; passes the URL on once the reader has its first lease."""
    services = follower.services
    repeat = partial(every, health=services.local.health)
    accesses = _AccessCounts(follower)
    services.user_guard.store = partial(_report_users, follower)
    application = partial(ReaderApplication, follower, is_beside=parent is not None)
    session = partial(ReaderSession, follower)
    settings = services.reloader.current.agent_port.settings()
    store_uses = partial(services.authority.uses.store, services.db)
    work = {
        "access counts": (ACCESSES_S, accesses.send),
        "context log": (1.0, services.sessions.store_contexts),
        "embedder probe": (PROBE_INTERVAL_S, services.probe_embedders),
        "token uses": (token_uses.STORE_INTERVAL_S, store_uses),
    }
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follower.run)
            nursery.start_soon(services.recall_log.run)
            nursery.start_soon(_restart_when_outdated, services)
            for name, (seconds, tick) in work.items():
                nursery.start_soon(partial(repeat, partial(float, seconds), tick, name=name))
            if parent is not None:  # a shared port gets requests as soon as it is open
                await follower.wait_ready()
                services.lifecycle.serve()
            url = await nursery.start(server.serve, services, port, application)
            announce(f"http: {url}")
            if parent is None:
                await follower.wait_ready()
                for address in await nursery.start(listener.serve, services, settings, session):
                    announce(f"agents: {address}")
            else:
                connections = listener.Connections(services, settings, session)
                nursery.start_soon(_take_connections, parent.control, connections)
                nursery.start_soon(_report_readiness, parent.control, follower)
            services.lifecycle.serve()
            task_status.started(url)
    finally:
        with trio.move_on_after(FLUSH_S, shield=True):
            await _flush(services, accesses)


async def _flush(services: Services, accesses: _AccessCounts) -> None:
    for store in (
        accesses.store,
        services.recall_log.store,
        services.sessions.store_contexts,
        partial(services.authority.uses.store, services.db),
    ):
        try:
            await store()
        except MnemeshError as error:
            log.warning("the records of the last recalls are lost: %s", error)


async def _restart_when_outdated(services: Services) -> None:
    """Raise StartAgain once something has changed that a process reads only when it starts."""
    node = services.local
    model = services.index.embedder.model_id
    while True:
        await trio.sleep(CHECK_S)
        with suppress(Unavailable):  # which the follower reports
            mesh_id = await services.db.read_committed(_mesh_id)
            stored = await services.db.read_committed(memories.stored_model)
            if mesh_id != node.mesh_id or stored not in (None, model):
                break
    raise StartAgain("the node has joined a mesh, or changed its embedding model")


async def _report_users(follower: Follower, agent_ids: Collection[AgentId]) -> None:
    """Tell the active node, which checks all writes, that agents serve users."""
    with trio.move_on_after(ACCESSES_S), suppress(*link.CONNECTION_ERRORS):
        connection = await follower.active.connect()
        try:
            await connection.stream.send(link.frame(link.ServingUsers([*agent_ids])))
            await connection.receive_frame()
            return
        finally:
            await connection.close()
    raise link.NoActiveNode


class _AccessCounts:
    """Reports the hits of recalls to the active node, which stores their counts and evicts."""

    def __init__(self, follower: Follower) -> None:
        self._follower = follower
        self._residency = follower.services.index.residency
        self._connection: link.Connection | None = None
        self._waiting: Counter[bytes] = Counter()

    async def send(self) -> None:
        """Send the counts. Without an active node, they are kept for the next one."""
        self._waiting.update(self._residency.take_accesses())
        if not self._waiting:
            return
        is_sent = False
        try:
            with (
                trio.move_on_after(ACCESSES_S),
                suppress(link.NoActiveNode, *link.CONNECTION_ERRORS),
            ):
                self._connection = self._connection or await self._follower.active.connect()
                await self._connection.stream.send(link.frame(link.Accesses(self._waiting)))
                await self._connection.receive_frame()
                self._waiting = Counter()
                is_sent = True
        finally:
            if not is_sent and self._connection is not None:
                connection = self._connection
                self._connection = None
                await connection.close()

    async def store(self) -> None:
        """Write the counts to the database, at a stop."""
        if self._connection is not None:
            await self._connection.close()
        self._waiting.update(self._residency.take_accesses())
        if self._waiting:
            await self._follower.services.db.transact(memories.count_access, self._waiting)


async def _report_readiness(control: socket.socket, follower: Follower) -> None:
    while True:
        with suppress(OSError):  # the node is paused, or has ended
            control.send(pool.BEHIND if follower.refusal else pool.READY)
        await trio.sleep(pool.REPORT_S)


async def _take_connections(control: socket.socket, connections: listener.Connections) -> None:
    """Serve the connections that the node hands over."""
    size = array.array("i").itemsize
    async with trio.open_nursery() as nursery:
        while True:
            await trio.lowlevel.wait_readable(control)
            try:
                kind, rights, _, _ = control.recvmsg(1, socket.CMSG_LEN(size))
            except ConnectionError:
                kind = b""
            if not kind:  # `wait_for_end` stops the reader
                return
            for _, _, data in rights:
                (descriptor,) = array.array("i", data)
                raw = trio.socket.from_stdlib_socket(socket.socket(fileno=descriptor))
                serve = connections.serve_tls if kind == pool.TLS else connections.serve_unix
                nursery.start_soon(serve, trio.SocketStream(raw))


async def wait_for_end(parent_pid: int) -> None:
    """Return once the node that started this process has ended."""
    while os.getppid() == parent_pid:  # noqa: ASYNC110 - there is no portable event
        await trio.sleep(pool.REPORT_S)
