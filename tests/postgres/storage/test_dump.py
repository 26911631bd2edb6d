"""Dumps and restores of external databases."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from storage.backups.tables import load_dump
from storage.postgres import dump
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.database_errors import DatabaseError
from storage.postgres.dsn import libpq_parameters
from storage.postgres.pool import Tx, open_database
from storage.rows.local import node_state
from tests.support.postgres import SETTINGS, run_sql

pytestmark = pytest.mark.postgres


def dsn(target: dict[str, Any]) -> str:
    """The address of a test's database as the configuration has it."""
    return f"postgresql://{target['user']}@/{target['database']}?host={target['host']}"


@pytest.mark.slow
async def test_a_database_named_by_its_address_is_dumped_and_restored(
    asyncio_thread: AsyncioThread,
    database_target: dict[str, Any],
    empty_database: dict[str, Any],
    tmp_path: Path,
) -> None:
    file = tmp_path / "dump"

    async def write(tx: Tx) -> None:
        facts = await node_state.describe(tx)
        dump.dump(dump.DumpSource(dsn(database_target), facts.snapshot), file, lambda: None)

    async with open_database(asyncio_thread, database_target, SETTINGS) as db:
        await db.transact(node_state.put, "answer", b"42")
        await db.read(write)
    load = partial(load_dump, dsn(empty_database), file, AsyncMock(), is_newer=False)
    await asyncio_thread.call(load)
    async with open_database(asyncio_thread, empty_database, SETTINGS) as db:
        assert await db.read(node_state.get, "answer") == b"42"

    with pytest.raises(DatabaseError):
        await asyncio_thread.call(load)
    (count,) = await asyncio_thread.call(run_sql, empty_database, "SELECT count(*) FROM node_state")
    assert count[0] == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "parameters",
    [
        "statement_timeout=0",
        "search_path=public,%20other&options=-c%20work_mem%3D8MB",
        "DateStyle=ISO,%20MDY&team.folder=a%5C%20b&application_name=memory",
        "dbname=another&user=nobody",
        "database=another",
    ],
)
async def test_an_address_that_the_node_accepts_is_dumped(
    asyncio_thread: AsyncioThread, database_target: dict[str, Any], parameters: str
) -> None:
    address = f"{dsn(database_target)}&{parameters}"

    async def read_schema(tx: Tx) -> str:
        facts = await node_state.describe(tx)
        return dump.schema(dump.DumpSource(address, facts.snapshot), "pre-data", lambda: None)

    async with open_database(asyncio_thread, address, SETTINGS) as db:
        assert "CREATE TABLE public.memories " in await db.read(read_schema)


def test_the_tools_get_the_server_settings_of_an_address_as_options() -> None:
    given = {"database": "x", "options": "-c jit=off", "role": "the owner", "sslmode": "require"}
    assert libpq_parameters(given) == {
        "dbname": "x",
        "options": r"-c jit=off -c role=the\ owner",
        "sslmode": "require",
    }


def test_a_server_that_cannot_be_dumped_names_the_reason_and_what_to_do(tmp_path: Path) -> None:
    address = f"postgresql://me:secret@/x?host={tmp_path}"
    with pytest.raises(dump.DumpFailed) as failed:
        dump.dump(dump.DumpSource(address, "00000003-1"), tmp_path / "dump", lambda: None)
    assert "No such file or directory" in str(failed.value)
    assert "Put a pg_dump that matches the server's version on PATH" in str(failed.value)
    assert "secret" not in str(failed.value)


@pytest.mark.parametrize(
    "address",
    ["postgresql://me:p%40ss@a,b:5433/x?sslmode=require", "postgresql://me@a/x?password=p%40ss"],
)
def test_a_password_is_no_argument(address: str) -> None:
    option, environment = dump.connection_options(address)
    assert environment == {"PGPASSWORD": "p@ss"}
    assert "ss@" not in option.replace("me@", "")
    assert "p%40ss" not in option


@pytest.mark.parametrize(
    "address",
    [
        "postgresql:///mnemesh",
        "postgresql://a/x?port=5433",
        "postgresql:///mnemesh?host=%2Fvar%2Frun%2Fpostgresql",
        "postgresql://me@a/x?options=-c%20search_path%3Dmemory",
    ],
)
def test_an_address_keeps_the_form_that_libpq_reads(address: str) -> None:
    primary = f"{'&' if '?' in address else '?'}target_session_attrs=read-write"
    assert dump.connection_options(address) == (f"--dbname={address}{primary}", {})


def test_the_address_overrules_a_parameter_as_it_does_for_the_node() -> None:
    repeated = "host=b&port=2&user=you&password=theirs&dbname=y"
    option, environment = dump.connection_options(f"postgresql://me:mine@a:1/x?{repeated}")
    assert option == "--dbname=postgresql://me@a:1/x?target_session_attrs=read-write"
    assert environment == {"PGPASSWORD": "mine"}


def test_a_hash_sign_does_not_end_the_parameters() -> None:
    option, environment = dump.connection_options("postgresql://a/x?password=p#ss&sslmode=require")
    assert environment == {"PGPASSWORD": "p#ss"}
    assert "sslmode=require" in option


def test_the_error_of_the_tool_on_path_is_named_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dump, "_programs", lambda name, external: ["/bin/false"] * 2)
    monkeypatch.setattr(dump, "_first_error", Mock(side_effect=["no TLS", "wrong password"]))
    with pytest.raises(dump.DumpFailed, match="no TLS; on PATH: wrong password"):
        dump.dump(
            dump.DumpSource("postgresql://me@a/x", "00000003-1"), tmp_path / "dump", lambda: None
        )
