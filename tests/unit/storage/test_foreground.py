"""Background work pauses for recalls, and ends under any load."""

import time

import pytest
import trio

from storage import foreground
from storage.foreground import ANSWER_S, PAUSED_SHARE, PAUSES_FOR, POLL_S, RECALL_S, Foreground


class Clock:
    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


def paused(recalls: Foreground, clock: Clock) -> float:
    begun = clock.now
    for seconds in recalls.sleeps():
        clock.now += seconds
    return clock.now - begun


@pytest.fixture
def clock() -> Clock:
    return Clock()


def test_there_is_no_pause_without_recalls(clock: Clock) -> None:
    assert paused(Foreground(clock), clock) == 0


def test_a_pause_ends_when_the_answer_of_the_recall_is_sent(clock: Clock) -> None:
    recalls, begun = Foreground(clock), clock.now
    recalls.until = begun + RECALL_S
    sleeps = recalls.sleeps()
    clock.now += next(sleeps)

    recalls.until = clock.now + ANSWER_S
    for seconds in sleeps:
        clock.now += seconds

    assert recalls.until <= clock.now < recalls.until + POLL_S


def test_a_recall_that_never_ends_causes_one_pause(clock: Clock) -> None:
    recalls = Foreground(clock)
    recalls.until = clock.now + RECALL_S

    assert paused(recalls, clock) == pytest.approx(RECALL_S, abs=1.1 * POLL_S)
    assert paused(recalls, clock) == 0


def test_work_keeps_its_share_while_recalls_never_stop(clock: Clock) -> None:
    recalls, begun, slept = Foreground(clock), clock.now, 0.0

    for _ in range(10_000):
        recalls.until = clock.now + RECALL_S
        for seconds in recalls.sleeps():
            clock.now += seconds
            recalls.until = clock.now + RECALL_S
            slept += seconds
        clock.now += 0.003

    assert slept / (clock.now - begun) == pytest.approx(PAUSED_SHARE, abs=0.01)


async def test_only_threads_of_background_work_pause(
    clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    recalls = Foreground(clock)
    begun, recalls.until = clock.now, clock.now + RECALL_S
    monkeypatch.setattr(time, "sleep", lambda seconds: setattr(clock, "now", clock.now + seconds))

    def work() -> list[str]:
        return [str(each) for each in foreground.slices("abcde", 2)]

    assert (await trio.to_thread.run_sync(work), clock.now) == (["ab", "cd", "e"], begun)
    PAUSES_FOR.set(recalls)
    assert (work(), clock.now) == (["ab", "cd", "e"], begun)  # the loop must serve the recall
    await trio.to_thread.run_sync(work)
    assert clock.now >= begun + RECALL_S


def test_background_work_leaves_a_core_to_recalls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.cpu_count", lambda: 4)
    token = PAUSES_FOR.set(Foreground())
    busy = [foreground.spare_threads(wanted) for wanted in (1, 2, 4)]
    PAUSES_FOR.reset(token)

    assert (busy, foreground.spare_threads(4)) == ([1, 2, 3], 4)


def test_workers_that_pause_together_have_the_share_of_one(clock: Clock) -> None:
    recalls, outlasted = Foreground(clock), 0

    for _ in range(100):
        recalls.until = clock.now + 0.04
        for seconds, _ in zip(recalls.sleeps(), recalls.sleeps(), strict=False):
            clock.now += seconds
        outlasted += clock.now >= recalls.until
        clock.now += 0.05

    assert outlasted == 100
