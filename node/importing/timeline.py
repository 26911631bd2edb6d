"""Finds in a repository's log when each wording began and ended.

It walks backwards from the files on the disk, and undoes one commit after another. So it can stop
at the last commit that the node knows, or as soon as the sections that need a date have one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from node.importing.git_log import Change, Commit, has_blob
from node.importing.origins import Origin
from node.importing.sources import Version
from node.importing.wordings import Pairing, Wording, link

EARLIEST_FILE_TIME: Final = datetime(1980, 1, 2, tzinfo=UTC)
"""Archives and reproducible builds give their files an earlier time, which means nothing."""

type _Step = tuple[Sequence[Change], Commit | None]


def changed_at(file: Path, now: datetime, after: datetime = EARLIEST_FILE_TIME) -> datetime:
    """When a file was last written; `now` if it is gone or its time cannot be right."""
    try:
        modified = datetime.fromtimestamp(round(file.stat().st_mtime, 3), UTC)
    except (OSError, OverflowError, ValueError):
        return now
    return modified if after < modified < now else now


class Timeline:
    """The wordings of a repository's documents."""

    def __init__(
        self,
        commits: Sequence[Commit],
        read: Callable[[Path, str], Version],
        present: Mapping[Path, Sequence[Wording]],
        private: Collection[Path],
        now: datetime,
    ) -> None:
        """`commits` are all, oldest first. `read` parses a blob as the file at a path.

        `present` has the wordings of the files on the disk, of which `private` are private.
        """
        self.past: list[Wording] = []
        """The wordings that have ended, the latest first."""
        self.private = {*private}
        """The files that were private in a version that was read, also under earlier names."""
        self._commits = commits  # those that have not been undone
        self._read = read
        self._now = now
        self._standing = {path: [*wordings] for path, wordings in present.items()}

    def read_after(self, known: int) -> None:
        """Find all wordings that began or ended after the first `known` commits."""
        self._undo(self._uncommitted(), None)
        for commit in reversed(self._commits[known:]):
            self._undo(commit.changes, commit)
        self._commits = self._commits[:known]

    def date(self, wanted: Iterable[Wording]) -> None:
        """Find when these present wordings were written, and read no more than that needs."""
        self._date(wanted, [(self._uncommitted(), None), *self._steps()])

    def dated_copies(self, wanted: Collection[Wording]) -> dict[Wording, Wording]:
        """Of those that are older than the commits that were read; changes no other wording."""
        copies = {x: Wording(x.item) for wordings in self._standing.values() for x in wordings}
        standing = {path: [copies[x] for x in each] for path, each in self._standing.items()}
        earlier = Timeline(self._commits, self._read, standing, self.private, self._now)
        found = {each: copies[each] for each in wanted if each in copies}
        earlier._date(found.values(), earlier._steps())
        return {each: copy for each, copy in found.items() if copy.since is not None}

    def _steps(self) -> list[_Step]:
        return [(each.changes, each) for each in reversed(self._commits)]

    def _date(self, wanted: Iterable[Wording], steps: Iterable[_Step]) -> None:
        undated = {*wanted}
        for changes, commit in steps:
            if any(undated.intersection(self._standing.get(each.path, ())) for each in changes):
                came = [each for each in self._undo(changes, commit) if each in undated]
                undated.difference_update(came)
                undated.update(each.moved_from for each in came if each.moved_from)
                self.past.clear()

    def _uncommitted(self) -> list[Change]:
        """How the files on the disk differ from the last commit."""
        blobs: dict[Path, str | None] = dict.fromkeys(self._standing)
        for commit in self._commits:
            blobs |= {change.old_path: None for change in commit.changes}
            blobs |= {change.path: change.blob for change in commit.changes}
        return [
            Change(path, blob, path, None)
            for path, blob in blobs.items()
            if (blob or path in self._standing)
            and not (blob and path in self._standing and has_blob(path, blob))
        ]

    def _undo(self, changes: Sequence[Change], commit: Commit | None) -> list[Wording]:
        """Go back to before the changes; returns the wordings that they began."""
        newer = {change.path: self._standing.pop(change.path, []) for change in changes}
        gone: list[Wording] = []
        came: list[Wording] = []
        for change in changes:
            older = self._older(change)
            is_in_place = change.old_path == change.path
            pairing = Pairing(older, newer[change.path])
            kept = pairing.by(lambda each: each.content) if is_in_place else []
            self._standing.setdefault(change.old_path, [])
            self._standing[change.old_path] += [new for _, new in kept] + pairing.old
            time = commit.landed_at if commit else changed_at(change.path, self._now)
            for each in pairing.old:
                each.until, each.is_removed_by_commit = time, commit is not None
            for each in pairing.new:
                each.since, each.is_committed = time, commit is not None
            gone += pairing.old
            came += pairing.new
        renamed = {
            Origin.of(change.old_path).trail: Origin.of(change.path).trail
            for change in changes
            if change.old_path != change.path
        }
        link(gone, came, renamed)
        self.past += gone
        return came

    def _older(self, change: Change) -> list[Wording]:
        if change.old_blob is None:
            return []
        version = self._read(change.old_path, change.old_blob)
        is_private = version.is_private or not self.private.isdisjoint(
            (change.path, change.old_path)
        )
        if is_private:
            self.private.add(change.old_path)
        return [Wording(item, is_private=is_private) for item in version.sections]
