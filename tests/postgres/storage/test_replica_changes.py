"""Following a replica, whose snapshots do not list the transactions that are running."""

from __future__ import annotations

from datetime import timedelta

import asyncpg
import pytest

from node.monitoring.server_problems import setup_problems
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.pool import Tx, open_database
from storage.rows.local import followers, generations, server_setup
from storage.rows.search import cold_rows
from tests.support.rollbacks import Site, servers, site

__all__ = ["servers", "site"]

pytestmark = pytest.mark.slow

DELETE = "INSERT INTO deleted_memories VALUES (pg_current_xact_id(), {}, now());"
NOTE = "INSERT INTO changed_topics VALUES (pg_current_xact_id(), '{}', now());"


async def test_each_change_is_found_once_however_long_another_transaction_stays_open(
    site: Site, asyncio_thread: AsyncioThread, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server_setup, "LONG_TRANSACTIONS", 20)
    monkeypatch.setattr(server_setup, "LONG_TIME", timedelta())
    replica = site.servers.replica()
    elsewhere = site.dsn.replace(site.database, "postgres").replace("mnemesh@", "postgres@")
    connections = [
        await asyncio_thread.call(asyncpg.connect, each)
        for each in (elsewhere, site.dsn, site.dsn, site.dsn_at(replica))
    ]
    other, slow, quick, reading = connections
    since: str | None = None

    async def news(statement: str) -> list[object]:
        """What a follower of the replica finds after a statement."""
        nonlocal since
        await quick.execute(statement)
        lsn = (await followers.position(Tx(quick))).lsn
        while not await followers.has_replayed(Tx(reading), lsn):
            pass
        state = await followers.followed(Tx(reading), b"", since)
        found = await cold_rows.changes(Tx(reading), since)
        since = found.snapshot
        return [*sorted(found.deleted.tolist()), *state.topics]

    async def follow() -> None:
        await other.execute("BEGIN; SELECT pg_current_xact_id()")
        await slow.execute(f"BEGIN; {DELETE.format(-1)} {NOTE.format('tokens')}")
        assert await news(DELETE.format(0)) == []
        for number in range(1, 30):
            assert await news(DELETE.format(number) + NOTE.format("agents")) == [number, "agents"]
        await slow.execute("COMMIT")
        assert await news("SELECT") == [-1, "tokens"]
        assert await news("SELECT") == []

        monkeypatch.setattr(generations, "MOST_STATES", 2)
        for number in (31, 32):
            await quick.execute(DELETE.format(number))
        assert await news(DELETE.format(33)) == [31, 32, 33]
        assert await news("SELECT") in ([33], [32, 33])

    try:
        await asyncio_thread.call(follow)
        async with open_database(asyncio_thread, site.dsn) as db:
            found = {each.code: each for each in await setup_problems(db, site.dsn)}
        assert f"database postgres (pid {other.get_server_pid()})" in str(found["long_transaction"])
    finally:
        for connection in connections:
            await asyncio_thread.call(connection.close)
        replica.kill()
