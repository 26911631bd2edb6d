"""The stages of one recall: how long each took, and which failed or came too late."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sized

import msgspec
import trio

from storage.errors import MnemeshError


class Stage(msgspec.Struct, frozen=True):
    """One step of a recall."""

    name: str
    """One of these:

    embed         embedding the query
    hot, words    the searches by vector and by words
    scan          the share of those searches in the cold index
    cold          reading cold texts, or without the cold index, a vector search in PostgreSQL
    text          without the cold index, a full-text search in PostgreSQL
    period        without the cold index, the rows of the named period or speaker
    around        without the cold index, the turns next to good candidates
    graph         the traversal of the knowledge graph
    fuse, rerank  putting the hits in order, and the optional reranker
    """
    seconds: float
    count: int
    """Number of candidates found."""


class Stages:
    """Runs steps under the deadline of a recall, which is a time of trio's clock."""

    def __init__(self, deadline: float) -> None:
        self.deadline = deadline
        self.done: dict[str, Stage] = {}
        self.degraded: list[str] = []
        """`name: reason` for each step that failed or was late."""

    @property
    def seconds_left(self) -> float:
        """0 once the deadline has passed, as it may have before the first step on a busy node."""
        return max(self.deadline - trio.current_time(), 0.0)

    def note(self, name: str, seconds: float, count: int) -> None:
        """Record a step; a repeated one adds to the time, and replaces the count."""
        earlier = self.done.get(name)
        self.done[name] = Stage(name, seconds + (earlier.seconds if earlier else 0.0), count)

    async def attempt[S: Sized](
        self, name: str, work: Callable[[], Awaitable[S]], *, is_timed: bool = True
    ) -> S | None:
        """Run a step until the deadline; None if the step is late or fails with a retryable error.

        Other errors are raised. Without `is_timed`, the caller records the time of a successful
        step.
        """
        started = time.perf_counter()
        reason = "deadline"
        try:
            with trio.move_on_at(self.deadline):
                found = await work()
                if is_timed:
                    self.note(name, time.perf_counter() - started, len(found))
                return found
        except MnemeshError as error:
            if not error.retryable:
                raise
            reason = error.code
        self.note(name, time.perf_counter() - started, 0)
        if f"{name}: {reason}" not in self.degraded:
            self.degraded.append(f"{name}: {reason}")
        return None
