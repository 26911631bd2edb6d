"""Start and stop of a node.

A node is ready when it is loaded, unfinished erasures were resumed, and every listener is bound.
SIGTERM or SIGINT stops it gracefully, or ends it after 7 s: a worker thread cannot be cancelled,
and what is committed survives a kill. SIGHUP reloads the configuration.
"""

from __future__ import annotations

import gc
import logging
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, TextIO
from urllib.parse import urlsplit

import trio

from erasure import driver, notices, physical_schedule
from gossip import service
from gossip.drain import drain
from node.access.cluster_keys import HOW, cluster_key
from node.admin import restore, went_back
from node.agentport import listener
from node.asgi.server import serve
from node.config.load import Config, load_config
from node.config.reload import Reloader
from node.config.reloads import Reloads
from node.process import service_manager
from node.process.clock_reserve import ClockReserveKeeper
from node.process.lifecycle import Lifecycle
from node.process.periodic import every
from node.process.roles import Role
from node.process.signals import Signals, receive_signals
from node.process.workspace import Workspace
from node.readers import active
from node.runtime import failover, late_replay
from node.runtime.app import open_node
from node.runtime.failover_start import Candidate
from node.runtime.switched_model import Handover
from node.services import Services
from node.serving import background, standby
from node.telemetry.logs import open_logs
from storage.activity import REST_S
from storage.errors import MnemeshError, NotActive, StartRefused, first_error, is_disk_full
from storage.identity.clock import wall_ms
from storage.postgres.connector import DatabaseUnreachable
from storage.postgres.database_errors import CommitUnknown, DatabaseUnavailable
from storage.postgres.embedded import EmbeddedServer
from storage.rows.local.node_files import ClusterKeyError

if TYPE_CHECKING:
    from node.readers.reader import Parent

log = logging.getLogger(__name__)

STOP_S = 7.0
"""Seconds that a graceful stop may take; the embedded PostgreSQL may need some more."""

OUTAGES = (DatabaseUnavailable, DatabaseUnreachable, CommitUnknown, NotActive)
"""Errors of a start or a takeover after which a process of a cluster starts again."""

Announce = Callable[[str], None]


@dataclass(slots=True)
class _HttpAccess:
    """What clients know of the HTTP API; it outlasts a new start within the process."""

    port: int = 0
    credential: str | None = None
    on_first_use: bool = False


class _Start(NamedTuple):
    """What the process was started as."""

    role: Role
    candidate: Candidate | None
    parent: Parent | None
    on_demand: bool
    server: Future[EmbeddedServer] | None


def run_prepared(
    workspace: Workspace,
    config: Config,
    announce: Announce,
    console: TextIO | None,
    *,
    role: Role,
    parent: Parent | None,
    on_demand: bool,
    server: Future[EmbeddedServer] | None,
) -> None:
    """The rest of `start.run_node`, which has locked the workspace and may have a `server`."""
    report = partial(_report, announce)
    candidate = _candidate(config, Role.ACTIVE if parent else role, report)
    start = _Start(role, candidate, parent, on_demand, server)
    reloader = Reloader(config, partial(load_config, workspace.root, os.environ))
    settings = config.log.settings()
    with open_logs(workspace.logs, settings):  # the caller prints the error that is raised
        try:
            with open_logs(workspace.logs, settings, console=console):
                trio.run(_main, workspace, reloader, report, start)
        except BaseExceptionGroup as group:
            known, unknown = group.split(_is_expected)
            if known is None or unknown is not None:
                log.critical("the node ended by a fault of its own", exc_info=group)
                raise
            error = first_error(known)
            log.error("the node ended: %s", error, exc_info=known)
            raise error from None


def _is_expected(error: BaseException) -> bool:
    """Whether an error is no fault of the program, so that one line explains it."""
    return isinstance(error, MnemeshError) or is_disk_full(error)


