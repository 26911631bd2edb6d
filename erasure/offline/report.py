"""The report of the offline verifier, as JSON and as lines for a terminal."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum
from typing import TYPE_CHECKING

from erasure.offline.escaping import printable

if TYPE_CHECKING:
    from erasure.offline.signed_json import Json

MAX_CAUSES = 500
"""Maximum number of errors in a report."""


class Verdict(IntEnum):
    """Result of a verification; the value is the exit code."""

    COMPLETE = 0
    WRONG = 1
    PENDING = 2
    KEY = 3
    MALFORMED = 4
    LEDGER = 5


_WRAPPER = textwrap.TextWrapper(100, "  - ", "    ", break_long_words=False, break_on_hyphens=False)
_PRECEDENCE = (Verdict.MALFORMED, Verdict.KEY, Verdict.WRONG, Verdict.LEDGER, Verdict.PENDING)
_HEADLINES = {
    Verdict.COMPLETE: "valid and complete",
    Verdict.WRONG: "WRONG: a signature, digest, count or proof is not valid",
    Verdict.PENDING: "valid, with pending items",
    Verdict.KEY: "NOT TRUSTED: a key is unknown, revoked or outside its validity period",
    Verdict.MALFORMED: "REFUSED: malformed, too large, not canonical or of an unknown version",
    Verdict.LEDGER: "LEDGER INCONSISTENT",
}


class PendingKind(StrEnum):
    """What valid documents lack for a complete erasure."""

    RECIPIENT = "recipient"  # a node that must erase has no final status
    RECEIPT = "receipt"  # a node's receipt is not among the files
    PHYSICAL = "physical"  # bytes are left in database files
    BACKUP = "backup"  # copies are left in backups
    CLOSURE = "closure"  # the final statement on all recipients is not among the files
    FILE = "file"  # a file that was named does not exist
    DOCUMENT = "document"  # the ledger, a document that it lists, or a notice is missing
    WITNESS = "witness"  # no other node cosigned a tree head that covers the certificate


class Outcome(StrEnum):
    """What has become of the data of an erasure, in a word or two."""

    UNFINISHED = "not finished"
    ERASED = "erased"
    ERASED_IN_PART = "erased in part"  # a node left without answering
    NOTHING_FOUND = "nothing found"


@dataclass(frozen=True, slots=True)
class Cause:
    """One error in the documents."""

    verdict: Verdict
    document: str  # name of the file or option
    message: str

    def as_json(self) -> dict[str, Json]:
        return {
            "document": self.document,
            "exit": int(self.verdict),
            "message": self.message,
            "name": self.verdict.name.lower(),
        }


@dataclass(frozen=True, slots=True)
class PendingItem:
    """One item that keeps a valid erasure from being complete."""

    kind: PendingKind
    what: str
    node_id: str | None = None  # in hex
    until: str | None = None  # date or time at which it ends

    @property
    def text(self) -> str:
        """The item as one human-readable line."""
        where = f" at node {self.node_id}" if self.node_id else ""
        word = "; the node plans its rewrite by" if self.kind is PendingKind.PHYSICAL else ", until"
        until = f"{word} {self.until}" if self.until else ""
        return f"{self.kind.value}{where}: {self.what}{until}"

    def as_json(self) -> dict[str, Json]:
        return {
            "kind": self.kind.value,
            "node_id": self.node_id,
            "until": self.until,
            "what": self.what,
        }


@dataclass(slots=True)
class Summary:
    """The state of an erasure in sentences for people; see `summary.summarise`."""

    outcome: Outcome = Outcome.UNFINISHED
    headline: str = ""
    done: list[str] = field(default_factory=list)
    left: list[str] = field(default_factory=list)
    next: list[str] = field(default_factory=list)

    @property
    def sections(self) -> list[tuple[str, list[str]]]:
        """The lists that are not empty, with their headings."""
        named = (("Done", self.done), ("Left", self.left), ("What to do next", self.next))
        return [(heading, sentences) for heading, sentences in named if sentences]

    def lines(self) -> list[str]:
        """The text for a terminal, after an empty line. A command is never broken."""
        lines = ["", self.headline]
        for heading, sentences in self.sections:
            lines.append(f"{heading}:")
            for each in sentences:
                whole = re.sub("`.*?`", lambda found: found[0].replace(" ", "\0"), printable(each))
                lines += [line.replace("\0", " ") for line in _WRAPPER.wrap(whole)]
        return lines


@dataclass(slots=True)
class Report:
    """Errors, pending items, notes, and facts that the certificate states.

    `records` has the certificate's counts as human-readable lines. `not_covered` has the data and
    storage locations that any document excludes from the erasure. `held` counts the records, on all
    nodes, that a legal hold kept and no addendum (a later signed update) released; they do not
    change the exit code.
    """

    causes: list[Cause] = field(default_factory=list)
    pending: list[PendingItem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    facts: dict[str, Json] = field(default_factory=dict)
    plain_facts: dict[str, list[str]] = field(default_factory=dict)  # printed in place of those
    records: list[str] = field(default_factory=list)
    not_covered: list[str] = field(default_factory=list)
    destroyed_keys: list[str] = field(default_factory=list)  # a sentence for each node
    held: int = 0
    levels: dict[str, str] = field(default_factory=dict)  # of the certificate's tiers, by now
    summary: Summary | None = None  # only of valid documents

    def add_error(self, verdict: Verdict, document: str, message: str) -> None:
        """Add an error; at most 500 are stored."""
        if len(self.causes) < MAX_CAUSES:
            self.causes.append(Cause(verdict, document, message))

    def add_errors(self, verdict: Verdict, document: str, messages: Iterable[str]) -> None:
        """Add one error per message."""
        for message in messages:
            self.add_error(verdict, document, message)

    def add_pending(
        self,
        kind: PendingKind,
        what: str,
        *,
        node_id: str | None = None,
        until: str | None = None,
    ) -> None:
        """Add a pending item."""
        self.pending.append(PendingItem(kind, what, node_id, until))

    @property
    def verdict(self) -> Verdict:
        """The most severe result: malformed, key, wrong, ledger, pending, complete."""
        found = {cause.verdict for cause in self.causes}
        if self.pending:
            found.add(Verdict.PENDING)
        return most_severe(found)

    @property
    def exit_code(self) -> int:
        return int(self.verdict)

    def as_json(self) -> dict[str, Json]:
        """The output of `mnemesh verify --json`."""
        return {
            "causes": [cause.as_json() for cause in self.causes],
            "certificate": self.facts,
            "exit": self.exit_code,
            "held": self.held,
            "notes": list(self.notes),
            "pending": [item.as_json() for item in self.pending],
            "result": self.verdict.name.lower(),
        }

    def lines(self) -> list[str]:
        """The output of `mnemesh verify`, without line ends."""
        lines = [result_line(self.verdict, self.held)]
        for name, value in self.facts.items():
            lines.extend(f"{name}: {each}" for each in self.plain_facts.get(name, [f"{value}"]))
        lines.extend(self.records)
        lines.extend(f"cause: {cause.document}: {cause.message}" for cause in self.causes)
        unwitnessed = [item for item in self.pending if item.kind is PendingKind.WITNESS]
        lines.extend(f"pending {item.text}" for item in self.pending if item not in unwitnessed[1:])
        lines.extend(f"note: {note}" for note in self.notes)
        lines.extend(self.summary.lines() if self.summary else ())
        return [printable(line) for line in lines]


def most_severe(verdicts: Collection[Verdict]) -> Verdict:
    """The verdict that decides the exit code; COMPLETE if there is none."""
    return next((verdict for verdict in _PRECEDENCE if verdict in verdicts), Verdict.COMPLETE)


def result_line(verdict: Verdict, held: int) -> str:
    """The first line of a report; `held` counts the records that a legal hold keeps."""
    line = f"result: {_HEADLINES[verdict]} (exit {int(verdict)})"
    return f"{line}; records NOT ERASED because of a legal hold: {held}" if held else line
