"""Up to three nodes in one process, each with its own database."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.embedded import EmbeddedServer
from storage.postgres.pool import Database, open_database
from tests.support.erasure_nodes import ErasureNode, Wall, make_node
from tests.support.postgres import SETTINGS, create_database, drop_database


@pytest.fixture
def wall() -> Wall:
    """The clock of both nodes."""
    return Wall()


@pytest.fixture
async def origin(db: Database, tmp_path: Path, wall: Wall) -> ErasureNode:
    """The node that starts erasures."""
    return make_node(db, tmp_path / "origin", wall)


@pytest.fixture
async def peer(
    asyncio_thread: AsyncioThread,
    postgres_server: EmbeddedServer,
    migrated_template: str,
    tmp_path: Path,
    wall: Wall,
) -> AsyncIterator[ErasureNode]:
    """A second node; a member of the projects that `join` makes with it."""
    async with _database(asyncio_thread, postgres_server, migrated_template) as database:
        yield make_node(database, tmp_path / "peer", wall)


@pytest.fixture
async def third(
    asyncio_thread: AsyncioThread,
    postgres_server: EmbeddedServer,
    migrated_template: str,
    tmp_path: Path,
    wall: Wall,
) -> AsyncIterator[ErasureNode]:
    """A third node."""
    async with _database(asyncio_thread, postgres_server, migrated_template) as database:
        yield make_node(database, tmp_path / "third", wall)


@asynccontextmanager
async def _database(
    thread: AsyncioThread, server: EmbeddedServer, template: str
) -> AsyncIterator[Database]:
    with trio.fail_after(60):
        target = await create_database(thread, server, template)
    async with open_database(thread, target, SETTINGS) as database:
        yield database
    with trio.fail_after(60):
        await drop_database(thread, server, target)
