"""Runs the compiled search of one query over the tables that hold its memories.

The residents are always searched in the hot graph. If some memories are cold, their rows in the
cold index join that call, and PostgreSQL is asked only for the texts of those that rank high.
Whatever the index cannot know, such as a condition on metadata or a deletion a moment ago, shows
when the text is read; the call is then repeated without that row.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, Generic, NamedTuple, TypeAlias, TypeVar

import trio

from node.search.context import SearchContext
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import now_ms
from node.search.stages import Stages
from storage.cold.parts import Selection, decides
from storage.cold.segment import Damaged
from storage.filter_columns import needs_records
from storage.kernels.tables import Part, Scope
from storage.kernels.words import Postings
from storage.model import MemoryId, Resident
from storage.postgres.pool import CALLER
from storage.rows.search import cold_rows

T = TypeVar("T")
Row: TypeAlias = tuple[Part, int]

INLINE_S: Final = 0.002
"""Seconds that the event loop spends on checking records against filters, before a thread does."""
GRACE_S: Final = 0.25
"""Seconds in which the hot graph may answer after the database has failed or used up the time."""
ROUNDS: Final = 8
GROWTH: Final = 8
"""Factor by which a round reads more cold rows if most of the last ones were rejected."""
MOST_READ: Final = 150
"""Cold rows that are read for each wanted one, before the rows themselves must be searched."""


class IndexFailed(Exception):
    """The cold index is damaged, or filters that it does not know reject nearly all of its rows."""


class _TakesLong(Exception):
    """Ends a call on the event loop that has many records to check."""


class _Abandoned(Exception):
    """Ends the thread of a call that nothing waits for."""


class Found(NamedTuple, Generic[T]):
    """The result of a compiled call, and the record of each of its finalists."""

    result: T
    records: Sequence[Resident | None]


Call: TypeAlias = Callable[[Scope], tuple[T, Sequence[Row]]]
"""A compiled call that returns its result and its finalists. It runs under the graph's lock."""
_Made: TypeAlias = tuple[Found[T], Sequence[Row], bool]
"""The result of one call, its finalists, and whether it has lacked a text."""


