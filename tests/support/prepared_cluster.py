"""A new PostgreSQL data folder, made once for a test process and copied into new workspaces.

A node makes its own at the first start, which takes half of that start. `test_manual.py` and
`test_open.py` have such starts.
"""

from __future__ import annotations

import atexit
import json
import os
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

import trio
from click.testing import CliRunner

from node.cli.main import cli
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.data_folder import ensure_data_folder
from storage.postgres.embedded import EmbeddedServer, run_embedded
from storage.postgres.install import choose_account, programs_for
from storage.postgres.owner_role import migrate_as_owner
from storage.settings import EmbeddedSettings


def initialise(workspace: Path) -> None:
    """Run `mnemesh init` in this process, for any free port, and add the data folder."""
    mask = os.umask(0o077)  # as the program does
    try:
        done = CliRunner().invoke(cli, ["init", "--path", str(workspace), "--port", "0", "--json"])
    finally:
        os.umask(mask)
    assert done.exit_code == 0, done.output
    assert json.loads(done.stdout)["workspace"] == str(workspace)
    place(workspace / "memory" / "pg", migrated=True)


def place(data_dir: Path, *, migrated: bool = False) -> None:
    """Create a data folder: an empty one, or one with the tables of this version."""
    source = _migrated() if migrated else _empty()
    subprocess.run(["cp", "-a", str(source), str(data_dir)], check=True)


@cache
def _empty() -> Path:
    folder = Path(tempfile.mkdtemp(prefix="mnp-"))
    folder.chmod(0o755)
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    account = choose_account(None)
    ensure_data_folder(folder / "pg", programs_for(account), account, durable=False)
    return folder / "pg"


@cache
def _migrated() -> Path:
    data_dir = _empty().with_name("migrated")
    place(data_dir)

    async def migrate(server: EmbeddedServer) -> None:
        async with open_asyncio_thread() as thread:
            await migrate_as_owner(thread, server.connect_kwargs, data_dir)

    settings = EmbeddedSettings(durable=False)
    with (
        run_embedded(data_dir, data_dir.with_name("log"), settings) as server,
        ThreadPoolExecutor() as threads,  # the caller may be inside a run of trio
    ):
        threads.submit(trio.run, migrate, server).result()
    return data_dir
