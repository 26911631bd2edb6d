"""Keeps a new, empty database from taking the place of an embedded one that cannot be found."""

from __future__ import annotations

from typing import Final

from node.process.mount_points import is_empty
from node.process.workspace import Workspace
from storage.errors import StartRefused

FIND_DATABASE: Final = (
    "if that folder is on another disk, mount it; if the node uses an external database, set "
    "MNEMESH_DSN, or database.dsn in agent.yaml; if the database is lost, restore a backup into a "
    "new workspace"
)


def lost_database(workspace: Workspace) -> str | None:
    """What is wrong if a node that has run has no data folder; None otherwise."""
    folder = workspace.pg
    if folder.is_dir() and not is_empty(folder):
        return None
    from storage.rows.local.node_state import reserve_in_file  # it would delay an ordinary start

    if not reserve_in_file(workspace.ledger):
        return None
    state = "empty" if folder.is_dir() else "missing"
    return f"the node has run before, but has no embedded database: {folder} is {state}"


def check_data_folder(workspace: Workspace) -> None:
    """Raise StartRefused rather than let a new database be created for a node that has had one."""
    if problem := lost_database(workspace):
        raise StartRefused(f"{problem}; {FIND_DATABASE}")
