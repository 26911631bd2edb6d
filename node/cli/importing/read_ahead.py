"""Reads import sources ahead in a thread while the node stores earlier items."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from threading import Condition, Thread
from typing import Final

from node.importing.sources import Entry, ImportItem, SkippedFile

AHEAD_CHARACTERS: Final = 32 << 20
"""Maximum characters of buffered text."""
PAGE: Final = 200
"""Entries passed to the consumer at a time, to reduce thread switches."""


class ReadAhead:
    """Iterates over entries that a background thread reads."""

    def __init__(self, read: Callable[[], Iterator[Entry]]) -> None:
        self.total: int | None = None
        """The number of items, without skipped files; None until all are read."""
        self._read = read
        self._pages: deque[list[Entry]] = deque()
        self._held = 0
        self._is_ended = False
        self._error: BaseException | None = None
        self._changed = Condition()
        Thread(target=self._run, name="reader", daemon=True).start()

    def close(self) -> None:
        """Stop reading."""
        with self._changed:
            self._is_ended = True
            self._changed.notify_all()

    def __iter__(self) -> Iterator[Entry]:
        """Yield each entry once, in order. Re-raises errors of the reader."""
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._pages or self._is_ended)
                if not self._pages:
                    break
                page = self._pages.popleft()
                self._held -= _size(page)
                self._changed.notify_all()
            yield from page
        if self._error is not None:
            raise self._error

    def _run(self) -> None:
        count = 0
        page = list[Entry]()
        try:
            for entry in self._read():
                page.append(entry)
                count += not isinstance(entry, SkippedFile)
                if len(page) == PAGE:
                    self._add(page)
                    page = []
                if self._is_ended:
                    return
            self.total = count
        except BaseException as error:  # noqa: BLE001 - raised where the entries are read
            self._error = error
        finally:
            self._add(page)
            self.close()

    def _add(self, page: list[Entry]) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self._held < AHEAD_CHARACTERS or self._is_ended)
            self._pages.append(page)
            self._held += _size(page)
            self._changed.notify_all()


def _size(page: list[Entry]) -> int:
    return sum(len(each.body["content"]) for each in page if isinstance(each, ImportItem))
