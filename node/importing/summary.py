"""Groups the items of an import into requests, and counts what the node answers."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, TypeAlias

from node.importing.parsers.piece import is_routine
from node.importing.sources import Entry, Findings, ImportFault, ImportItem, SkippedFile
from storage.model import RELATED_FORMAT

BATCH_ITEMS: Final = 200
"""Items per request: the number that the node stores in one commit."""
BATCH_BYTES: Final = 1 << 20
CONVERSATION_ITEMS: Final = 10_000
CONVERSATION_BYTES: Final = 14 << 20  # a request may have 16 MiB
SHOWN: Final = 20
"""Maximum number of failures, and of skipped files, that are listed."""
GONE: Final = 410
"""HTTP status of an item that was erased or forgotten on the node."""
WITHHELD: Final = "withheld"
"""The error code of a text that was forgotten or restricted, which is no fault of its file."""

Batch: TypeAlias = list[ImportItem | ImportFault]
_HIDDEN: Final = "not shared: it resembles a memory that was made private or archived"
_SCRUBBED: Final = "removed: credentials, private text or a model's reasoning"
_WITHHELD: Final = "left out: it resembles a restricted, forgotten or erased memory; see --restore"


class Note(NamedTuple):
    place: str
    text: str
    times: int


@dataclass(slots=True)
class Confirmed:
    """What `--sync` needs of the node's results."""

    ids: set[str] = field(default_factory=set)  # of the memories that the sources still have
    failed: set[str] = field(default_factory=set)  # trails of files with a rejected item
    by_source_id: dict[str, str] = field(default_factory=dict)  # the ids of the sections

    def add(self, item: ImportItem, result: Mapping[str, Any]) -> None:
        if "error" in result:
            if result.get("code") != WITHHELD:
                self.failed.add(item.trail)
        elif "id" in result:
            self.ids.add(result["id"])
            if item.file is not None:
                self.by_source_id[item.body["source_id"]] = result["id"]


@dataclass(slots=True)
class Summary:
    """Counts of an import, as `--json` prints them."""

    read: int = 0  # items found in the files
    stored: int = 0  # new memories
    updated: int = 0  # memories whose text changed in the source, or that are current again
    deduped: int = 0  # items that were already stored
    earlier: int = 0  # with history: wordings that were added to the past
    commits: int = 0  # with history: new commit messages
    related: int = 0  # lines of an export that have parts of a graph or a history, and no memory
    refused: int = 0  # items that were erased or forgotten on the node
    failed: int = 0  # items that cannot be stored
    hidden: dict[str, int] = field(default_factory=dict)  # by place: stored as private or archived
    withheld: dict[str, int] = field(default_factory=dict)  # by place: forgotten or restricted
    scrubbed: dict[str, int] = field(default_factory=dict)  # by place: with secrets removed
    past_ttl: dict[str, int] = field(default_factory=dict)  # by the rule that will delete them
    resumed: int = 0  # items that an interrupted run had sent before
    skipped: int = 0  # files without memories
    failures: list[dict[str, Any]] = field(default_factory=list)  # `place` and `error`, up to 20
    skipped_files: list[dict[str, Any]] = field(default_factory=list)  # `place` and `reason`

    def fail(self, place: str, error: str, *, refused: bool = False) -> None:
        """Count an item that is not stored; the first 20 are kept with their error."""
        if refused:
            self.refused += 1
        else:
            self.failed += 1
        if len(self.failures) < SHOWN:
            self.failures.append({"place": place, "error": error})

    def count(self, entry: Entry) -> None:
        """Count an entry that was read; records the reason for a fault or a skipped file."""
        if isinstance(entry, SkippedFile):
            self.skipped += 1
            if len(self.skipped_files) < SHOWN:
                self.skipped_files.append({"place": entry.place, "reason": entry.reason})
            return
        self.read += 1
        if isinstance(entry, ImportFault):
            self.fail(entry.place, entry.error)

    def add(self, item: ImportItem, result: Mapping[str, Any]) -> None:
        """Count the node's result for an item."""
        self.note(item, result)
        if "error" in result:
            return
        if is_related(item.body):
            self.related += 1
        elif not result["deduped"]:
            self.stored += 1
        elif {"content", "superseded_by"} & {*result.get("merged", ())}:
            self.updated += 1
        else:
            self.deduped += 1

    def note(self, item: ImportItem, result: Mapping[str, Any]) -> None:
        """Count only what the report lists about a result, such as an error."""
        if rule := result.get("past_ttl"):
            self.past_ttl[rule] = self.past_ttl.get(rule, 0) + 1
        if "visibility" in result.get("merged", ()):
            _count_place(self.hidden, item.place)
        if result.get("scrubbed"):
            _count_place(self.scrubbed, item.place)
        if result.get("code") == WITHHELD:
            _count_place(self.withheld, item.place)
        elif "error" in result:
            self.fail(item.place, result["error"], refused=result["status"] == GONE)

    def notes(self, findings: Findings) -> list[Note]:
        """What the node decided, and then what reading has shown, with the routine notes last."""
        hidden = [Note(place, _HIDDEN, times) for place, times in self.hidden.items()]
        withheld = [Note(place, _WITHHELD, times) for place, times in self.withheld.items()]
        scrubbed = [Note(place, _SCRUBBED, times) for place, times in self.scrubbed.items()]
        found = [Note(place, text, times) for text, (place, times) in findings.notes.items()]
        found.sort(key=lambda note: is_routine(note.text))
        return hidden + withheld + scrubbed + found


def is_related(line: Mapping[str, Any]) -> bool:
    """Whether a line of an export has rows of the graph or of a history, and no memory."""
    return line.get("format") == RELATED_FORMAT


def _count_place(counts: dict[str, int], place: str) -> None:
    """Count an item for its place; once 20 places are named, further ones count for the last."""
    named = place if len(counts) < SHOWN else next(reversed(counts))
    counts[named] = counts.get(named, 0) + 1


def batches(items: Iterable[ImportItem | ImportFault]) -> Iterator[Batch]:
    """Batches of up to 200 items and 1 MiB of JSON, in order.

    The node compares a coding assistant's conversation as a whole, so a batch grows to hold one.
    """
    batch: Batch = []
    size = 0
    previous = None
    for item in items:
        body = item.body if isinstance(item, ImportItem) else {}
        length = len(json.dumps(body))
        session = body.get("transcript", {}).get("session")
        continues = session is not None and session == previous
        max_items = CONVERSATION_ITEMS if continues else BATCH_ITEMS
        max_bytes = CONVERSATION_BYTES if continues else BATCH_BYTES
        if batch and (len(batch) >= max_items or size + length > max_bytes):
            yield batch
            batch = []
            size = 0
        batch.append(item)
        size += length
        previous = session
    if batch:
        yield batch
