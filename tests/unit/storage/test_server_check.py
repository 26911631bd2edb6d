"""A server that is not good enough is one clear line."""

from __future__ import annotations

import re

import pytest

from storage.errors import StartRefused
from storage.postgres.migrate import SCHEMA_FILE
from storage.postgres.queries import SQL_DIR
from storage.postgres.server_check import NEEDED_FUNCTIONS, ServerFacts, check_server


@pytest.mark.parametrize(
    "facts",
    [
        ServerFacts(150_000, "0.7.0"),
        ServerFacts(180_004, "0.8.5", "0.8.5", "public"),
        ServerFacts(160_014, "1.0"),
    ],
)
def test_a_good_server_passes(facts: ServerFacts) -> None:
    assert check_server(facts) is None


@pytest.mark.parametrize(
    "facts, line",
    [
        (
            ServerFacts(140_011, "0.8.0"),
            "PostgreSQL 15 or newer is required; this server is version 14",
        ),
        (
            ServerFacts(150_010, None),
            "the pgvector extension is not available: install pgvector 0.7 or newer on the server",
        ),
        (ServerFacts(150_010, "0.6.2"), "pgvector 0.7 or newer is required; this server has 0.6.2"),
        (
            ServerFacts(150_010, "0.8.0", "0.5.1", "public"),
            "pgvector 0.7 or newer is required; this server has 0.5.1",
        ),
    ],
)
def test_a_bad_server_is_refused_in_one_line(facts: ServerFacts, line: str) -> None:
    with pytest.raises(StartRefused) as refused:
        check_server(facts)
    assert str(refused.value) == line


def test_every_function_of_the_server_is_probed_or_optional() -> None:
    optional = {
        # Their callers do without them.
        *("pg_control_system", "pg_walfile_name", "pg_last_wal_replay_lsn"),
        *("pg_current_wal_lsn", "pg_current_wal_flush_lsn"),
        *("pg_clear_attribute_stats", "pg_logical_emit_message", "pg_ls_waldir"),
        "pg_terminate_backend",  # only for a standby
    }
    files = [*SQL_DIR.glob("*.sql"), SCHEMA_FILE, *SCHEMA_FILE.parents[1].glob("*.py")]
    called = {name for file in files for name in re.findall(r"\b(pg_\w+)\(", file.read_text())}
    assert called - optional == set(NEEDED_FUNCTIONS)
