"""Guesses that messages simply continue their session, so that an append need not read it first.

The node remembers where each recent session ends. The commit checks the guess against the rows, so
no deletion or edit has to report here. Without a guess, or after a wrong one, `history.py` decides.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from cachetools import FIFOCache

from node.sessions.conversation import Message
from node.sessions.matches import EXCHANGE_TURNS
from node.sessions.stored_history import EDGE_TURNS, MAX_DROPPED_TURNS
from storage.rows.memory.sessions import SessionKey, StoredEnding

MAX_SESSIONS: Final = 10_000
HINT_BYTES: Final = 2
"""The bytes that are kept of the digest of a session's last turn. They are enough to find that turn
in a list of messages, but too few to identify its text."""


class Guess(NamedTuple):
    """The session ends at position `end` with the `known` messages, and the `new` ones follow."""

    end: int
    known: Sequence[Message]
    new: Sequence[Message]

    @property
    def first_checked(self) -> int:
        """The position from which the stored turns can make a difference."""
        reach = len(self.known) + MAX_DROPPED_TURNS if self.known else 2 * EDGE_TURNS
        return max(self.end - reach, 0)

    def holds_for(self, stored: StoredEnding) -> bool:
        """Whether the guess is right, given the stored turns from `first_checked` on."""
        if stored.has_removals or stored.next_position != self.end:
            return False
        if stored.positions != list(range(self.first_checked, self.end)):
            return False
        first_known = len(stored.digests) - len(self.known)
        if stored.digests[first_known:] != [each.text for each in self.known]:
            return False
        if stored.speakers[first_known:] != [each.who for each in self.known]:
            return False
        # Without the whole history, a stored text may mean that an earlier call is being repeated.
        is_whole_history = len(self.known) == self.end
        return is_whole_history or {each.text for each in self.new}.isdisjoint(stored.digests)


class Endings:
    """The ends of recent sessions, by a hash that names no user."""

    def __init__(self) -> None:
        self._ends: FIFOCache[int, tuple[int, bytes]] = FIFOCache(MAX_SESSIONS)

    def note(self, key: SessionKey, end: int, last: Message | None = None) -> None:
        """Remember the position after a session's last turn, and that turn if there is one."""
        self._ends[hash(key.identity)] = (end, b"" if last is None else last.text[:HINT_BYTES])

    def take_guess(
        self, key: SessionKey, given: Sequence[Message], first: int | None
    ) -> Guess | None:
        """A guess if at most the last exchange seems new. `first` is the caller's position."""
        ending = self._ends.pop(hash(key.identity), None)
        if ending is None or any(each.said_ms is not None for each in given):
            return None
        end, hint = ending
        if first is not None:
            known_count = end - first
        else:
            known_count = len(given)
            while known_count and given[known_count - 1].text[:HINT_BYTES] != hint:
                known_count -= 1
        if not 0 <= known_count <= end or known_count >= len(given):
            return None
        new = given[known_count:]
        may_be_history = not known_count and len(new) > EXCHANGE_TURNS
        if end and (may_be_history or any(each.is_users for each in new[1:])):
            return None
        return Guess(end, given[:known_count], new)
