"""Finds where a list of messages continues a stored conversation, or leaves it. No IO.

Callers send only their new messages, the whole history, or a sliding window of it. After an edit or
a regenerated answer, the history differs from the stored turns, which are abandoned from there on.

With A B C D stored:

    E F, A B C D E F, or C D E F   each store E and F at the positions 4 and 5
    A B C X                        stores X at the position 3, and abandons D

A position of the conversation holds a live turn, a removed turn or a gap. A removed turn is still
recognised by its text, and the caller may have kept or dropped it. A gap is what an erasure leaves.
Nothing recognises its text, so a message that may belong into a gap is stored only if it is part of
the last exchange, which begins with the user's last message.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, Literal, NamedTuple, TypeAlias

CONCLUSIVE_MATCHES: Final = 3
"""This many equal messages in a row are taken for resent history, wherever they are."""
EXCHANGE_TURNS: Final = 2
"""A question and its answer."""
MAX_ALTERNATIVES: Final = 32
"""Alternatives that are followed where a conversation has the same text many times."""

Fate: TypeAlias = Literal["new", "known", "forgotten", "erased", "unmatched"]
"""Only a `new` message is stored. An `unmatched` one precedes the known ones, as a summary does."""


class Message(NamedTuple):
    """What a message is compared by."""

    text: bytes  # its digest
    who: str | None = None
    said_ms: int | None = None
    is_users: bool = False


class StoredTurn(NamedTuple):
    """A turn of the conversation. A forgotten one has no speaker."""

    text: bytes | None  # None if it is only known to differ from all given messages
    who: str | None = None
    said_ms: int | None = None
    is_removed: bool = False
    follows_erasure: bool = True


class Conversation(NamedTuple):
    """What is stored of a session. Positions below `end` without a turn are gaps."""

    turns: Mapping[int, StoredTurn]
    end: int
    removed_elsewhere: Sequence[StoredTurn] = ()
    """Removed turns that have no position any more, or one that was not read."""
    erased_ms: int | None = None
    """When it lost an unknown number of turns, as by an erasure."""
    unread: range = range(0)
    """Positions in its middle that were not read, and so are no gaps."""


class Continuation(NamedTuple):
    """How a list of messages relates to a stored conversation."""

    fates: Sequence[Fate]
    """One for each message."""
    matched: int
    """The number of leading messages that have their place already."""
    position: int
    """The position of the next one. If turns are stored from there on, they are abandoned."""


class _Match(NamedTuple):
    """One way to place the leading messages in the conversation, as a chain back to the first."""

    length: int
    position: int  # after the last message
    equal: int = 0  # messages that were recognised, unlike those in gaps
    fate: Fate = "unmatched"  # of the last message
    previous: _Match | None = None
    has_live_turn: bool = False
    skips_live_turns: bool = False

    def then(self, position: int, fate: Fate) -> _Match:
        """Extend the match by one message, which is placed at `position`."""
        return _Match(
            length=self.length + 1,
            position=position + 1,
            equal=self.equal if fate == "erased" else self.equal + 1,
            fate=fate,
            previous=self,
            has_live_turn=self.has_live_turn or fate == "known",
            skips_live_turns=self.skips_live_turns,
        )

    @property
    def rank(self) -> tuple[int, bool, int, int]:
        """Of equally long matches, prefer an unbroken one, and then the one that abandons least."""
        return self.length, not self.skips_live_turns, self.position, self.equal

    def fates(self) -> list[Fate]:
        found: list[Fate] = []
        match = self
        while match.previous is not None:
            found.append(match.fate)
            match = match.previous
        return [match.fate] * match.length + found[::-1]


def continuation(
    stored: Conversation, given: Sequence[Message], first: int | None = None
) -> Continuation:
    """What to do with each message. `first` is the position of the first, if the caller says it."""
    alignment = _Alignment(stored, given, has_position=first is not None)
    match, position = alignment.by_content() if first is None else alignment.at_position(first)
    fates = match.fates() + alignment.fates_after(match, position)
    return Continuation(fates, match.length, position if "new" in fates else stored.end)


class _Alignment:
    """Compares one list of messages with a conversation."""

    def __init__(
        self, stored: Conversation, given: Sequence[Message], *, has_position: bool
    ) -> None:
        self._stored = stored
        self._given = given
        self._has_position = has_position
        self._compares_dates = not has_position and any(each.said_ms for each in given)
        of_user = [index for index, each in enumerate(given) if each.is_users]
        self._last_exchange = of_user[-1] if of_user else max(len(given) - 1, 0)
        """The index of the user's last message. The messages before it are history."""
        positions = sorted(stored.turns)
        self._places: dict[Hashable, list[int]] = defaultdict(list)
        for position in positions:
            self._places[stored.turns[position].text].append(position)
        live = [position for position in positions if not stored.turns[position].is_removed]
        self._live = sorted([*live, *stored.unread[:1]])
        after_turns = [0, *(position + 1 for position in positions)]
        self._gap_starts = [position for position in after_turns if self._is_gap(position)]

    # --- where the messages belong -----------------------------------------------------------

    def at_position(self, first: int) -> tuple[_Match, int]:
        """The match of messages that begin at `first`, and the position of the others."""
        match = self._longest_match(_Match(0, first))
        if match.length < self._last_exchange:
            for start in islice(self._shifted_starts(first), MAX_ALTERNATIVES):
                other = self._longest_match(start)
                may_be_chance = start.length > 0 and other.equal < EXCHANGE_TURNS
                if may_be_chance and self._live_turns_after(other):
                    continue
                if other.length >= self._last_exchange:
                    return other, other.position
        return match, match.position

    def _shifted_starts(self, first: int) -> Iterator[_Match]:
        """Where the list may begin, if removals have made the caller's position wrong."""
        end = self._stored.end
        # A caller that has dropped removed turns may count positions without them.
        removed_count = end - len(self._live)
        for position in self._places_of(0, first + 1, first + removed_count + 1):
            yield _Match(0, position)
        # The positions of removed messages may have been given to later turns.
        yield from self._starts_after_erased()
        yield from self._starts_after_forgotten()

    def _starts_after_forgotten(self) -> Iterator[_Match]:
        """Where the list may go on, if it begins with forgotten messages."""
        removed = self._removed_from(0)
        for forgotten_count in range(1, self._last_exchange):
            message = self._given[forgotten_count - 1]
            same_texts = removed.get(message.text, ())
            if not any(_repeats(message, turn, is_history=True) for turn in same_texts):
                return
            for position in self._places_of(forgotten_count, 0, self._stored.end)[-1:]:
                yield _Match(forgotten_count, position, fate="forgotten")

    def _starts_after_erased(self) -> Iterator[_Match]:
        """Where the list may go on, if it begins with messages from before an erasure."""
        erased_ms = self._stored.erased_ms
        if erased_ms is None:
            return
        first_live = self._next_live(0)
        for erased_count in range(1, self._last_exchange):
            said_ms = self._given[erased_count - 1].said_ms
            if said_ms is not None and said_ms > erased_ms:
                return
            for position in self._places_of(erased_count, 0, first_live + 1)[:1]:
                yield _Match(erased_count, position, fate="erased")

    def by_content(self) -> tuple[_Match, int]:
        """The same for messages without a position."""
        end = self._stored.end
        found = [(_Match(0, end), end)]
        for start in self._possible_starts():
            match = self._longest_match(start)
            if match.equal and self._is_more_than_chance(start, match):
                found.append((match, match.position if self._may_abandon(start, match) else end))
        found.sort(key=lambda each: each[0].rank, reverse=True)
        longest, _ = found[0]
        return next((each for each in found if self._is_likelier(each[0], longest)), found[0])

    def _is_likelier(self, match: _Match, longest: _Match) -> bool:
        """Whether a shorter match covers the history, and recognises as much as the longest one.

        Any message fits into a gap, so the longest match may have recognised very little.
        """
        return (
            self._last_exchange <= match.length < longest.length
            and match.equal >= longest.equal
            and self._live_turns_after(match) <= self._live_turns_after(longest)
        )

    def _possible_starts(self) -> Iterator[_Match]:
        """Where the list may begin: at the start, in a gap, or with its first known message."""
        for position in (0, *self._gap_starts[-MAX_ALTERNATIVES:]):
            yield _Match(0, position)
        before: Fate = "unmatched" if self._stored.erased_ms is None else "erased"
        for index in range(len(self._given)):
            if places := self._places_of(index, 0, self._stored.end):
                for position in {places[0], *places[-MAX_ALTERNATIVES:]}:
                    yield _Match(index, position, fate=before)
                return

    def _longest_match(self, start: _Match) -> _Match:
        """Follow the conversation from `start`, up to the last message that it recognises."""
        best = start
        ways = [start]
        while ways and ways[0].length < len(self._given):
            steps = [step for way in ways for step in self._steps(way)]
            steps = steps or self._steps_over_dropped_turns(ways[-1])
            steps.sort(key=lambda step: (step.position, step.equal))
            ways = list({step.position: step for step in steps}.values())[-MAX_ALTERNATIVES:]
            best = next((way for way in reversed(ways) if way.fate != "erased"), best)
        return best

    def _steps(self, match: _Match) -> Iterator[_Match]:
        """The places of the next message: the next live turn, or a removed one or gap before it."""
        index = match.length
        next_live = self._next_live(match.position)
        if self._is_same(index, next_live):
            yield match.then(next_live, "known")
        if next_live == match.position:
            return
        for position in self._places_of(index, match.position, next_live)[:1]:
            yield match.then(position, "forgotten")
        if index < self._last_exchange or match.equal or self._has_position:
            gap = self._next_gap(match.position)
            if gap < next_live:
                yield match.then(gap, "erased")

    def _steps_over_dropped_turns(self, match: _Match) -> list[_Match]:
        """Later places of the next message, for a caller that has dropped turns which are live.

        The message after it must agree too, unlike the one after an edit to "yes".
        """
        index = match.length
        is_history = index < self._last_exchange
        if self._has_position or match.equal < (1 if is_history else EXCHANGE_TURNS):
            return []
        found = []
        for position in self._places_of(index, match.position, self._stored.end)[
            -MAX_ALTERNATIVES:
        ]:
            is_removed = self._stored.turns[position].is_removed
            step = match.then(position, "forgotten" if is_removed else "known")
            following = list(self._steps(step)) if step.length < len(self._given) else []
            if is_history:
                fits = bool(following) or not self._live_turns_after(step)
            else:  # only a repeated call has a last exchange that is stored, and at the end
                fits = any(not self._live_turns_after(each) for each in following)
            if fits:
                found.append(step._replace(skips_live_turns=True))
        return found

    def _is_more_than_chance(self, start: _Match, match: _Match) -> bool:
        """People do say the same thing again, so a short match needs a further reason."""
        count = len(self._given)
        if match.equal >= (EXCHANGE_TURNS if self._compares_dates else CONCLUSIVE_MATCHES):
            return True
        if start.length and not (start.fate == "erased" and start.length <= self._last_exchange):
            return False  # nothing explains the messages before it
        is_from_start = self._is_from_start(start)
        if not self._live_turns_after(match):
            # A forgotten question that comes without its history and gets a new answer is new.
            is_asked_anew = match.fate == "forgotten" and not self._last_exchange
            return match.length == count or is_from_start or not is_asked_anew
        if count <= EXCHANGE_TURNS:  # only the first answer is known to have been regenerated
            return is_from_start and match.length < count and self._live_turns_after(match) == 1
        covers_history = 0 < self._last_exchange <= match.length
        if match.equal == 1:
            return covers_history and not self._given[0].is_users
        return covers_history or is_from_start

    def _may_abandon(self, start: _Match, match: _Match) -> bool:
        """Canned messages can recur by chance, so a window abandons no more than it could hold."""
        is_whole_history = self._is_from_start(start) and match.equal >= EXCHANGE_TURNS
        return is_whole_history or self._live_turns_after(match) <= len(self._given)

    # --- what becomes of the others ----------------------------------------------------------

    def fates_after(self, match: _Match, position: int) -> list[Fate]:
        """The fates of the messages after a match, which would be stored from `position` on."""
        is_placed = bool(match.length) or self._has_position
        removed = self._removed_from(match.position if is_placed else 0)
        rest = range(match.length, len(self._given))
        # A caller that returns to a forgotten branch says nothing anew, even in its last exchange.
        is_edit = self._next_live(position) < self._stored.end
        is_old_branch = is_edit and all(self._given[index].text in removed for index in rest)
        fates: list[Fate] = []
        for index in rest:
            message = self._given[index]
            is_history = index < self._last_exchange or is_old_branch
            if any(_repeats(message, turn, is_history) for turn in removed.get(message.text, ())):
                fates.append("forgotten")
            elif self._may_be_erased(match, index):
                fates.append("erased")
            else:
                fates.append("new")
        return fates

    def _removed_from(self, first: int) -> dict[Hashable, list[StoredTurn]]:
        """The removed turns by text, except those before a position."""
        placed = [turn for position, turn in self._stored.turns.items() if position >= first]
        found: dict[Hashable, list[StoredTurn]] = defaultdict(list)
        for turn in (*placed, *self._stored.removed_elsewhere):
            if turn.is_removed:
                found[turn.text].append(turn)
        return found

    def _may_be_erased(self, match: _Match, index: int) -> bool:
        stored = self._stored
        said_ms = self._given[index].said_ms
        if stored.erased_ms is not None and said_ms is not None:
            return said_ms <= stored.erased_ms
        if index >= self._last_exchange:
            return False
        if stored.erased_ms is not None:
            before = stored.turns.get(match.position - 1)
            # The caller may have dropped a forgotten turn, and kept an erased one with its text.
            is_anchored = match.has_live_turn if match.length else self._has_position
            continues = is_anchored and not self._live_turns_after(match)
            return not (continues and before is not None and before.follows_erasure)
        if match.length or self._has_position:
            return self._is_gap(match.position + index - match.length)
        # The list may be a window that begins in the last gap, or the whole history.
        ends_with_gap = self._is_gap(stored.end - 1)
        if ends_with_gap and self._gap_starts and self._is_gap(self._gap_starts[-1] + index):
            return True
        return (self._is_gap(0) or len(self._given) >= stored.end) and self._is_gap(index)

    # --- the conversation --------------------------------------------------------------------

    def _is_same(self, index: int, position: int) -> bool:
        message = self._given[index]
        turn = self._stored.turns.get(position)
        if turn is None or turn.text != message.text or turn.who not in (None, message.who):
            return False
        return not self._compares_dates or turn.said_ms == message.said_ms

    def _places_of(self, index: int, first: int, end: int) -> list[int]:
        """The positions from `first` and before `end` whose turn equals a message."""
        places = self._places.get(self._given[index].text, [])
        within = places[bisect_left(places, first) : bisect_left(places, end)]
        if len(within) > 2 * MAX_ALTERNATIVES:
            within = within[:MAX_ALTERNATIVES] + within[-MAX_ALTERNATIVES:]
        return [position for position in within if self._is_same(index, position)]

    def _is_gap(self, position: int) -> bool:
        stored = self._stored
        is_read = 0 <= position < stored.end and position not in stored.unread
        return is_read and position not in stored.turns

    def _next_gap(self, position: int) -> int:
        return position if self._is_gap(position) else self._first_of(self._gap_starts, position)

    def _next_live(self, position: int) -> int:
        return self._first_of(self._live, position)

    def _first_of(self, positions: Sequence[int], first: int) -> int:
        """The first of some sorted positions from `first` on; the end if there is none."""
        index = bisect_left(positions, first)
        return positions[index] if index < len(positions) else self._stored.end

    def _live_turns_after(self, match: _Match) -> int:
        return len(self._live) - bisect_left(self._live, match.position)

    def _is_from_start(self, start: _Match) -> bool:
        is_explained = not start.length or start.fate == "erased"
        return is_explained and self._next_live(0) >= start.position


def _repeats(message: Message, removed: StoredTurn, is_history: bool) -> bool:
    """Whether a message with the text of a removed turn is that turn, and not said anew."""
    if message.said_ms is not None and removed.said_ms is not None:
        return message.said_ms == removed.said_ms
    return is_history
