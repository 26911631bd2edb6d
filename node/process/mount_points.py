"""Recognises a folder of the workspace whose disk is not mounted.

Such a folder looks empty. A node that started on it would make new keys, or certify an erasure
while the absent disk still has the old index. So the workspace keeps the inode of each folder that
has files. An empty folder with another inode has taken its place, unless a disk is mounted on it.
A folder that was emptied keeps its inode, and one that was deleted is simply made again.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from storage.durable_files import write_file
from storage.errors import StartRefused

ROOT: Final = "."


def is_empty(folder: Path) -> bool:
    """Whether a folder has nothing but what a new file system has."""
    with os.scandir(folder) as entries:
        return all(entry.name == "lost+found" for entry in entries)


def check(root: Path, record: Path) -> None:
    """Raise StartRefused for a folder that looks like the mount point of an absent disk."""
    inodes = _read(record)
    if not inodes or inodes.pop(ROOT, None) != root.stat().st_ino:  # a copy has other inodes
        return
    for name, inode in inodes.items():
        folder = root / name
        is_another = folder.is_dir() and folder.stat().st_ino != inode
        if is_another and is_empty(folder) and not os.path.ismount(folder.resolve()):
            raise StartRefused(
                f"{folder} is empty, although it had files, so its disk is probably not mounted: "
                "mount it. If those files are gone for good, delete the empty folder"
            )


def note(root: Path, record: Path, folders: Iterable[Path]) -> None:
    """Record the folders that have files now. Raises OSError."""
    filled = [root, *(each for each in folders if each.is_dir() and not is_empty(each))]
    inodes = {str(each.relative_to(root)): each.stat().st_ino for each in filled}
    if inodes != _read(record):
        write_file(record, msgspec.json.encode(inodes))


def _read(record: Path) -> dict[str, int]:
    if not record.exists():
        return {}
    try:
        return msgspec.json.decode(record.read_bytes(), type=dict[str, int])
    except msgspec.DecodeError as error:
        raise StartRefused(f"{record} is damaged; delete it") from error
