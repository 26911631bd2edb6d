"""`import --sync`: finds the memories whose file or section is gone, and deletes them.

A memory is stale if it came from one of the sources, the import did not find it again, and its file
either no longer exists or was read without an error. So a file that is unreadable, skipped or in
the wrong encoding never costs its memories. Neither does a disk that is not mounted, whose mount
point is an empty folder, nor a file that a full disk has truncated. Of a path that is missing or
empty, only those memories are stale whose text was imported from elsewhere too.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import Final
from unicodedata import normalize

from node.importing.destination import Destination, StoredText
from node.importing.origins import KEPT_CHARS, LEVEL, Origin, names_in_source_ids, trail_of
from node.importing.parsers.formats import is_blank
from storage.sections import without_headings

BATCH: Final = 500
"""The most ids that the node deletes in one request."""
_SYSTEM_NAMES: Final = frozenset(
    ("lost+found", "thumbs.db", "desktop.ini", "$recycle.bin", "system volume information")
)


class Sync:
    """The state of the sources on disk after an import."""

    def __init__(
        self,
        sources: Sequence[Path],
        missing: Collection[Path],
        complete: Collection[str],
        ignored: Collection[Path],
        *,
        deletes_missing: bool,
    ) -> None:
        """`complete` has the `Origin.trail` of each file whose items all reached the node."""
        self._sources = sources
        self._roots = _Places(sources)
        self._absent = missing
        self._complete = complete
        self._ignored = ignored
        self._deletes_missing = deletes_missing
        self.kept = Counter[Path]()
        """The memories of each missing or empty path that have no other copy; set by `stale`."""

    def stale(self, destination: Destination, found: Collection[str]) -> list[StoredText]:
        """The stale memories; `found` has the ids that the import returned."""
        stale = []
        missing = []
        for memory in destination.stored(names_in_source_ids(self._sources)):
            if memory.id in found or not self.has(memory):
                continue
            if place := self._missing.of(memory):
                missing.append((memory, place))
            elif self.is_removable(memory):
                stale.append(memory)
        if not missing:
            return stale
        gone = {each.id for each in stale} | {each.id for each, _ in missing}
        elsewhere = {_text_hash(each) for each in destination.stored() if each.id not in gone}
        self.kept = Counter(place for each, place in missing if _text_hash(each) not in elsewhere)
        return stale + [each for each, _ in missing if _text_hash(each) in elsewhere]

    def has(self, memory: StoredText) -> bool:
        """Whether it came from one of the sources."""
        return self._roots.of(memory) is not None

    def is_removable(self, memory: StoredText) -> bool:
        """Whether it came from a source, and its file is gone or was read without an error."""
        if not self.has(memory) or self._closed.of(memory):
            return False
        return (trail_of(memory.source_id) or _earlier_path(memory)) not in self._unread

    @cached_property
    def _disk(self) -> _Disk:
        """Surveyed only once a memory may be stale, since a repository can have many files."""
        disk = _Disk(self._ignored)
        for source in self._sources:
            if source not in self._absent:
                disk.survey(source)
        return disk

    @cached_property
    def _missing(self) -> _Places:
        return _Places([] if self._deletes_missing else [*self._absent, *self._disk.empty])

    @cached_property
    def _closed(self) -> _Places:
        return _Places(self._disk.closed)

    @cached_property
    def _unread(self) -> set[str]:
        """The trails and earlier paths of the files that were not read completely."""
        origins = (
            each for each in map(Origin.of, self._disk.files) if each.trail not in self._complete
        )
        return {
            name for x in origins for name in (x.trail, x.earlier_trail, normalize("NFC", x.path))
        }


class _Places:
    """Files and folders, to look up which of them a memory came from."""

    def __init__(self, paths: Iterable[Path]) -> None:
        self.by_trail: dict[str, Path] = {}
        self._by_name: dict[PurePosixPath, Path] = {}
        for path in paths:
            origin = Origin.of(path)
            self.by_trail |= {origin.trail: path, origin.earlier_trail: path}
            self._by_name[PurePosixPath(normalize("NFC", origin.path))] = path

    def of(self, memory: StoredText) -> Path | None:
        """The outermost one that had the memory's file."""
        if trail := trail_of(memory.source_id):
            found = [self.by_trail.get(trail[:end]) for end in range(LEVEL, len(trail) + 1, LEVEL)]
        elif name := _earlier_path(memory):
            file = PurePosixPath(name)
            found = [self._by_name.get(each) for each in (*reversed(file.parents), file)]
        else:
            return None
        return next(filter(None, found), None)


def _earlier_path(memory: StoredText) -> str | None:
    """The file of a memory that release 0.2 imported; None for other memories.

    That release used the path as the sequence, followed by `#:LINE` for JSON Lines.
    """
    sequence = memory.sequence or ""
    path = sequence.partition("#:")[0]
    is_shortened = "…" in path  # so it cannot be compared with the files
    is_path = memory.source_id.startswith(f"{sequence}#"[:KEPT_CHARS]) and not is_shortened
    return path if is_path else None


def _text_hash(memory: StoredText) -> int:
    """Hashes the text without its headings, which may begin with the name of the file."""
    return hash(without_headings(memory.content, memory.section))


class _Disk:
    """What the sources contain."""

    def __init__(self, ignored: Collection[Path]) -> None:
        self._ignored = ignored
        self.files: list[Path] = []
        """Hidden ones too."""
        self.closed: list[Path] = []
        """The folders that cannot be read, or that git ignores."""
        self.empty: list[Path] = []
        """The blank files, and the folders that have only such files, or hidden or system ones."""
        self._filled: set[Path] = set()

    def survey(self, source: Path) -> None:
        if not source.is_dir():
            self._add_file(source)
            return
        for folder, names in reversed([*self._walk(source)]):
            if not os.access(folder, os.X_OK):  # its files can be listed, but not opened
                self._add_closed(folder)
                continue
            for file in (folder / name for name in names):
                if self._add_file(file):
                    self._fill_parent(file)
            if folder in self._filled:
                self._fill_parent(folder)
            else:
                self.empty.append(folder)

    def _walk(self, source: Path) -> Iterator[tuple[Path, list[str]]]:
        """Each folder with its files, before those below it; it skips git's many files."""
        root = source.resolve()
        for folder, below, names in source.walk(on_error=self._add_unlisted):
            resolved = root / folder.relative_to(source)
            skipped = {name for name in below if name == ".git" or resolved / name in self._ignored}
            below[:] = [name for name in below if name not in skipped]
            for name in skipped:
                self._add_closed(folder / name)
            yield folder, names

    def _add_file(self, file: Path) -> bool:
        """Returns whether it may have content."""
        if file.is_symlink() and not file.is_file():
            return False
        self.files.append(file)
        if is_empty := is_blank(file):
            self.empty.append(file)
        return not is_empty

    def _add_unlisted(self, error: OSError) -> None:
        self._add_closed(Path(error.filename))

    def _add_closed(self, folder: Path) -> None:
        self.closed.append(folder)
        self._fill_parent(folder)

    def _fill_parent(self, path: Path) -> None:
        if not path.name.startswith((".", "~$")) and path.name.casefold() not in _SYSTEM_NAMES:
            self._filled.add(path.parent)


def delete(destination: Destination, memories: Sequence[StoredText]) -> None:
    """Delete memories recoverably."""
    for start in range(0, len(memories), BATCH):
        ids = [each.id for each in memories[start : start + BATCH]]
        fields = {**destination.owner, "ids": ids, "reason": "removed by import --sync"}
        destination.call("delete", fields)
