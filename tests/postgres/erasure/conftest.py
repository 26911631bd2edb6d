"""Up to three nodes in one process, each with its own database."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.pool import Database
from tests.support.erasure_nodes import ErasureNode, Wall, make_node
from tests.support.postgres import SETTINGS, WarmDatabases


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
    asyncio_thread: AsyncioThread, warm_databases: WarmDatabases, tmp_path: Path, wall: Wall
) -> AsyncIterator[ErasureNode]:
    """A second node; a member of the projects that `join` makes with it."""
    async with warm_databases.lend() as warm:
        yield make_node(Database(asyncio_thread, warm.pool, SETTINGS), tmp_path / "peer", wall)


@pytest.fixture
async def third(
    asyncio_thread: AsyncioThread, warm_databases: WarmDatabases, tmp_path: Path, wall: Wall
) -> AsyncIterator[ErasureNode]:
    """A third node."""
    async with warm_databases.lend() as warm:
        yield make_node(Database(asyncio_thread, warm.pool, SETTINGS), tmp_path / "third", wall)
