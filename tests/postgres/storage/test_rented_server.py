"""The guides' SQL, run by an administrator who is no superuser, as on a rented server."""

from __future__ import annotations

import pytest
import trio

from node.monitoring.server_problems import setup_problems
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.migrate import migrate
from storage.postgres.pool import open_database
from tests.support.cluster import make_server, readable_folder, sql_blocks
from tests.support.postgres import SETTINGS

pytestmark = pytest.mark.slow

STOP_AT_ERROR = r"\set ON_ERROR_STOP on"
OWNER = "SELECT tableowner FROM pg_tables WHERE tablename = 'ledger'"


async def test_an_administrator_sets_up_and_protects_a_database(
    asyncio_thread: AsyncioThread,
) -> None:
    setup, optional_roles = (x.replace("mnemesh", "shop") for x in sql_blocks("postgresql.md"))
    protection = sql_blocks("protect-ledger.md")[0].replace("mnemesh", "shop")
    with readable_folder() as folder, trio.fail_after(120):
        server = make_server(folder / "pg")  # its template has pgvector, as providers arrange
        dsn = f"postgresql://shop@{server.address}/shop"
        server.sql("CREATE ROLE customer LOGIN CREATEROLE CREATEDB")
        server.sql(STOP_AT_ERROR, *setup.splitlines(), database="postgres", user="customer")
        await migrate(asyncio_thread, dsn)
        async with open_database(asyncio_thread, dsn, SETTINGS) as db:
            assert await setup_problems(db, dsn) == []
            server.sql(protection, database="shop", user="customer")
            assert await setup_problems(db, dsn) == []
        assert server.sql(OWNER, database="shop") == ["shop_owner"]

        server.sql("GRANT pg_monitor, pg_checkpoint TO customer WITH ADMIN OPTION")
        server.sql(optional_roles, database="shop", user="customer")
        server.sql("CHECKPOINT", database="shop", user="shop")
