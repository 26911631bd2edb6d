"""When each resident was said, by whom, and where in its sequence."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.model import AgentId, Resident
from storage.users import UserId
from storage.words.terms import key_of

_NAME_WORD: Final = re.compile(r"[^\W_]+")
_NEVER: Final = np.iinfo(np.int64).min

SequenceName: TypeAlias = tuple[AgentId, UserId | None, str]


def name_words(text: str) -> list[str]:
    """The words by which speakers are looked up."""
    return _NAME_WORD.findall(text.casefold())


def sequence_label(sequence: SequenceName) -> int:
    """The number by which the cold index knows a sequence."""
    return key_of(f"part of {sequence!r}")


def _speaker_key(who: str) -> int:
    """Not 0. Two speakers may share a key, which only adds candidates."""
    return hash(who) & 0x7FFF_FFFF | 1


class Timeline:
    """Secondary indexes of the residents, by row. Not thread-safe: guarded by the graph's lock."""

    def __init__(self) -> None:
        self._created_ms = np.full(0, _NEVER)
        self._speaker_keys = np.zeros(0, np.int32)
        self._sequences: dict[SequenceName, dict[int, tuple[int, ...]]] = {}
        """The rows at each position; several if scopes share the name of a sequence."""
        self.sequence_names: dict[int, SequenceName] = {}
        """By `sequence_label`."""
        self._classes: dict[str, Counter[int]] = {}
        """For each speaker, the number of general residents in each access class."""
        self._by_word: dict[str, set[str]] = {}
        self._of_users: dict[UserId, dict[tuple[str, int], int]] = {}
        """For each user, the number of residents by speaker and access class."""

    def add(self, memory: Resident, row: int, access_class: int) -> None:
        """Index a resident."""
        if row >= len(self._created_ms):
            more = row + 1 + row // 2 - len(self._created_ms)
            self._created_ms = np.append(self._created_ms, np.full(more, _NEVER))
            self._speaker_keys = np.append(self._speaker_keys, np.zeros(more, np.int32))
        self._created_ms[row] = memory.created_ms
        details = memory.details
        if details is None:
            return
        if details.sequence is not None and details.position is not None:
            name = memory.agent_id, details.user_id, details.sequence
            if (rows := self._sequences.get(name)) is None:
                rows = self._sequences[name] = {}
                self.sequence_names[sequence_label(name)] = name
            rows[details.position] = (*rows.get(details.position, ()), row)
        if who := details.who:
            self._speaker_keys[row] = _speaker_key(who)
            if details.user_id is not None:
                own = self._of_users.setdefault(details.user_id, {})
                own[who, access_class] = own.get((who, access_class), 0) + 1
                return
            if who not in self._classes:
                self._classes[who] = Counter()
                for word in name_words(who):
                    self._by_word.setdefault(word, set()).add(who)
            self._classes[who][access_class] += 1

    def remove(self, memory: Resident, row: int, access_class: int) -> None:
        """Undo `add`; nothing of the memory stays."""
        self._created_ms[row], self._speaker_keys[row] = _NEVER, 0
        details = memory.details
        if details is None:
            return
        if details.sequence is not None and details.position is not None:
            name = memory.agent_id, details.user_id, details.sequence
            rows = self._sequences[name]
            if others := tuple(each for each in rows.pop(details.position) if each != row):
                rows[details.position] = others
            elif not rows:
                del self._sequences[name], self.sequence_names[sequence_label(name)]
        if details.who and details.user_id is not None:
            own = self._of_users[details.user_id]
            if left := own.pop((details.who, access_class)) - 1:
                own[details.who, access_class] = left
            elif not own:
                del self._of_users[details.user_id]
        elif who := details.who:
            classes = self._classes[who]
            classes[access_class] -= 1
            if not classes[access_class]:
                del classes[access_class]
            if not classes:
                del self._classes[who]
                for word in set(name_words(who)):
                    self._by_word[word].remove(who)
                    if not self._by_word[word]:
                        del self._by_word[word]

    @property
    def has_sequences(self) -> bool:
        """Whether any resident has a position in a sequence."""
        return bool(self._sequences)

    def speakers(self, words: Iterable[str]) -> Iterator[tuple[str, Iterable[int]]]:
        """The speakers with one of these words in their name, each with its access classes."""
        for word in words:
            for who in self._by_word.get(word, ()):
                yield who, self._classes[who]

    def speakers_of(self, user_id: UserId, words: Iterable[str]) -> list[tuple[str, int]]:
        """As `speakers` among the residents of a user, once for each access class."""
        wanted, own = set(words), self._of_users.get(user_id, ())
        return [(who, number) for who, number in own if not wanted.isdisjoint(name_words(who))]

    def around(self, memories: Iterable[Resident], reach: int) -> list[int]:
        """The rows up to `reach` positions from these memories, each once, without their own."""
        rows: dict[int, None] = {}
        offsets = [each for each in range(-reach, reach + 1) if each]
        for memory in memories:
            details = memory.details
            if details is None or details.sequence is None or details.position is None:
                continue
            if at := self._sequences.get((memory.agent_id, details.user_id, details.sequence)):
                for offset in offsets:
                    for row in at.get(details.position + offset, ()):
                        rows[row] = None
        return list(rows)

    def rows_between(
        self, start_ms: int, end_ms: int, among: NDArray[np.intp] | None = None
    ) -> NDArray[np.intp]:
        """The rows of the memories created from `start_ms` up to, but not at, `end_ms`."""
        created = self._created_ms if among is None else self._created_ms[among]
        found = np.flatnonzero((created >= start_ms) & (created < end_ms))
        return found if among is None else among[found]

    def rows_of(
        self, speakers: Collection[str], among: NDArray[np.intp] | None = None
    ) -> NDArray[np.intp]:
        """The rows of what these speakers said, and rarely a few more."""
        keys = self._speaker_keys if among is None else self._speaker_keys[among]
        found = np.concatenate([np.flatnonzero(keys == _speaker_key(each)) for each in speakers])
        return found if among is None else among[found]
