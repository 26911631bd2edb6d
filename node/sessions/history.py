"""Guesses which messages of a call are new, for a caller that does not say so. No IO.

Callers send only their new messages, the whole history, or a sliding window of it. After an edit or
a regenerated answer, the history differs from the stored turns, which are abandoned from there on.

With A B C D stored:

    E F, A B C D E F, or C D E F   each store E and F at the positions 4 and 5
    A B C X                        stores X at the position 3, and abandons D

People and programs also repeat themselves, so a single exchange is new, unless it completes the
last one. In doubt, a message is stored twice and no turn is abandoned. The exception is history
that may have been removed, which must not return.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from node.sessions.conversation import (
    Conversation,
    Fate,
    Message,
    StoredTurn,
    last_exchange,
    last_question,
)
from node.sessions.matches import EXCHANGE_TURNS, Match, Matcher

LONGEST_ROUTINE: Final = 8
"""A routine, such as a greeting or a tool's run, is taken to repeat at most this many messages."""


class Continuation(NamedTuple):
    """How a list of messages relates to a stored conversation."""

    fates: Sequence[Fate]
    """One for each message."""
    matched: int
    """The number of leading messages that have their place already."""
    position: int
    """The position of the next one. If turns are stored from there on, they are abandoned."""
    gets_only_new: bool | None = None
    """The new value of `Conversation.gets_only_new`; None if this call does not tell."""
    leaves_gaps: bool = True
    """Whether a later message that is left out still takes a position."""


def continuation(
    stored: Conversation, given: Sequence[Message], first: int | None = None
) -> Continuation:
    """What to do with each message. `first` is the position of the first, if the caller says it."""
    alignment = _Alignment(stored, given, has_position=first is not None)
    match, position = alignment.by_content() if first is None else alignment.at_position(first)
    fates = match.fates() + alignment.fates_after(match, position)
    if "new" not in fates:
        return Continuation(fates, match.length, stored.end)
    if stored.live_turns_from(match.position):
        return Continuation(fates, match.length, position)
    habit = sends_only_new(given, len(given) - fates.count("new"), stored.end)
    return Continuation(fates, match.length, position, habit)


def sends_only_new(given: Sequence[Message], resent: int, end: int) -> bool | None:
    """What a call that goes on at the `end` of its session tells about the caller, if anything.

    A caller that resends its history with each question may still send the answer alone.
    """
    if resent >= EXCHANGE_TURNS:
        return False
    if end and not resent and any(each.is_users for each in given):
        return True
    return None


