"""Erasures on a server of the operator, with the two roles of the manual."""

from __future__ import annotations

import os
import shutil
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import asyncpg
import pytest
import trio

from erasure import issue, physical, requests
from erasure.offline.schema import NOT_COVERED, SERVER_WAL
from ops.mesh.mesh_run import wait_until
from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.migrate import MIGRATIONS, migrate, read_migrations
from storage.postgres.pool import Database, Tx, open_database
from storage.rows.maintenance import rewrite
from tests.support import evidence
from tests.support.cluster import PostgresServer, make_server, readable_folder, run, sql_blocks
from tests.support.erasure_nodes import (
    ErasureNode,
    Wall,
    add_agent,
    agent,
    make_node,
    predicate,
    remember,
    request,
)
from tests.support.erasure_steps import MARKER, files_with
from tests.support.postgres import FOR_THE_OWNER, SETTINGS, run_sql

pytestmark = pytest.mark.slow

LIMIT = 120


@pytest.fixture(scope="module")
def server(session_asyncio_thread: AsyncioThread) -> Iterator[PostgresServer]:
    """A migrated server after the statements of the page."""
    with readable_folder() as folder:
        made = make_server(folder / "pg")
        trio.run(migrate, session_asyncio_thread, made.dsn)
        made.sql(*sql_blocks("protect-ledger.md"))
        yield made


@pytest.fixture
async def db(asyncio_thread: AsyncioThread, server: PostgresServer) -> AsyncIterator[Database]:
    """The database of `origin`, with the role of the node."""
    async with open_database(asyncio_thread, server.dsn, SETTINGS) as database:
        yield database


async def test_the_role_of_the_node_cannot_switch_the_triggers_off(
    asyncio_thread: AsyncioThread, server: PostgresServer
) -> None:
    for statement in FOR_THE_OWNER:
        with trio.fail_after(LIMIT), pytest.raises(asyncpg.InsufficientPrivilegeError):
            await asyncio_thread.call(run_sql, {"dsn": server.dsn}, statement)


async def test_a_start_is_refused_until_the_owner_has_migrated(
    asyncio_thread: AsyncioThread, server: PostgresServer, tmp_path: Path
) -> None:
    newer = shutil.copytree(MIGRATIONS, tmp_path / "newer")
    (newer / f"{len(read_migrations()) + 1:04d}_pre_t.sql").write_text("CREATE TABLE t (n serial)")
    owner = server.dsn.replace("mnemesh@", "mnemesh_owner@")
    with trio.fail_after(LIMIT):
        with pytest.raises(StartRefused, match="`mnemesh migrate` with the role mnemesh_owner"):
            await migrate(asyncio_thread, server.dsn, directory=newer)
        assert len(await migrate(asyncio_thread, owner, directory=newer)) == 1
        assert await migrate(asyncio_thread, server.dsn, directory=newer) == ()
        await asyncio_thread.call(run_sql, {"dsn": server.dsn}, "INSERT INTO t DEFAULT VALUES")
    server.sql("DROP TABLE t")


