"""Tells whether this installation can run a node.

Two distributions contain this folder: `mnemesh` with the server, and `mnemesh-client` without it.
Installers let either one overwrite the files of the other.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

from mnemesh.versions import VERSION

_SERVER_FILE: Final = Path(__file__).resolve().parents[1] / "node" / "import_guard.py"
"""Not just the folder, since other distributions have a package `node` too."""


def server_fault(needed_by: str) -> str | None:
    """Why the server cannot run from this installation, and what to do; None if it can."""
    client = _installed_version("mnemesh_client")
    full = _installed_version("mnemesh") if client else None
    # A program that is started in a clone sees the server's files, but not its dependencies.
    if not _SERVER_FILE.exists() or (client and not full):
        return (
            f"{needed_by} needs the full package of mnemesh, and only the client (mnemesh-client) "
            "is installed. Connect to a running node with `mnemesh.BlockingClient(address)`. To "
            "run a node here, run `pip uninstall mnemesh-client`, and then `pip install .` in a "
            "clone of mnemesh's repository"
        )
    if client and full != VERSION:
        return (
            f"{needed_by} cannot run, because mnemesh-client {client} has replaced files of "
            f"mnemesh {full}, which includes the client. Run `pip uninstall mnemesh-client "
            "mnemesh`, and then `pip install .` in a clone of mnemesh's repository"
        )
    return None


def _installed_version(distribution: str) -> str | None:
    """From the name of its folder, since `importlib.metadata` would slow every command."""
    for place in sys.path:
        for folder in Path(place).glob(f"{distribution}-*.dist-info"):
            return folder.stem.partition("-")[2]
    return None
