"""Atomic and durable writes. The hook shares this with the node, so it imports little."""

# Without pathlib, which takes several milliseconds to import.
# ruff: noqa: PTH104, PTH108, PTH123

import errno
import fcntl
import os


def sync(descriptor: int) -> None:
    """`os.fsync`, but also out of the drive's cache, where macOS would leave the data."""
    if (command := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        try:
            fcntl.fcntl(descriptor, command)
        except OSError as error:  # network file systems lack it
            if error.errno not in (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY):
                raise
        else:
            return
    os.fsync(descriptor)


def replace_file(
    path: str, data: bytes, *, mode: int = 0o600, durable: bool = False, draft: str = ""
) -> None:
    """Create or replace a file; a reader sees the old content or the new one.

    The data is first written to `draft`, by default a random name beside the file. With `durable`
    it is on the disk before the file appears, which takes milliseconds. Raises OSError.
    """
    draft = draft or f"{path}.{os.urandom(4).hex()}"
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with open(descriptor, "wb") as file:
            file.write(data)
            if durable:
                file.flush()
                sync(descriptor)
        os.rename(draft, path)
    except BaseException:
        os.unlink(draft)
        raise