async def test_the_end_of_the_last_reused_segment_of_the_log_is_overwritten(
    origin: ErasureNode, server: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Times of files have whole seconds, so years lie between old and new ones here."""
    read = rewrite.server

    async def in_2000(tx: Tx) -> rewrite.WalRetention:
        return replace(await read(tx), now=datetime(2000, 1, 1, tzinfo=UTC))

    monkeypatch.setattr(rewrite, "server", in_2000)
    reuse = ("SELECT pg_switch_wal()", "CHECKPOINT")
    marks = f"SELECT pg_logical_emit_message(false, 'm', rpad('', 31 << 20, '{MARKER}'))"
    server.sql(*reuse, marks, *reuse)
    log = server.folder / "pg_wal"
    for segment in log.glob("0*"):
        os.utime(segment, (0, 0))
    assert max(log.glob("0*")).name in files_with(log, MARKER)
    with trio.fail_after(LIMIT):
        await physical._renew_log(origin.ctx, [], set())
    assert files_with(log, MARKER) == set()


async def test_the_role_of_the_node_erases_the_last_bytes_and_names_a_replication_slot(
    origin: ErasureNode, server: PostgresServer
) -> None:
    server.sql("SELECT pg_create_physical_replication_slot('standby')")
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await remember(origin, a1, MARKER * 2)
        await origin.sql("ANALYZE memories")
        erasure_id = (await requests.erase(origin.ctx, request(agent(a1)))).erasure_id or ""
        assert files_with(server.folder, MARKER)
        await physical.clean(origin.ctx, erasure_id)
        status = await requests.status(origin.ctx, erasure_id)
    (addendum,) = status.addenda
    assert predicate(status.certificate)["not_covered"] == sorted([*NOT_COVERED, *issue.WAITING])
    assert predicate(addendum)["not_covered"] == [physical.COPIES]
    assert files_with(server.folder, MARKER) == set()


async def not_covered(node: ErasureNode, name: str) -> list[str]:
    """Erase a new agent with a memory physically; what the addendum says that it cannot reach."""
    with trio.fail_after(LIMIT):
        made = await add_agent(node, name)
        await remember(node, made, "a note")
        erasure_id = (await requests.erase(node.ctx, request(agent(made), name))).erasure_id or ""
        await physical.clean(node.ctx, erasure_id)
        (addendum,) = (await requests.status(node.ctx, erasure_id)).addenda
    return list(predicate(addendum).get("not_covered", []))


@pytest.mark.parametrize(
    ("statements", "listed"),
    [
        (["ALTER SYSTEM SET wal_keep_size = '2GB'"], [SERVER_WAL]),
        (
            ["SELECT pg_create_physical_replication_slot('away', true)"],
            [physical.COPIES, SERVER_WAL],
        ),
        (
            [
                "ALTER SYSTEM SET min_wal_size = '1GB'",
                *["SELECT pg_logical_emit_message(false, 'm', ''), pg_switch_wal()"] * 12,
            ],
            [SERVER_WAL],
        ),
        (["REVOKE pg_checkpoint FROM mnemesh"], [SERVER_WAL]),
    ],
    ids=["wal_keep_size", "slot", "min_wal_size", "no checkpoints"],
)
async def test_a_log_that_the_server_keeps_is_listed_and_gets_no_filler(
    asyncio_thread: AsyncioThread,
    tmp_path: Path,
    wall: Wall,
    statements: list[str],
    listed: list[str],
) -> None:
    position = "SELECT pg_current_wal_lsn() - '0/0'"
    with readable_folder() as folder:
        made = make_server(folder / "pg")
        await migrate(asyncio_thread, made.dsn)
        made.sql(*statements, "SELECT pg_reload_conf()")
        before = int(made.sql(position)[0])
        async with open_database(asyncio_thread, made.dsn, SETTINGS) as database:
            node = make_node(database, tmp_path, wall)
            node.ctx.has_own_server = False
            assert await not_covered(node, "a1") == listed
            (erasure_id,) = made.sql("SELECT erasure_id FROM erasures")
            report = evidence.verify(tmp_path / "out", await evidence.collect(node, erasure_id))
        assert any("write-ahead log" in each for each in report.summary.left)
        assert int(made.sql(position)[0]) - before < 16 << 20


async def test_an_external_log_that_nothing_keeps_loses_the_erased_bytes(
    asyncio_thread: AsyncioThread, tmp_path: Path, wall: Wall
) -> None:
    with readable_folder() as folder:
        made = make_server(folder / "pg")
        await migrate(asyncio_thread, made.dsn)
        async with open_database(asyncio_thread, made.dsn, SETTINGS) as database:
            node = make_node(database, tmp_path, wall)
            node.ctx.has_own_server = False
            for name in ("a1", "a2", "a3"):
                made.sql(f"SELECT pg_logical_emit_message(true, 'm', '{MARKER}')")
                assert await not_covered(node, name) == []
                assert files_with(made.folder / "pg_wal", MARKER) == set()


async def test_a_live_standby_and_an_archive_are_each_named(
    asyncio_thread: AsyncioThread, tmp_path: Path, wall: Wall
) -> None:
    with readable_folder() as folder:
        primary = make_server(folder / "pg")
        await migrate(asyncio_thread, primary.dsn)

        async def erase(name: str) -> list[str]:
            async with open_database(asyncio_thread, primary.dsn, SETTINGS) as database:
                return await not_covered(make_node(database, tmp_path, wall), name)

        assert await erase("alone") == []

        standby = primary.copy("standby")
        streams = "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"
        wait_until(lambda: primary.sql(streams), LIMIT, "the standby")
        assert await erase("replicated") == [physical.COPIES, SERVER_WAL]

        primary.sql(
            "ALTER SYSTEM RESET synchronous_standby_names",
            "ALTER SYSTEM SET archive_mode = on",
            "ALTER SYSTEM SET archive_command = 'true'",
        )
        for one in (standby, primary):
            run(one.folder, "pg_ctl", "stop", "-w")
        primary.start()
        assert await erase("archived") == [physical.COPIES, SERVER_WAL]
