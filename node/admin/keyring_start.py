"""Opens the keyring of backups for a node, creates it on first use, and keeps it current.

The journal in it is replayed with the log of deletions; see `failover.open_failover`.
"""

from __future__ import annotations

import hashlib
import hmac
import logging
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

import trio
from filelock import FileLock, Timeout

from erasure import backup_keys, ledger_check
from node.config.load import Config
from node.process.workspace import Workspace
from node.upgrade.old_data import UNMARKED_SCHEMA
from storage.backups import binding
from storage.backups.keyring import Keyring, KeyringRefused, create_keyring, open_keyring
from storage.identity.keyring import KeyStore
from storage.postgres.pool import Database
from storage.rows.local import node_state

if TYPE_CHECKING:
    from node.services import Services

log = logging.getLogger(__name__)

UPKEEP_S: Final = 60.0
_GIVE_UP: Final = "if it is lost or no longer wanted, set backup.keyring to none"
_TAG_LABEL: Final = b"mnemesh/backup/user-tags/v1"


async def check_setting(workspace: Workspace, config: Config, db: Database) -> Path | None:
    """The path of the keyring, which may not exist yet. Raises KeyringRefused."""
    path = config.backup.keyring_path
    is_bound = await db.read(binding.bound) is not None
    if is_bound and config.backup.keyring is None:
        raise KeyringRefused(
            f"this node has a keyring of backups: name it in backup.keyring; {_GIVE_UP}"
        )
    if path is None:
        return None
    check_place(path, workspace)
    if is_bound and not _exists(path):
        raise KeyringRefused(f"the keyring {path} is missing: mount its volume; {_GIVE_UP}")
    return path


def check_place(path: Path, workspace: Workspace) -> None:
    """Raise KeyringRefused for a keyring that backups and copies of the workspace would contain."""
    if path.resolve().is_relative_to(workspace.root.resolve()):
        raise KeyringRefused(
            f"the keyring {path} is inside the workspace, and would be copied and lost with it; "
            "choose a place elsewhere, ideally on another volume"
        )


async def check_standby(workspace: Workspace, config: Config, db: Database) -> None:
    """Raise KeyringRefused now if a takeover would."""
    path = await check_setting(workspace, config, db)
    if path is not None and _exists(path):
        with open_keyring(path) as keyring:
            await db.read(binding.position, keyring)


async def adopt(workspace: Workspace, db: Database, keys: KeyStore, path: Path) -> bool:
    """Make the keyring the database's; returns whether it had to be created."""
    is_new = not _exists(path)
    if is_new:
        mark = workspace.backed_up
        last = None
        if mark.exists():
            last = datetime.fromtimestamp(mark.stat().st_mtime, UTC)
        node_id = keys.node().node_id.hex()
        await trio.to_thread.run_sync(create_keyring, path, node_id, datetime.now(UTC), last)
        log.warning("created the keyring %s", path)
    with open_keyring(path) as keyring:
        if (await db.read(binding.position, keyring) or 0) < keyring.pruned_to():
            await db.transact(node_state.put, node_state.UNKNOWN_DELETIONS, b"")
        if upgraded_at := await db.read(node_state.migrated_from, UNMARKED_SCHEMA):
            await trio.to_thread.run_sync(keyring.note_unrecorded_backup, upgraded_at)
        tag_key = hmac.digest(keys.ledger_key().private_bytes_raw(), _TAG_LABEL, "sha256")
        await db.transact(binding.bind, keyring, tag_key)
    return is_new


@asynccontextmanager
async def open_for_node(
    workspace: Workspace, config: Config, db: Database, keys: KeyStore
) -> AsyncIterator[Keyring | None]:
    """The keyring of the active node, with the ledger brought up to it. Raises KeyringRefused."""
    path = await check_setting(workspace, config, db)
    if path is None:
        if config.backup.keyring is not None:
            await db.transact(binding.give_up)
        if await db.read(node_state.get, node_state.UNREPLAYED) is not None:
            await db.transact(node_state.put, node_state.UNKNOWN_DELETIONS, b"")
        yield None
        return
    with ExitStack() as stack:
        if not keys.is_shared:  # else the database lock decides which process writes
            stack.enter_context(_exclusive(path))
        is_new = await adopt(workspace, db, keys, path)
        keyring = stack.enter_context(open_keyring(path))
        keyring.is_new = is_new
        await ledger_check.follow_keyring(db, keyring)
        yield keyring


async def upkeep(services: Services) -> None:
    """Check the file, destroy released keys, note a new token secret, and drop old entries."""
    keyring = services.erasure.keyring
    config = services.reloader.current
    if keyring is None:
        return
    await trio.to_thread.run_sync(keyring.check_writable)
    await backup_keys.destroy_released(services.erasure)
    await trio.to_thread.run_sync(note_token_secret, services.workspace, keyring)
    retention = services.workers.retention
    has_window = config.erasure.settings().backup_window_ms is not None
    if has_window and await retention.clock.is_trusted():
        settings = await retention.enforced_settings()
        keep_s = settings.tombstone_ttl_ms / 1000
        await trio.to_thread.run_sync(keyring.prune, keep_s)


def token_mark(workspace: Workspace) -> bytes | None:
    """A hash of the workspace's token secret, if that is a file."""
    secret = workspace.auth_secret
    return hashlib.sha256(secret.read_bytes()).digest() if secret.exists() else None


def note_token_secret(workspace: Workspace, keyring: Keyring) -> None:
    """Let a restore know which secret signs tokens now. Blocking."""
    if (mark := token_mark(workspace)) is not None:
        keyring.set_token_mark(mark)


def _exists(path: Path) -> bool:
    """A broken link counts, so that no new keyring is made in place of an unmounted one."""
    return os.path.lexists(path)


@contextmanager
def _exclusive(path: Path) -> Iterator[None]:
    """Keep a restored copy of the node from writing to the keyring while the original runs."""
    lock = FileLock(f"{path}.lock", mode=0o600)
    try:
        path.parent.stat()  # the lock would create the folder of a volume that is not mounted
        held = lock.acquire(blocking=False)
    except Timeout:
        raise KeyringRefused(
            f"another node is running with the keyring {path}: stop it, or give this node a "
            "copy of the keyring if it is only a test of a restore"
        ) from None
    except OSError as error:
        raise KeyringRefused(
            f"backup.keyring: cannot write to {path.parent}: {error.strerror}"
        ) from error
    with held:
        yield
