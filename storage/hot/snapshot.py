"""The snapshot file of the hot graph, from which a node starts without reading its rows.

    magic (8) | length of the header (4) | header | columns | SHA-256 of all before (32)
    | mark of the database (24) | CRC-32 of the mark (4)

The header is a MessagePack map with the owner, the stamp, and names and sizes in bytes of the
columns. The file is replaced atomically. It is a cache: a file with any defect is refused, and the
graph is filled from PostgreSQL.

It is always written whole, because each insert changes the links of some forty other vectors.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import stat
import sys
import threading
import time
import zlib
from collections.abc import Callable, Iterator, Mapping, Set
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import accumulate
from pathlib import Path
from typing import Any, BinaryIO, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from mnemesh import disk
from storage.durable_files import sync_folder
from storage.errors import InvalidInput, MnemeshError
from storage.foreground import pause
from storage.hot import forked_child
from storage.hot.graph import HotGraph
from storage.hot.image import (
    INDEX_COLUMNS,
    RESIDENT_COLUMNS,
    BadImage,
    Image,
    columns_of,
    has_any,
    index_scalars,
    residents_of,
    whole_index,
)
from storage.hot.index_choice import Verdict
from storage.identity import records
from storage.model import NodeId
from storage.row_table import ROW
from storage.words import saved_words
from storage.words.saved_words import WORD_COLUMNS
from storage.words.word_index import WordIndex

MAGIC: Final = b"MNEMEHOT"
FORMAT: Final = 15
"""The version of the file format. Raise it when `row_table.describe` gives other values, too."""
NAME: Final = "graph.snapshot"
NEW_FILE: Final = "graph.snapshot.new"
REFUSED: Final = "graph.snapshot.refused"
DIGEST_BYTES: Final = 32
MARK_BYTES: Final = 24
TRAILER_BYTES: Final = MARK_BYTES + 4
"""The mark is written last, because it must be committed after the graph was copied."""
MAX_HEADER: Final = 1 << 16  # bytes
CHUNK: Final = 4 << 20
"""Bytes that are read or written per batch."""
SYNCED: Final = 16 * CHUNK
"""Bytes between calls of fdatasync, which bounds the delay of a commit on the same disk."""
TIMEOUT_S: Final = 300.0
WRITE_WAIT_S: Final = 0.25
"""Seconds that an erasure waits for a running write before it interrupts it."""
_ROWS: Final[dict[str, np.dtype[Any]]] = {
    "labels": np.dtype("<i8"),  # ids in the HNSW index
    "heat": np.dtype("<f8"),  # time-decayed access count, for eviction
    "last_ms": np.dtype("<i8"),  # last access
}
_TYPES: Final[dict[str, np.dtype[Any]]] = {
    **RESIDENT_COLUMNS,
    **_ROWS,
    **INDEX_COLUMNS,
    "unlinked": np.dtype("<f4"),
    "described": ROW,
    **WORD_COLUMNS,
}


class SnapshotRefused(MnemeshError):
    """The file cannot be used; the message says why."""

    code = "snapshot_refused"


class SnapshotOutdated(SnapshotRefused):
    """Another release has written the file, as is usual after an upgrade."""


class SnapshotFailed(MnemeshError):
    """No snapshot was written; the previous one is unchanged."""

    code = "internal"
    retryable = True


class SnapshotInterrupted(SnapshotFailed):
    """An erasure needed the folder, and would most likely have deleted the new file."""


@dataclass(frozen=True, slots=True)
class SnapshotStamp:
    """A state of the database; the snapshot contains every change up to it."""

    server: str
    """The run of the database server."""
    xid: int
    """The oldest transaction that was still running."""
    recv_seq: int
    """Sequence number of the newest tombstone or fence (erasure of an agent or project)."""
    ledger_seq: int
    """Sequence number of the newest entry of the audit log of erasures."""
    hlc: int
    """The newest timestamp of the hybrid logical clock."""
    mark: bytes = bytes(MARK_BYTES)
    """In a file: a mark of the database's generation from after all that the snapshot has."""


