"""What the active node does for its readers and standbys."""

from __future__ import annotations

import socket
from typing import Final

import trio

from gossip.settings import parse_address
from node.process.barrier import Barrier
from node.process.periodic import every
from node.readers import link
from node.readers.follower import follower_name
from node.readers.mirror import clear_erasure
from node.readers.pool import ReaderPool, remove_unused
from node.readers.workspace import readers_folder
from node.services import Services
from storage.errors import Unavailable
from storage.rows.local import followers

POLL_S: Final = 1.0
DROP_TOPICS_S: Final = 600.0
"""How often old notes about changed caches are deleted; see `TOPICS` in `mirror.py`."""
ANY_ADDRESS: Final = ("", "0.0.0.0", "::")


async def prepare(services: Services) -> None:
    """Make deletions wait for followers, if there can be any; call it before erasures resume."""
    config = services.reloader.current
    db = services.db
    await trio.to_thread.run_sync(remove_unused, services.workspace, config.readers.count)
    known = await db.read(followers.all_followers)
    if not (config.database.dsn or config.readers.count or known):
        return
    services.readers.barrier = barrier = Barrier(db)
    services.erasure.confirm_elsewhere = barrier.confirm_erasure
    if services.shared is not None:  # its files outlast its turn as the active node
        name = follower_name(services.workspace.hot.parent)
        await db.transact(followers.register, barrier.run, name, "active")
    await _take_over_from_earlier_runs(services, barrier)


async def serve(services: Services, port: int) -> None:
    """Serve the readers of a node that is ready at this HTTP port, until cancelled."""
    health = services.local.health
    barrier = services.readers.barrier

    async def drop_topics() -> None:
        await services.db.transact(followers.drop_topics)

    async with trio.open_nursery() as nursery:
        if barrier is not None:
            tick = _Publisher(services, barrier, nursery).tick
            nursery.start_soon(
                lambda: every(lambda: POLL_S, tick, name="readers", health=health, first_after=0.0)
            )
        if services.reloader.current.readers.count:
            nursery.start_soon(ReaderPool(services, port).run)
        await every(lambda: DROP_TOPICS_S, drop_topics, name="changed topics", health=health)


async def _take_over_from_earlier_runs(services: Services, barrier: Barrier) -> None:
    """Finish the erasures that this workspace's earlier processes owe, and retire removed
    readers."""
    db = services.db
    workspace = services.workspace
    name = follower_name(workspace.hot.parent)
    own_readers = follower_name(readers_folder(workspace))
    count = services.reloader.current.readers.count
    for row in await barrier.poll():
        folder, _, number = row.name.rpartition("/")
        if row.run == barrier.run:
            for erasure_id in row.erasing:
                await clear_erasure(services, erasure_id)
                await db.transact(followers.confirm, barrier.run, [erasure_id])
        elif row.lease_ms:
            continue
        elif row.name == name and services.shared is not None:
            await db.transact(followers.inherit, barrier.run, name)
        elif folder == own_readers and int(number) > count:
            await db.transact(followers.retire, row.name)


class _Publisher:
    """Keeps the node's record in the database current, and opens the link for the first reader."""

    def __init__(self, services: Services, barrier: Barrier, nursery: trio.Nursery) -> None:
        self._services = services
        self._barrier = barrier
        self._nursery = nursery
        self._address: tuple[str, int] | None = None
        self._published: tuple[int, bytes] | None = None
        self._history: tuple[int, followers.History] | None = None

    async def tick(self) -> None:
        services = self._services
        db = self._services.db
        barrier = self._barrier
        if db.is_locked_out:  # `status` reports that
            return
        await _take_over_from_earlier_runs(services, barrier)
        term = db.lock.term if db.lock is not None else 0
        if self._history is None or self._history[0] != term or barrier.known:
            self._history = term, await db.read_committed(followers.history)
        try:
            has_reader = any(row.role == "reader" for row in barrier.known)
            if self._address is None and (has_reader or services.reloader.current.readers.count):
                self._address = await self._listen()
        finally:
            record = link.Published(
                barrier.run,
                self._history[1],
                services.mesh.replica.quarantines.any_catching_up(),
                self._address,
                services.local.identity.certificate_der,
                any(map(services.mesh.lacks_copies, services.access.current.projects)),
                services.mesh.agreement.is_all_in_step(),
                services.lifecycle.not_ready if services.lifecycle.is_halted else None,
            )
            sealed = link.seal(services.authority, record)
            if self._published != (term, sealed):
                await db.transact(followers.publish, link.STATE_KEY, sealed)
                self._published = term, sealed

    async def _listen(self) -> tuple[str, int]:
        from node.readers.link_server import LinkServer  # imports the HTTP application

        config = self._services.reloader.current
        listen = config.readers.listen
        advertise = config.readers.advertise
        host, port = parse_address(listen) if listen else (config.network.address, 0)
        try:
            listeners = await trio.open_tcp_listeners(port, host=host or None)
        except OSError as error:
            raise Unavailable(f"readers.listen: cannot listen there: {error.strerror}") from error
        server = LinkServer(self._services, self._barrier.run)
        await self._nursery.start(trio.serve_listeners, server.serve, listeners)
        if advertise is not None:
            return parse_address(advertise)
        port = listeners[0].socket.getsockname()[1]
        if host in ANY_ADDRESS:
            host = socket.gethostname()
        return host, port
