"""What a team's nodes should hold, as a plain dictionary. It never calls a node.

Each text has a marker of its own, such as `m17x`, by which it is recognised in any answer.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum, auto

MARKER = re.compile(r"\bm\d+x\b")
AUTHOR = "author"
COLLEAGUE = "colleague"  # on the author's node
PEER = "peer"  # on the other node
URGENT = "urgent"


class Kind(StrEnum):
    """Each value but the last two is also the `type` of such memories."""

    NOTE = "note"
    TURN = "turn"
    CLAIM = "semantic"
    SUMMARY = "summary"
    ITEM = "item"
    SHARED_ITEM = "shared item"
    CHAT_ENTRY = "chat entry"


STATEMENTS = (Kind.NOTE, Kind.TURN, Kind.CLAIM, Kind.SUMMARY)


class Cause(StrEnum):
    """Why a memory is deleted, which decides what brings it back."""

    CALLER = auto()  # only its own recovery
    RULE = auto()  # also `retention recover`
    SOURCE = auto()  # also the recovery of its source
    EXPIRY = auto()  # nothing
    FORGOTTEN = auto()  # nothing; an erasure has this effect too
    DROPPED = auto()  # nothing that the model does: the application has no use for its id


FINAL = (Cause.FORGOTTEN, Cause.DROPPED)


@dataclass(eq=False, repr=False)
class Entry:
    """A memory. An entry of a chat is stored as two of them, so it has two `ids`."""

    kind: Kind
    text: str
    user: str | None
    visibility: str
    author: str = AUTHOR
    ids: list[str] = field(default_factory=list)
    tags: frozenset[str] = frozenset()
    key: str | None = None  # of its session, its chat or its item
    source: Entry | None = None
    replaces: tuple[Entry, ...] = ()
    is_old: bool = False  # enough for a mistaken rule
    place: tuple[bool, int] = (False, 0)  # sorts the oldest first
    cause: Cause | None = None
    is_restricted: bool = False

    def __repr__(self) -> str:
        name = "claim" if self.kind is Kind.CLAIM else self.kind
        return f"{name} {self.marker}"

    @property
    def id(self) -> str:
        return self.ids[0]

    @property
    def marker(self) -> str:
        return markers_in(self.text)[0]

    @property
    def is_stored(self) -> bool:
        """Whether its author can still change it; it may be archived or replaced."""
        return self.cause is None and not self.is_restricted


@dataclass
class Expected:
    """All entries that were ever written, and the rules by which they go and return."""

    entries: list[Entry] = field(default_factory=list)
    restricted_users: set[str] = field(default_factory=set)
    listed: list[Entry] = field(default_factory=list)  # each has a restriction of its own

    def having(self, **fields: object) -> list[Entry]:
        return [
            each
            for each in self.entries
            if all(getattr(each, name) == value for name, value in fields.items())
        ]

    def with_claims(self, entry: Entry) -> list[Entry]:
        return [entry, *self.having(source=entry)]

    # Reading

    def readable(self, reader: str, user: str | None) -> list[Entry]:
        """What an agent reads for a user, with the global general memories, the oldest first."""
        found = [
            each
            for each in self.entries
            if each.user in (None, user) and self.is_current(each)
            if each.visibility == "global" or (each.author, each.user) == (reader, user)
        ]
        return sorted(found, key=lambda each: each.place)

    def is_current(self, entry: Entry) -> bool:
        return entry.is_stored and entry.visibility != "archived" and not self.is_replaced(entry)

    def is_replaced(self, entry: Entry) -> bool:
        """A colleague's correction counts only while both memories are shared."""
        if entry.source is not None and self.is_replaced(entry.source):
            return True
        return any(
            each.author == entry.author or each.visibility == entry.visibility == "global"
            for each in self.entries
            if entry in each.replaces and each.is_stored and each.visibility != "archived"
        )

    def is_key_taken(self, item: Entry) -> bool:
        """Whether an item's key has got another value since the item was hidden."""
        values = self.having(kind=Kind.ITEM, user=item.user, key=item.key, is_stored=True)
        return any(each is not item for each in values)

    # Removing

    def delete(self, entries: Iterable[Entry], cause: Cause = Cause.CALLER) -> None:
        """Override any earlier cause that could be taken back. Restricted entries are spared."""
        for entry in entries:
            if entry.is_restricted or entry.cause in (*FINAL, Cause.EXPIRY):
                continue
            if entry.cause is None:
                for claim in self.having(source=entry, cause=None):
                    claim.cause = Cause.SOURCE
            entry.cause = cause

    def forget(self, entries: Iterable[Entry]) -> None:
        self.erase([each for each in entries if not each.is_restricted])

    def erase(self, entries: Iterable[Entry]) -> None:
        for entry in entries:
            for each in self.with_claims(entry):
                each.cause = Cause.FORGOTTEN

    def delete_by_rule(self, selected: Iterable[Entry]) -> None:
        """Claims go only with their sources, and a summary goes with any of its turns."""
        due = [each for each in selected if each.is_stored and each.is_old and not each.source]
        self.delete(due, Cause.RULE)
        for turn in (each for each in due if each.kind is Kind.TURN):
            self.delete(self.having(kind=Kind.SUMMARY, key=turn.key, cause=None), Cause.RULE)

    def withdraw_claims(self, source: Entry) -> None:
        """The source has a new text, which does not support them."""
        for claim in self.having(source=source):
            if claim.cause in (None, Cause.SOURCE):
                claim.cause = Cause.CALLER

    def restrict(self, entries: Iterable[Entry]) -> None:
        for entry in entries:
            for each in self.with_claims(entry):
                each.is_restricted = True

    def set_visibility(self, entry: Entry, visibility: str) -> None:
        """Claims become private with their source, and stay so."""
        entry.visibility = visibility
        if visibility != "global":
            for claim in self.having(source=entry, visibility="global"):
                claim.visibility = "private"

    # Bringing back

    def can_recover(self, entry: Entry) -> bool:
        is_deleted = entry.cause in (Cause.CALLER, Cause.RULE, Cause.SOURCE)
        return is_deleted and not entry.is_restricted and not self.is_key_taken(entry)

    def recover(self, entry: Entry) -> None:
        entry.cause = None
        for claim in self.having(source=entry, cause=Cause.SOURCE):
            claim.cause = None

    def recover_from_rules(self) -> None:
        """A summary returns only after all the turns that a rule has deleted."""
        for entry in self.having(cause=Cause.RULE):
            if entry.kind is not Kind.SUMMARY and self.can_recover(entry):
                self.recover(entry)
        for summary in self.having(kind=Kind.SUMMARY, cause=Cause.RULE, is_restricted=False):
            if not self.having(kind=Kind.TURN, key=summary.key, cause=Cause.RULE):
                self.recover(summary)

    def lift(self, entries: list[Entry]) -> None:
        """What is still listed stays hidden. Of a key's values, only the newest returns."""
        covered = [each for entry in self.listed for each in self.with_claims(entry)]
        for entry in reversed(entries):
            for each in self.with_claims(entry):
                if each in covered:
                    continue
                if each.is_restricted and each.cause is None and self.is_key_taken(each):
                    each.cause = Cause.CALLER
                each.is_restricted = False


def markers_in(*texts: str) -> list[str]:
    return [marker for text in texts for marker in MARKER.findall(text)]


def markers_of(entries: Iterable[Entry]) -> list[str]:
    return [each.marker for each in entries]
