"""Recognises an imported text after it was edited, split, joined or moved to another file.

A stored text is compared by its words and pairs of words. A forgotten or erased one is gone, so
only its `marks` can be compared: keyed hashes of units too long to be guessed word by word.
"""

from __future__ import annotations

import hmac
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import accumulate, pairwise
from typing import Final, TypeAlias

from storage.model import compose
from storage.text.terms import UNSPACED

COMMON: Final = 3
"""A word or pair in more texts of a batch is part of a form, such as the name of a column."""
EDITED: Final = 0.5
"""An edited text keeps more than this share of its words and pairs."""
CONTAINED: Final = 0.7
SHORT_PART: Final = 3
LONG_PART: Final = 8
"""The fewest words of a sentence that is followed within its file, and to other files."""
MAX_MARKS: Final = 40
"""Of each kind, for one memory."""
_WHOLE, _SENTENCE, _NEAR = b"w", b"s", b"n"
_WORD: Final = re.compile(r"\w+(?:[.,'’]\w+)*")
_SENTENCE_END: Final = re.compile(r"[.!?]\s|[\n。]")
"""Stored marks depend on this and on `_WORD`, so neither may change."""

_Features: TypeAlias = set[str | tuple[str, str]]


@dataclass(frozen=True, slots=True)
class Passage:
    """A text without its headings, which change with the name of its file."""

    text: str
    words: tuple[str, ...]
    sequence: str | None
    source_ids: Collection[str]
    speech: tuple[str | None, float | None] | None  # equal words of others are another message
    other_zones: Sequence[tuple[str | None, float]] = ()  # `speech` of an import in another zone

    @classmethod
    def of(
        cls,
        content: str,
        metadata: str | None,
        sequence: str | None,
        source_ids: Collection[str],
        speech: tuple[str | None, datetime | None] | None,
    ) -> Passage:
        """`speech` is the speaker and the time of a message."""
        if '"section"' in (metadata or ""):
            content = content.partition("\n\n")[2] or content
        said = speech and (speech[0], speech[1].timestamp() if speech[1] else None)
        return cls(content, _words(content), sequence, source_ids, said)

    def in_any_zone(self, moments: Iterable[datetime]) -> Passage:
        """A message whose time has no zone, and may have been imported as any of the `moments`."""
        if self.speech is None:
            return self
        return replace(self, other_zones=[(self.speech[0], x.timestamp()) for x in moments])

    def sentences(self, fewest_words: int) -> Iterator[tuple[str, ...]]:
        every = map(_words, _SENTENCE_END.split(self.text))
        return (words for words in every if len(words) >= fewest_words)


def _words(text: str) -> tuple[str, ...]:
    text = compose(text).casefold()
    spaced = text if text.isascii() else UNSPACED.sub(lambda run: f" {' '.join(run[0])} ", text)
    return tuple(_WORD.findall(spaced) or text.split())


def _features(words: Sequence[str]) -> _Features:
    return {*words, *pairwise(("", *words, ""))}


class Batch:
    """The texts of an import by position. Only the `changed` ones are ever returned.

    `changed` has the text that the memory of each has now, or None for a new one. What a memory
    already says is no reason to hide it.
    """

    def __init__(self, texts: Mapping[int, Passage], changed: Mapping[int, Passage | None]) -> None:
        self._texts = texts
        self._present = {(text.speech, text.words) for text in texts.values()}
        features = {at: _features(text.words) for at, text in texts.items()}
        counts = Counter(each for found in features.values() for each in found)
        self._common = {each for each, count in counts.items() if count > COMMON}
        self._features = {at: features[at] - self._common for at in changed}
        self._known = {at: _features(old.words) if old else set() for at, old in changed.items()}
        self._holders: dict[object, list[int]] = defaultdict(list)
        for at in changed:
            text = texts[at]
            places = [("place", each) for each in text.source_ids] if changed[at] is None else []
            pairs = [each for each in self._features[at] if isinstance(each, tuple)]
            zones = [("zone", x, text.words) for x in text.other_zones if changed[at] is None]
            for key in (*pairs, *places, *zones, (text.speech, text.words)):
                self._holders[key].append(at)

    def like(self, old: Passage) -> set[int]:
        """The texts that continue a stored one."""
        found = set(self._holders.get((old.speech, old.words), ()))
        is_gone = (old.speech, old.words) not in self._present
        if is_gone:
            found.update(self._holders.get(("zone", old.speech, old.words), ()))
            found.update(at for x in old.source_ids for at in self._holders.get(("place", x), ()))
        own = _features(old.words) - self._common
        for at in {at for each in own & self._holders.keys() for at in self._holders[each]}:
            if self._texts[at].speech == old.speech and self._continues(at, old, own, is_gone):
                found.add(at)
        return found

    def _continues(self, at: int, old: Passage, own: _Features, is_gone: bool) -> bool:
        known = self._known[at]
        is_in_file = self._texts[at].sequence == old.sequence
        new = self._features[at] - known
        own = own - known
        shared = len(own & new)
        larger = max(len(own), len(new))
        # Within a file, exactly half is enough: one of two values of a row has changed.
        if is_gone and shared and shared + is_in_file / 4 > EDITED * larger:
            return True
        if shared <= SHORT_PART:
            return False
        sentences = old.sentences(SHORT_PART if is_in_file and is_gone else LONG_PART)
        parts = (_features(words) - self._common - known for words in sentences)
        share = CONTAINED if is_gone else 0.9
        return (
            _has(new, own, share)
            or _has(own, new, share)
            or any(_has(new, x, share) for x in parts)
        )


