"""`import --sync`: finds the memories whose file or section is gone, and deletes them.

A memory is stale if it came from one of the sources, the import did not find it again, and its file
either no longer exists or was read without an error. So a file that is unreadable, skipped or in
the wrong encoding never costs its memories. Neither does a disk that is not mounted, whose mount
point is an empty folder, nor a file that a full disk has truncated. Of a path that is missing or
empty, only those memories are stale whose text was imported from elsewhere too.
"""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, Final
from unicodedata import normalize

from node.cli.node_api import Api, Node
from node.importing.origins import LEVEL, Origin, trail_of
from node.importing.parsers.formats import is_blank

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
        *,
        deletes_missing: bool,
    ) -> None:
        """`complete` has the `Origin.trail` of each file whose items all reached the node."""
        self._roots = _Places(sources)
        disk = _Disk()
        for source in sources:
            if source not in missing:
                disk.survey(source)
        self._missing = _Places([] if deletes_missing else [*missing, *disk.empty])
        self.kept = Counter[Path]()
        """The memories of each missing or empty path that have no other copy; set by `stale`."""
        self._closed = _Places(disk.closed)
        unread = [each for each in map(Origin.of, disk.files) if each.trail not in complete]
        self._unread_trails = {
            trail for each in unread for trail in (each.trail, each.earlier_trail)
        }
        self._unread_paths = {normalize("NFC", each.path) for each in unread}

    def stale(
        self, node: Node, owner: Mapping[str, Any], found: Collection[str]
    ) -> list[dict[str, Any]]:
        """Ids and sources of the stale memories; `found` has the ids that the import returned.

        `owner` names the agent and user. The export has no memories of any other user.
        """
        stale = []
        missing = []
        elsewhere = set()
        with node.stream(Api.export_memories, **owner, all_users=False) as lines:
            for memory in map(json.loads, filter(None, lines)):
                source_id = memory.get("source_id")
                if not source_id or memory.get("user_id") != owner.get("user_id"):
                    continue
                named = {"id": memory["id"], "source_id": source_id}
                is_gone = memory["id"] not in found
                if is_gone and (place := self._missing.of(memory)):
                    missing.append((named, _text_hash(memory), place))
                elif is_gone and self._is_removable(memory):
                    stale.append(named)
                elif self._missing.by_trail:
                    elsewhere.add(_text_hash(memory))
        self.kept = Counter(place for _, text, place in missing if text not in elsewhere)
        return stale + [named for named, text, _ in missing if text in elsewhere]

    def _is_removable(self, memory: Mapping[str, Any]) -> bool:
        if not self._roots.of(memory) or self._closed.of(memory):
            return False
        if trail := trail_of(memory["source_id"]):
            return trail not in self._unread_trails
        return _earlier_path(memory) not in self._unread_paths


class _Places:
    """Files and folders, to look up which of them a memory came from."""

    def __init__(self, paths: Iterable[Path]) -> None:
        self.by_trail: dict[str, Path] = {}
        self._by_name: dict[PurePosixPath, Path] = {}
        for path in paths:
            origin = Origin.of(path)
            self.by_trail |= {origin.trail: path, origin.earlier_trail: path}
            self._by_name[PurePosixPath(normalize("NFC", origin.path))] = path

    def of(self, memory: Mapping[str, Any]) -> Path | None:
        """The outermost one that had the memory's file."""
        if trail := trail_of(memory["source_id"]):
            found = [self.by_trail.get(trail[:end]) for end in range(LEVEL, len(trail) + 1, LEVEL)]
        elif name := _earlier_path(memory):
            file = PurePosixPath(name)
            found = [self._by_name.get(each) for each in (*reversed(file.parents), file)]
        else:
            return None
        return next(filter(None, found), None)


def _earlier_path(memory: Mapping[str, Any]) -> str | None:
    """The file of a memory that release 0.2 imported; None for other memories.

    That release used the path as the sequence, followed by `#:LINE` for JSON Lines.
    """
    sequence = memory.get("sequence") or ""
    path = sequence.partition("#:")[0]
    is_shortened = "…" in path  # so it cannot be compared with the files
    is_path = memory["source_id"].startswith(f"{sequence}#"[:60]) and not is_shortened
    return path if is_path else None


def _text_hash(memory: Mapping[str, Any]) -> int:
    """Hashes the text without its headings, which may begin with the name of the file."""
    section = (memory.get("metadata") or {}).get("section")
    return hash(memory["content"].removeprefix(f"{section}\n\n"))


class _Disk:
    """What the sources contain."""

    def __init__(self) -> None:
        self.files: list[Path] = []
        """Hidden ones too."""
        self.closed: list[Path] = []
        """The folders that cannot be read."""
        self.empty: list[Path] = []
        """The blank files, and the folders that have only such files, or hidden or system ones."""
        self._filled: set[Path] = set()

    def survey(self, source: Path) -> None:
        if not source.is_dir():
            self._add_file(source)
            return
        for folder, _, names in source.walk(top_down=False, on_error=self._add_unlisted):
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


def delete(node: Node, owner: Mapping[str, Any], ids: Sequence[str]) -> None:
    """Delete memories recoverably, waiting whenever the node's rate limit requires it."""
    for start in range(0, len(ids), BATCH):
        body = {**owner, "ids": ids[start : start + BATCH], "reason": "removed by import --sync"}
        node.post_with_retry("/api/memory/delete", json.dumps(body))
