"""Finds what someone said later on the same subject, so that an old fact never stands alone.

Whether two texts have the same subject is a guess. A wrong guess only adds a line to the context,
so the rules are generous. Only `replaced` leaves something out, and its rule is strict.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from node.search.ranking.languages import LANGUAGES, phrases
from node.search.ranking.subjects import MENTIONS
from node.sessions.packing import Entry
from storage.model import NO_DETAILS
from storage.statements.finder import plain
from storage.words.terms import main_stems

SHORT: Final = 320
"""Characters up to which a text is taken to have one subject."""
READ: Final = 4_000
"""Characters of a longer text that are compared."""
MOST: Final = 4
"""Later entries that accompany one entry."""
ALIKE: Final = 0.5
"""The cosine from which two statements have the same subject, whatever their words."""
RELATED: Final = 0.3
"""The same, if they share a word or the later one reports a change."""

_FORM: Final = re.compile(
    r"\b(?:i'?m|i'?ve|i|am|my|me|have|a|an|the|and|to|of|in|for|with|that|is|are|do|don'?t|not|"
    r"always|never|only|when|ask|about|please|strong(?:ly)?|really|prefer\w*|dislike|"
    r"like|love|hate|"
    r"avoid|enjoy|aversion|refuse|fan|any|due|because|want|us(?:e|ing)|include|provide|"
    r"now|actually|"
    r"ich|bin|mein\w*|bitte|immer|je|suis|soy|sono|sou|ik|ben)\b",
    re.IGNORECASE,
)
"""Words that give a statement its form, and say nothing about its subject."""
_CHANGE: Final = re.compile(
    r"\b(?:actually|correction|again|update|"
    rf"{'|'.join(phrase for each in LANGUAGES for phrase in phrases(each.changes))})\b"
)
_VALUE: Final = re.compile(r"\d|\b(?:two|three|four|five|six|seven|eight|nine|ten|twice)\b")
_SLOT: Final = re.compile(
    r"(?:\w+[,!]? ){0,3}?(?:my (?:new |current )?((?:\w+ )?(?:name|address|size|budget|e-?mail|"
    r"number|time ?zone)) is(?! not| also)|(i) (?:now )?live in(?! an? )) (?:(?! and | but |;).)*$"
)
_SENTENCE: Final = re.compile(r"\S(?:[^.!?\n]|[.!?](?=\S))*[.!?]?")


def gist(text: str) -> str:
    """A statement without the words that most statements have."""
    rest = " ".join(_FORM.sub(" ", text).split())
    return rest if any(map(str.isalnum, rest)) else text


def replaced(statements: Iterable[Entry]) -> set[str]:
    """The keys of statements such as "My size is 40" that a later "My size is 41" replaces."""
    newest: set[tuple[object, ...]] = set()
    found = set()
    for entry in sorted(statements, key=lambda each: each.moment, reverse=True):
        if slot := _SLOT.match(plain(entry.content)):
            name = (_speaker(entry), *slot.groups())
            if name in newest:
                found.add(entry.key)
            newest.add(name)
    return found


def says_all(claim: Entry, statement: Entry) -> bool:
    """Whether a claim has every word of a statement that tells its subject."""
    return _stems(_CHANGE.sub(" ", plain(statement.content))) <= _stems(plain(claim.content))


def _speaker(entry: Entry) -> tuple[object, ...]:
    """Equal for the entries of one person; a note counts as the user's words."""
    memory = entry.memory
    who = ((memory and memory.details) or NO_DETAILS).who
    return memory and memory.agent_id, memory and memory.user_id, (who or "user").lower()


class _Text:
    """An entry as it is compared."""

    def __init__(self, entry: Entry) -> None:
        self.entry = entry
        self.speaker = _speaker(entry)
        self.moment = entry.moment
        self.is_short = len(entry.content) <= SHORT
        self.plain = plain(entry.content[:READ])
        self._stems: frozenset[int] | None = None
        self._subjects: frozenset[str] | None = None

    @property
    def stems(self) -> frozenset[int]:
        if self._stems is None:
            self._stems = _stems(self.entry.content[:READ])
        return self._stems

    @property
    def subjects(self) -> frozenset[str]:
        if self._subjects is None:
            self._subjects = _subjects(self.plain[:SHORT])
        return self._subjects

    def is_after(self, other: _Text) -> bool:
        return (
            self.moment > other.moment
            and self.speaker == other.speaker
            and self.entry.ids != other.entry.ids
        )


_known_stems: dict[int, frozenset[int]] = {}
"""Hashes of stems by the hash of a text, so that no text outlives its memory here."""