@dataclass(frozen=True, slots=True)
class SnapshotOwner:
    """The node, embedding model and database schema of a snapshot; other owners are refused."""

    node_id: NodeId
    model: str
    dim: int
    schema: int


class SnapshotReport(msgspec.Struct, frozen=True):
    """Counts of a written snapshot; `size` in bytes."""

    residents: int
    size: int
    seconds: float


class SnapshotFolder:
    """The folder of one node's snapshot. Thread-safe: one operation at a time."""

    def __init__(self, folder: Path, owner: SnapshotOwner) -> None:
        self.path = folder / NAME
        self._folder = folder
        self._owner = owner
        self._lock = threading.Lock()
        self._interrupts: set[int] = set()
        """Threads that wait for the running write to give up."""

    def write(
        self,
        graph: HotGraph,
        stamp: SnapshotStamp,
        timeout_s: float = TIMEOUT_S,
        check: Callable[[], object] | None = None,
        words: WordIndex | None = None,
        mark: Callable[[], bytes] | None = None,
    ) -> SnapshotReport:
        """Replace the snapshot by the current graph and its BM25 index. For a worker thread.

        A forked child encodes and writes, this process renames: a child that outlives the node
        never replaces the file. Afterwards the folder has no other file. `check` is called every
        10 ms and cancels by raising. Raises SnapshotFailed, also after `timeout_s`, and
        SnapshotInterrupted for `holders_of` and `remove`, which must not wait for a large file.

        `mark` is called once the graph is copied, and replaces the mark of the stamp.

        Where forking is unsafe, this thread writes, and other users of the graph wait for it.
        """

        def check_waiting() -> None:
            if check is not None:
                check()
            if self._interrupts:
                raise SnapshotInterrupted

        with self._lock:
            begun = time.monotonic()
            fresh = self._folder / NEW_FILE
            try:
                fresh.unlink(missing_ok=True)

                def write(image: Image) -> None:
                    if words is not None:
                        image.words = words.saved(image.labels, in_place=forked_child.IS_SAFE)
                    write_image(fresh, image, self._owner, stamp)

                unchanged = words.unchanged() if words is not None else contextlib.nullcontext()
                if forked_child.IS_SAFE:
                    with unchanged:
                        child = graph.in_child(write)
                    child.wait(timeout_s, check_waiting)
                else:
                    with unchanged, graph.locked_image() as image:
                        write(image)
                    if check is not None:
                        check()
                header, size = _peek(fresh)
                if mark is not None:
                    _replace_mark(fresh, mark())
                fresh.replace(self.path)
                sync_folder(self._folder)
                self._unlink_others()
            except (OSError, MnemeshError) as error:
                with contextlib.suppress(OSError):
                    fresh.unlink(missing_ok=True)
                if isinstance(error, SnapshotInterrupted):
                    sync_folder(self._folder)
                    raise
                raise SnapshotFailed(f"no snapshot: {_kind(error)}") from error
            return SnapshotReport(header["residents"], size, time.monotonic() - begun)

    def read(self) -> tuple[Image, SnapshotStamp] | None:
        """The image in the file, None without a file. Raises SnapshotRefused."""
        with self._lock:
            return read_image(self.path, self._owner)

    def clear(self) -> None:
        """Delete all files of the folder. Raises SnapshotFailed."""
        try:
            if names := self.file_names():
                self.remove(names)
        except OSError as error:
            raise SnapshotFailed(f"the old snapshot cannot be deleted: {_kind(error)}") from error

    def set_aside(self) -> None:
        """Rename a refused file, for inspection; the next write deletes it."""
        with self._lock, contextlib.suppress(FileNotFoundError):
            self.path.replace(self._folder / REFUSED)
            sync_folder(self._folder)

    def drop_remains(self) -> None:
        """Delete the unfinished file that a crash left behind."""
        with self._lock:
            (self._folder / NEW_FILE).unlink(missing_ok=True)

    def file_names(self) -> list[str]:
        """Names of all files in the folder."""
        return sorted(each.name for each in self._folder.iterdir())

    def holders_of(self, ids: Set[bytes]) -> list[str]:
        """Files with a memory whose id, agent or project is among `ids`, and unreadable files."""
        with self._interrupting():
            return [n for n in self.file_names() if _holds(self._folder / n, ids)]

    def remove(self, names: Iterator[str] | list[str]) -> int:
        """Delete files of the folder; returns the number that existed. Raises OSError."""
        removed = 0
        with self._interrupting():
            for name in names:
                path = self._folder / Path(name).name
                if path.exists():
                    path.unlink()
                    removed += 1
            sync_folder(self._folder)
        return removed

    @contextmanager
    def _interrupting(self) -> Iterator[None]:
        """Take the lock; a write that keeps it for more than WRITE_WAIT_S gives up."""
        if not self._lock.acquire(timeout=WRITE_WAIT_S):
            self._interrupts.add(threading.get_ident())
            self._lock.acquire()
            self._interrupts.remove(threading.get_ident())
        try:
            yield
        finally:
            self._lock.release()

    def _unlink_others(self) -> None:
        for name in self.file_names():
            if name != NAME:
                (self._folder / name).unlink(missing_ok=True)


