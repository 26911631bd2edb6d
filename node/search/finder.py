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
from typing import Final, NamedTuple, TypeAlias, TypeVar

import trio

from node.search.context import SearchContext
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import now_ms
from node.search.stages import Stages
from storage.cold.parts import Selection, knows_all_filters
from storage.cold.segment import Damaged
from storage.filter_columns import may_reject_many
from storage.kernels.tables import Part, Scope
from storage.kernels.words import Postings
from storage.model import MemoryId, Resident
from storage.postgres.pool import CALLER
from storage.rows.search import cold_rows
from storage.text.traits import SHAPE

T = TypeVar("T")
Row: TypeAlias = tuple[Part, int]

INLINE_S: Final = 0.002
"""Seconds that the event loop spends on checking records against filters, before a thread does."""
GRACE_S: Final = 0.25
"""Seconds in which the hot graph may answer after the database has failed or used up the time."""
MAX_ROUNDS: Final = 8
READ_GROWTH: Final = 8
"""Factor by which a round reads more cold rows if most of the last ones were rejected."""
MAX_READ_PER_CANDIDATE: Final = 150
"""Beyond this many cold rows for each wanted candidate, a search in PostgreSQL is cheaper."""


class IndexFailed(Exception):
    """The cold index is damaged or behind, or filters unknown to it reject nearly all its rows."""


class _TooSlowInline(Exception):
    """Ends a call on the event loop that has many records to check."""


class _Abandoned(Exception):
    """Ends the thread of a call that nothing waits for."""


class Found[T](NamedTuple):
    """The result of a kernel call, and the record of each row that it returned (its finalists)."""

    result: T
    records: Sequence[Resident | None]


KernelCall: TypeAlias = Callable[[Scope], tuple[T, Sequence[Row]]]
"""A compiled call that returns its result and its finalists. It runs under the graph's lock."""
_Attempt: TypeAlias = tuple[Found[T], Sequence[Row], bool]
"""The result of one call, its finalists, and whether it has depended on rows that were not read."""


