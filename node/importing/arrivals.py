"""Follows the files that a commit has moved into an imported folder.

The log of a folder shows such a file as new. Its earlier versions are taken from its old path, as
if it had always had the new one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from node.importing.git_log import Change, Commit, Repository, paths_of
from node.importing.hidden_files import is_hidden


class Arrivals:
    """The files that came from other parts of a repository."""

    def __init__(self, repository: Repository, sources: Iterable[Path]) -> None:
        """No file is followed into the `sources`, which have their own past. Raises GitError."""
        self._folder = repository.folder
        self._whole = repository.whole()
        self._sources = [each.resolve() for each in sources]

    def add_to(self, commits: Sequence[Commit]) -> list[Commit]:
        """The commits, each after the earlier changes of the files that it has moved in.

        Those changes are in commits without a hash or a message. Raises GitError.
        """
        if self._whole.folder in self._sources:
            return [*commits]
        adding = [each.hash for each in commits if any(map(_is_added, each.changes))]
        renames = {each.hash: each.changes for each in self._whole.renames_in(adding)}
        extended: list[Commit] = []
        used: set[Path] = set()  # a path cannot have the past of two files
        for commit in commits:
            new_paths = {each.path for each in commit.changes if _is_added(each)} - used
            used |= paths_of([commit])
            arrived = [each for each in renames.get(commit.hash, ()) if each.path in new_paths]
            extended += self._with_past(commit, self._to_follow(arrived))
        return extended

    def _to_follow(self, renames: Iterable[Change]) -> list[Change]:
        readable = [each for each in renames if self._may_be_read(each)]
        if not readable:
            return []
        ignored = self._whole.ignored_among([each.old_path for each in readable])
        return [each for each in readable if each.old_path not in ignored]

    def _may_be_read(self, rename: Change) -> bool:
        old = rename.old_path
        was_hidden = is_hidden(old.relative_to(self._folder, walk_up=True))
        is_imported = any(map(old.is_relative_to, self._sources))
        return old.suffix == rename.path.suffix and not was_hidden and not is_imported

    def _with_past(self, commit: Commit, renames: Sequence[Change]) -> list[Commit]:
        if not renames:
            return [commit]
        new_paths = {each.old_path: each.path for each in renames}
        log = self._whole.commits_before(commit.hash, new_paths)
        earlier = self.add_to(_since_creation(log, new_paths))
        in_place = {each.path: _at(each, each.path) for each in renames}
        changes = [in_place.get(each.path, each) for each in commit.changes]
        return [*(_renamed(each, new_paths) for each in earlier), commit._replace(changes=changes)]


def _is_added(change: Change) -> bool:
    return change.old_blob is None and change.blob is not None


def _since_creation(log: Sequence[Commit], paths: Iterable[Path]) -> list[Commit]:
    """Without the changes of other files that had these paths before."""
    existing = {*paths}
    commits = []
    for commit in reversed(log):
        if changes := [each for each in commit.changes if each.path in existing]:
            commits.append(commit._replace(changes=changes))
            existing -= {each.path for each in changes if each.old_blob is None}
    return commits[::-1]


def _renamed(commit: Commit, new_paths: Mapping[Path, Path]) -> Commit:
    changes = [_at(each, new_paths[each.path]) for each in commit.changes]
    return commit._replace(hash="", message="", changes=changes)


def _at(change: Change, path: Path) -> Change:
    return change._replace(old_path=path, path=path)
