"""The wordings of sections, and which one follows which.

A wording is one text in one place: a file and its headings. So a section that moves ends one
wording and begins another, which has the same text and keeps its date.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from node.importing.destination import StoredText
from node.importing.sources import ImportItem
from storage.sections import key_of, without_headings

SIMILAR: Final = 0.5
"""The share of their words that two texts under different headings need to be one section."""
MAX_COMPARISONS: Final = 250_000
"""Beyond this many pairs in one commit, sections are not compared by their words."""


@dataclass(eq=False, slots=True)
class Wording:
    """A section's text, with the time in which it stood in its place."""

    item: ImportItem
    since: datetime | None = None  # None if it is older than the commits that were read
    until: datetime | None = None  # None while it stands
    is_committed: bool = False  # `since` is the time of a commit
    is_removed_by_commit: bool = False
    is_private: bool = False  # its file was private then, or became so later
    successor: Wording | None = None
    moved_from: Wording | None = None
    memory: StoredText | None = None  # what the node had of it before this import
    id: str | None = None  # of its memory, once that is known

    @property
    def content(self) -> str:
        return str(self.item.body["content"])

    @property
    def source_id(self) -> str:
        return str(self.item.body["source_id"])

    @property
    def section(self) -> str | None:
        """Its headings."""
        section = self.item.body.get("metadata", {}).get("section")
        return section if isinstance(section, str) else None

    @property
    def text(self) -> str:
        """Its content without the headings, which change with the name of the file."""
        return without_headings(self.content, self.section)

    @property
    def written_at(self) -> datetime | None:
        """When its text was first written, here or in an earlier place."""
        found = None
        each: Wording | None = self
        while each is not None:
            found = each.since or found
            if each.memory is not None and not each.is_committed:
                found = each.memory.created_at
            each = each.moved_from
        return found

    def take_dates(self, copy: Wording) -> None:
        """Adopt what the log has shown of a copy of it."""
        self.since = copy.since
        self.moved_from = copy.moved_from
        self.is_committed = True


class Pairing:
    """Pairs old wordings with new ones. Each step takes only those that are still unpaired."""

    def __init__(self, old: Iterable[Wording], new: Iterable[Wording]) -> None:
        self.old = [*old]
        self.new = [*new]

    def by(
        self,
        key: Callable[[Wording], Hashable],
        old_key: Callable[[Wording], Hashable] | None = None,
    ) -> list[tuple[Wording, Wording]]:
        """The pairs with equal keys, in their order."""
        waiting: dict[Hashable, list[Wording]] = defaultdict(list)
        for old in reversed(self.old):
            waiting[(old_key or key)(old)].append(old)
        pairs = [(found.pop(), new) for new in self.new if (found := waiting.get(key(new)))]
        return self._take(pairs)

    def moves(self) -> list[tuple[Wording, Wording]]:
        """The pairs with the same text; those that also have the same last heading come first."""
        under_same_heading = self.by(lambda each: (each.text, _last_heading(each)))
        return under_same_heading + self.by(lambda each: each.text)

    def edits(self, renamed: Mapping[str, str]) -> list[tuple[Wording, Wording]]:
        """The pairs with similar words or the same headings. `renamed` maps trails to new ones."""

        def place(each: Wording) -> tuple[str, str]:
            return each.item.trail, key_of(each.source_id)

        def new_place(old: Wording) -> tuple[str, str]:
            return renamed.get(old.item.trail, old.item.trail), key_of(old.source_id)

        # The parts of a long section are numbered, so a new paragraph shifts the later ones.
        in_place = self.by(place, new_place)
        self.old += [old for old, new in in_place if not _are_similar(old, new)]
        self.new += [new for old, new in in_place if not _are_similar(old, new)]
        edited = [pair for pair in in_place if _are_similar(*pair)]
        return edited + self._take(self._similar()) + self.by(place, new_place)

    def _similar(self) -> Iterator[tuple[Wording, Wording]]:
        if len(self.old) * len(self.new) > MAX_COMPARISONS:
            return
        words = {each: _words(each) for each in self.old + self.new}
        scored = [
            (share, old, new)
            for old in self.old
            for new in self.new
            if (share := _shared(words[old], words[new])) >= SIMILAR
        ]
        taken: set[Wording] = set()
        for _, old, new in sorted(scored, key=lambda each: each[0], reverse=True):
            if taken.isdisjoint((old, new)):
                taken |= {old, new}
                yield old, new

    def _take(self, found: Iterable[tuple[Wording, Wording]]) -> list[tuple[Wording, Wording]]:
        pairs = [*found]
        paired = {each for pair in pairs for each in pair}
        self.old = [each for each in self.old if each not in paired]
        self.new = [each for each in self.new if each not in paired]
        return pairs


def link(gone: Sequence[Wording], came: Sequence[Wording], renamed: Mapping[str, str]) -> None:
    """Give the wordings that one change has ended their successors among those that it began."""
    pairing = Pairing(gone, came)
    for old, new in pairing.moves():
        old.successor = new
        new.moved_from = old
    for old, new in pairing.edits(renamed):
        old.successor = new


def _last_heading(wording: Wording) -> str:
    return (wording.section or "").rpartition(" > ")[2]


def _words(wording: Wording) -> set[str]:
    return {*re.findall(r"\w+", wording.text.casefold())}


def _are_similar(old: Wording, new: Wording) -> bool:
    return _shared(_words(old), _words(new)) >= SIMILAR


def _shared(first: set[str], second: set[str]) -> float:
    return len(first & second) / max(len(first), len(second), 1)
