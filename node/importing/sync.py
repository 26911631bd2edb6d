"""`import --sync`: finds the memories whose file or section is gone, and deletes them.

A memory is stale if it came from one of the sources, the import did not find it again, and its file
either no longer exists or was read without an error. So a file that is unreadable, skipped or in
the wrong encoding never costs its memories.
"""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final
from unicodedata import normalize

from node.cli.node_api import Node
from node.importing.origins import Origin, trail_of

BATCH: Final = 500
"""The most ids that the node deletes in one request."""


class Sync:
    """The state of the sources on disk after an import."""

    def __init__(self, sources: Sequence[Path], complete: Collection[str]) -> None:
        """`complete` has the trails of the files whose every item reached the node."""
        self._roots = [Origin.of(source) for source in sources]
        closed: list[Path] = []
        files = [file for source in sources for file in _files(source, closed)]
        self._closed = [*map(Origin.of, closed)]
        unread = [each for each in map(Origin.of, files) if each.trail not in complete]
        self._unread_trails = {each.trail for each in unread}
        self._unread_paths = {normalize("NFC", each.path) for each in unread}

    def stale(
        self, node: Node, owner: Mapping[str, Any], found: Collection[str]
    ) -> list[dict[str, Any]]:
        """Ids and sources of the stale memories; `found` has the ids that the import returned.

        `owner` names the agent and user. The export has no memories of any other user.
        """
        with node.stream_lines("/api/memory/export", **owner, all_users=False) as lines:
            return [
                {"id": memory["id"], "source_id": memory["source_id"]}
                for memory in map(json.loads, filter(None, lines))
                if memory["id"] not in found
                and memory.get("user_id") == owner.get("user_id")
                and self._is_removable(memory.get("source_id") or "", memory.get("sequence") or "")
            ]

    def _is_removable(self, source_id: str, sequence: str) -> bool:
        if trail := trail_of(source_id):
            return (
                any(trail.startswith(root.trail) for root in self._roots)
                and not any(trail.startswith(folder.trail) for folder in self._closed)
                and trail not in self._unread_trails
            )
        # Earlier releases: the sequence is the path, followed by `#:LINE` for JSON Lines.
        path = sequence.partition("#:")[0]
        return (
            source_id.startswith(f"{sequence}#"[:60])
            and "…" not in path  # shortened, so it cannot be compared with the files
            and any(_is_within(path, root) for root in self._roots)
            and not any(_is_within(path, folder) for folder in self._closed)
            and path not in self._unread_paths
        )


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
