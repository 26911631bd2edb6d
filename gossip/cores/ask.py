"""State machine of one scatter-gather query: which members to ask and how long to wait. No IO.

    wave = AskWave(choice, deadline_ms, round_trips)
    effects = wave.handle(Begin(), now)

The caller runs the effects: it sends the question for `SendAsk`, calls `handle(Wake(), now)` at the
time of the last `WakeAt`, and stops at `Finish`. Each answer is a `MemberReply`, each failure a
`Failed`. Events after `Finish` are ignored. Members answer from their own store and do not forward
the question.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple, TypeAlias

from gossip.cores.member_choice import MemberBound, MemberChoice
from gossip.cores.merge_hits import MemberReply
from gossip.cores.moment import Moment
from gossip.cores.round_trip import RoundTrips
from storage.model import NodeId

REPLACEMENTS: Final = 2
"""Maximum number of extra members asked in place of silent or failing ones."""
LEAST_WAIT_MS: Final = 100
MOST_WAIT_MS: Final = 250
"""Bounds on the wait for a member before another is asked; its round trips set the value."""
ANSWERED: Final = "answered"
LATE: Final = "late"


class Begin(NamedTuple):
    """Start the query."""


class Failed(NamedTuple):
    """A member does not answer: `busy`, `quarantined`, `refused`, `error`, `unreachable`.

    A quarantined node sends no content, since it may have missed a deletion.
    """

    member: NodeId
    why: str


class Wake(NamedTuple):
    """The timer set by `WakeAt` expired."""


class SendAsk(NamedTuple):
    """Send the question to this member."""

    member: NodeId


class WakeAt(NamedTuple):
    """Set the timer to this monotonic time; replaces an earlier timer."""

    mono_ms: int


class AskedMember(NamedTuple):
    """The outcome of the question at one member."""

    member: NodeId
    bound: float  # estimated highest score of its memories
    status: str  # `answered`, `late`, or the reason of `Failed`
    ms: int  # until the answer, the failure or the end


@dataclass(frozen=True, slots=True)
class Finish:
    """The query is finished."""

    asked: tuple[AskedMember, ...]  # in the order in which they were asked
    replies: tuple[MemberReply, ...]  # ordered by member
    best_unasked: float  # bound of the best member that was not asked, 0 without one
    partial: bool  # an asked member did not answer, or an unasked one has no score estimate


AskEvent: TypeAlias = Begin | MemberReply | Failed | Wake
AskEffect: TypeAlias = SendAsk | WakeAt | Finish


@dataclass(slots=True)
class _Sent:
    """A question that was sent to a member."""

    bound: float
    sent_ms: int
    silent_ms: int  # monotonic time at which another member is asked in its place
    is_replaced: bool = False
    status: str = LATE
    ms: int = 0


class AskWave:
    """The state of one question that is sent to several members in parallel."""

    def __init__(self, choice: MemberChoice, deadline_ms: int, round_trips: RoundTrips) -> None:
        """`deadline_ms` counts from `Begin`. `round_trips` are those of earlier questions."""
        self._choice = choice
        self._deadline_ms = deadline_ms
        self._round_trips = round_trips
        self._asked: dict[NodeId, _Sent] = {}
        self._replies: dict[NodeId, MemberReply] = {}
        self._is_over = False

    def handle(self, event: AskEvent, now: Moment) -> list[AskEffect]:
        """The effects of one event, in the order in which they must run."""
        if self._is_over:
            return []
        effects: list[AskEffect] = []
        match event:
            case Begin():
                self._deadline_ms += now.mono_ms
                effects += [self._ask(each, now) for each in self._first()]
            case MemberReply(member):
                if self._settle(member, ANSWERED, now):
                    self._replies[member] = event
            case Failed(member, why):
                if self._settle(member, why, now):
                    effects += self._replace(self._asked[member], now)
            case Wake():
                for sent in [*self._asked.values()]:
                    if sent.status == LATE and now.mono_ms >= sent.silent_ms:
                        effects += self._replace(sent, now)
        waiting = [sent for sent in self._asked.values() if sent.status == LATE]
        enough = len(self._replies) >= self._choice.wanted
        if enough or not waiting or now.mono_ms >= self._deadline_ms:
            return [self._finish(now)]
        silent = [sent.silent_ms for sent in waiting if not sent.is_replaced]
        return [*effects, WakeAt(min([self._deadline_ms, *silent]))]

    def _first(self) -> tuple[MemberBound, ...]:
        return self._choice.order[: self._choice.wanted]

    def _ask(self, chosen: MemberBound, now: Moment) -> SendAsk:
        wait_ms = min(self._round_trips.wait_ms(chosen.member, LEAST_WAIT_MS), MOST_WAIT_MS)
        self._asked[chosen.member] = _Sent(chosen.bound, now.mono_ms, now.mono_ms + wait_ms)
        return SendAsk(chosen.member)

    def _replace(self, sent: _Sent, now: Moment) -> list[AskEffect]:
        """Ask the next best member; each silent or failed member is replaced at most once."""
        most = self._choice.wanted + REPLACEMENTS
        if sent.is_replaced or len(self._asked) >= min(most, len(self._choice.order)):
            sent.is_replaced = True
            return []
        sent.is_replaced = True
        return [self._ask(self._choice.order[len(self._asked)], now)]

    def _settle(self, member: NodeId, status: str, now: Moment) -> bool:
        """Record the answer of a member; False for one that was not asked or has answered."""
        sent = self._asked.get(member)
        if sent is None or sent.status != LATE:
            return False
        sent.status, sent.ms = status, now.mono_ms - sent.sent_ms
        if status == ANSWERED:  # a failure says nothing about the duration of a search
            self._round_trips.measure(member, sent.ms)
        return True

    def _finish(self, now: Moment) -> Finish:
        self._is_over = True
        for member, sent in self._asked.items():
            if sent.status == LATE:
                sent.ms = now.mono_ms - sent.sent_ms
                self._round_trips.measure(member, sent.ms)
        unasked = self._choice.order[len(self._asked) :]
        return Finish(
            tuple(
                AskedMember(member, sent.bound, sent.status, sent.ms)
                for member, sent in self._asked.items()
            ),
            tuple(self._replies[member] for member in sorted(self._replies)),
            max((each.bound for each in unasked), default=0.0),
            len(self._replies) < len(self._asked) or any(not each.bound for each in unasked),
        )
