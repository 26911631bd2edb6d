"""Atomic writes of files that survive a power loss, and locks between processes.

The locks call `flock` themselves, because filelock can lock only a file of its own. Ours are on
folders that must not gain a file, such as `/etc`, or on a file that holds its owner's pid.
"""

from __future__ import annotations

import errno
import fcntl
import os
import secrets
import stat
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from mnemesh import disk

LOCK_TIMEOUT_S = 120.0
LOCK_PAUSE_S = 0.01


def write_file(path: Path, data: bytes, *, like: os.stat_result | None = None) -> None:
    """Create or replace a file; a reader sees the old content or the new one.

    It gets the mode 0600, or the owner, group and mode of `like`.
    """
    temporary = path.with_name(f".{path.name}.{secrets.token_hex(8)}")
    handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    try:
        with os.fdopen(handle, "wb") as file:
            if like is not None:
                _copy_access(handle, like)
            file.write(data)
            file.flush()
            disk.sync(file.fileno())
        temporary.rename(path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    sync_folder(path.parent)


def _copy_access(handle: int, like: os.stat_result) -> None:
    """Only root can give a file away. A file that ends up in another group is closed to it."""
    mode = stat.S_IMODE(like.st_mode)
    if os.geteuid() == 0:
        os.fchown(handle, like.st_uid, like.st_gid)
    elif like.st_gid in (os.getegid(), *os.getgroups()):
        os.fchown(handle, -1, like.st_gid)
    else:
        mode &= ~stat.S_IRWXG
    os.fchmod(handle, mode)


def sync_folder(folder: Path) -> None:
    """fsync a folder, so that a create, rename or unlink in it survives a power loss."""
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        disk.sync(handle)
    finally:
        os.close(handle)


@contextmanager
def locked_folder(folder: Path) -> Iterator[None]:
    """Hold a lock on a folder, so that processes take turns at a one-time set-up. Blocking.

    The kernel releases the lock of a process that dies. Raises OSError, also after LOCK_TIMEOUT_S.
    """
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if not _lock_if_supported(handle):
            raise OSError(errno.EBUSY, f"another process keeps {folder} locked", str(folder))
        yield
    finally:
        os.close(handle)


def try_lock(handle: int, timeout_s: float = 0.0) -> bool:
    """Lock an open file or folder until it is closed; False if another holder keeps it locked."""
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if time.monotonic() >= deadline:
                return False
            time.sleep(LOCK_PAUSE_S)
        else:
            return True


def _lock_if_supported(folder_handle: int) -> bool:
    try:
        return try_lock(folder_handle, LOCK_TIMEOUT_S)
    except OSError as error:
        # NFS cannot lock a folder. A set-up without the lock is better than none.
        if error.errno not in (errno.EBADF, errno.ENOLCK, errno.EOPNOTSUPP):
            raise
        return True
