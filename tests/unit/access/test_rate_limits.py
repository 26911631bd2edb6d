"""Fixed windows."""

from __future__ import annotations

from datetime import datetime, timedelta

import pytest

from node.access import rate_limits
from node.access.open_watches import WATCHES, WATCHES_OF_ACTOR, OpenWatches
from node.access.rate_limits import RateLimiter
from node.access.refusals import TooManyRequests, TooManyWatches
from node.config.sections import RateLimit, VolumeLimit
from storage.model import EPOCH

LIMIT = RateLimit(window="1m", max=2)


def at(seconds: float) -> datetime:
    return EPOCH + timedelta(seconds=seconds)


def test_a_window_lets_its_number_through_and_then_says_when() -> None:
    now = [at(60)]
    limiter = RateLimiter(lambda: now[0])
    limiter.spend("a", "forget", LIMIT)
    limiter.spend("a", "forget", LIMIT)
    now[0] = at(90.5)
    with pytest.raises(TooManyRequests) as refused:
        limiter.spend("a", "forget", LIMIT)
    assert (refused.value.until_ms, refused.value.wait_s) == (120_000, 30)


def test_the_next_window_starts_anew() -> None:
    now = [EPOCH]
    limiter = RateLimiter(lambda: now[0])
    for _ in range(2):
        limiter.spend("a", "forget", LIMIT)
    now[0] = at(60)
    for _ in range(2):
        limiter.spend("a", "forget", LIMIT)
    with pytest.raises(TooManyRequests) as refused:
        limiter.spend("a", "forget", LIMIT)
    assert refused.value.until_ms == 120_000


def test_actors_and_operations_are_counted_apart() -> None:
    limiter = RateLimiter(lambda: EPOCH)
    for actor, operation in (("a", "forget"), ("b", "forget"), ("a", "modify")):
        for _ in range(2):
            limiter.spend(actor, operation, LIMIT)
        with pytest.raises(TooManyRequests):
            limiter.spend(actor, operation, LIMIT)


def test_bytes_count_beside_calls_and_after_them() -> None:
    limiter = RateLimiter(lambda: EPOCH)
    limit = VolumeLimit(window="1m", max=2, bytes=100)
    limiter.spend("a", "remember", limit)
    limiter.spend("a", "remember", limit)
    limiter.spend("a", "remember", limit, calls=0, size=1_000)
    for calls in (0, 1):
        with pytest.raises(TooManyRequests, match="allows 100 bytes in 1m; try again in 60 s"):
            limiter.spend("a", "remember", limit, calls=calls)


def test_the_number_of_counters_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rate_limits, "MAX_COUNTERS", 3)
    limiter = RateLimiter(lambda: EPOCH)
    for number in range(10):
        limiter.spend(f"actor {number}", "forget", LIMIT)
    assert len(limiter._windows) == 3


class Watch:
    """Any object that can be counted."""


def test_one_token_has_a_limited_number_of_subscriptions_and_others_have_theirs() -> None:
    watches = OpenWatches()
    held = [Watch() for _ in range(WATCHES_OF_ACTOR)]
    for each in held:
        watches.add("ann", each)
    with pytest.raises(TooManyWatches, match="a token can have at most 64"):
        watches.add("ann", Watch())
    other = Watch()
    watches.add("bob", other)
    del held[0]
    watches.add("ann", other)


def test_all_subscriptions_together_leave_connections_for_requests() -> None:
    watches = OpenWatches()
    held = [Watch() for _ in range(WATCHES)]
    for each in held:
        watches.add(None, each)
    with pytest.raises(TooManyWatches, match="the node has 384"):
        watches.add("bob", Watch())
