"""The files of the cold index: one for each segment, and a manifest that lists them.

A segment's file is complete and synced before the manifest names it, and the manifest is replaced
by a rename. Whatever else is in the folder was left by a crash, and is deleted at the next start.

Linux caches a file that is written or read in large steps in large folios, and writes a whole folio
back when one byte of it changes. Removing a row changes some 40 places, so an erasure would rewrite
most of the index. Hence the files enter the cache in ways that use single pages.
"""

from __future__ import annotations

import bisect
import math
import mmap
import os
import secrets
import shutil
import struct
import sys
import zlib
from collections.abc import Collection
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from mnemesh import disk
from storage.cold.entries import TextTotals
from storage.cold.segment import Damaged, Segment, Sizes
from storage.durable_files import sync_folder, write_file

MANIFEST: Final = "manifest"
SUFFIX: Final = ".segment"
MAGIC: Final = b"mnemesh cold 9\n\0"
"""Files with another number are rebuilt. Raise it when arrays, terms, labels or manifest change."""
_HEADER: Final = struct.Struct("<16s5q")
ALIGNMENT: Final = 64
ZEROS: Final = bytes(1 << 18)
PREFETCH_BYTES: Final = 1 << 17
"""Bytes that are prefetched per call; Linux ignores what exceeds its read-ahead limit."""
MIN_FREE_BYTES: Final = 16 << 20
"""Free bytes below which no mapped file is changed: on a copy-on-write file system even
overwriting needs space, and a write to a mapping can report its lack only by SIGBUS."""


class Progress(msgspec.Struct, frozen=True):
    """How far the index has followed the database."""

    server: str
    """The run of the database server that the index has read last."""
    snapshot: str
    """The index has the changes of all transactions that this PostgreSQL snapshot sees."""
    after: bytes | None = b""
    """The last id that the first build has read; None when it has read all."""
    unchecked: bytes | None = None
    """Rows after this id may be missing, since a failover may have undone their removal."""
    mark: bytes = b""
    """In a manifest, a mark that was committed after everything in the files was read. A database
    without that mark has gone back in time; see `storage/rows/local/generations.py`."""
    rows: int = 0
    """In a manifest: the rows that the files had before that mark."""


class Manifest(msgspec.Struct, frozen=True):
    """The saved state of the index."""

    model: str
    dimension: int
    progress: Progress
    totals: TextTotals
    segments: list[str]


class _FileStamp(NamedTuple):
    """Tells whether a file was replaced or changed."""

    inode: int
    size: int
    modified_ns: int


class SegmentFile(Segment):
    """A segment whose arrays are a shared mapping of a file. Raises OSError and Damaged."""

    def __init__(self, path: Path, *, is_new: bool = False) -> None:
        self.path = path
        with path.open("r+b") as file:
            sizes = _read_sizes(file.read(_HEADER.size), os.fstat(file.fileno()).st_size)
            self._map = mmap.mmap(file.fileno(), 0)
        if is_new:
            self._map.madvise(mmap.MADV_RANDOM)  # until its first `sync`
        else:
            for start in range(0, len(self._map), PREFETCH_BYTES):
                self._map.madvise(mmap.MADV_WILLNEED, start, PREFETCH_BYTES)
        super().__init__(sizes, _arrays(self._map, sizes))
        self._stamp = _stamp(path)
        self.is_dirty = False
        """Whether it has changes that a power loss could undo."""

    @classmethod
    def create(cls, path: Path, sizes: Sizes) -> SegmentFile:
        """A zeroed segment. Its blocks are allocated now, so that a full disk is an OSError."""
        _, size = _offsets(sizes)
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(_HEADER.pack(MAGIC, *sizes))
            if sys.platform == "linux":
                os.posix_fallocate(file.fileno(), 0, size)
            else:
                for start in range(_HEADER.size, size, len(ZEROS)):
                    file.write(ZEROS[: size - start])
        return cls(path, is_new=True)

    @property
    def nbytes(self) -> int:
        """The size of the file."""
        return len(self._map)

    @property
    def is_truncated(self) -> bool:
        """Whether the file was truncated; reading the missing part would kill the process."""
        return self._map.size() < len(self._map)

    def was_changed(self) -> bool:
        """Whether another program has changed the file since the last `sync`.

        Raises Damaged if it was removed, replaced or truncated.
        """
        try:
            stamp = _stamp(self.path)
        except FileNotFoundError:
            raise Damaged(f"{self.path.name} is missing") from None
        if stamp.inode != self._stamp.inode or stamp.size != self._stamp.size:
            raise Damaged(f"{self.path.name} was replaced or truncated")
        return stamp != self._stamp and not self.is_dirty

    def sync(self) -> None:
        """Write the changes to the disk."""
        with self.path.open("rb") as file:
            disk.sync(file.fileno())  # `flush` holds the GIL, but some systems need it
        self._map.flush()
        self._map.madvise(mmap.MADV_NORMAL)
        self._stamp = self._stamp._replace(modified_ns=_stamp(self.path).modified_ns)
        self.is_dirty = False