def write_image(path: Path, image: Image, owner: SnapshotOwner, stamp: SnapshotStamp) -> None:
    """Write a new file with mode 0600, and fsync it. Raises OSError, also when the file exists."""
    columns = columns_of(image.residents)
    columns |= {"labels": image.labels, "heat": image.heat, "last_ms": image.last_ms}
    columns |= {name: image.index[name] for name in INDEX_COLUMNS}
    columns["unlinked"], columns["described"] = image.unlinked, image.described
    columns |= saved_words.columns_of(image.words)
    header = {
        "format": FORMAT,
        "byteorder": sys.byteorder,
        "node": owner.node_id,
        "model": owner.model,
        "dim": owner.dim,
        "space": "ip",
        "schema": owner.schema,
        "stamp": {name: getattr(stamp, name) for name in SnapshotStamp.__slots__ if name != "mark"},
        "residents": len(image.residents),
        "flat": image.is_flat,
        "verdict": image.verdict and list(image.verdict),
        "next_serial": image.next_serial,  # counter from which new labels are made
        "index": index_scalars(image.index),
        "words": saved_words.totals_of(image.words),
        "columns": [[name, columns[name].nbytes] for name in _TYPES],
    }
    head = records.pack(header)
    digest = hashlib.sha256()
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    with os.fdopen(descriptor, "wb", buffering=0) as file:
        parts: list[Any] = [MAGIC, len(head).to_bytes(4, "little"), head]
        parts += [
            np.ascontiguousarray(columns[name].astype(kind, copy=False)).view(np.uint8).data
            for name, kind in _TYPES.items()
        ]
        for part in parts:
            _write_all(file, part, digest)
        _write_all(file, digest.digest() + _trailer(stamp.mark), None)
        disk.sync(file.fileno())


def _trailer(mark: bytes) -> bytes:
    return mark + zlib.crc32(mark).to_bytes(4, "little")


def _replace_mark(path: Path, mark: bytes) -> None:
    with path.open("r+b", buffering=0) as file:
        file.seek(-TRAILER_BYTES, os.SEEK_END)
        _write_all(file, _trailer(mark), None)
        disk.sync(file.fileno())


def _read_mark(file: BinaryIO) -> bytes:
    trailer = file.read(TRAILER_BYTES)
    if trailer != _trailer(trailer[:MARK_BYTES]):
        raise SnapshotRefused("corrupt: the checksum differs")
    return trailer[:MARK_BYTES]


