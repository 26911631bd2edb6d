"""A new PostgreSQL data folder, made once for a test process and copied into new workspaces.

A node makes its own at the first start, which takes a third of that start.
"""

from __future__ import annotations

import atexit
import json
import os
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from click.testing import CliRunner

from node.cli.main import cli
from storage.postgres.data_folder import ensure_data_folder
from storage.postgres.install import choose_account, programs_for


def initialise(workspace: Path) -> None:
    """Run `mnemesh init` in this process, for any free port, and add the data folder."""
    mask = os.umask(0o077)  # as the program does
    try:
        done = CliRunner().invoke(cli, ["init", "--path", str(workspace), "--port", "0", "--json"])
    finally:
        os.umask(mask)
    assert done.exit_code == 0, done.output
    assert json.loads(done.stdout)["workspace"] == str(workspace)
    place(workspace)


def place(workspace: Path) -> None:
    """Copy the data folder into a workspace that never ran."""
    subprocess.run(["cp", "-a", str(_made()), str(workspace / "memory" / "pg")], check=True)


@cache
def _made() -> Path:
    folder = Path(tempfile.mkdtemp(prefix="mnp-"))
    folder.chmod(0o755)
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    account = choose_account(None)
    ensure_data_folder(folder / "pg", programs_for(account), account, durable=False)
    return folder / "pg"
