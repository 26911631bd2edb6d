"""How a node runs its embedded PostgreSQL."""

from __future__ import annotations

from pathlib import Path

from node.admin.lost_database import check_data_folder
from node.config.load import Config
from node.process.roles import READER_CONNECTIONS
from node.process.workspace import Workspace
from storage.settings import EmbeddedSettings


def server_arguments(workspace: Workspace, config: Config) -> tuple[Path, Path, EmbeddedSettings]:
    """The arguments of `open_embedded` and `run_embedded`. Raises StartRefused."""
    check_data_folder(workspace)
    connections = EmbeddedSettings().max_connections + READER_CONNECTIONS * config.readers.count
    settings = EmbeddedSettings(max_connections=connections, max_wal_mb=None)
    return workspace.pg, workspace.logs / "postgresql.log", settings