def read_image(path: Path, owner: SnapshotOwner) -> tuple[Image, SnapshotStamp] | None:
    """The image and stamp of a file, None without a file. Raises SnapshotRefused."""
    with _opened(path) as file:
        if file is None:
            return None
        header, columns = _checked(file)
        mark = _read_mark(file)
    _check_owner(header, owner)
    try:
        image = Image(
            residents=list(residents_of(columns)),
            labels=columns["labels"],
            heat=columns["heat"],
            last_ms=columns["last_ms"],
            next_serial=header["next_serial"],
            index=whole_index(header["index"], {name: columns[name] for name in INDEX_COLUMNS}),
            words=saved_words.saved_words(columns, header["words"]),
            unlinked=columns["unlinked"],
            described=columns["described"],
            is_flat=header["flat"],
            verdict=msgspec.convert(header.get("verdict"), Verdict | None),
        )
        stamp = SnapshotStamp(**header["stamp"], mark=mark)
    except BadImage as error:
        raise SnapshotRefused(f"inconsistent: {error}") from error
    except (KeyError, TypeError, msgspec.ValidationError) as error:
        raise SnapshotRefused("inconsistent: the header is incomplete") from error
    except ValueError as error:
        raise SnapshotRefused(f"inconsistent: {error}") from error
    by_resident = image.labels, image.heat, image.last_ms, image.described
    if {len(image.residents), *map(len, by_resident)} != {header["residents"]}:
        raise SnapshotRefused("inconsistent: columns of different lengths")
    return image, stamp


def check_file(path: Path) -> int | None:
    """The number of residents in a file with a valid checksum, None without a file.

    Raises SnapshotRefused. Reads all of it, 4 MiB at a time.
    """
    with _opened(path) as file:
        if file is None:
            return None
        header, head, size = _read_header(file)
        digest, left = hashlib.sha256(head), size - len(head) - DIGEST_BYTES - TRAILER_BYTES
        while left:
            piece = file.read(min(CHUNK, left))
            if not piece:
                raise SnapshotRefused("truncated")
            digest.update(piece)
            left -= len(piece)
        if file.read(DIGEST_BYTES) != digest.digest():
            raise SnapshotRefused("corrupt: the checksum differs")
        _read_mark(file)
        return int(header["residents"])


@contextmanager
def _opened(path: Path) -> Iterator[BinaryIO | None]:
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    except FileNotFoundError:
        yield None
        return
    except OSError as error:
        raise SnapshotRefused(f"cannot be opened: {_kind(error)}") from error
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise SnapshotRefused("not a regular file")
    with os.fdopen(descriptor, "rb", buffering=0) as file:
        try:
            yield file
        except OSError as error:
            raise SnapshotRefused(f"cannot be read: {_kind(error)}") from error


def _read_header(file: BinaryIO) -> tuple[dict[str, Any], bytes, int]:
    """The header, all bytes up to its end, and the size of the file. Raises SnapshotRefused."""
    on_disk = os.fstat(file.fileno()).st_size
    start = file.read(len(MAGIC) + 4)
    if len(start) < len(MAGIC) + 4:
        raise SnapshotRefused("truncated")
    if not start.startswith(MAGIC):
        raise SnapshotRefused("not a snapshot")
    length = int.from_bytes(start[len(MAGIC) :], "little")
    if length > MAX_HEADER:
        raise SnapshotRefused("corrupt: the header is too long")
    head = file.read(length)
    try:
        header = records.unpack_map(head, max_bytes=MAX_HEADER)
        if header["format"] != FORMAT:
            raise SnapshotOutdated(f"not in format {FORMAT}")
        sizes = [size for _, size in header["columns"]]
        whole = len(start) + length + sum(sizes) + DIGEST_BYTES + TRAILER_BYTES
    except (InvalidInput, KeyError, TypeError, ValueError) as error:
        raise SnapshotRefused("corrupt: the header does not decode") from error
    if min(sizes, default=0) < 0 or whole != on_disk:
        raise SnapshotRefused("truncated, or longer than its header says")
    return header, start + head, on_disk


