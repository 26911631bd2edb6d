"""The two roles of the embedded server."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import asyncpg
import pytest
import trio

from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.data_folder import SUPERUSER
from storage.postgres.embedded import EmbeddedServer, run_embedded
from storage.postgres.migrate import MIGRATIONS, migrate, read_migrations
from storage.postgres.owner_role import OWNER, migrate_as_owner
from storage.settings import EmbeddedSettings
from tests.support import prepared_cluster
from tests.support.postgres import FOR_THE_OWNER, run_sql

pytestmark = pytest.mark.postgres

LIMIT = 120


@pytest.fixture(scope="module")
def server(
    session_asyncio_thread: AsyncioThread, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EmbeddedServer]:
    """A server whose tables the role of the node made, as in earlier versions, after a start."""
    root = tmp_path_factory.mktemp("roles")
    (root / "memory").mkdir()
    prepared_cluster.place(root)
    settings = EmbeddedSettings(durable=False)
    with run_embedded(root / "memory" / "pg", root / "pg.log", settings) as made:
        trio.run(migrate, session_asyncio_thread, made.connect_kwargs)
        trio.run(migrate_as_owner, session_asyncio_thread, made.connect_kwargs, made.data_dir)
        yield made


async def assert_no_other_login(thread: AsyncioThread, server: EmbeddedServer) -> None:
    for user in (OWNER, SUPERUSER):
        with pytest.raises(asyncpg.InvalidAuthorizationSpecificationError, match="Peer"):
            await thread.call(run_sql, server.connect_kwargs | {"user": user}, "SELECT")


async def test_no_role_that_can_log_in_can_switch_the_triggers_off(
    asyncio_thread: AsyncioThread, server: EmbeddedServer
) -> None:
    with trio.fail_after(LIMIT):
        await assert_no_other_login(asyncio_thread, server)
        for statement in FOR_THE_OWNER:
            with pytest.raises(asyncpg.InsufficientPrivilegeError):
                await asyncio_thread.call(run_sql, server.connect_kwargs, statement)


async def test_a_failed_upgrade_leaves_usable_tables_and_no_login_of_the_owner(
    asyncio_thread: AsyncioThread, server: EmbeddedServer, tmp_path: Path
) -> None:
    newer, last = shutil.copytree(MIGRATIONS, tmp_path / "newer"), len(read_migrations())
    (newer / f"{last + 1:04d}_pre_t.sql").write_text("CREATE TABLE t (n serial)")
    (newer / f"{last + 2:04d}_pre_broken.sql").write_text("SELECT 1 / 0")
    target = server.connect_kwargs
    with trio.fail_after(LIMIT):
        with pytest.raises(StartRefused, match="pre_broken"):
            await migrate_as_owner(asyncio_thread, target, server.data_dir, directory=newer)
        await assert_no_other_login(asyncio_thread, server)
        await asyncio_thread.call(run_sql, target, "INSERT INTO t DEFAULT VALUES")
