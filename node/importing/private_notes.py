"""Hides what earlier imports stored of a note that has since become private.

The node does that for each section that it gets again. But a section may have been renamed or
removed in the same edit, and without `--sync` its memory stays. And the message of a commit
that changed only the note tells what is in it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from pathlib import Path

from node.importing.commit_messages import SOURCE_ID_START, hash_of, is_private
from node.importing.destination import Destination, StoredText
from node.importing.git_log import Repository, with_earlier_names
from node.importing.origins import Origin, trail_of
from storage.sections import COMMIT


def hide_earlier_sections(destination: Destination, trails: Collection[str]) -> None:
    """Make the memories private that the files with these trails once stored as global."""
    if not trails:
        return
    stored = destination.stored([f"@{trail}" for trail in trails], past=True)
    _hide(destination, [x for x in stored if _is_left_over(x) and trail_of(x.source_id) in trails])


def hide_commit_messages(destination: Destination, files: Collection[Path]) -> None:
    """Make the messages of the commits private that changed only these files. Raises GitError."""
    if not files:
        return
    by_trail: dict[str | None, list[StoredText]] = defaultdict(list)
    for memory in destination.stored([SOURCE_ID_START], past=True, commits=True):
        if memory.source_type == COMMIT and _is_left_over(memory):
            by_trail[trail_of(memory.source_id)].append(memory)
    # The messages may have come with the import of any folder above a file.
    for source in {each for file in files for each in (file, *file.parents)}:
        messages = by_trail.get(Origin.of(source).trail)
        if messages and source.exists() and (repository := Repository.of(source)):
            hashes = _private_commits(repository, {*map(hash_of, messages)}, files)
            _hide(destination, [each for each in messages if hash_of(each) in hashes])


def _private_commits(repository: Repository, hashes: set[str], files: Iterable[Path]) -> set[str]:
    commits = repository.commits()
    others = repository.commits_among(hashes - {each.hash for each in commits})
    private = with_earlier_names(files, commits)
    return {each.hash for each in commits + others if is_private(each, private)}


def _hide(destination: Destination, memories: Iterable[StoredText]) -> None:
    for memory in memories:
        destination.make_private(memory.id)


def _is_left_over(memory: StoredText) -> bool:
    """False for a section that was imported as private, and that a person has then shared."""
    return memory.visibility == memory.source_visibility == "global"