class Finder:
    """The tables of one query, and the cold records that were read for it. For the trio thread.

    `wanted` is the number of neighbours that its calls take. With `scored`, the cold records come
    with their exact `cosines`.
    """

    def __init__(
        self,
        context: SearchContext,
        search: PreparedQuery,
        stages: Stages,
        wanted: int,
        *,
        scored: bool = False,
    ) -> None:
        self.context = context
        self.search = search
        self.stages = stages
        self.has_vector = search.has_vector
        self.uses_index = False
        self.uses_residents = True
        """False if the index serves for them too, because RAM lacks their words."""
        self.rows: Part | None = None
        """Cold memories from PostgreSQL, while the index cannot be used."""
        self.cold: dict[MemoryId, Resident | None] = {}
        """The records of the index's rows that were read; None for one that may not be a hit."""
        self.cosines: dict[MemoryId, float] = {}
        self._wanted = wanted
        self._scored = scored
        self._now_ms = now_ms(context)
        self._passes = ResidentFilter(search, self._now_ms)
        self._is_filtered = search.filters.has_other_filters
        self._checks_records = self._is_filtered and needs_records(search.filters)
        """Whether each candidate is checked, and not only the finalists."""
        self._is_abandoned = False
        self._unread: set[MemoryId] = set()
        self._stride = 1
        self._inline_until: float | None = None

    async def use_index(self, seconds: float, *, with_words: bool = True) -> bool:
        """Prepare to search cold memories; False if there are any and the index cannot serve."""
        residency = self.context.residency
        has_words = residency.has_words and not self.search.viewer.users.all_users
        lacks_words = with_words and bool(self.search.question.words) and not has_words
        if not (residency.has_cold or lacks_words):
            return True
        self.uses_index = await self.context.cold.try_catch_up(
            seconds, only_cold=not lacks_words, writes=self.search.writes
        )
        self.uses_residents = not (self.uses_index and lacks_words)
        return self.uses_index

    def leave_index(self) -> None:
        """Search only the residents from now on."""
        self.uses_index = False
        self.uses_residents = True

    def record_of(self, part: Part, row: int) -> Resident | None:
        """The record of a row; None for a cold one that is rejected, or yet to be read."""
        if part.records is not None:
            record: Resident | None = part.records[row]
            return record
        memory_id = part.ids[row].tobytes()
        if memory_id not in self.cold:
            self._unread.add(memory_id)
        return self.cold.get(memory_id)

    async def find(self, call: Call[T]) -> Found[T] | None:
        """Make a call until all its finalists may be hits. Raises IndexFailed.

        None if checking the filters takes too long. If cold rows cannot be read, the residents
        answer alone. The stages name either as degraded.
        """
        for _ in range(ROUNDS):
            self._unread = set()
            if (made := await self._call(call)) is None:
                return None
            found, finalists, is_guess = made
            if self._unread:
                if len(self.cold) + len(self._unread) > MOST_READ * self._wanted:
                    break
                if await self.stages.attempt("cold", self._read) is None:
                    self.leave_index()
                    self.stages.deadline = max(self.stages.deadline, trio.current_time() + GRACE_S)
                    continue
                pairs = zip(found.records, finalists, strict=True)
                found = Found(found.result, [known or self.record_of(*x) for known, x in pairs])
            if not is_guess and all(map(self._may_be_hit, found.records)):
                return found
            self._checks_records = self._checks_records or not is_guess
        if self.uses_index:
            raise IndexFailed
        return Found(found.result, [x if self._may_be_hit(x) else None for x in found.records])

    def _may_be_hit(self, memory: Resident | None) -> bool:
        if memory is None or self.context.residency.was_removed(memory.id):
            return False
        return not (self._is_filtered or self._checks_records) or self._passes(memory)

    async def _call(self, call: Call[T]) -> _Made[T] | None:
        """One call: on the event loop, or else in a thread if it has many records to check."""
        if self._is_abandoned:  # the deadline has passed, and the last thread may still be running
            return None
        with suppress(_TakesLong):
            self._inline_until = time.perf_counter() + INLINE_S
            return self._call_now(call)
        self._inline_until = None

        async def in_thread() -> _Made[T]:
            # Each caller has one slow search at a time.
            caller = CALLER.get() or self.search.viewer.agent_id
            async with self.context.metadata_searches.take(caller):
                return await trio.to_thread.run_sync(self._call_now, call, abandon_on_cancel=True)

        made = None
        try:
            made = await self.stages.attempt("hot", in_thread, is_timed=False)
        finally:
            self._is_abandoned = made is None
        return made

    def _call_now(self, call: Call[T]) -> _Made[T]:
        context = self.context
        words = context.residency.words.postings() if self.search.question.words else ()
        accept = self._accepts if self._checks_records else None
        searcher = context.residency.graph.searcher
        try:
            with searcher.lock:
                result, finalists = call(self.scope(self.parts(words), accept))
                is_guess = bool(self._unread)
                records = [self.record_of(part, row) for part, row in finalists]
        except (Damaged, IndexError) as error:
            if not self.uses_index:
                raise
            context.cold.report_damage(error)  # a file was changed since it was last verified
            raise IndexFailed from error
        return Found(result, records), finalists, is_guess

    def scope(
        self, parts: Sequence[Part], accept: Callable[[Part, int], bool] | None = None
    ) -> Scope:
        """The parts with the query's conditions on times and turns."""
        since, until = self.search.filters.period_ms if self._is_filtered else (None, None)
        exact = self.context.residency.graph.searcher.cosines_by_label
        return Scope(parts, self._now_ms, since, until, accept, exact, self.search.hidden_turns)

    def parts(self, words: Sequence[Postings] = ()) -> list[Part]:
        """What the viewer sees of each table. Needs the graph's lock; raises Damaged."""
        context = self.context
        search = self.search
        parts = [] if self.rows is None else [self.rows]
        mean_words = 0.0
        if self.uses_index:
            marks = context.cold.cold_marks
            only_cold = self.uses_residents
            assert marks is not None
            segments = marks.segments() if only_cold else context.cold.index.readable()
            selection = Selection(search.viewer, search.filters, search.superseded, only_cold)
            parts = selection.parts(segments)
            if search.viewer.user_id is not None and any(each.is_personal for each in parts):
                mean_words = context.cold.index.mean_words()  # by which the cold ones were weighed
        if not self.uses_residents:
            return parts
        unit = search.vector if self.has_vector else None
        residents = context.residency.graph.searcher.parts(
            context.masks.of(search), search.filters, words, unit, self._wanted, mean_words
        )
        return residents + parts

    def _accepts(self, part: Part, row: int) -> bool:
        """Whether a row may be a hit. Some cold ones that are yet to be read are assumed to."""
        if self._is_abandoned:
            raise _Abandoned
        if part.records is None:
            memory_id = part.ids[row].tobytes()
            if memory_id in self.cold or decides(self.search.filters):
                return self.cold.get(memory_id, True) is not None
            self._unread.add(memory_id)
            return len(self._unread) % self._stride == 0
        memory = part.records[row]
        if self._inline_until is None:
            with self.context.residency.graph.searcher.lock.released():
                return self._may_be_hit(memory)
        if time.perf_counter() > self._inline_until:
            raise _TakesLong
        return self._may_be_hit(memory)

    async def _read(self) -> list[Resident]:
        """Read and check the unread records; returns all that have passed so far."""
        context = self.context
        ids = self._unread
        graph = context.residency.graph
        found = {} if self._scored else {x: graph.get(x) for x in ids if x in graph}
        if missing := [each for each in ids if found.get(each) is None]:
            rows = await context.db.read_committed(
                cold_rows.records,
                missing,
                context.node.node_id,
                self.search.vector,
                context.embedder.model_id,
                scored=self._scored,
            )
            for memory, cosine in rows:
                found[memory.id], self.cosines[memory.id] = memory, max(min(cosine or 0, 1), -1)
        was_removed = context.residency.was_removed
        passed = {
            key: each
            for key, each in found.items()
            if each and self._passes(each) and not was_removed(key)
        }
        self.cold |= dict.fromkeys(ids) | passed
        self._stride = min(self._stride * GROWTH, GROWTH**2) if 2 * len(passed) < len(ids) else 1
        return [*filter(None, self.cold.values())]
