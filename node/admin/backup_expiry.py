"""Names the backups in a folder by their time, and deletes them within `erasure.backup_window`."""

from __future__ import annotations

import re
import shutil
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from node.admin.backup import MANIFEST, BackupRefused, read_manifest

NAME: Final = "%Y-%m-%dT%H%M%SZ"
MARGIN: Final = timedelta(days=1)
"""A backup goes this early, since the next daily run would be too late."""
_UNFINISHED: Final = re.compile(r"\.(\d{4}-\d\d-\d\dT\d{6}Z)\.[0-9a-f]{8}")


def expire(parent: Path, node_id: str, window: timedelta, now: datetime) -> list[Path]:
    """Delete this node's earlier backups in `parent` that expire within a day. Blocking.

    What a killed backup has left goes after a day. Returns the deleted folders.
    """
    due = []
    for folder in sorted(parent.iterdir()) if parent.is_dir() else ():
        if folder.is_symlink() or not folder.is_dir():
            continue
        if unfinished := _UNFINISHED.fullmatch(folder.name):
            if datetime.strptime(unfinished[1], NAME).replace(tzinfo=UTC) < now - MARGIN:
                due.append(folder)
            continue
        with suppress(BackupRefused):  # it is no backup, as far as anybody can tell
            manifest = read_manifest(folder)
            end = min(filter(None, (manifest.delete_by, manifest.created_at + window)))
            if manifest.node_id == node_id and manifest.created_at < now and end <= now + MARGIN:
                due.append(folder)
    for folder in due:
        for entry in folder.iterdir():  # the manifest last, so that an interruption is repaired
            if entry.is_dir() and not entry.is_symlink():
                shutil.rmtree(entry)
            elif entry.name != MANIFEST:
                entry.unlink()
        shutil.rmtree(folder)
    return due
