"""Sends the items of an import in batches, and continues where an interrupted run stopped."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict
from threading import Thread
from typing import Any, Final

import click

from node.cli.command_group import Failure
from node.cli.importing.checkpoints import START, ImportProgress, ProgressFile, extend_digest
from node.cli.importing.read_ahead import ReadAhead
from node.cli.node_api import Api, Node, unless_refused
from node.cli.progress import shown_progress
from node.importing.sources import Entry, ImportFault, ImportItem, SkippedFile
from node.importing.summary import Batch, Confirmed, Summary, batches, is_related

IN_FLIGHT: Final = 2
"""Concurrent requests: the node stores one while the next is in transit."""
Items = Callable[[], Iterator[Entry]]
"""Reads the sources from the start."""


def _needs_earlier_lines(line: Mapping[str, Any]) -> bool:
    related = line.get("related")
    return "related_parts" in line or (isinstance(related, dict) and "sources" in related)


class _Request(Thread):
    """Sends one import request in a daemon thread, which does not delay an interrupted command."""

    def __init__(self, node: Node, lines: list[dict[str, Any]]) -> None:
        super().__init__(daemon=True)
        self._node = node
        self._lines = lines
        self._results: list[dict[str, Any]] = []
        self._error: Exception | None = None
        self.start()

    def run(self) -> None:
        """Send the request and keep its results or its error."""
        try:
            if self._lines:
                answer = self._node.post_lines("/api/memory/import", self._lines)
                self._results = answer["results"]
        except Exception as error:  # noqa: BLE001 - raised by `results`
            self._error = error

    def results(self) -> list[dict[str, Any]]:
        """Wait for the result of each line. Raises Failure."""
        self.join()
        if self._error is not None:
            raise self._error
        return self._results


class ImportRun:
    """Sends items in batches and saves the progress after each."""

    def __init__(
        self,
        node: Node,
        target: Mapping[str, Any],
        items: Items,
        progress: ProgressFile,
        confirmed: Confirmed | None = None,
    ) -> None:
        """`target` holds the fields, added to each line, that name the receiving agent."""
        self._node = node
        self._target = target
        self._items = items
        self._progress = progress
        self._confirmed = confirmed
        self._summary = Summary()
        self._saving = True

    def run(self) -> Summary:
        """Send all items that no earlier run has sent."""
        started = self._progress.read()
        entries = ReadAhead(self._items)
        if started.count and not self._resume(started, entries):
            entries.close()
            started = ImportProgress()
            entries = ReadAhead(self._items)
            self._summary = Summary()
        if started.count:
            click.echo(f"continuing after the first {started.count}", err=True)
        progress = shown_progress("importing", lambda: entries.total, started.count)
        with progress as advance, self._interrupted():
            digest = started.digest
            last_id = started.last_id
            for batch, results in self._sent(batches(self._without_skipped(entries))):
                last_id = self._count(batch, results) or last_id
                for item in batch:
                    digest = extend_digest(digest, item)
                self._save(digest, last_id)
                advance(len(batch))
        self._progress.delete()
        return self._summary

    def _resume(self, started: ImportProgress, entries: ReadAhead) -> bool:
        """Skip the entries that an earlier run sent; False if they or the node have changed."""
        digest = START
        count = 0
        with shown_progress("reading") as advance:
            for item in self._without_skipped(entries):
                digest = extend_digest(digest, item)
                count = count + 1
                advance(1)
                if count == started.count:
                    break
        is_same = count == started.count and digest == started.digest
        if not is_same or started.last_id is None or not self._has(started.last_id):
            return False
        found = self._summary
        self._summary = Summary(**started.summary)
        self._summary.resumed = started.count
        self._summary.skipped, self._summary.skipped_files = found.skipped, found.skipped_files
        return True

    def _without_skipped(self, entries: ReadAhead) -> Iterator[ImportItem | ImportFault]:
        for entry in entries:
            if isinstance(entry, SkippedFile):
                self._summary.count(entry)
            else:
                yield entry

    def _sent(self, every: Iterable[Batch]) -> Iterator[tuple[Batch, list[dict[str, Any]]]]:
        """Send batches, two in flight at a time; yields each with its results, in order.

        A batch that refers to earlier lines of an export waits for them.
        """
        sending: deque[tuple[Batch, _Request]] = deque()
        for batch in every:
            items = [item for item in batch if isinstance(item, ImportItem)]
            lines = [{**item.body, **self._target} for item in items]
            if sending and any(map(_needs_earlier_lines, lines)):
                first, request = sending.popleft()
                yield first, request.results()
            sending.append((batch, _Request(self._node, lines)))
            if len(sending) == IN_FLIGHT:
                first, request = sending.popleft()
                yield first, request.results()
        for last, request in sending:
            yield last, request.results()

    def _save(self, digest: str, last_id: str | None) -> None:
        """Save the progress. A failure is printed once and does not stop the import."""
        if not self._saving:
            return
        try:
            self._progress.save(
                ImportProgress(self._summary.read, digest, last_id, asdict(self._summary))
            )
        except OSError as error:
            self._saving = False
            click.echo(f"cannot save the progress: {error.strerror}", err=True)

    def _has(self, memory_id: str) -> bool:
        """Whether the node has a memory; False also for a token that may not read."""
        agent = self._target["to_agent"]
        found = unless_refused(lambda: self._node.call(Api.get, memory_id, agent_id=agent))
        return found is not None

    def _count(self, batch: Batch, results: Iterable[dict[str, Any]]) -> str | None:
        """Count a batch; returns one of its memory ids, or None if nothing was stored."""
        last_id = None
        for item in batch:
            self._summary.count(item)
        items = (item for item in batch if isinstance(item, ImportItem))
        for item, result in zip(items, results, strict=True):
            self._summary.add(item, result)
            if self._confirmed is not None:
                self._confirmed.add(item, result)
            if "error" not in result and not is_related(item.body):
                last_id = result.get("id", last_id)
        return last_id

    @contextmanager
    def _interrupted(self) -> Iterator[None]:
        try:
            yield
        except (KeyboardInterrupt, Failure):
            text = f"stopped after {self._summary.read}; run the same command to continue"
            click.echo(text, err=True)
            raise