def _stems(text: str) -> frozenset[int]:
    if (found := _known_stems.get(hash(text))) is None:
        if len(_known_stems) >= 2_000:
            _known_stems.clear()
        found = frozenset(map(hash, main_stems(_FORM.sub(" ", text), READ)))
        _known_stems[hash(text)] = found
    return found


_known_subjects: dict[int, frozenset[str]] = {}
"""By the hash of a text, so that no text outlives its memory here."""


def _subjects(text: str) -> frozenset[str]:
    if (found := _known_subjects.get(hash(text))) is None:
        if len(_known_subjects) >= 20_000:
            _known_subjects.clear()
        found = frozenset(name for name, pattern in MENTIONS.items() if pattern.search(text))
        _known_subjects[hash(text)] = found
    return found


class Changes:
    """The later statements and hits for the entries of one context."""

    def __init__(
        self,
        query: str,
        statements: Sequence[Entry],
        hits: Sequence[Entry],
        vectors: Mapping[str, NDArray[np.float32]],
    ) -> None:
        """`vectors` has those of the statements, and of some hits, by key."""
        self._texts = {each.key: _Text(each) for each in (*statements, *hits)}
        self._statements = [self._texts[each.key] for each in statements]
        said = (self._texts[each.key] for each in hits)
        self._hits = [each for each in said if each.speaker[-1] != "assistant"]
        self._vectors = vectors
        self._matrix = np.array([vectors[each.key] for each in statements])
        self._asked = _stems(query[:READ])
        self._counts = Counter(stem for each in self._hits for stem in each.stems)
        self._known: dict[str, list[Entry]] = {}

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
        texts = [self._texts[each.key] for each in later]
        return any(old.subjects & each.subjects or _CHANGE.search(each.plain) for each in texts)

    def excerpt(self, entry: Entry) -> Entry:
        """A long hit's sentence that best answers the query; any other entry as it is."""
        if len(entry.content) <= SHORT:
            return entry
        best = max(
            _SENTENCE.finditer(entry.content, 0, READ),
            key=lambda each: self._weight(self._asked & _stems(each[0])),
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
        later = [(at, each) for at, each in enumerate(self._statements) if each.is_after(old)]
        if not later:
            return []
        found = [
            max(same, key=lambda each: each.moment)
            for subject in sorted(old.subjects)
            if (same := [each for _, each in later if subject in each.subjects])
        ]
        if (vector := self._vectors.get(old.entry.key)) is not None:
            cosines = (self._matrix @ vector).tolist()
            similar = [
                (cosines[at] + RELATED * is_change, each.moment, at)
                for at, each in later
                if cosines[at] >= RELATED / 2
                for is_change, shares in [
                    (bool(_CHANGE.search(each.plain)), old.stems & each.stems)
                ]
                if cosines[at] >= (ALIKE, RELATED, RELATED / 2)[is_change + bool(shares)]
            ]
            found += [self._statements[max(similar)[-1]]] if similar else []
        return found

    def _later_hits(self, old: _Text) -> list[_Text]:
        """The later hit that repeats most of a short text, the best one for the query, and the
        newest that reports a change of its subject."""
        later = [each for each in self._hits if each.is_after(old)]
        found = []
        if old.is_short and (whole := self._weight(old.stems)):
            shares = [
                (self._weight(old.stems & each.stems) / whole, each.moment, at)
                for at, each in enumerate(later)
                if each.is_short
                and not each.plain.endswith("?")
                and 2 * len(old.stems & each.stems) >= max(len(old.stems), len(each.stems), 3)
            ]
            found += [later[max(shares)[-1]]] if shares else []
        answered = self._asked & old.stems
        if old.speaker[-1] == "user" and len(answered) > 1 and _VALUE.search(old.plain):
            least = 0.6 * self._weight(answered)
            shares = [
                (share + (least if _CHANGE.search(each.plain) else 0) / 2, each.moment, at)
                for at, each in enumerate(later)
                if (share := self._weight(answered & each.stems)) >= least
                and (_VALUE.search(each.plain) or _CHANGE.search(each.plain))
            ]
            found += [later[max(shares)[-1]]] if shares else []
        if old.speaker[-1] == "user" and old.subjects:
            changed = [x for x in later if x.subjects & old.subjects and _CHANGE.search(x.plain)]
            found += [max(changed, key=lambda each: each.moment)] if changed else []
        return found

    def _weight(self, stems: Iterable[int]) -> float:
        """Words count for more, the fewer hits have them."""
        return math.fsum(1 / math.sqrt(self._counts[each] + 1) for each in stems)