def _candidate(config: Config, role: Role, announce: Announce) -> Candidate | None:
    """None for a single node: one without a cluster key, or with the embedded database."""
    key = cluster_key(os.environ)
    is_standby = role is not Role.ACTIVE
    if is_standby and config.database.dsn is None:
        raise StartRefused(
            f"--{role} needs the active node's PostgreSQL: set database.dsn or MNEMESH_DSN"
        )
    if is_standby and key is None:
        raise ClusterKeyError(f"--{role} needs the key that the active node has: {HOW}")
    if key is None or config.database.dsn is None:
        return None
    return Candidate(key, is_standby, announce)


def _report(announce: Announce, line: str) -> None:
    """Announce a line, which the service manager shows as the status of the node."""
    announce(line)
    service_manager.notify(f"STATUS={line}")


async def _main(
    workspace: Workspace, reloader: Reloader, announce: Announce, start: _Start
) -> None:
    signals = Signals()
    async with trio.open_nursery() as outer:
        await outer.start(receive_signals, signals)
        async with trio.open_nursery() as watchers:
            outer.start_soon(_limit_stop, signals, watchers.cancel_scope)
            http = _HttpAccess(on_first_use=start.on_demand)
            if start.parent is not None:
                http = _HttpAccess(start.parent.orders.port, start.parent.orders.credential)
                outer.start_soon(_stop_with, start.parent, signals)
            async with AsyncExitStack() as stack:
                kept = Handover(stack)
                if start.server is not None:
                    server = start.server.result()  # raised here, a failure is logged
                    kept.server = server.connect_kwargs
                    stack.push_async_callback(server.aclose)
                    watchers.start_soon(server.watch)
                while not signals.stop.is_set():
                    await _run(workspace, reloader, watchers, signals, announce, http, start, kept)
                    reloader = Reloader(reloader.current, reloader.load)
            watchers.cancel_scope.cancel()
        outer.cancel_scope.cancel()


async def run_on_server(
    workspace: Workspace, server: EmbeddedServer, signals: Signals, announce: Announce
) -> None:
    """Run a node until `signals.stop`; the caller keeps the workspace's lock and the server."""
    load = partial(load_config, workspace.root, os.environ)
    http = _HttpAccess(on_first_use=True)
    start = _Start(Role.ACTIVE, candidate=None, parent=None, on_demand=True, server=None)
    async with trio.open_nursery() as watchers, AsyncExitStack() as stack:
        kept = Handover(stack, server.connect_kwargs)
        while not signals.stop.is_set():
            reloader = Reloader(load().config, load)
            await _run(workspace, reloader, watchers, signals, announce, http, start, kept)


async def _run(
    workspace: Workspace,
    reloader: Reloader,
    watchers: trio.Nursery,
    signals: Signals,
    announce: Announce,
    http: _HttpAccess,
    start: _Start,
    handover: Handover,
) -> None:
    """Load the node and serve, until a signal stops it or it has to start again."""
    if http.port:  # free the hot graph of the previous run before loading the next
        gc.unfreeze()
        gc.collect()
    candidate = start.candidate
    is_reader = start.role is Role.READER
    try:
        if is_reader:
            await _run_reader(workspace, reloader, signals, announce, http, start)
            return
        async with (
            open_node(workspace, reloader, watchers, candidate, handover) as services,
            AsyncExitStack() as stack,
        ):
            await _serve(services, signals, announce, http, stack)
    except BaseException as error:
        has_run = http.port if is_reader else candidate and candidate.has_joined
        causes = (failover.StartAgain, *(OUTAGES if has_run else ()))
        known, unknown = BaseExceptionGroup("", [error]).split(causes)
        if known is None or unknown is not None:
            raise
        cause = first_error(known)
        log.warning("the node starts again: %s", getattr(cause, "reason", cause))
        signals.serving = False
        if is_reader or not isinstance(cause, failover.StartAgain):
            await trio.sleep(failover.RETRY_S)


