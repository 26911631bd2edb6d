"""Makes writes survive a power cut; the hook shares this with the node, so it imports little."""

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