def _has(whole: _Features, part: _Features, share: float) -> bool:
    return len(part) > 2 * SHORT_PART and len(part & whole) >= share * len(part)


def marks_of(key: bytes, wordings: Iterable[Passage]) -> list[bytes]:
    """The keyed hashes of a memory: those of each text that it has had, one text after another."""
    return [mark for text in wordings for mark in _marks_of_text(key, text)]


def _marks_of_text(key: bytes, text: Passage) -> list[bytes]:
    """Keyed hashes of a text, then of its sentences, its place and its near variants in its file.

    Two texts that differ in one word have a variant in common.
    """
    words = text.words
    is_short = SHORT_PART <= len(words) < MAX_MARKS
    variants = [words[:at] + words[at + 1 :] for at in range(len(words) + 1)] if is_short else []
    return [
        _mark(key, _WHOLE, text.speech, words),
        *(_mark(key, _SENTENCE, text.speech, x) for x in [*text.sentences(LONG_PART)][:MAX_MARKS]),
        *(_mark(key, _NEAR, each) for each in text.source_ids),
        *(_mark(key, _NEAR, text.sequence, text.speech, each) for each in variants),
    ]


def _marks_of_parts(key: bytes, text: Passage) -> set[bytes]:
    """The marks that short runs of a text's sentences would have as texts of their own."""
    found = set()
    sentences = [*text.sentences(1)]
    for start in range(len(sentences)):
        for words in accumulate(sentences[start : start + MAX_MARKS]):
            if len(words) >= MAX_MARKS:
                break
            if len(words) >= SHORT_PART:
                found.add(_mark(key, _WHOLE, text.speech, words))
    return found


def _mark(key: bytes, kind: bytes, *parts: object) -> bytes:
    return kind + hmac.digest(key, ascii(parts).encode(), "sha256")[:11]


class Marks:
    """As `Batch`, for forgotten and erased texts."""

    def __init__(
        self, key: bytes, texts: Mapping[int, Passage], changed: Mapping[int, Passage | None]
    ) -> None:
        self._present = {_mark(key, _WHOLE, text.speech, text.words) for text in texts.values()}
        self._holders: dict[bytes, list[int]] = defaultdict(list)
        self._in_other_zones: dict[bytes, list[int]] = defaultdict(list)
        self._sentences: dict[int, int] = {}
        for at, old in changed.items():
            for speech in texts[at].other_zones if old is None else ():
                self._in_other_zones[_mark(key, _WHOLE, speech, texts[at].words)].append(at)
            own = {*_marks_of_text(key, texts[at])}
            self._sentences[at] = sum(mark[:1] == _SENTENCE for mark in own)
            known = {*_marks_of_text(key, old), *_marks_of_parts(key, old)} if old else set()
            for mark in (own | _marks_of_parts(key, texts[at])) - known:
                if old is None or mark[:1] != _NEAR:
                    self._holders[mark].append(at)

    @property
    def wanted(self) -> Collection[bytes]:
        """`like` finds nothing for a text that has none of these marks."""
        return self._holders.keys() | self._in_other_zones.keys()

    def like(self, marks: Sequence[bytes]) -> set[int]:
        """The texts that continue a forgotten memory, in any of its wordings."""
        starts = [at for at, mark in enumerate(marks) if mark[:1] == _WHOLE]
        wordings = (marks[start:end] for start, end in pairwise((*starts, None)))
        return set[int]().union(*map(self._like_text, wordings))

    def _like_text(self, marks: Sequence[bytes]) -> set[int]:
        # An exact match shows that equal words some hours away are another message.
        found = set(self._holders.get(marks[0]) or self._in_other_zones.get(marks[0]) or ())
        shared = Counter[int]()
        for mark in self._holders.keys() & marks[1:]:
            if len(holders := self._holders[mark]) > COMMON:
                continue
            if mark[:1] == _SENTENCE:
                shared.update(holders)
            elif marks[0] not in self._present:
                found.update(holders)
        count = sum(mark[:1] == _SENTENCE for mark in marks)
        return found | {
            at for at, n in shared.items() if n >= EDITED * min(count, self._sentences[at])
        }
