"""Finds what someone said later on the same subject, so that an old fact never stands alone.

Whether two texts have the same subject is a guess. A wrong guess only adds a line to the context,
so the rules are generous. Only `replaced` leaves something out, and its rule is strict.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain, islice
from typing import Final

import msgspec
import numpy as np

from node.sessions.packing import Entry
from node.sessions.readings import CHANGE, READ, SHORT, Reading, Vector, reading
from storage.model import NO_DETAILS

MOST: Final = 4
"""Later entries that accompany one entry."""
ALIKE: Final = 0.5
"""The cosine from which two statements have the same subject, whatever their words."""
RELATED: Final = 0.3
"""The same, if they share a word or the later one reports a change."""

_SENTENCE: Final = re.compile(r"\S(?:[^.!?\n]|[.!?](?=\S))*[.!?]?")


def replaced(statements: Iterable[Entry]) -> set[str]:
    """The keys of statements such as "My size is 40" that a later "My size is 41" replaces."""
    newest: set[tuple[object, ...]] = set()
    found = set()
    with_slot = [each for each in statements if reading(each.content).slot]
    for entry in sorted(with_slot, key=lambda each: each.moment, reverse=True):
        name = _speaker(entry), reading(entry.content).slot
        if name in newest:
            found.add(entry.key)
        newest.add(name)
    return found


def says_all(claim: Entry, statement: Entry) -> bool:
    """Whether a claim has every word of a statement that tells its subject."""
    said = reading(CHANGE.sub(" ", reading(statement.content).plain))
    return said.stems <= reading(reading(claim.content).plain).stems


def _speaker(entry: Entry) -> tuple[object, ...]:
    """Equal for the entries of one person; a note counts as the user's words."""
    memory = entry.memory
    who = ((memory and memory.details) or NO_DETAILS).who
    return memory and memory.agent_id, memory and memory.user_id, (who or "user").lower()


class _Text:
    """An entry as it is compared."""

    __slots__ = ("entry", "is_short", "moment", "read", "speaker")

    def __init__(self, entry: Entry) -> None:
        self.entry = entry
        self.speaker = _speaker(entry)
        self.moment = entry.moment
        self.is_short = len(entry.content) <= SHORT
        self.read = reading(entry.content)

    def is_after(self, other: _Text) -> bool:
        return (
            self.moment > other.moment
            and self.speaker == other.speaker
            and self.entry.ids != other.entry.ids
        )


