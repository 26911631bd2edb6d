"""Backups of an external server restore into it, and into the embedded one, and the other way.

POSTGRES_PROGRAMS names the `bin` folders of the servers to test, separated by colons. Each needs
pgvector. An empty name, which is the default, stands for the embedded server's programs.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest
import trio
from click.testing import CliRunner

from node.cli.main import cli
from storage.postgres import dump
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.data_folder import own_folder
from storage.postgres.dump_script import own_script
from storage.postgres.install import choose_account, programs_for
from storage.postgres.migrate import MIGRATIONS, migrate, schema_version
from tests.support import cluster
from tests.support.cluster import PostgresServer, free_port, readable_folder

pytestmark = pytest.mark.slow

PROGRAMS = os.environ.get("POSTGRES_PROGRAMS", "").split(":")
TEXT = "Größe\t42 \\. 犬\n\\.\nCOPY x FROM stdin;"
ROWS = f"""
INSERT INTO subject_requests (reference, basis, received_at, due_at)
SELECT $${TEXT}$$ || repeat('x', 500), 'gdpr-15', '2026-01-01', '2026-02-01' FROM generate_series(1, 5000);
INSERT INTO node_state VALUES ('answer', '\\x002a')
"""  # noqa: E501
DIGEST = """SELECT md5(string_agg(r::text, '' ORDER BY number)), pg_sequence_last_value('subject_requests_number_seq'),
(SELECT value FROM node_state WHERE key = 'answer'), lower('Ä' COLLATE unicode_case) FROM subject_requests r"""  # noqa: E501
OBJECTS = """SELECT count(*) FROM pg_class WHERE relnamespace = 'public'::regnamespace
UNION ALL SELECT count(*) FROM pg_trigger
UNION ALL SELECT count(*) FROM pg_constraint WHERE connamespace = 'public'::regnamespace"""
OF_THE_OPERATOR = (
    "CREATE PUBLICATION changes FOR ALL TABLES",
    "CREATE SCHEMA audit; CREATE TABLE audit.seen AS SELECT 'operatorsecret' AS note",
    "CREATE TABLE reminders (id serial PRIMARY KEY, note text DEFAULT 'operatorsecret')",
    "INSERT INTO reminders DEFAULT VALUES",
    "CREATE FUNCTION audit.note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
    "CREATE TRIGGER audited AFTER DELETE ON memories EXECUTE FUNCTION audit.note()",
    "CREATE POLICY mine ON memories TO postgres USING (true)",
)
WITH_CONTRIB = (
    "CREATE EXTENSION pg_stat_statements; CREATE EXTENSION pg_trgm",
    "CREATE INDEX by_trigrams ON memories USING gin (content gin_trgm_ops)",
)
_numbers = count()


@pytest.fixture(scope="module", params=PROGRAMS, ids=lambda x: Path(x).parent.name or "embedded")
def server(request: pytest.FixtureRequest) -> Iterator[PostgresServer]:
    account = choose_account(None)
    programs = Path(request.param) if request.param else programs_for(account)
    with readable_folder() as folder, pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster, "programs_for", lambda _: programs)
        made = PostgresServer(folder / "pg", free_port())
        own_folder(made.folder, account)
        cluster.run(made.folder, "initdb", "-U", "postgres", "-E", "UTF8", "--no-locale", "-N")
        made.start()
        made.sql("CREATE ROLE mnemesh LOGIN", database="postgres")
        yield made


def new_database(server: PostgresServer, vector_schema: str | None = "public") -> tuple[str, str]:
    """The name and the address of an empty database of an ordinary role."""
    name = f"db{next(_numbers)}"
    server.sql(f"CREATE DATABASE {name} OWNER mnemesh", database="postgres")
    if vector_schema:
        server.sql(
            f"CREATE SCHEMA IF NOT EXISTS {vector_schema}",
            f"GRANT USAGE ON SCHEMA {vector_schema} TO mnemesh",
            f"CREATE EXTENSION vector SCHEMA {vector_schema}",
            database=name,
        )
    return name, f"postgresql://mnemesh@{server.address}/{name}"


def run(*arguments: str | Path, dsn: str | None = None, status: int = 0) -> str:
    mask = os.umask(0o077)  # as the program does
    try:
        done = CliRunner().invoke(cli, [*map(str, arguments)], env={"MNEMESH_DSN": dsn})
    finally:
        os.umask(mask)
    assert done.exit_code == status, (done.output, done.exception)
    return done.output


@pytest.mark.parametrize(("kind", "vector_schema"), [("plain", "extras"), ("encrypted", "public")])
def test_a_backup_restores_whatever_else_the_database_has(
    server: PostgresServer, tmp_path: Path, kind: str, vector_schema: str
) -> None:
    name, dsn = new_database(server, vector_schema)
    run("init", "--path", tmp_path / "node")
    run("migrate", "--path", tmp_path / "node", dsn=dsn)
    server.sql(ROWS, database=name)
    expected = server.sql(DIGEST, OBJECTS, database=name)
    has_contrib = server.sql(
        "SELECT 1 FROM pg_available_extensions WHERE name = 'pg_trgm'", database=name
    )
    server.sql(*OF_THE_OPERATOR, *(WITH_CONTRIB if has_contrib else ()), database=name)
    options = ["--alone", "--accept"]
    if kind == "encrypted":
        with (tmp_path / "node" / "agent.yaml").open("a") as file:
            file.write(f"backup:\n  keyring: {tmp_path / 'keyring'}\n")
        options += ["--keyring", str(tmp_path / "keyring")]
    made = run("backup", tmp_path / "first", "--path", tmp_path / "node", dsn=dsn)
    assert ("is encrypted" in made) == (kind == "encrypted")
    assert "not mnemesh's: public.reminders" in made
    if kind == "plain":
        with dump.section_of(tmp_path / "first" / "database.dump", "data") as rows:
            assert b"operatorsecret" not in rows.read()

    run("restore", tmp_path / "first", "--path", tmp_path / "embedded", *options)
    plain = ["--plain"] if kind == "encrypted" else []  # as the node has not started since
    run("backup", tmp_path / "second", "--path", tmp_path / "embedded", *plain)
    for backup in ("first", "second"):
        name, dsn = new_database(server)
        run("restore", tmp_path / backup, "--path", tmp_path / name, *options, dsn=dsn)
        assert server.sql(DIGEST, OBJECTS, database=name) == expected
        assert "up to date" in run("migrate", "--path", tmp_path / name, dsn=dsn)

    _, dsn = new_database(server, None)
    refusal = run(
        "restore", tmp_path / "first", "--path", tmp_path / "no", *options, dsn=dsn, status=1
    )
    assert "as a superuser: CREATE EXTENSION vector" in refusal


def test_a_dump_of_the_whole_database_by_an_earlier_release_restores(
    server: PostgresServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name, dsn = new_database(server)
    run("init", "--path", tmp_path / "node")
    run("migrate", "--path", tmp_path / "node", dsn=dsn)
    server.sql(ROWS, *OF_THE_OPERATOR, database=name)
    whole = property(lambda _: ["--no-owner", "--no-privileges", "--no-comments"])
    monkeypatch.setattr(dump.DumpSource, "options", whole)
    superuser = dsn.replace("mnemesh@", "postgres@")
    run("backup", tmp_path / "backup", "--path", tmp_path / "node", dsn=superuser)
    restored, dsn = new_database(server)
    refusal = run("restore", tmp_path / "backup", "--path", tmp_path / "new", dsn=dsn, status=1)
    assert "pass --accept" in refusal  # and the database is still empty for the next attempt
    said = run("restore", tmp_path / "backup", "--path", tmp_path / "new", "--accept", dsn=dsn)
    assert server.sql(DIGEST, database=restored) == server.sql(DIGEST, database=name)
    assert all(each in said for each in ("publication changes", "table reminders", "table seen"))


@pytest.mark.parametrize("version", sorted({39, 62, 72, schema_version()}))
def test_every_object_of_a_release_counts_as_its_own(
    server: PostgresServer, tmp_path: Path, version: int
) -> None:
    for file in sorted(MIGRATIONS.glob("[0-9]*.sql"))[:version]:
        (tmp_path / file.name).write_bytes(file.read_bytes())
    _, dsn = new_database(server)

    async def prepare() -> None:
        async with open_asyncio_thread() as thread:
            await migrate(thread, dsn, directory=tmp_path)

    trio.run(prepare)
    command = [dump.find_programs() / "pg_dump", *dump.OWN_OBJECTS, "--schema-only", dsn]
    script = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout
    own = own_script(script, "", "public", is_newer=False)
    assert (own.left_out, "memories" in own.tables) == ([], True)
