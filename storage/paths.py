"""Tests of paths that tell a missing file from one that cannot be reached.

From Python 3.14, `Path.exists` and `Path.is_dir` answer False after any error, so a folder that
this user may not enter would pass for a missing one. These functions raise the OSError.
"""

from __future__ import annotations

import errno
from pathlib import Path


def exists(path: Path) -> bool:
    """Whether the path leads to a file of any kind."""
    try:
        path.stat()
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            return False
        raise
    return True


def is_folder(path: Path) -> bool:
    """Whether the path leads to a folder."""
    return exists(path) and path.is_dir()
