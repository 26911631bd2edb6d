"""Nodes in this process on a real server that fails over to an older copy, or is restored."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import trio
import yaml

from node.admin.backup import write_backup
from node.admin.restore import Restored, finish_restore, restore_backup
from node.asgi.application import Application
from node.config.load import load_config
from node.config.reload import Reloader
from node.process.workspace import Workspace
from node.readers.follower import Follower
from node.readers.reader import open_reader
from node.runtime import app
from node.runtime.failover_start import Candidate
from node.services import Services
from node.serving import run
from storage.errors import ungrouped
from storage.hot.settings import HotSettings
from storage.postgres import dump
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.install import find_programs
from storage.postgres.migrate import migrate
from storage.postgres.pool import open_database
from tests.support.cluster import PostgresServer, make_server, readable_folder
from tests.support.memory import FakeEmbedder, World
from tests.support.services import LOCAL, PORT, Edge

CLUSTER_KEY = bytes(range(32))
_numbers = count()


@dataclass
class Servers:
    """The primary, whose database `mnemesh` is a migrated template."""

    primary: PostgresServer

    def replica(self) -> PostgresServer:
        """A running replica that commits do not wait for."""
        return self.primary.copy(f"copy{next(_numbers)}", synchronous=False)

    def fall_behind(self) -> PostgresServer:
        """A replica that has stopped at the present state."""
        behind = self.replica()
        behind.stop()
        return behind

    def fail_over(self, behind: PostgresServer) -> None:
        """Kill the primary, and promote a stopped replica at its address."""
        self.primary.kill()
        behind.port = self.primary.port
        behind.start()
        behind.promote()
        self.primary = behind


@dataclass
class Site:
    """The workspaces of one node, and its database."""

    servers: Servers
    folder: Path
    database: str
    key: bytes | None = None
    config: dict[str, Any] = field(default_factory=dict)

    @property
    def dsn(self) -> str:
        return self.dsn_at(self.servers.primary)

    def dsn_at(self, server: PostgresServer) -> str:
        return f"{server.dsn.rpartition('/')[0]}/{self.database}"

    def sql(self, *statements: str) -> list[str]:
        """Run statements as the superuser."""
        return self.servers.primary.sql(*statements, database=self.database)

    def workspace(self, name: str = "node") -> Workspace:
        workspace = Workspace(self.folder / name)
        workspace.prepare()
        config = {"database": {"dsn": self.dsn, "lease": "10m"}, **self.config}
        (workspace.root / "agent.yaml").write_text(yaml.safe_dump(config), encoding="utf-8")
        return workspace

    def _reloader(self, workspace: Workspace) -> Reloader:
        load = partial(load_config, workspace.root, {})
        return Reloader(load().config, load)

    @asynccontextmanager
    async def node(self, name: str = "node") -> AsyncIterator[Edge]:
        """The active node after its start, without workers or listeners."""
        workspace = self.workspace(name)
        candidate = None if self.key is None else Candidate(self.key, True)
        with ungrouped():
            async with (
                trio.open_nursery() as nursery,
                app.open_node(workspace, self._reloader(workspace), nursery, candidate) as services,
            ):
                await run._resume(services)
                services.lifecycle.serve()
                services.authority.local_credential = LOCAL
                application = Application(services, services.authority, PORT)
                yield Edge(
                    as_world(services), services.authority, application, services.asyncio_thread
                )
                await services.workers.clock_reserve.extend()

    @asynccontextmanager
    async def reader(self, name: str = "reader") -> AsyncIterator[Follower]:
        """A loaded reader that follows nothing yet."""
        assert self.key is not None
        workspace, candidate = self.workspace(name), Candidate(self.key, True)
        async with open_reader(workspace, self._reloader(workspace), candidate, None) as follower:
            follower.services.db.has_lease = lambda: True  # type: ignore[attr-defined]
            yield follower

    def dump(self) -> Path:
        """A new file with the output of `pg_dump`."""
        file = self.folder / f"{next(_numbers)}.dump"
        self._run("pg_dump", "--format=custom", f"--file={file}")
        return file

    def restore(self, file: Path) -> None:
        """Replace the tables in place, as `pg_restore --clean` does."""
        self._run("pg_restore", "--clean", "--single-transaction", str(file), user="postgres")

    def _run(self, tool: str, *options: str, user: str = "mnemesh") -> None:
        database, _ = dump.connection_options(self.dsn.replace("mnemesh@", f"{user}@"))
        subprocess.run([find_programs() / tool, database, *options], check=True, timeout=120)

    def use_keyring(self) -> Path:
        """Configure a keyring for the next start; returns its path."""
        keyring = self.folder / "keyring"
        self.config = self.config | {"backup": {"keyring": str(keyring), "keyring_copies": "7d"}}
        return keyring

    async def back_up(self, edge: Edge, name: str = "backup", **options: Any) -> Path:
        """`mnemesh backup` into a new folder."""
        workspace, folder = edge.services.workspace, self.folder / name
        config = self._reloader(workspace).current
        await write_backup(
            workspace, config, edge.services.db, self.dsn, folder, app.wall(), len, **options
        )
        return folder

    async def restore_backup(
        self, folder: Path, keyring: Path | None, *, accept: bool = False
    ) -> Restored:
        """Destroy the database and the workspace, then `mnemesh restore --alone`."""
        self.servers.primary.sql(
            f"DROP DATABASE {self.database} WITH (FORCE)",
            f"CREATE DATABASE {self.database} OWNER mnemesh",
            database="postgres",
        )
        shutil.rmtree(self.folder / "node")
        workspace = Workspace(self.folder / "node")
        _, done = await restore_backup(
            workspace,
            folder,
            {},
            app.wall(),
            len,
            catch_up=False,
            keyring_path=keyring,
            accept=accept,
        )
        self.sql("UPDATE node_lease SET seconds = 0.1")  # instead of waiting for ten minutes
        return done

    async def finish_restore(self, name: str = "node", **options: Any) -> Any:
        """`mnemesh restore --finish --alone`."""
        workspace = self.workspace(name)
        config = self._reloader(workspace).current
        async with open_asyncio_thread() as thread, open_database(thread, self.dsn) as db:
            done = await finish_restore(
                workspace, db, config, app.wall(), catch_up=False, **options
            )
        return done.ended_tokens


def as_world(services: Services) -> World:
    return World(services, HotSettings(), [app.wall()])


@pytest.fixture(scope="session")
def servers() -> Iterator[Servers]:
    async def prepare(dsn: str) -> None:
        async with open_asyncio_thread() as thread:
            await migrate(thread, dsn)

    with readable_folder() as folder:
        primary = make_server(folder / "pg")
        trio.run(prepare, primary.dsn)
        yield Servers(primary)


@pytest.fixture
def site(servers: Servers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    async def open_model(_: AsyncExitStack, *given: Any) -> None:
        opened: Callable[[object], None] = given[-1]
        opened(FakeEmbedder())

    monkeypatch.setattr(app, "open_model", open_model)
    name = f"site{next(_numbers)}"
    create = f"CREATE DATABASE {name} TEMPLATE mnemesh OWNER mnemesh STRATEGY FILE_COPY"
    servers.primary.sql(create, database="postgres")
    yield Site(servers, tmp_path, name)
    servers.primary.sql(f"DROP DATABASE {name} WITH (FORCE)", database="postgres")
