"""`import --sync`: finds the memories whose file or section is gone, and deletes them.

A memory is stale if it came from one of the sources, the import did not find it again, and its file
either no longer exists or was read without an error. So a file that is unreadable, skipped or in
the wrong encoding never costs its memories. Neither does a disk that is not mounted: of a source
that does not exist, only those memories are stale whose text was imported from elsewhere too.
"""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final
from unicodedata import normalize

from node.cli.node_api import Api, Node
from node.importing.origins import Origin, trail_of

BATCH: Final = 500
"""The most ids that the node deletes in one request."""


class Sync:
    """The state of the sources on disk after an import."""

    def __init__(
        self, sources: Sequence[Path], missing: Collection[Path], complete: Collection[str]
    ) -> None:
        """`complete` has the `Origin.trail` of each file whose items all reached the node."""
        self._roots = _origins(sources)
        self._missing = _origins(missing)
        self.kept = 0
        """Memories of missing sources that have no other copy; counted by `stale`."""
        closed: list[Path] = []
        files = [
            file for source in sources if source not in missing for file in _files(source, closed)
        ]
        self._closed = _origins(closed)
        unread = [each for each in map(Origin.of, files) if each.trail not in complete]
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
                if _is_from(memory, self._missing):
                    missing.append((named, _text_hash(memory)))
                elif memory["id"] not in found and self._is_removable(memory):
                    stale.append(named)
                elif self._missing:
                    elsewhere.add(_text_hash(memory))
        moved = [named for named, text in missing if text in elsewhere]
        self.kept = len(missing) - len(moved)
        return stale + moved

    def _is_removable(self, memory: Mapping[str, Any]) -> bool:
        if not _is_from(memory, self._roots) or _is_from(memory, self._closed):
            return False
        if trail := trail_of(memory["source_id"]):
            return trail not in self._unread_trails
        return _earlier_path(memory) not in self._unread_paths


def _origins(paths: Iterable[Path]) -> list[Origin]:
    return [each for origin in map(Origin.of, paths) for each in (origin, origin.earlier)]


def _is_from(memory: Mapping[str, Any], origins: Sequence[Origin]) -> bool:
    if trail := trail_of(memory["source_id"]):
        return any(trail.startswith(origin.trail) for origin in origins)
    path = _earlier_path(memory)
    return path is not None and any(_is_within(path, origin) for origin in origins)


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


def _is_within(path: str, root: Origin) -> bool:
    return f"{path}/".startswith(normalize("NFC", f"{root.path}/"))


def _files(source: Path, closed: list[Path]) -> Iterator[Path]:
    """All files, including hidden ones; folders that cannot be listed are added to `closed`."""
    if not source.is_dir():
        yield source
        return
    for folder, _, names in os.walk(
        source, onerror=lambda error: closed.append(Path(error.filename))
    ):
        yield from (Path(folder, name) for name in names if Path(folder, name).exists())


def delete(node: Node, owner: Mapping[str, Any], ids: Sequence[str]) -> None:
    """Delete memories recoverably, waiting whenever the node's rate limit requires it."""
    for start in range(0, len(ids), BATCH):
        body = {**owner, "ids": ids[start : start + BATCH], "reason": "removed by import --sync"}
        node.post_with_retry("/api/memory/delete", json.dumps(body))