class Finder:
    """The tables of one query, and the cold records that were read for it. For the trio thread.

    `wanted` is the number of nearest rows that a kernel call takes. With `reads_cosines`,
    PostgreSQL also computes the exact cosine of each cold record, which is kept in `cosines`.
    """

    def __init__(
        self,
        context: SearchContext,
        prepared: PreparedQuery,
        stages: Stages,
        wanted: int,
        *,
        reads_cosines: bool = False,
    ) -> None:
        self.context = context
        self.prepared = prepared
        self.stages = stages
        self.has_vector = prepared.has_vector
        self.uses_index = False
        self.uses_residents = True
        """False if the cold index is searched for the residents too, since RAM lacks their
        words."""
        self.rows: Part | None = None
        """Cold memories from PostgreSQL, while the index cannot be used."""
        self.cold: dict[MemoryId, Resident | None] = {}
        """The records of the index's rows that were read; None for one that may not be a hit."""
        self.cosines: dict[MemoryId, float] = {}
        self.only_of_shape: dict[int, MemoryId] = {}
        """For the shape of each recurring turn, the one turn that may be a hit."""
        self._wanted = wanted
        self._reads_cosines = reads_cosines
        self._now_ms = now_ms(context)
        self._passes = ResidentFilter(prepared, self._now_ms)
        self._is_filtered = prepared.filters.has_other_filters
        self._checks_records = self._is_filtered and may_reject_many(prepared.filters)
        """Whether each candidate is checked, and not only the finalists."""
        self._is_abandoned = False
        self._began_without_cold = False
        """Whether the cold index was left out because every memory was in the hot graph."""
        self._only_in_graph: Sequence[MemoryId] = ()
        """New memories that the cold index lacked when the search began."""
        self._unread: set[MemoryId] = set()
        self._assume_one_in = 1
        """One in this many unread rows is assumed to pass. A higher number reads more rows."""
        self._inline_until: float | None = None

    async def use_index(self, seconds: float, *, with_words: bool = True) -> bool:
        """Wait up to `seconds` for the cold index; False if it is needed but not usable."""
        residency = self.context.residency
        has_words = residency.has_words and not self.prepared.viewer.users.all_users
        lacks_words = with_words and bool(self.prepared.question.words) and not has_words
        if not (residency.has_cold or lacks_words):
            self._began_without_cold = True
            return True
        self.uses_index = await self.context.cold.try_catch_up(
            seconds, only_cold=not lacks_words, writes=self.prepared.writes
        )
        self.uses_residents = not (self.uses_index and lacks_words)
        self._only_in_graph = self.context.cold.skipped_residents()
        return self.uses_index

    def may_have_missed_evicted(self) -> bool:
        """Whether a memory has left the hot graph that the search could find only there."""
        if self._began_without_cold:
            return self.context.residency.has_cold
        if not (self.uses_index and self._only_in_graph):
            return False
        return not all(map(self.context.residency.graph.searcher.is_resident, self._only_in_graph))

    async def index_new_memories(self, seconds: float) -> bool:
        """Use the cold index once it has the new residents too; False if it is not usable."""
        self._began_without_cold = False
        self._only_in_graph = ()
        self.uses_index = await self.context.cold.try_catch_up(seconds, writes=self.prepared.writes)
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

    async def find_checked[T](self, call: KernelCall[T]) -> Found[T] | None:
        """Repeat a kernel call until the records of all its finalists pass. Raises IndexFailed.

        Returns None if checking the filters takes too long. If cold rows cannot be read, the
        result has only residents. In both cases, the stages are marked as degraded.
        """
        for _ in range(MAX_ROUNDS):
            self._unread = set()
            attempt = await self._run_inline_or_in_thread(call)
            if attempt is None:
                return None
            if self.may_have_missed_evicted():
                if not await self.index_new_memories(self.stages.seconds_left / 2):
                    raise IndexFailed
                continue
            found, finalists, has_unread_rows = attempt
            if self._unread:
                if len(self.cold) + len(self._unread) > MAX_READ_PER_CANDIDATE * self._wanted:
                    break
                if await self.stages.attempt("cold", self._read_cold_records) is None:
                    self.leave_index()
                    self.stages.deadline = max(self.stages.deadline, trio.current_time() + GRACE_S)
                    continue
                records = [
                    record or self.record_of(part, row)
                    for record, (part, row) in zip(found.records, finalists, strict=True)
                ]
                found = Found(found.result, records)
            if has_unread_rows:
                continue  # the kernel may decide otherwise now that those rows are read
            if all(map(self._may_be_hit, found.records)):
                return found
            self._checks_records = True
        if self.uses_index:
            raise IndexFailed
        records = [record if self._may_be_hit(record) else None for record in found.records]
        return Found(found.result, records)

    def _may_be_hit(self, memory: Resident | None) -> bool:
        if memory is None or self.context.residency.was_removed(memory.id):
            return False
        if self._is_filtered or self._checks_records:
            return self._passes(memory)
        return True

    async def _run_inline_or_in_thread[T](self, call: KernelCall[T]) -> _Attempt[T] | None:
        """Run the call on the event loop, and start over in a thread if that takes too long."""
        if self._is_abandoned:  # the deadline has passed, and the last thread may still be running
            return None
        with suppress(_TooSlowInline):
            self._inline_until = time.perf_counter() + INLINE_S
            return self._run_under_lock(call)
        self._inline_until = None

        async def in_thread() -> _Attempt[T]:
            # Each caller has one slow search at a time.
            caller = CALLER.get() or self.prepared.viewer.agent_id
            async with self.context.metadata_searches.take(caller):
                return await trio.to_thread.run_sync(
                    self._run_under_lock, call, abandon_on_cancel=True
                )

        attempt = None
        try:
            attempt = await self.stages.attempt("hot", in_thread, is_timed=False)
        finally:
            self._is_abandoned = attempt is None
        return attempt

    def _run_under_lock[T](self, call: KernelCall[T]) -> _Attempt[T]:
        context = self.context
        words = context.residency.postings() if self.prepared.question.words else ()
        accept = self._accepts if self._checks_records or self.only_of_shape else None
        searcher = context.residency.graph.searcher
        try:
            with searcher.lock:
                result, finalists = call(self.scope(self.parts(words), accept))
                has_unread_rows = bool(self._unread)
                records = [self.record_of(part, row) for part, row in finalists]
        except (Damaged, IndexError) as error:
            if not self.uses_index:
                raise
            context.cold.report_damage(error)  # a file was changed since it was last verified
            raise IndexFailed from error
        return Found(result, records), finalists, has_unread_rows

    def scope(
        self, parts: Sequence[Part], accept: Callable[[Part, int], bool] | None = None
    ) -> Scope:
        """The parts with the query's conditions on times and turns."""
        since, until = self.prepared.filters.period_ms if self._is_filtered else (None, None)
        exact = self.context.residency.graph.searcher.cosines_by_label
        return Scope(parts, self._now_ms, since, until, accept, exact, self.prepared.hidden_turns)

    def parts(self, words: Sequence[Postings] = ()) -> list[Part]:
        """What the viewer sees of each table. Needs the graph's lock; raises Damaged."""
        context = self.context
        prepared = self.prepared
        parts = [] if self.rows is None else [self.rows]
        mean_words = 0.0
        if self.uses_index:
            marks = context.cold.cold_marks
            only_cold = self.uses_residents
            assert marks is not None
            segments = marks.segments() if only_cold else context.cold.index.readable()
            selection = Selection(prepared.viewer, prepared.filters, prepared.superseded, only_cold)
            parts = selection.parts(segments)
            if prepared.viewer.user_id is not None and any(each.is_personal for each in parts):
                # BM25 must use one mean length for a user's resident and cold texts.
                mean_words = context.cold.index.mean_words()
        if not self.uses_residents:
            return parts
        unit = prepared.vector if self.has_vector else None
        residents = context.residency.graph.searcher.parts(
            context.masks.of(prepared), prepared.filters, words, unit, self._wanted, mean_words
        )
        return residents + parts

    def _accepts(self, part: Part, row: int) -> bool:
        """Tell the kernel whether a row may be a hit. For an unread cold row, this is a guess."""
        if self._is_abandoned:
            raise _Abandoned
        if self.only_of_shape and self._repeats_another(part, row):
            return False
        if not self._checks_records:
            return True
        if part.records is None:
            memory_id = part.ids[row].tobytes()
            if memory_id in self.cold:
                return self.cold[memory_id] is not None
            if knows_all_filters(self.prepared.filters):
                return True
            self._unread.add(memory_id)
            return len(self._unread) % self._assume_one_in == 0
        memory = part.records[row]
        if self._inline_until is None:
            with self.context.residency.graph.searcher.lock.released():
                return self._may_be_hit(memory)
        if time.perf_counter() > self._inline_until:
            raise _TooSlowInline
        return self._may_be_hit(memory)

    def _repeats_another(self, part: Part, row: int) -> bool:
        columns = part.table.arrays
        only = self.only_of_shape.get(columns["traits"].item(row) // SHAPE)
        if only is None or not columns["sequences"].item(row):
            return False
        own: MemoryId = part.ids[row].tobytes() if part.records is None else part.records[row].id
        return own != only

    async def _read_cold_records(self) -> list[Resident]:
        """Read and check the unread records; returns all that have passed so far."""
        context = self.context
        ids = self._unread
        graph = context.residency.graph
        found = {}
        if not self._reads_cosines:
            found = {memory_id: graph.get(memory_id) for memory_id in ids if memory_id in graph}
        if missing := [each for each in ids if found.get(each) is None]:
            rows = await context.db.read_committed(
                cold_rows.records,
                missing,
                context.node.node_id,
                self.prepared.vector,
                context.embedder.model_id,
                scored=self._reads_cosines,
            )
            for memory, cosine in rows:
                found[memory.id] = memory
                self.cosines[memory.id] = max(min(cosine or 0, 1), -1)
        was_removed = context.residency.was_removed
        passed = {
            key: each
            for key, each in found.items()
            if each and self._passes(each) and not was_removed(key)
        }
        self.cold |= dict.fromkeys(ids) | passed
        if 2 * len(passed) < len(ids):
            self._assume_one_in = min(self._assume_one_in * READ_GROWTH, READ_GROWTH**2)
        else:
            self._assume_one_in = 1
        return list(filter(None, self.cold.values()))
