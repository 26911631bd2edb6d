"""Lists the ways in which the leading messages of a call fit a stored conversation. No IO.

A history need not equal the stored turns. It may have kept or dropped a removed turn, dropped a
live one, gained dates, and gained or cleared a tool's output. `history.py` chooses a match.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from node.sessions.conversation import Conversation, Fate, Message, last_question

EXCHANGE_TURNS: Final = 2
"""A question and its answer."""
MAX_ALTERNATIVES: Final = 32
"""Alternatives that are followed where a conversation has the same text many times."""
MAX_STARTS: Final = 100
"""Bounds the time for a long history whose messages were nearly all removed."""
_RECOGNISED: Final = ("known", "forgotten")


class Match(NamedTuple):
    """One way to place the leading messages in the conversation, as a chain back to the first."""

    length: int
    position: int  # after the last message
    equal: int = 0  # messages that were recognised, unlike those in gaps
    fate: Fate = "unmatched"  # of the last message
    previous: Match | None = None
    skips_live_turns: bool = False

    def then(self, position: int, fate: Fate) -> Match:
        """Extend the match by one message, which is placed at `position`."""
        return Match(
            length=self.length + 1,
            position=position + 1,
            equal=self.equal + (fate in _RECOGNISED),
            fate=fate,
            previous=self,
            skips_live_turns=self.skips_live_turns,
        )

    def fates(self) -> list[Fate]:
        found: list[Fate] = []
        match = self
        while match.previous is not None:
            found.append(match.fate)
            match = match.previous
        return [match.fate] * match.length + found[::-1]


class Matcher:
    """Follows one list of messages through a conversation."""

    def __init__(
        self, stored: Conversation, given: Sequence[Message], *, has_position: bool
    ) -> None:
        self._stored = stored
        self._given = given
        self._has_position = has_position
        self._question = last_question(given)

    def starts(self) -> Iterator[Match]:
        """Where the list may begin: at the start, in a gap, or with its first known message."""
        stored = self._stored
        for position in (0, *stored.gap_starts[-MAX_ALTERNATIVES:]):
            yield Match(0, position)
        yield from islice(self._starts_at_known_messages(), MAX_STARTS)

    def _starts_at_known_messages(self) -> Iterator[Match]:
        """A removed message may be known by chance, so the next ones are tried as well."""
        stored = self._stored
        removed = stored.removed_from(0)
        before: Fate = "forgotten"
        has_known = False
        for index, message in enumerate(self._given):
            # If a known message was erased after all, it is older than every live turn.
            end = stored.next_live(0) + 1 if has_known and before == "erased" else stored.end
            for position in self._places_of(index, 0, end):
                has_known = True
                yield Match(index, position, fate=before)
            if message.text not in removed:
                is_intact = stored.erased_ms is None or stored.is_after_erasure(message)
                before = "unmatched" if is_intact else "erased"
            if has_known and (before == "unmatched" or index + 1 >= self._question):
                return

    def longest_from(self, start: Match) -> Match:
        """Follow the conversation from `start`, up to the last message that it recognises."""
        best = start
        ways = [start]
        while ways and ways[0].length < len(self._given):
            steps = [step for way in ways for step in self._steps(way)]
            steps = steps or self._steps_over_dropped_turns(ways[-1])
            steps.sort(key=lambda step: (step.position, step.equal))
            ways = list({step.position: step for step in steps}.values())[-MAX_ALTERNATIVES:]
            best = next((way for way in reversed(ways) if way.fate in _RECOGNISED), best)
        return best

    def _steps(self, match: Match) -> Iterator[Match]:
        """The places of the next message: the next live turn, or a removed one or gap before it."""
        stored = self._stored
        index = match.length
        message = self._given[index]
        is_history = index < self._question
        next_live = stored.next_live(match.position)
        if self._is_same(index, next_live):
            yield match.then(next_live, "known")
        elif is_history and message.is_attached and next_live in stored.turns:
            yield match.then(match.position - 1, "unmatched")  # it was added, and takes no position
            if stored.turns[next_live].who == message.who:  # or it was cleared
                yield match.then(next_live, "unmatched")
        if next_live == match.position:
            return
        for position in self._places_of(index, match.position, next_live)[:1]:
            yield match.then(position, "forgotten")
        is_placed = match.equal > 0 or self._has_position
        if is_history or (is_placed and not stored.is_after_erasure(message)):
            gap = stored.next_gap(match.position)
            if gap < next_live:
                yield match.then(gap, "erased")

    def _steps_over_dropped_turns(self, match: Match) -> list[Match]:
        """Later places of the next message, for a caller that has dropped turns which are live.

        The message after it must agree too, unlike the one after an edit to "yes".
        """
        stored = self._stored
        is_history = match.length < self._question
        if self._has_position or match.equal < (1 if is_history else EXCHANGE_TURNS):
            return []
        found = []
        for position in self._places_of(match.length, match.position, stored.end):
            is_removed = stored.turns[position].is_removed
            step = match.then(position, "forgotten" if is_removed else "known")
            following = list(self._steps(step)) if step.length < len(self._given) else []
            if is_history:
                fits = bool(following) or not stored.live_turns_from(step.position)
            else:  # only a repeated call has a last exchange that is stored, and at the end
                fits = any(not stored.live_turns_from(each.position) for each in following)
            if fits:
                found.append(step._replace(skips_live_turns=True))
        return found

    def _is_same(self, index: int, position: int) -> bool:
        message = self._given[index]
        turn = self._stored.turns.get(position)
        if turn is None or turn.text != message.text or turn.who not in (None, message.who):
            return False
        has_both_dates = message.said_ms is not None and turn.said_ms is not None
        return self._has_position or not has_both_dates or turn.said_ms == message.said_ms

    def _places_of(self, index: int, first: int, end: int) -> list[int]:
        """The positions from `first` and before `end` whose turn equals a message."""
        places = self._stored.places_of(self._given[index].text, first, end)
        if len(places) > MAX_ALTERNATIVES:
            places = [places[0], *places[-MAX_ALTERNATIVES:]]
        return [position for position in places if self._is_same(index, position)]
