"""Keeps two defaults of 0.9 for a node whose data is from that release or an earlier one.

With today's defaults, such a node would send its users' memories to more members, and its
certificates would state that it has made no backups. All other keys take today's defaults.

The database tells an old node from a new one, since a file with only `version: 1` fits both. That
also covers a restored backup, and a standby whose workspace is new. A marker in the workspace
makes the step run once, so that the operator can remove the two lines afterwards.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
import trio

from node.config.edit import Scalar, edit_file
from node.config.load import Config, LoadedConfig, config_file, read_config_file
from node.config.reload import Reloader
from node.config.yaml_file import entries
from node.upgrade.context import UpgradeContext, settings_marker
from storage.durable_files import write_file
from storage.errors import Conflict
from storage.rows.local import node_state

log = logging.getLogger(__name__)

LAST_OLD_SCHEMA: Final = 98
"""A database that began with this schema or an earlier one was created with the old defaults."""
KEEP_USERS: Final = "gossip.keep_users"
BACKUP_WINDOW: Final = "erasure.backup_window"
OLD_DEFAULTS: Final[dict[str, Scalar]] = {KEEP_USERS: False, BACKUP_WINDOW: None}


async def keep(context: UpgradeContext) -> None:
    """Write the old defaults into `agent.yaml` where it has no value, and apply them.

    If the file cannot be changed, they apply all the same, with a warning at each start and reload.
    """
    marker = settings_marker(context.workspace)
    if marker.exists():
        return
    is_old = await context.db.read(node_state.migrated_from, LAST_OLD_SCHEMA) is not None
    if is_old and not await _keep_in_file(context.reloader, context.workspace.root):
        return
    await trio.to_thread.run_sync(write_file, marker, b"")


async def _keep_in_file(reloader: Reloader, root: Path) -> bool:
    """Apply the old defaults; returns whether the file has both keys now."""
    unset = await trio.to_thread.run_sync(_unset, root)
    if not unset:
        return True
    reloader.current = _with_old_defaults(reloader.current, unset)
    file = config_file(root) or root / "agent.yaml"
    try:
        await trio.to_thread.run_sync(edit_file, file, unset)
    except Conflict as refusal:
        log.warning("defaults of 0.9 stay in force, since %s", refusal)
        reloader.load = partial(_load_with_old_defaults, reloader.load, root)
        return False
    log.warning("agent.yaml now sets gossip.keep_users and erasure.backup_window as they were")
    return True


def _unset(root: Path) -> dict[str, Scalar]:
    """The old defaults of the keys that the file lacks. Raises ConfigError."""
    written = {key for key, _, _ in entries(read_config_file(config_file(root)))}
    return {key: value for key, value in OLD_DEFAULTS.items() if key not in written}


def _with_old_defaults(config: Config, unset: dict[str, Scalar]) -> Config:
    gossip = config.gossip
    erasure = config.erasure
    if KEEP_USERS in unset:
        gossip = replace(gossip, keep_users=False)
    if BACKUP_WINDOW in unset:
        erasure = erasure.model_copy(update={"backup_window": unset[BACKUP_WINDOW]})
    return config.model_copy(update={"gossip": gossip, "erasure": erasure})


def _load_with_old_defaults(load: Callable[[], LoadedConfig], root: Path) -> LoadedConfig:
    loaded = load()
    unset = _unset(root)
    warnings = [f"{key}: keeps its default of 0.9 until you set it" for key in unset]
    return msgspec.structs.replace(
        loaded,
        config=_with_old_defaults(loaded.config, unset),
        warnings=tuple(dict.fromkeys((*loaded.warnings, *warnings))),
    )
