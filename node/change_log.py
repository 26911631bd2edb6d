"""The memories that the latest commits have changed, so that a reader need not compare them all."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Hashable
from datetime import datetime
from itertools import islice
from typing import Final, NamedTuple

from cachetools import LRUCache

from node.process.fair_queue import CallerLocks
from storage.memory_changes import MemoryChanges
from storage.model import MemoryId

MAX_IDS: Final = 20_000
"""In the log, and in all bookmarks together."""
MAX_UNFINISHED: Final = MAX_IDS // 10


class Bookmark(NamedTuple):
    """Where a reader has stopped."""

    conditions: Hashable
    """What it has read with. It must begin again with any others."""
    position: int
    at: datetime
    unfinished: Collection[MemoryId]
    """The memories that it must look at again."""
    read_all_at: datetime
    """When it last compared all memories."""


class ChangeLog:
    """It has ids, but no texts. A position counts the ids that were noted before it."""

    def __init__(self) -> None:
        self.position = 0
        self._ids: deque[MemoryId] = deque(maxlen=MAX_IDS)
        self._bookmarks: LRUCache[Hashable, Bookmark] = LRUCache(
            MAX_IDS, lambda each: 10 + len(each.unfinished)
        )
        self.readers = CallerLocks()
        """A reader holds its lock from `resume` to `save`."""

    def note(self, changes: MemoryChanges) -> None:
        """Add a commit."""
        if changes.erased_scope is not None or changes.are_in_doubt:  # no ids tell what is gone
            self._ids.clear()
            self.position += 1
        else:
            ids = changes.ids
            self._ids.extend(ids)
            self.position += len(ids)

    def save(self, reader: Hashable, bookmark: Bookmark) -> None:
        """Keep a reader's bookmark, unless it has too much left to read."""
        if len(bookmark.unfinished) <= MAX_UNFINISHED:
            self._bookmarks[reader] = bookmark

    def resume(self, reader: Hashable, conditions: Hashable) -> Bookmark | None:
        """Take a reader's bookmark, with all later changes as unfinished, if those are known."""
        saved = self._bookmarks.pop(reader, None)
        if saved is None or saved.conditions != conditions:
            return None
        if self.position - saved.position > len(self._ids):
            return None
        changed = islice(reversed(self._ids), self.position - saved.position)
        return saved._replace(position=self.position, unfinished={*saved.unfinished, *changed})
