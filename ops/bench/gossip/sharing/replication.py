"""PostgreSQL's logical replication of a burst's texts, from one server to all others.

It is a lower bound: it embeds and signs nothing, has one index, and uses Unix sockets without a
delay. The servers run the node's binaries, and commit as durably as a node does.
"""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Final
from uuid import uuid4

import asyncpg

from ops.bench.gossip.sharing.cost import Cost, Cpu
from ops.bench.gossip.sharing.database import Database, connected
from ops.bench.gossip.sharing.member import BATCH, batches
from ops.bench.peer_postgres import conninfo
from storage.postgres.data_folder import DATABASE, ROLE, SERVER_ENV, own_folder
from storage.postgres.install import choose_account, programs_for

VECTOR_BYTES: Final = 256 * 4  # the bundled model's dimensions, as 32-bit floats
TABLE: Final = "CREATE TABLE memories (id bytea PRIMARY KEY, content text, embedding bytea)"
INSERT: Final = "INSERT INTO memories VALUES ($1, $2, $3)"
PUBLISH: Final = "CREATE PUBLICATION shared FOR TABLE memories"
SUBSCRIBE: Final = """
CREATE SUBSCRIPTION {name} CONNECTION '{publisher}' PUBLICATION shared
WITH (copy_data = false, binary = true, synchronous_commit = on)
"""
SETTINGS: Final = """
listen_addresses = ''
unix_socket_directories = '{folder}'
wal_level = logical
max_wal_senders = {servers}
max_replication_slots = {servers}
"""


async def replicate(root: Path, servers: int, texts: Sequence[str]) -> Cost:
    """Start this many servers below `root`, and measure until all have the texts."""
    async with AsyncExitStack() as stack:
        databases = []
        for number in range(servers):
            folder = root / f"server{number:03}"
            stack.enter_context(_server(folder, servers))
            connection = await stack.enter_async_context(connected(folder))
            await connection.execute(TABLE)
            databases.append(Database(folder, connection))
        publisher, *subscribers = databases
        await _subscribe(publisher, subscribers)
        writer = await stack.enter_async_context(connected(publisher.folder))
        await _spread(writer, subscribers, ["Once this has arrived, all subscriptions are live."])

        cpu_before_s = sum(each.cpu_s() for each in databases)
        begun = time.monotonic()
        await _spread(writer, subscribers, texts)
        seconds = time.monotonic() - begun
        used_s = sum(each.cpu_s() for each in databases) - cpu_before_s
    return Cost(len(texts), servers, seconds, Cpu(node_s=0, postgres_s=used_s))


async def _subscribe(publisher: Database, subscribers: Sequence[Database]) -> None:
    await publisher.connection.execute(PUBLISH)
    for each in subscribers:
        statement = SUBSCRIBE.format(name=each.folder.name, publisher=conninfo(publisher.folder))
        await each.connection.execute(statement)


async def _spread(
    writer: asyncpg.Connection, subscribers: Sequence[Database], texts: Sequence[str]
) -> None:
    ids: list[str] = []
    for batch in batches(texts, BATCH):
        by_id = {uuid4(): text for text in batch}
        rows = [(row_id.bytes, text, os.urandom(VECTOR_BYTES)) for row_id, text in by_id.items()]
        await writer.executemany(INSERT, rows)
        ids += map(str, by_id)
    for each in subscribers:
        await each.wait_for(ids)


@contextmanager
def _server(folder: Path, servers: int) -> Iterator[None]:
    """Run a server with its data and socket in a private folder.

    The embedded server cannot be used, because its command line turns replication off.
    """
    account = choose_account(None)
    programs = programs_for(account)

    def run(program: str, *arguments: str, statement: str = "") -> None:
        subprocess.run(
            [programs / program, *arguments],
            input=statement.encode(),
            stdout=subprocess.DEVNULL,
            cwd=folder,
            env=SERVER_ENV | {"PGDATA": str(folder)},
            check=True,
            **account.popen(),
        )

    own_folder(folder, account)
    run("initdb", f"--username={ROLE}", "--auth=trust", "--encoding=UTF8", "--no-sync")
    quietly = "--log_checkpoints=off"
    run("postgres", "--single", quietly, "postgres", statement=f"CREATE DATABASE {DATABASE}\n")
    settings = SETTINGS.format(folder=folder, servers=servers)
    (folder / "postgresql.auto.conf").write_text(settings, encoding="utf-8")
    try:
        run("pg_ctl", "start", "--log=server.log")
        yield
    finally:
        if (folder / "postmaster.pid").exists():
            run("pg_ctl", "stop", "--mode=immediate")
