"""Waits for what another process does."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

DEADLINE_S: Final = 90
POLL_S: Final = 0.1
REPEAT_S: Final = 5
"""Long enough that a busy program has shown the effect of an input before it comes again."""


class Stuck(Exception):
    """A scenario cannot go on; the text says what it has waited for."""


def wait_until(has_happened: Callable[[], bool], what: str) -> None:
    """Raises Stuck after the deadline."""
    if not _happens_within(DEADLINE_S, has_happened):
        raise Stuck(f"waited {DEADLINE_S} s for {what}")


def repeat_until(act: Callable[[], None], has_worked: Callable[[], bool], what: str) -> None:
    """For an input that a program may ignore. Raises Stuck after the deadline."""

    def try_once() -> bool:
        act()
        return _happens_within(REPEAT_S, has_worked)

    wait_until(try_once, what)


def _happens_within(seconds: float, has_happened: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not has_happened():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_S)
    return True
