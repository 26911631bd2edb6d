"""The memories of commit messages. They also tell a later import where to continue.

The import of a folder reads all that an import of a part of it would. So a message belongs to the
outermost source that was imported: that takes the message over, and its parts continue after it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from node.importing.destination import Destination, StoredText
from node.importing.git_log import Commit, Repository
from node.importing.hidden_files import is_hidden
from node.importing.origins import Origin, label, readable, trail_of
from node.importing.parsers.times import iso
from node.importing.sources import MAX_PREVIOUS, ImportItem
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


def folders_around(path: Path, top: Path) -> list[Path]:
    """The folders up to `top` whose imports include a path."""
    inside = (each for each in path.parents if each.is_relative_to(top))
    return [each for each in inside if not is_hidden(path.relative_to(each))]


def outer_commits(
    destination: Destination, repository: Repository, folders: Sequence[Path]
) -> dict[str, StoredText]:
    """By hash, the messages about this part of a repository that imports of the folders stored."""
    if not folders:
        return {}
    trails = {Origin.of(each).trail for each in folders}
    stored = destination.stored([SOURCE_ID_START], commits=True)
    outer = {
        hash_of(each): each
        for each in stored
        if each.source_type == COMMIT and trail_of(each.source_id) in trails
    }
    return {each.hash: outer[each.hash] for each in repository.commits_among(outer)}


def inner_source_ids(commit: Commit, root: Path, stored: Collection[str]) -> list[str]:
    """Those of the `stored` source ids that imports of parts of a folder gave to a commit."""
    if not stored:
        return []
    changed = {path for each in commit.changes for path in (each.old_path, each.path)}
    parts = {part for path in changed for part in (path, *path.parents) if root in part.parents}
    trails = {Origin.of(each).trail for each in parts if not is_hidden(each.relative_to(root))}
    return [each for each in stored if trail_of(each) in trails]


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
    inner_ids: Sequence[str],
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
        # With these, it is also compared with forgotten texts.
        "previous_source_ids": [source_id, *inner_ids][:MAX_PREVIOUS],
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
