"""Makes a workspace private again after the mount of its volume has opened it to a group.

With `fsGroup`, Kubernetes lets a group of the pod read and write every file of a volume, at each
mount. The node refuses keys with such modes, and PostgreSQL refuses its data folder.
"""

from __future__ import annotations

import os
import stat
import sys
from contextlib import suppress
from pathlib import Path


def remove_group_access(workspace: Path) -> None:
    """Undo the group rights of such a mount, and say so on standard error. Raises OSError.

    Any other workspace is left as it is, for the usual checks to accept or refuse.
    """
    keys = workspace / "keys"
    if not is_open_to_group(workspace):
        return
    marker = keys.stat()
    for _, _, files, folder in os.fwalk(workspace.resolve()):
        if not os.path.samestat(os.fstat(folder), marker):
            _close_to_group(".", folder)
        for name in files:
            with suppress(FileNotFoundError):  # a running node has just deleted it
                _close_to_group(name, folder)
    _close_to_group(str(keys), None)  # last, so that an interrupted run is repeated
    print(f"warning: {workspace} was open to its group, and is private again", file=sys.stderr)


def is_open_to_group(workspace: Path) -> bool:
    """Whether a group of this process has all rights to the folder of the keys, and others none."""
    try:
        keys = (workspace / "keys").lstat()
    except (FileNotFoundError, NotADirectoryError, PermissionError):
        return False
    return (
        stat.S_ISDIR(keys.st_mode)
        and keys.st_mode & 0o077 == 0o070
        and keys.st_uid == os.geteuid()
        and keys.st_gid in (os.getegid(), *os.getgroups())
    )


def _close_to_group(name: str, folder: int | None) -> None:
    """Leave the group only the rights that everyone has. Links and sockets are skipped."""
    found = os.stat(name, dir_fd=folder, follow_symlinks=False)
    is_plain = stat.S_ISREG(found.st_mode) or stat.S_ISDIR(found.st_mode)
    may_change = os.geteuid() in (found.st_uid, 0)  # root runs PostgreSQL as another user
    if not (is_plain and may_change):
        return
    descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder)
    try:
        mode = stat.S_IMODE(os.fstat(descriptor).st_mode)
        denied_to_others = ~mode & stat.S_IRWXO
        os.fchmod(descriptor, mode & ~(denied_to_others << 3))
    finally:
        os.close(descriptor)
