"""Following a replica, whose snapshots do not list the transactions that are running."""

from __future__ import annotations

import asyncio

import asyncpg
import pytest

from storage.postgres.pool import Tx
from storage.rows import cold_rows, followers
from tests.support.cluster import PostgresServer, make_server, readable_folder

pytestmark = pytest.mark.postgres

TABLES = """
CREATE TABLE memories (id bytea, changed xid8);
CREATE TABLE node_state (key text, value bytea);
CREATE TABLE followers (run bytea, beat bigint);
CREATE TABLE deleted_memories (key bigint, changed xid8 DEFAULT pg_current_xact_id());
CREATE TABLE changed_topics (topic text, changed xid8 DEFAULT pg_current_xact_id());
"""


async def overtaken_changes(primary: PostgresServer, replica: PostgresServer) -> list[object]:
    """What is found of a transaction that commits after a later one was seen."""
    slow, quick, reading = [await asyncpg.connect(each.dsn) for each in (primary, primary, replica)]
    try:
        for connection in (slow, quick):
            await connection.execute("SET synchronous_commit = remote_apply")
        await quick.execute(TABLES)
        await slow.execute("BEGIN; INSERT INTO deleted_memories VALUES (1)")
        await slow.execute("INSERT INTO changed_topics VALUES ('tokens')")
        await quick.execute("INSERT INTO node_state VALUES ('later', '')")
        tx = Tx(reading)
        rows, topics = await cold_rows.changes(tx, None), await followers.followed(tx, b"", None)
        await slow.execute("COMMIT")
        deleted = (await cold_rows.changes(tx, rows.snapshot)).deleted.tolist()
        return [*deleted, *(await followers.followed(tx, b"", topics.snapshot)).topics]
    finally:
        for connection in (slow, quick, reading):
            await connection.close()


def test_a_transaction_that_was_overtaken_by_a_later_one_is_not_missed() -> None:
    with readable_folder() as folder:
        primary = make_server(folder / "pg")
        assert asyncio.run(overtaken_changes(primary, primary.copy("replica"))) == [1, "tokens"]
