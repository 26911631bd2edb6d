"""Checks that the keyring is intact, and that it opens the newest backup."""

from __future__ import annotations

from node.admin.backup import check_keyring, read_manifest
from node.admin.doctor.local_checks import CheckResult
from node.config.load import Config
from storage.backups.keyring import open_keyring
from storage.errors import MnemeshError


def check_backups(config: Config) -> list[CheckResult]:
    """One result if the node has a keyring, else none. Blocking."""
    path = config.backup.keyring_path
    if path is None:
        return []
    if not path.exists():
        todo = "mount its volume; if the setting is new, the next start creates the file"
        return [CheckResult("keyring", "warning", f"{path} is missing", todo)]
    try:
        with open_keyring(path) as keyring:
            keyring.verify()
            folder = keyring.newest_backup()
            if folder is None:
                text = f"{path} is intact, but no backup was made with it"
                return [CheckResult("keyring", "warning", text, "run `mnemesh backup`")]
            if not folder.exists():
                text = f"{path} is intact, but the newest backup is no longer in {folder}"
                todo = "if you have not moved it elsewhere, run `mnemesh backup`"
                return [CheckResult("keyring", "warning", text, todo)]
            check_keyring(folder, read_manifest(folder), keyring)
    except (MnemeshError, OSError) as error:
        todo = "put the current keyring back if it is at fault, then run `mnemesh backup`"
        return [CheckResult("keyring", "fault", str(error), todo)]
    return [CheckResult("keyring", "ok", f"{path} opens the newest backup, {folder}")]
