"""The memories of commit messages. They also tell a later import where to continue."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from node.importing.destination import StoredText
from node.importing.git_log import Commit
from node.importing.origins import Origin, label, readable, trail_of
from node.importing.parsers.times import iso
from node.importing.sources import ImportItem
from storage.sections import COMMIT, key_of

MAX_MESSAGE_CHARS: Final = 8_000
MAX_FILES_CHARS: Final = 2_000
"""Of the names in a commit's metadata; further files are only counted."""
_KEY: Final = "commit "
SOURCE_ID_START: Final = f"git#{_KEY}"


def stored_commits(memories: Iterable[StoredText], origin: Origin) -> dict[str, StoredText]:
    """By hash, those of the memories that an import of this source has stored."""
    own = (each for each in memories if trail_of(each.source_id) == origin.trail)
    return {hash_of(each): each for each in own}


def hash_of(message: StoredText) -> str:
    return key_of(message.source_id).removeprefix(_KEY)


def is_private(commit: Commit, private: Collection[Path]) -> bool:
    """Whether it changed only private files."""
    return bool(commit.changes) and all(each.path in private for each in commit.changes)


def commit_item(
    commit: Commit,
    origin: Origin,
    folder: Path,
    private: Collection[Path],
    extras: Mapping[str, Any],
) -> ImportItem | None:
    """The line for a commit; None if it has no message, or changed only private notes."""
    if not commit.message or is_private(commit, private):
        return None
    paths = [each.path for each in commit.changes if each.path not in private]
    # A short name leaves room for the hash, however deep the folder is.
    source_id = f"{SOURCE_ID_START}{commit.hash}@{origin.trail}"
    metadata: dict[str, Any] = {"commit": commit.hash, "files": _names(paths, folder)}
    if more := len(paths) - len(metadata["files"]):
        metadata["more_files"] = more
    body = {
        "content": commit.message[:MAX_MESSAGE_CHARS],
        "type": COMMIT,
        "who": label(commit.author) or None,
        "created_at": iso(commit.written_at),
        "metadata": metadata,
        "tags": extras.get("tags", []),
        "source_type": COMMIT,
        "source_id": source_id,
        "previous_source_ids": [source_id],  # so it is compared with forgotten texts
        "to_project": extras.get("project"),
        "scrub": True,
    }
    return ImportItem(f"commit {commit.hash[:12]}", body)


def _names(paths: Iterable[Path], folder: Path) -> list[str]:
    names = []
    room = MAX_FILES_CHARS
    for path in paths:
        name = readable(path.relative_to(folder).as_posix())
        room -= len(name)
        if room < 0:
            break
        names.append(name)
    return names
