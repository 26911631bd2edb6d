"""When peers are dialled again, in a simulated minute of failures and cut links."""

from __future__ import annotations

import random
from itertools import pairwise

import pytest

from gossip.cores.redial import Redials
from tests.support.seeds import each_seed

PEER = b"p" * 16
HOUR_MS = 3_600_000


def dials(redials: Redials, until_ms: int, lasted_ms: int = 0) -> list[int]:
    """Times at which a peer is dialled whose links end after `lasted_ms`."""
    at, made = 0, []
    while at < until_ms:
        if redials.due([PEER], at) and redials.take(at):
            made.append(at)
            redials.ended([PEER], lasted_ms, at + lasted_ms)
            at += lasted_ms
        at += 100
    return made


@pytest.mark.parametrize("lasted_ms", [0, 20, 59_999])
@each_seed(range(5))
@pytest.mark.slow
def test_a_peer_that_refuses_or_cuts_each_link_is_dialled_more_and_more_rarely(
    lasted_ms: int, seed: int
) -> None:
    made = dials(Redials(random.Random(seed)), HOUR_MS, lasted_ms)
    waits = [later - before - lasted_ms for before, later in pairwise(made)]
    assert all(
        0.8 * min(60_000, 1_000 * 2**n) <= wait <= 1.2 * min(60_000, 1_000 * 2**n) + 100
        for n, wait in enumerate(waits)
    )
    assert len(waits) >= 25


def test_a_link_of_a_minute_clears_the_wait() -> None:
    redials = Redials(random.Random(1))
    for n in range(5):
        redials.ended([PEER, "host:1"], 0, n)
    assert not redials.due([PEER], 10_000)
    redials.ended([PEER], 60_000, 70_000)
    assert redials.due([PEER], 70_000)
    assert redials.waited_ms("host:1") == 16_000


def test_one_node_starts_at_most_five_dials_a_second() -> None:
    redials = Redials(random.Random(1))
    started = [at for at in range(0, 10_000, 10) if redials.take(at)]
    assert len(started) <= 5 + 10 * 5
    assert max(sum(at <= each < at + 1_000 for each in started) for at in range(1_000, 9_000)) <= 5