async def _run_reader(
    workspace: Workspace,
    reloader: Reloader,
    signals: Signals,
    announce: Announce,
    http: _HttpAccess,
    start: _Start,
) -> None:
    from node.readers.reader import open_reader, serve_reader

    orders = start.parent.orders if start.parent else None
    async with (
        open_reader(workspace, reloader, start.candidate, orders) as follower,
        trio.open_nursery() as nursery,
    ):
        services = follower.services
        authority = follower.services.authority
        http.credential = authority.local_credential = http.credential or authority.local_credential
        _start_supervision(nursery, services, signals)
        url = await nursery.start(serve_reader, follower, announce, http.port, start.parent)
        http.port = urlsplit(url).port or 0
        _become_ready(services, signals, announce)
        await signals.stop.wait()
        _begin_stop(services.lifecycle, announce)
        nursery.cancel_scope.cancel()


async def _stop_with(parent: Parent, signals: Signals) -> None:
    from node.readers.reader import wait_for_end

    await wait_for_end(parent.orders.pid)
    signals.stop.set()


async def _limit_stop(signals: Signals, starting: trio.CancelScope) -> None:
    """End the process STOP_S after the first signal, and at once after a second one."""
    await signals.stop.wait()
    if not signals.serving:
        starting.cancel()
    limit = threading.Timer(STOP_S, _end)
    limit.daemon = True
    limit.start()
    try:
        await signals.stop_now.wait()
        _end()
    finally:
        limit.cancel()


def _end() -> None:
    """Exit without joining worker threads; the server and snapshot writers end with the process."""
    log.warning("forced shutdown; unfinished work abandoned")
    os._exit(0)


async def _serve(
    services: Services,
    signals: Signals,
    announce: Announce,
    http: _HttpAccess,
    stack: AsyncExitStack,
) -> None:
    """Serve until a signal; `stack` takes what must stay open until the workers have ended."""
    authority = services.authority
    http.credential = authority.local_credential = http.credential or authority.local_credential
    was_standby = services.lifecycle.role is Role.STANDBY
    async with trio.open_nursery() as workers:
        async with trio.open_nursery() as listeners:
            if was_standby:
                await _start_http(listeners, services, announce, http)
                if not await _stand_by(services, signals, announce):
                    workers.cancel_scope.cancel()
                    return
                await stack.enter_async_context(standby.take_over(services))
            if (keyring := services.erasure.keyring) is not None and keyring.is_new:
                announce(
                    f"warning: created the keyring {keyring.path}. Losing it loses all encrypted "
                    "backups, so keep it on storage that outlasts this machine, and apart from "
                    "the backups."
                )
            await active.prepare(services)
            down_ms = await _resume(services)
            _start_workers(workers, services, signals)
            bound = await listeners.start(partial(service.run, services.mesh, down_ms=down_ms))
            for address in bound:
                announce(f"peers: {address}")
            await workers.start(went_back.watch, services, announce)
            await workers.start(driver.run, services.erasure)
            await _start_physical(workers, services)
            if not was_standby:
                await _start_http(listeners, services, announce, http)
            await went_back.await_verdict(services, down_ms)
            if await restore.catch_up(services, signals.stop, announce):
                port = services.reloader.current.agent_port.settings()
                for address in await listeners.start(listener.serve, services, port):
                    announce(f"agents: {address}")
                _become_ready(services, signals, announce)
                listeners.start_soon(active.serve, services, http.port)
                workers.start_soon(restore.await_memories, services)
            await signals.stop.wait()
            _begin_stop(services.lifecycle, announce)
            await drain(services.mesh)
            listeners.cancel_scope.cancel()
        workers.cancel_scope.cancel()
    if services.lifecycle.role is Role.ACTIVE:
        await services.workers.snapshots.last_write()
        await _save_clock_reserve(services.workers.clock_reserve)
        await _save_token_uses(services)


async def _resume(services: Services) -> int:
    """Go on with the deletions that the last run began; returns how long no node ran, in ms."""
    await services.workers.clock_reserve.extend()  # the stored upper bound of issued timestamps
    await driver.resume(services.erasure)
    # A notice asks a peer to erase its copies.
    # Lost erasures are in the audit log but missing from a restored database.
    if await notices.repeat_lost(services.erasure):
        await driver.resume(services.erasure)
    await late_replay.finish(services)
    await services.orders.start()
    await background.finish_forgets(services)
    await restore.finish_replay(services)
    last_seen = services.workers.clock_reserve.last_seen_ms
    # A clock that was set back hides how long the node was down.
    down_ms = abs(wall_ms(services.local.wall) - last_seen) if last_seen is not None else 0
    await restore.quarantine_content(services)  # after a restore: no content until deletions sync
    return down_ms