class Changes:
    """The later statements and hits for the entries of one context."""

    def __init__(
        self,
        query: str,
        statements: Sequence[Entry],
        hits: Sequence[Entry],
        vectors: Mapping[str, Vector],
    ) -> None:
        """`vectors` has those of the statements, and of some hits, by key."""
        self._texts = {each.key: _Text(each) for each in (*statements, *hits)}
        known = [self._texts[each.key] for each in statements]
        self._statements = sorted(known, key=lambda each: each.moment)[::-1]
        by_subject: dict[str, list[_Text]] = {}
        for each in sorted(known, key=lambda each: each.moment, reverse=True):
            for subject in each.read.subjects:
                by_subject.setdefault(subject, []).append(each)
        self._by_subject = sorted(by_subject.items())
        said = (self._texts[each.key] for each in hits)
        self._hits = [each for each in said if each.speaker[-1] != "assistant"]
        self._vectors = vectors
        self._matrix = np.array([vectors[each.entry.key] for each in self._statements])
        self._bonus = np.array([RELATED * each.read.reports_change for each in self._statements])
        self._query = query
        self._known: dict[str, list[Entry]] = {}

    @cached_property
    def _asked(self) -> frozenset[int]:
        return Reading(self._query[:READ]).stems  # uncached, since few prompts come again

    @cached_property
    def _counts(self) -> Counter[int]:
        return Counter(chain.from_iterable(each.read.stems for each in self._hits))

    def after(self, entry: Entry) -> list[Entry]:
        """What must be shown with an entry: its successors, and theirs."""
        found: dict[str, Entry] = {}
        waiting = [entry]
        while waiting and len(found) < MOST:
            for later in self._next(waiting.pop(0)):
                if found.setdefault(later.key, later) is later:
                    waiting.append(later)
        return list(found.values())

    def is_outdated(self, entry: Entry, later: Sequence[Entry]) -> bool:
        """Whether one of its successors plainly has an entry's subject, or reports a change."""
        old = self._texts.get(entry.key) or _Text(entry)
        texts = [self._texts[each.key].read for each in later]
        return any(old.read.subjects & each.subjects or each.reports_change for each in texts)

    def excerpt(self, entry: Entry) -> Entry:
        """A long hit's sentence that best answers the query; any other entry as it is."""
        if len(entry.content) <= SHORT:
            return entry
        best = max(
            _SENTENCE.finditer(entry.content, 0, READ),
            key=lambda each: self._weight(self._asked & reading(each[0]).stems),
            default=None,
        )
        if best is None:
            return entry
        text = f"{'… ' if best.start() else ''}{best[0][: 2 * SHORT]} …"
        return msgspec.structs.replace(entry, content=text, start=best.start() + 1)

    def _next(self, entry: Entry) -> list[Entry]:
        if entry.key not in self._known:
            old = self._texts.get(entry.key) or _Text(entry)
            is_said = old.speaker[-1] != "assistant"
            found = [*self._later_statements(old), *self._later_hits(old)] if is_said else []
            self._known[entry.key] = [each.entry for each in found]
        return self._known[entry.key]

    def _later_statements(self, old: _Text) -> list[_Text]:
        """The newest statement on each of a text's subjects, and the most similar one."""
        found: list[_Text] = []
        for subject, newest_first in self._by_subject:
            if newest_first[0].moment > old.moment and old.read.is_on(subject):
                found += islice((each for each in newest_first if each.is_after(old)), 1)
        if self._statements and (vector := self._vectors.get(old.entry.key)) is not None:
            found += [*islice(self._similar(old, vector), 1)]
        return found

    def _similar(self, old: _Text, vector: Vector) -> Iterator[_Text]:
        """The later statements on a text's subject, the most similar first."""
        cosines = self._matrix @ vector
        near = (cosines >= RELATED / 2).nonzero()[0]
        near = near[(-(cosines + self._bonus)[near]).argsort(kind="stable")]
        for at, cosine in zip(near.tolist(), cosines[near].tolist(), strict=True):
            if (each := self._statements[at]).is_after(old):
                signs = each.read.reports_change + (not old.read.stems.isdisjoint(each.read.stems))
                if cosine >= (ALIKE, RELATED, RELATED / 2)[signs]:
                    yield each

    def _later_hits(self, old: _Text) -> list[_Text]:
        """The later hit that repeats most of a short text, the best one for the query, and the
        newest that reports a change of its subject."""
        later = [each for each in self._hits if each.is_after(old)]
        if not later:
            return []
        found, stems = [], old.read.stems
        if old.is_short:
            shares = [
                (self._weight(common), each.moment, at)
                for at, each in enumerate(later)
                if 2 * len(common := stems & each.read.stems) >= max(len(stems), 3)
                and 2 * len(common) >= len(each.read.stems)
                and each.is_short
                and not each.read.plain.endswith("?")
            ]
            found += [later[max(shares)[-1]]] if shares else []
        if old.speaker[-1] != "user":
            return found
        if old.read.has_value and len(answered := self._asked & stems) > 1:
            least = 0.6 * self._weight(answered)
            shares = [
                (share + (least if each.read.reports_change else 0) / 2, each.moment, at)
                for at, each in enumerate(later)
                if (share := self._weight(answered & each.read.stems)) >= least
                and (each.read.has_value or each.read.reports_change)
            ]
            found += [later[max(shares)[-1]]] if shares else []
        changed = (x for x in later if x.read.reports_change)
        if changed_here := [x for x in changed if any(map(old.read.is_on, x.read.subjects))]:
            found.append(max(changed_here, key=lambda each: each.moment))
        return found

    def _weight(self, stems: Iterable[int]) -> float:
        """Words count for more, the fewer hits have them."""
        return math.fsum(1 / math.sqrt(self._counts[each] + 1) for each in stems)
