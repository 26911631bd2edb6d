"""What the steps of an upgrade work on."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from node.process.workspace import Workspace

if TYPE_CHECKING:
    from node.config.reload import Reloader
    from storage.local_node import LocalNode
    from storage.postgres.pool import Database


class UpgradeContext(msgspec.Struct, frozen=True):
    """A node whose database is open and migrated."""

    workspace: Workspace
    reloader: Reloader
    db: Database
    node: LocalNode


def settings_marker(workspace: Workspace) -> Path:
    """An empty file that exists once `agent.yaml` needs no upgrade. Backups include it."""
    return workspace.root / "memory" / "settings-current"
