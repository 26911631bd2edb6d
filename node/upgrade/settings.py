"""Loads the settings of a workspace that this release may not have started yet."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from node.config.load import LoadedConfig, load_config
from node.process.workspace import Workspace
from node.upgrade.context import settings_marker


def load_upgraded_config(workspace: Workspace, environ: Mapping[str, str]) -> LoadedConfig:
    """As `load_config`, after the steps that rewrite the file; each change adds a warning."""
    changes: list[str] = []
    if not settings_marker(workspace).exists():
        from node.upgrade.steps import run_file_steps  # imports much that a start needs only later

        changes = run_file_steps(workspace)
    loaded = load_config(workspace.root, environ)
    return msgspec.structs.replace(loaded, warnings=(*changes, *loaded.warnings))
