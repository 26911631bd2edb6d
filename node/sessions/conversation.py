"""The two sides that `history.py` compares: a call's messages, and a session's turns. No IO.

A position of a conversation holds a live turn, a removed turn or a gap. A removed turn is still
recognised by its text. A gap is what an erasure leaves, so any message may belong there.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple, TypeAlias

Fate: TypeAlias = Literal["new", "known", "forgotten", "erased", "unmatched"]
"""Only a `new` message is stored. An `unmatched` one precedes a known one, as a summary does."""


class Message(NamedTuple):
    """What a message is compared by."""

    text: bytes  # its digest
    who: str | None = None
    said_ms: int | None = None
    is_users: bool = False
    is_attached: bool = False  # a tool's output or a document


class StoredTurn(NamedTuple):
    """A turn of the conversation. A forgotten one has no speaker."""

    text: bytes | None  # None if it is only known to differ from all given messages
    who: str | None = None
    said_ms: int | None = None
    is_removed: bool = False
    follows_erasure: bool = True


@dataclass
class Conversation:
    """What is stored of a session. Positions below `end` without a turn are gaps."""

    turns: Mapping[int, StoredTurn]
    end: int
    removed_elsewhere: Sequence[StoredTurn] = ()
    """Removed turns that have no position any more, or one that was not read."""
    erased_ms: int | None = None
    """When it lost an unknown number of turns, as by an erasure."""
    unread: range = range(0)
    """Positions in its middle that were not read, and so are no gaps."""
    gets_only_new: bool = False
    """Whether it was last continued with new messages alone."""
    has_ended: bool = False

    def __post_init__(self) -> None:
        positions = sorted(self.turns)
        self._places: dict[bytes | None, list[int]] = defaultdict(list)
        for position in positions:
            self._places[self.turns[position].text].append(position)
        live = [position for position in positions if not self.turns[position].is_removed]
        self._live = sorted([*live, *self.unread[:1]])
        after_turns = [0, *(position + 1 for position in positions)]
        self.gap_starts = [position for position in after_turns if self.is_gap(position)]

    def places_of(self, text: bytes, first: int, end: int) -> list[int]:
        """The positions from `first` and before `end` that have this text."""
        places = self._places.get(text, [])
        return places[bisect_left(places, first) : bisect_left(places, end)]

    def removed_from(self, first: int) -> dict[bytes | None, list[StoredTurn]]:
        """The removed turns by text, except those before a position."""
        placed = [turn for position, turn in self.turns.items() if position >= first]
        found: dict[bytes | None, list[StoredTurn]] = defaultdict(list)
        for turn in (*placed, *self.removed_elsewhere):
            if turn.is_removed:
                found[turn.text].append(turn)
        return found

    def is_after_erasure(self, message: Message) -> bool:
        """Whether there was an erasure, and the message has a later date."""
        return self.erased_ms is not None and (message.said_ms or 0) > self.erased_ms

    def is_gap(self, position: int) -> bool:
        is_read = 0 <= position < self.end and position not in self.unread
        return is_read and position not in self.turns

    def next_gap(self, first: int) -> int:
        """The first gap from a position on; the end if there is none."""
        return first if self.is_gap(first) else self._first_of(self.gap_starts, first)

    def next_live(self, first: int) -> int:
        """The first live turn from a position on; the end if there is none."""
        return self._first_of(self._live, first)

    def live_turns_from(self, first: int) -> int:
        return len(self._live) - bisect_left(self._live, first)

    def _first_of(self, positions: Sequence[int], first: int) -> int:
        index = bisect_left(positions, first)
        return positions[index] if index < len(positions) else self.end


def last_question(given: Sequence[Message]) -> int:
    """The index of the user's last message, or else of the last one. History precedes it."""
    of_user = [index for index, each in enumerate(given) if each.is_users]
    return of_user[-1] if of_user else max(len(given) - 1, 0)


def last_exchange(given: Sequence[Message], *, joins_questions: bool = True) -> int:
    """The index after the previous reply, where the last question and its attachments begin.

    With `joins_questions`, the messages that one person has sent in a row are one question.
    """
    question = last_question(given)
    for index in reversed(range(question)):
        message = given[index]
        is_same_person = message.is_users and message.who == given[question].who
        if not (message.is_attached or (joins_questions and is_same_person)):
            return index + 1
    return 0