class ColdFolder:
    """The folder of one index."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def new_name(self) -> Path:
        """The path for another segment."""
        self.path.mkdir(mode=0o700, exist_ok=True)
        return self.path / f"{secrets.token_hex(8)}{SUFFIX}"

    def read(self) -> Manifest | None:
        """The manifest; None without one. Raises Damaged and OSError."""
        try:
            data = (self.path / MANIFEST).read_bytes()
        except FileNotFoundError:
            return None
        body = data[len(MAGIC) + 4 :]
        if data != _with_header(body):
            raise Damaged("the manifest is damaged, or of another version")
        try:
            return msgspec.msgpack.decode(body, type=Manifest)
        except msgspec.MsgspecError:
            raise Damaged("the manifest is of another version") from None

    def write(self, manifest: Manifest) -> None:
        """Replace the manifest."""
        self.path.mkdir(mode=0o700, exist_ok=True)
        write_file(self.path / MANIFEST, _with_header(msgspec.msgpack.encode(manifest)))

    def names(self) -> list[str]:
        """The names of all files."""
        try:
            return sorted(each.name for each in self.path.iterdir() if not each.is_dir())
        except FileNotFoundError:
            return []

    def keep_only(self, names: Collection[str]) -> None:
        """Delete all other files."""
        others = [name for name in self.names() if name not in names]
        for name in others:
            (self.path / name).unlink(missing_ok=True)
        if others:
            sync_folder(self.path)

    @property
    def is_full(self) -> bool:
        """Whether the disk is too full to change a mapped file safely."""
        try:
            return shutil.disk_usage(self.path).free < MIN_FREE_BYTES
        except FileNotFoundError:
            raise Damaged("the folder is missing") from None


def count_keys(path: Path, memories: Collection[int], owner: int | None) -> int:
    """Count the rows with these memory keys in a file, and the access classes of an owner's key.

    This verifies an erasure, so it uses neither the open index nor its search. A file that is not a
    segment counts as one finding.
    """
    try:
        with path.open("rb") as file:
            sizes = _read_sizes(file.read(_HEADER.size), os.fstat(file.fileno()).st_size)
            mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
    except FileNotFoundError:  # merged since the folder was listed
        return 0
    except Damaged:
        return 1
    arrays = _arrays(mapped, sizes)
    keys = arrays["keys"].data.cast("B").cast("q")
    found = 0
    for key in memories:
        at = bisect.bisect_left(keys, key)
        if at < len(keys) and keys[at] == key:
            found += 1
    if owner is not None:
        agents_and_projects = arrays["owners"][:, :2]
        found += int((agents_and_projects == owner).sum())
    return found


def _with_header(body: bytes) -> bytes:
    return MAGIC + zlib.crc32(body).to_bytes(4, "little") + body


def _stamp(path: Path) -> _FileStamp:
    found = path.stat()
    return _FileStamp(found.st_ino, found.st_size, found.st_mtime_ns)


def _read_sizes(header: bytes, file_size: int) -> Sizes:
    if len(header) < _HEADER.size or not header.startswith(MAGIC):
        raise Damaged("a segment has no header")
    sizes = Sizes(*_HEADER.unpack(header)[1:])
    if min(sizes) < 1 or _offsets(sizes)[1] != file_size:
        raise Damaged("a segment's size differs from its header")
    return sizes


def _offsets(sizes: Sizes) -> tuple[dict[str, int], int]:
    """Where each array begins, and the size of the file."""
    offsets = {}
    end = _HEADER.size
    for name, (kind, shape) in sizes.layout().items():
        padding = -end % ALIGNMENT
        offsets[name] = end + padding
        end = offsets[name] + np.dtype(kind).itemsize * math.prod(shape)
    return offsets, end


def _arrays(mapped: mmap.mmap, sizes: Sizes) -> dict[str, NDArray[Any]]:
    offsets, _ = _offsets(sizes)
    return {
        name: np.frombuffer(mapped, kind, math.prod(shape), offsets[name]).reshape(shape)
        for name, (kind, shape) in sizes.layout().items()
    }
