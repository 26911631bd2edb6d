"""Released migrations never change, and an upgrade of the database is all or nothing."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.data_folder import SUPERUSER
from storage.postgres.embedded import EmbeddedServer, allow_login, run_embedded
from storage.postgres.migrate import (
    FIRST_RELEASE_CHECKSUMS,
    MIGRATIONS,
    SCHEMA_FILE,
    dump_schema,
    has_role,
    migrate,
    pending,
    read_migrations,
    run_script,
)
from storage.postgres.owner_role import _TRANSFER, OWNER, migrate_as_owner
from storage.settings import EmbeddedSettings
from tests.e2e.programs import programs
from tests.support import prepared_cluster
from tests.support.postgres import run_sql
from tests.upgrade.archives import install, load_database, unpack
from tests.upgrade.replay import EIGHTH, FIFTH, FIRST, FOURTH, NINTH, SECOND, SEVENTH, SIXTH, THIRD

pytestmark = pytest.mark.postgres


def applied_by(commit: str, folder: Path) -> dict[str, str]:
    """Checksums by name, of the migrations in the database that a release wrote."""
    dump = (unpack(commit, folder) / "a" / "database.sql").read_text(encoding="utf-8")
    return dict(re.findall(r"schema_migrations VALUES \(\d+, '(\w+)', '\\x(\w+)'", dump))


def test_no_released_migration_has_changed(tmp_path: Path) -> None:
    counts = {SECOND: 39, THIRD: 62, FOURTH: 72, FIFTH: 73, SIXTH: 76, SEVENTH: 89, EIGHTH: 92}
    counts |= {NINTH: 96}
    for commit, count in counts.items():
        released = applied_by(commit, tmp_path / commit)
        assert len(released) == count
        assert {each.name: each.checksum.hex() for each in read_migrations()[:count]} == released
    assert tuple(applied_by(FIRST, tmp_path / FIRST).values()) == FIRST_RELEASE_CHECKSUMS


@pytest.fixture
def first_release(
    session_asyncio_thread: AsyncioThread, tmp_path: Path
) -> Iterator[EmbeddedServer]:
    """An embedded server with the database of the first release."""
    files = unpack(FIRST, tmp_path / "files")
    (tmp_path / "memory").mkdir()
    prepared_cluster.place(tmp_path)
    settings = EmbeddedSettings(durable=False)
    with run_embedded(tmp_path / "memory" / "pg", tmp_path / "pg.log", settings) as server:
        trio.run(session_asyncio_thread.call, load_database, server.connect_kwargs, files / "a")
        yield server


@pytest.mark.slow
async def test_a_failed_upgrade_changes_nothing_and_the_next_one_gives_the_current_schema(
    asyncio_thread: AsyncioThread, first_release: EmbeddedServer, tmp_path: Path
) -> None:
    server, target = first_release, first_release.connect_kwargs
    broken = shutil.copytree(MIGRATIONS, tmp_path / "broken")
    (broken / f"{len(read_migrations()) + 1:04d}_pre_broken.sql").write_text("SELECT 1 / 0")
    with trio.fail_after(120):
        before = dump_schema(server)
        with pytest.raises(StartRefused, match="pre_broken"):
            await migrate_as_owner(asyncio_thread, target, server.data_dir, directory=broken)
        assert dump_schema(server) == before
        assert not await asyncio_thread.call(has_role, target, OWNER)

        await migrate(asyncio_thread, target)
        assert dump_schema(server) == SCHEMA_FILE.read_text()


@pytest.mark.slow
async def test_a_database_whose_tables_a_refused_start_gave_away_is_upgraded(
    asyncio_thread: AsyncioThread, first_release: EmbeddedServer
) -> None:
    server, target = first_release, first_release.connect_kwargs
    with trio.fail_after(120):
        with allow_login(server.data_dir, SUPERUSER):  # as 0.2 did
            await asyncio_thread.call(run_script, target | {"user": SUPERUSER}, _TRANSFER)
        await migrate_as_owner(asyncio_thread, target, server.data_dir)
        assert await pending(asyncio_thread, target) == ()
        (row,) = await asyncio_thread.call(run_sql, target, "SELECT count(*) FROM live_rows")
        assert row[0] > 20


@pytest.mark.slow
def test_a_start_with_the_wrong_model_is_refused_before_the_upgrade(tmp_path: Path) -> None:
    with programs("a") as (node,):
        install(unpack(FIRST, tmp_path) / "a", node)
        node.write_config({"embedding": {"provider": "precomputed", "model": "x", "dimensions": 8}})
        refused = node.command("up")
        assert "vectors of two models cannot be compared" in refused.stderr
        assert "would apply  first_release" in node.command("migrate", "--dry-run").stdout