class _Alignment:
    """Compares one list of messages with a conversation."""

    def __init__(
        self, stored: Conversation, given: Sequence[Message], *, has_position: bool
    ) -> None:
        self._stored = stored
        self._given = given
        self._has_position = has_position
        self._matcher = Matcher(stored, given, has_position=has_position)
        self._question = last_question(given)
        self._has_earlier_exchange = any(each.is_users for each in given[: last_exchange(given)])
        # A history that leaves out the replies would look like one long question.
        self._has_reply = not all(each.is_users or each.is_attached for each in given)

    # --- where the messages belong -----------------------------------------------------------

    def at_position(self, first: int) -> tuple[Match, int]:
        """The match of messages that begin at `first`, and the position of the others."""
        match = self._matcher.longest_from(Match(0, first))
        if match.length < self._question:
            for start in self._matcher.starts():
                if self._is_shifted_by_removals(start, first):
                    other = self._matcher.longest_from(start)
                    is_sure = other.equal >= EXCHANGE_TURNS or not self._turns_after(other)
                    if is_sure and other.length >= self._question:
                        return other, other.position
        return match, match.position

    def _is_shifted_by_removals(self, start: Match, first: int) -> bool:
        """A caller may count without removed turns, or give a position that was used again."""
        if not start.length:
            removed_count = self._stored.end - self._stored.live_turns_from(0)
            return first < start.position <= first + removed_count
        follows_removed = start.fate == "forgotten" or self._is_from_start(start)
        return follows_removed and start.length < self._question

    def by_content(self) -> tuple[Match, int]:
        """The same for messages without a position."""
        end = self._stored.end
        found = [(Match(0, end), end)]
        is_lone = self._is_lone_exchange()
        for start in self._matcher.starts():
            match = self._matcher.longest_from(start)
            if not match.equal or (is_lone and not self._is_unfinished(match)):
                continue
            if self._continues(start, match) or self._is_edit(start, match):
                found.append((match, match.position))
            elif self._is_beyond_chance(match):
                found.append((match, end))
        return max(found, key=lambda each: self._rank(each[0]))

    def _is_lone_exchange(self) -> bool:
        """Whether the messages are one exchange, with no time by which a repeat could be told."""
        if last_exchange(self._given, joins_questions=self._has_reply):
            return False
        return all(each.said_ms is None for each in self._given)

    def _is_unfinished(self, match: Match) -> bool:
        """Whether the match is a question that has no reply, or whose reply was dropped."""
        if match.position == self._stored.end:
            return match.length < len(self._given)
        is_history = match.fate == "known" and match.length <= self._question
        return is_history and not self._turns_after(match)

    def _rank(self, match: Match) -> tuple[int, ...]:
        """Prefer the match that covers the history, recognises most, and abandons least."""
        return (
            min(match.length, self._question),
            match.equal,
            not match.skips_live_turns,
            -self._turns_after(match),
            -match.length,  # any message fits into a gap, so a longer match only leaves out more
            match.position,
        )

    def _continues(self, start: Match, match: Match) -> bool:
        """Whether the messages repeat the last turns, and go on from there."""
        if self._turns_after(match) or not self._explains_beginning(start, match):
            return False
        # A forgotten question that comes without its history and gets a new answer is new.
        is_asked_anew = match.fate == "forgotten" and not self._question
        return not is_asked_anew or match.length == len(self._given) or self._is_from_start(start)

    def _is_edit(self, start: Match, match: Match) -> bool:
        """Whether the messages leave the conversation, and abandon its turns after the match."""
        if self._stored.gets_only_new or not self._explains_beginning(start, match):
            return False
        abandoned = self._turns_after(match)
        has_exchange = match.equal >= EXCHANGE_TURNS
        if not self._has_earlier_exchange:  # it may be a routine, so only a recent answer can go
            is_regenerated = abandoned == 1 and self._question < match.length < len(self._given)
            is_placed = has_exchange or self._is_from_start(start)
            return is_regenerated and is_placed and not self._stored.has_ended
        if self._is_from_start(start):
            return has_exchange
        # A window abandons no more than it could hold.
        return has_exchange and self._question <= match.length and abandoned <= len(self._given)

    def _is_beyond_chance(self, match: Match) -> bool:
        """Whether the matched messages are resent history, wherever their turns are."""
        last_turn = self._stored.turns[match.position - 1]
        if last_turn.said_ms and self._given[match.length - 1].said_ms:
            return match.equal >= EXCHANGE_TURNS
        may_be_routine = self._stored.gets_only_new or not self._has_earlier_exchange
        return match.equal > (LONGEST_ROUTINE if may_be_routine else EXCHANGE_TURNS)

    def _explains_beginning(self, start: Match, match: Match) -> bool:
        """Whether the messages before the first known one can be left out."""
        are_removed = start.fate != "unmatched" and start.length <= self._question
        return not start.length or are_removed or self._is_beyond_chance(match)

    def _is_from_start(self, start: Match) -> bool:
        is_explained = not start.length or start.fate != "unmatched"
        return is_explained and self._stored.next_live(0) >= start.position

    def _turns_after(self, match: Match) -> int:
        return self._stored.live_turns_from(match.position)

    # --- what becomes of the others ----------------------------------------------------------

    def fates_after(self, match: Match, position: int) -> list[Fate]:
        """The fates of the messages after a match, which would be stored from `position` on."""
        is_placed = bool(match.length) or self._has_position
        removed = self._stored.removed_from(match.position if is_placed else 0)
        rest = range(match.length, len(self._given))
        # A caller that returns to a forgotten branch says nothing anew, even in its last exchange.
        is_edit = self._stored.live_turns_from(position) > 0
        is_old_branch = is_edit and all(self._given[index].text in removed for index in rest)
        doubtful = self._count_doubtful(match)
        fates: list[Fate] = []
        for index in rest:
            message = self._given[index]
            is_history = index < self._question or is_old_branch
            if self._stored.erased_ms is not None and message.said_ms is not None:
                is_erased = message.said_ms <= self._stored.erased_ms
            else:
                is_erased = index < doubtful or self._fits_gap(match, index)
            if any(_repeats(message, turn, is_history) for turn in removed.get(message.text, ())):
                fates.append("forgotten")
            else:
                fates.append("erased" if is_erased else "new")
        return fates

    def _count_doubtful(self, match: Match) -> int:
        """How many leading messages may be from before the session's erasure."""
        stored = self._stored
        if stored.erased_ms is None:
            return 0
        before = stored.turns.get(match.position - 1)
        # The caller may have dropped a forgotten turn, and kept an erased one with its text.
        is_anchored = "known" in match.fates() if match.length else self._has_position
        if is_anchored and before and before.follows_erasure and not self._turns_after(match):
            return 0
        return last_exchange(self._given, joins_questions=self._has_reply or stored.gets_only_new)

    def _fits_gap(self, match: Match, index: int) -> bool:
        """Whether a message of the history would fall into a gap."""
        stored = self._stored
        if index >= self._question:
            return False
        if match.length or self._has_position:
            return stored.is_gap(match.position + index - match.length)
        # The list may be a window that begins in the last gap, or the whole history.
        ends_with_gap = stored.is_gap(stored.end - 1)
        if ends_with_gap and stored.gap_starts and stored.is_gap(stored.gap_starts[-1] + index):
            return True
        may_be_whole = stored.erased_ms is None and len(self._given) >= stored.end
        return may_be_whole and stored.is_gap(index)


def _repeats(message: Message, removed: StoredTurn, is_history: bool) -> bool:
    """Whether a message with the text of a removed turn is that turn, and not said anew."""
    if message.said_ms is not None and removed.said_ms is not None:
        return message.said_ms == removed.said_ms
    return is_history
