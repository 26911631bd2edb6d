"""The inbox of a subscription drops what has waited, and asks for no more than is used in time."""

from __future__ import annotations

from dataclasses import dataclass
from unittest.mock import sentinel

from mnemesh.client.watching import MAX_WAIT_S, Inbox
from mnemesh.client.wire import messages

LONG_S = 10 * MAX_WAIT_S


@dataclass
class Clock:
    now: float = 0.0

    def __call__(self) -> float:
        return self.now


def subscribed(clock: Clock) -> Inbox:
    inbox = Inbox(messages.Watch(1, 0, 64), clock)
    inbox.watch(1)
    inbox.confirm(messages.Watching(1, 0))
    return inbox


def arrive(inbox: Inbox, *seqs: int, empty_at: float = 0.0) -> None:
    for seq in seqs:
        inbox.receive(messages.Delivery(1, seq, sentinel.memory), empty_at)


def consume(paces_s: list[float]) -> tuple[list[int], int, int]:
    """What a consumer takes from a node with a backlog, how many were sent, and the rewinds."""
    clock = Clock()
    inbox = subscribed(clock)
    arrive(inbox, *range(1, 65))
    last = sent = 64
    rewinds = 0
    taken = []
    for pace_s in paces_s:
        inbox.begin_wait()
        if inbox.is_stale():
            rewind = inbox.rewind(1)
            inbox.confirm(messages.Rewound(1))
            last, credit = rewind.after, rewind.credit
            rewinds += 1
        else:
            credit = inbox.more_credit()
        arrive(inbox, *range(last + 1, last + credit + 1))
        last += credit
        sent += credit
        taken.append(inbox.take().seq)
        clock.now += pace_s
    return taken, sent, rewinds


def test_a_slow_consumer_is_sent_one_delivery_at_a_time() -> None:
    assert consume([LONG_S] * 100) == ([*range(1, 101)], 64 + 99, 1)


def test_a_consumer_of_any_steady_pace_rewinds_at_most_once() -> None:
    for pace_s in (0.0, 0.001, 0.004, 0.02, 0.04, 0.09):
        taken, _, rewinds = consume([pace_s] * 500)
        assert taken == [*range(1, 501)]
        assert rewinds <= 1


def test_a_consumer_that_speeds_up_gets_its_credit_back() -> None:
    _, sent, _ = consume([LONG_S] + [0.0] * 100)
    assert sent >= 64 + 100 + 32


def test_a_delivery_that_a_consumer_has_waited_for_is_not_stale() -> None:
    clock = Clock()
    inbox = subscribed(clock)
    inbox.begin_wait()
    clock.now = LONG_S
    arrive(inbox, 1, empty_at=LONG_S)
    assert not inbox.is_stale()


def test_deliveries_before_the_answer_to_a_rewind_are_ignored() -> None:
    inbox = subscribed(Clock())
    arrive(inbox, 1, 2)
    inbox.take()
    assert inbox.rewind(1).after == 1
    arrive(inbox, 3)
    assert not inbox.has_message
    inbox.confirm(messages.Rewound(1))
    arrive(inbox, 2)
    assert inbox.take().seq == 2


def test_a_delivery_is_dropped_only_once_during_one_wait() -> None:
    clock = Clock()
    inbox = subscribed(clock)
    arrive(inbox, 1)
    clock.now += LONG_S
    assert inbox.is_stale()
    assert inbox.rewind(1).credit == 1
    inbox.confirm(messages.Rewound(1))
    clock.now += LONG_S
    arrive(inbox, 1)
    assert not inbox.is_stale()
    inbox.begin_wait()
    assert inbox.is_stale()