async def _start_physical(nursery: trio.Nursery, services: Services) -> None:
    """Do an overdue rewrite of the database files, then leave the later ones to the schedule."""
    name = "physical erasure"
    health = services.local.health
    with health.attempt(name):
        await services.workers.physical.catch_up()
    interval = physical_schedule.INTERVAL_S
    physical = services.workers.physical
    repeat = partial(every, name=name, health=health, activity=services.db.activity)
    repeat = partial(repeat, resting_s=lambda: interval if physical.has_bytes else REST_S)
    nursery.start_soon(repeat, lambda: interval, physical.tick)


async def _start_http(
    nursery: trio.Nursery, services: Services, announce: Announce, http: _HttpAccess
) -> None:
    url = await nursery.start(partial(serve, on_first_use=http.on_first_use), services, http.port)
    http.port = urlsplit(url).port or 0
    announce(f"http: {url}")


async def _stand_by(services: Services, signals: Signals, announce: Announce) -> bool:
    """Wait until this process has the database lock; False if a signal stops it first."""

    async def wait() -> None:
        await standby.wait_for_lock(services)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait)
        _start_supervision(nursery, services, signals)
        gc.collect()
        gc.freeze()  # so that a takeover has little to collect
        services.workspace.write_pid()
        service_manager.notify("READY=1")
        announce(f"standby: node {services.local.node_id.hex()}, waiting for the database lock")
        signals.serving = True
        await signals.stop.wait()
        _begin_stop(services.lifecycle, announce)
        nursery.cancel_scope.cancel()
    return not signals.stop.is_set()


def _begin_stop(lifecycle: Lifecycle, announce: Announce) -> None:
    lifecycle.end("stopping")
    service_manager.notify("STOPPING=1")
    announce("stopping")


def _become_ready(services: Services, signals: Signals, announce: Announce) -> None:
    gc.collect()
    gc.freeze()  # collecting over all loaded memories would block the loop
    services.lifecycle.serve()
    services.workspace.write_pid()
    service_manager.notify("READY=1")
    announce(f"ready: node {services.local.node_id.hex()}")
    # Residents are the memories in the in-memory index.
    log.info("ready", extra={"data": {"residents": len(services.index.residency.graph)}})
    signals.serving = True


def _start_workers(nursery: trio.Nursery, services: Services, signals: Signals) -> None:
    background.start(nursery, services)
    _start_supervision(nursery, services, signals)


def _start_supervision(nursery: trio.Nursery, services: Services, signals: Signals) -> None:
    """Start what SIGHUP and the service manager's watchdog need."""
    nursery.start_soon(_reload_on_signal, services.reloads, signals)
    if (interval := service_manager.watchdog_s()) is not None:
        beat = partial(service_manager.beat, services.asyncio_thread)
        repeat = partial(every, health=services.local.health)
        nursery.start_soon(partial(repeat, lambda: interval, beat, name="watchdog"))


async def _reload_on_signal(reloads: Reloads, signals: Signals) -> None:
    while True:
        await signals.wait_reload()
        await reloads.run()


async def _save_clock_reserve(reserve: ClockReserveKeeper) -> None:
    """Raise the reserve at a stop; if that fails, the next start is as after a crash."""
    try:
        with trio.move_on_after(1.0, shield=True):
            await reserve.extend()
    except (MnemeshError, OSError) as error:
        log.warning("the clock reserve was not raised at the stop: %s", error)


async def _save_token_uses(services: Services) -> None:
    try:
        with trio.move_on_after(1.0, shield=True):
            await services.authority.uses.store(services.db)
    except MnemeshError as error:
        log.warning("the last uses of tokens were not stored at the stop: %s", error)
