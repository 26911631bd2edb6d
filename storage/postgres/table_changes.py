"""Which tables this process has written, so that polls can skip their query.

A node is the only writer of its database, so it needs no LISTEN/NOTIFY. The tables are read from
the text of each statement, which no writer can forget to announce. Only inserts and updates count
under the name of a table; see `deletions_from`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache

import trio

from storage.activity import Activity

_WRITE = re.compile(r"\b(?:INSERT\s+INTO|UPDATE)\s+(?:public\.)?(\w+)")
_DELETE = re.compile(r"\bDELETE\s+FROM\s+(?:public\.)?(\w+)")
_STIRRING = frozenset({"memories", "tombstones", "diffs", "outbox", "erasures", "peers"})
"""The tables whose changes make work for periodic tasks, also when no request caused them."""


def deletions_from(table: str) -> str:
    """The name under which the deletions from a table are counted."""
    return f"{table}:deleted"


@lru_cache(maxsize=2_048)
def written_by(statement: str) -> frozenset[str]:
    """The tables that a statement changes; it may contain other words, too."""
    return frozenset([*_WRITE.findall(statement), *map(deletions_from, _DELETE.findall(statement))])


class TableChanges:
    """The running and finished transactions of one database, by table. For the trio thread."""

    def __init__(self, activity: Activity) -> None:
        self._activity = activity
        self._finished: Counter[str] = Counter()
        self._running: dict[trio.Event, set[str]] = {}

    @contextmanager
    def tracking(self) -> Iterator[set[str]]:
        """Surround a transaction, which adds each table to the set before it writes to it."""
        ended = trio.Event()
        written = self._running[ended] = set()
        try:
            yield written
        finally:
            del self._running[ended]
            tables = written.copy()
            self._finished.update(tables)
            if tables & _STIRRING:
                self._activity.stir()
            ended.set()

    def version(self, *tables: str) -> int:
        """A number that grows whenever a transaction that wrote one of the tables has ended."""
        return sum(self._finished[table] for table in tables)

    def settled_version(self, *tables: str) -> int | None:
        """As `version`, but None while a transaction writes one, since it may have committed."""
        if any(table in written for written in self._running.values() for table in tables):
            return None
        return self.version(*tables)

    async def wait_for_writers(self, table: str) -> None:
        """Wait for the transactions that have written to a table so far."""
        for ended in [ended for ended, written in self._running.items() if table in written]:
            await ended.wait()
