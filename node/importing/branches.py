"""Fits a log to what the node has recorded of another line of commits.

After a rebase, an amended commit, a merge or a checkout, the first parents no longer lead through
all the commits that the node knows. What it has recorded of those stays, so the new commits take
effect only after them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

from node.importing.destination import StoredText
from node.importing.git_log import Commit, Repository


class Line:
    """The commits along the first parents, compared with those that the node has."""

    def __init__(
        self, repository: Repository, stored: Mapping[str, StoredText], now: datetime
    ) -> None:
        """`stored` has the messages on the node by their hashes. Raises GitError."""
        self._repository = repository
        self._now = now
        self.commits = repository.commits()
        """Oldest first. No new one lands before `rejoined_at`."""
        numbers = (number for number, each in enumerate(self.commits, 1) if each.hash in stored)
        self.known = max(numbers, default=0)
        """How many of them an earlier import has read."""
        hashes = {each.hash for each in self.commits}
        aside = {name: memory for name, memory in stored.items() if name not in hashes}
        reachable = repository.reachable("--all") if aside else set()
        self.dropped = [memory for name, memory in aside.items() if name not in reachable]
        """The messages of the commits that no branch or tag has any more."""
        self.rejoined_at = self._rejoined_at(aside)
        """When this line took the place of the recorded one; None if it continues that."""
        if self.rejoined_at is not None:
            self._delay_new_commits(self.rejoined_at)

    def _rejoined_at(self, aside: Mapping[str, StoredText]) -> datetime | None:
        if not aside or self.known == len(self.commits):
            return None
        times = {name: memory.created_at for name, memory in aside.items()}
        ancestors = self._repository.reachable("HEAD")
        found = []
        if left := [time for name, time in times.items() if name not in ancestors]:
            found.append(self._first_time_after(max(left)))
        if merged := {name: time for name, time in times.items() if name in ancestors}:
            found.append(self._time_of_merge(max(merged, key=merged.__getitem__)))
        return max(filter(None, found), default=None)

    def _first_time_after(self, moment: datetime) -> datetime | None:
        later = [each for each in self.commits if each.committed_at > moment]
        return self._time_of_first(later)

    def _time_of_merge(self, merged: str) -> datetime | None:
        descendants = self._repository.reachable("--ancestry-path", f"{merged}..HEAD")
        return self._time_of_first([each for each in self.commits if each.hash in descendants])

    def _time_of_first(self, commits: Sequence[Commit]) -> datetime | None:
        """None if an earlier import has read that commit, and now if there is none."""
        if not commits:
            return self._now
        is_known = self.commits.index(commits[0]) < self.known
        return None if is_known else commits[0].committed_at

    def _delay_new_commits(self, until: datetime) -> None:
        self.commits[self.known :] = [
            each._replace(landed_at=max(each.landed_at, until))
            for each in self.commits[self.known :]
        ]