def _checked(file: BinaryIO) -> tuple[dict[str, Any], dict[str, NDArray[Any]]]:
    header, head, _ = _read_header(file)
    digest = hashlib.sha256(head)
    columns: dict[str, NDArray[Any]] = {}
    raw: dict[str, NDArray[np.uint8]] = {}
    for name, size in header["columns"]:
        raw[name] = np.empty(size, np.uint8)
        view = raw[name].data
        for start in range(0, size, CHUNK):
            _read_all(file, view[start : start + CHUNK], digest)
    if file.read(DIGEST_BYTES) != digest.digest():
        raise SnapshotRefused("corrupt: the checksum differs")
    if list(raw) != list(_TYPES):
        raise SnapshotRefused("different format: the columns differ")
    for name, kind in _TYPES.items():
        if len(raw[name]) % kind.itemsize:
            raise SnapshotRefused("inconsistent: a column is truncated")
        columns[name] = raw[name].view(kind)
    return header, columns


def _check_owner(header: Mapping[str, Any], owner: SnapshotOwner) -> None:
    wanted = {
        "byteorder": sys.byteorder,
        "node": owner.node_id,
        "model": owner.model,
        "dim": owner.dim,
        "space": "ip",
    }
    for name, value in wanted.items():
        if header.get(name) != value:
            raise SnapshotRefused(f"foreign: {name} differs")
    if header.get("schema") != owner.schema:
        raise SnapshotOutdated("foreign: schema differs")


def _peek(path: Path) -> tuple[dict[str, Any], int]:
    with _opened(path) as file:
        if file is None:
            raise SnapshotRefused("is missing")
        header, _, size = _read_header(file)
        return header, size


def _holds(path: Path, ids: Set[bytes]) -> bool:
    """Whether a file has a memory whose id, agent or project is in `ids`; True if unreadable."""
    try:
        with _opened(path) as file:
            return file is not None and _has_any(file, ids)
    except (SnapshotRefused, BadImage, KeyError, ValueError):
        return True


def _has_any(file: BinaryIO, ids: Set[bytes]) -> bool:
    header, head, _ = _read_header(file)
    lengths = dict(header["columns"])
    starts = dict(zip(lengths, accumulate(lengths.values(), initial=len(head)), strict=False))
    return any(has_any(each, ids) for each in _record_chunks(file, starts, lengths))


def _record_chunks(
    file: BinaryIO, starts: Mapping[str, int], lengths: Mapping[str, int]
) -> Iterator[bytes]:
    """The encoded residents of a file, one chunk in memory at a time. Raises SnapshotRefused."""
    cells = os.pread(file.fileno(), lengths["chunk_sizes"], starts["chunk_sizes"])
    sizes = np.frombuffer(cells, RESIDENT_COLUMNS["chunk_sizes"]).tolist()
    if sum(sizes) != lengths["chunks"]:
        raise SnapshotRefused("inconsistent: the resident records are truncated")
    for size, start in zip(sizes, accumulate(sizes, initial=starts["chunks"]), strict=False):
        pause()  # gives way to running searches
        yield os.pread(file.fileno(), size, start)


def _write_all(file: BinaryIO, part: Any, digest: Any) -> None:
    view = memoryview(part).cast("B") if len(part) else memoryview(b"")
    for start in range(0, len(view), CHUNK):
        piece = view[start : start + CHUNK]
        if digest is not None:
            digest.update(piece)
        while piece:
            piece = piece[file.write(piece) :]
        if start and not start % SYNCED:
            getattr(os, "fdatasync", os.fsync)(file.fileno())  # macOS has no fdatasync


def _read_all(file: BinaryIO, into: memoryview, digest: Any) -> None:
    left = into
    while left:
        count = file.readinto(left)  # type: ignore[attr-defined]
        if not count:
            raise SnapshotRefused("truncated")
        left = left[count:]
    digest.update(into)


def _kind(error: BaseException) -> str:
    if isinstance(error, OSError):
        return errno.errorcode.get(error.errno or 0, type(error).__name__)
    return str(error)
