"""The pipeline worker: one job per new memory compares it with earlier ones (`judgement.py`).

Jobs are derived from the history table, so they add no cost to a write. A failed job is retried,
and marked dead after three attempts. While the pipeline is disabled, nothing is read.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Final

import trio

from node.config.sections import PipelineSection
from node.memory.context import WriteContext
from node.memory.pipeline.decisions import restore, supersede
from node.memory.pipeline.judgement import (
    ADD,
    SAME_STATEMENT,
    Judgement,
    is_earlier,
    is_judged,
    judge,
)
from node.process.periodic import every
from node.search.context import SearchContext
from node.search.prepared_query import PreparedQuery
from node.search.recall import search_only
from storage.errors import Conflict, MnemeshError, StateConflict, Unavailable
from storage.filters import Filters
from storage.health import TaskKind
from storage.model import AgentProfile, Memory, MemoryId, id_text
from storage.postgres.pool import Tx
from storage.rows.maintenance import memory_jobs
from storage.rows.maintenance.memory_jobs import LeasedJob
from storage.rows.memory import history, memories
from storage.rows.memory.memories import StoredMemory
from storage.text.compare.corrections import corrects

log = logging.getLogger(__name__)

ACTOR: Final = "pipeline"
INTERVAL_S: Final = 1.0
MAX_JOBS_PER_TICK: Final = 100
JOBS_BESIDE_WRITES: Final = 10
"""Memories per tick under write load, which is when more than this arrived since the last tick."""
REST_BESIDE_WRITES: Final = 19
"""Under write load, the pause as a multiple of the last tick's duration: a 5 % duty cycle."""
LONGEST_REST_S: Final = 10.0
JOBS_PER_INSERT: Final = 2_000
ATTEMPTS: Final = 3
NEIGHBOURS: Final = 20
"""Nearest neighbours that are checked for earlier memories with the same scope label (a tag)."""
FULL_LOOKBACK: Final = timedelta(seconds=90)
"""Lookback of a tick every FULL_SCAN_INTERVAL, to catch transactions of up to a minute."""
FULL_SCAN_INTERVAL: Final = timedelta(seconds=30)
SHORT_LOOKBACK: Final = timedelta(seconds=5)
"""Lookback of the other ticks, from the previous tick."""
JOBS_TASK: Final = "pipeline jobs"


class Pipeline:
    """The pipeline worker of one node."""

    def __init__(
        self,
        context: WriteContext,
        searching: SearchContext,
        settings: Callable[[], PipelineSection],
    ) -> None:
        self._context = context
        self._searching = searching
        self._settings = settings
        self._enqueued_until: datetime | None = None
        """All memories stored before this time have a job; None while the pipeline is off."""
        self._last_tick = context.now()
        self._interval_s = INTERVAL_S

    async def run(self) -> None:
        """Call `tick` every second, or less often under write load, until cancelled."""
        health = self._context.node.health
        await every(
            lambda: self._interval_s,
            self.tick,
            name="pipeline",
            health=health,
            activity=self._context.db.activity,
        )

    async def tick(self) -> int:
        """Judge up to 100 memories, oldest first; returns the number of leased jobs.

        Ends early under write load, and after a failed job, which the next tick retries.
        """
        self._interval_s = INTERVAL_S
        if not self._settings().enabled:
            self._enqueued_until = None
            self._context.node.health.succeeded(TaskKind.WORKER, JOBS_TASK)
            return 0
        db = self._context.db
        started = trio.current_time()
        graph = self._context.residency.graph  # the in-memory vector index
        inserted_before = graph.stats().inserted_total
        is_busy = await self._enqueue() > JOBS_BESIDE_WRITES
        # A job that is still leased belongs to a tick that was interrupted.
        await db.transact(memory_jobs.release, ATTEMPTS, self._context.now())
        count = 0
        while leased := await db.transact(memory_jobs.lease, JOBS_BESIDE_WRITES):
            db.activity.stir()
            count += len(leased)
            has_failed = await self._judge_all(leased)
            inserted_meanwhile = graph.stats().inserted_total - inserted_before
            is_busy |= inserted_meanwhile > JOBS_BESIDE_WRITES
            if is_busy or has_failed or count >= MAX_JOBS_PER_TICK:
                break
        if is_busy:
            took = trio.current_time() - started
            self._interval_s = INTERVAL_S + min(REST_BESIDE_WRITES * took, LONGEST_REST_S)
        return count

    async def _enqueue(self) -> int:
        """Create jobs for new memories; returns how many were stored since the last tick.

        A memory appears only when its transaction commits, which is later than its recorded time.
        Each tick therefore looks back a little, and an occasional full scan finds slow commits.
        """
        db = self._context.db
        now = self._context.now()
        if self._enqueued_until is None:
            last = await db.read(memory_jobs.newest)
            self._enqueued_until = self._last_tick = now if last is None else last - FULL_LOOKBACK
        is_full_scan = now - self._enqueued_until > FULL_LOOKBACK + FULL_SCAN_INTERVAL
        since = self._enqueued_until
        if not is_full_scan:
            since = max(since, self._last_tick - SHORT_LOOKBACK)
        agents = [agent.id for agent in self._context.agents.all()]  # none that is being erased
        new = 0
        while True:
            stored_at = await db.transact(memory_jobs.enqueue, since, agents, JOBS_PER_INSERT)
            new += sum(at > self._last_tick for at in stored_at)
            if len(stored_at) < JOBS_PER_INSERT:
                break
            since = stored_at[-1]
        if is_full_scan:
            self._enqueued_until = max(self._enqueued_until, now - FULL_LOOKBACK)
        self._last_tick = now
        return new

    async def _judge_all(self, leased: Sequence[LeasedJob]) -> bool:
        """Run the leased jobs; returns whether any failed."""
        context = self._context
        model = context.embedder.model_id
        health = context.node.health
        found = await context.db.read(
            memories.with_vectors, [job.memory_id for job in leased], model
        )
        rows = {row.memory.id: row for row in found}
        without_target: list[int] = []
        failed: dict[int, str] = {}
        for job in leased:
            agent = context.agents.get(job.agent_id)
            row = rows.get(job.memory_id)
            if agent is None or row is None or not is_judged(row.memory):
                without_target.append(job.id)
                continue
            try:
                still_replaces = await self._recheck(job, row.memory)
                judgement = await self._judge(agent, row)
                if judgement.target is not None:
                    await self._decide(job, row.memory, judgement.target, judgement)
                elif still_replaces:  # the search leaves out the memory that it has superseded
                    note = {"action": "update", "reason": SAME_STATEMENT, "review": False}
                    await context.db.transact(
                        memory_jobs.complete, [job.id], context.now(), note, job.target_id
                    )
                else:
                    without_target.append(job.id)
            except Unavailable:
                raise
            except MnemeshError as error:
                failed[job.id] = error.code
                health.failed(TaskKind.WORKER, JOBS_TASK, error, tolerated=1)
            except Exception as error:
                # One memory must not keep the others from being judged.
                log.exception("a memory could not be judged")
                failed[job.id] = "internal"
                health.failed(TaskKind.WORKER, JOBS_TASK, error, tolerated=1)
        if not failed:
            health.succeeded(TaskKind.WORKER, JOBS_TASK)
        if without_target:
            added = {"action": ADD.action}
            await context.db.transact(memory_jobs.complete, without_target, context.now(), added)
        for job_id, code in failed.items():
            await context.db.transact(memory_jobs.release, ATTEMPTS, context.now(), [job_id], code)
        return bool(failed)

    async def _recheck(self, job: LeasedJob, new: Memory) -> bool:
        """Whether a memory that is judged again still replaces the one that the pipeline hid.

        If its text was edited and no longer corrects that one, it becomes current again.
        """
        context = self._context
        target = job.target_id
        if target is None:
            return False

        async def work(tx: Tx) -> bool:
            await context.derivations.lock(tx, new.agent_id, new.user_id)
            for old in await memories.lock_live(tx, [target]):
                is_own_decision = old.superseded_by == new.id and old.updated_by == ACTOR
                if not is_own_decision:
                    return False
                if corrects(new.content, old.content):
                    return True
                with suppress(StateConflict):  # its text is current again already
                    await restore(tx, context, old, ACTOR)
            return False

        return await context.publisher.commit_in_turn(new.agent_id, work)

    async def _judge(self, agent: AgentProfile, row: StoredMemory) -> Judgement:
        context = self._context
        new = row.memory
        search = PreparedQuery(
            row.vector,
            NEIGHBOURS,
            context.agents.viewer(agent.for_user(new.user_id)),
            Filters(agents=frozenset([agent.id])),
            superseded=False,
        )
        hits = await search_only(
            self._searching, search, self._searching.settings.recall_deadline_s
        )
        ids = [hit.memory.id for hit in hits if hit.memory.id != new.id]
        if not ids:
            return ADD  # unrelated to earlier memories
        found = {each.id: each for each in await context.db.read(memories.by_ids, ids)}
        near = [found[one] for one in ids if one in found]
        for neighbour in near:
            if _is_missed_correction(neighbour, new):
                await context.db.transact(_judge_again, neighbour.id)
        return judge(new, [old for old in near if is_earlier(old, new)])

    async def _decide(self, job: LeasedJob, new: Memory, old: Memory, judgement: Judgement) -> None:
        context = self._context
        # `destructive` allows superseding a memory without human review.
        is_allowed = self._settings().destructive and judgement.is_certain and not old.pinned
        # `update`: the new memory corrects the old one; `none`: it repeats it.
        replaces = judgement.action == "update" and is_allowed
        review = judgement.action != "none" and not replaces

        async def work(tx: Tx) -> None:
            await context.derivations.lock(tx, new.agent_id, new.user_id)
            locked = await memories.by_ids(tx, [new.id, old.id], lock=True)
            if {_version(row) for row in locked} != {_version(new), _version(old)}:
                raise Conflict("a memory changed while it was judged")
            # Reads the generations (epochs) of the agent and project; raises if one was erased.
            await context.node.scopes.epochs_for_write(tx, new.agent_id, new.project_id)
            now = context.now()
            if replaces:
                await supersede(tx, context, old, new, ACTOR)
            blocked = self._review_reason(old)
            await history.record(
                tx,
                new,
                "none",
                now=now,
                changed_by=ACTOR,
                reason=judgement.reason,
                metadata=_metadata(judgement, old, replaces=replaces, blocked=blocked),
            )
            note = {"action": judgement.action, "reason": judgement.reason, "review": review}
            await memory_jobs.complete(tx, [job.id], now, note, old.id)

        await context.publisher.commit_in_turn(new.agent_id, work)

    def _review_reason(self, old: Memory) -> str:
        """Why superseding a memory needs human review."""
        if not self._settings().destructive:
            return "destructive_mutations_disabled"
        return "pinned" if old.pinned else "uncertain"


def _is_missed_correction(neighbour: Memory, new: Memory) -> bool:
    """Whether `neighbour` corrects `new`, but its own job may have run too early to notice.

    Jobs run in the order of storing, and each compares its memory only with those stated earlier.
    An import of old notes or a restated fact makes the two orders differ:

        neighbour   stored first    stated in June    "The rent is 900 euros."
        new         stored second   stated in March   "The rent is 800 euros."
    """
    was_stored_first = neighbour.first_hlc < new.first_hlc
    return (
        was_stored_first
        and is_judged(neighbour)
        and is_earlier(new, neighbour)
        and corrects(neighbour.content, new.content)
    )


async def _judge_again(tx: Tx, memory_id: MemoryId) -> None:
    for row in await memories.lock_live(tx, [memory_id]):  # an erased one must get no job
        await memory_jobs.enqueue_one(tx, row)


def _version(memory: Memory) -> tuple[object, ...]:
    """A value that changes when the memory is edited or stated again."""
    return memory.id, memory.hlc, memory.stated_at


def _metadata(judgement: Judgement, old: Memory, *, replaces: bool, blocked: str) -> dict[str, Any]:
    """The history metadata of a decision: ids, no texts."""
    target = id_text(old.id)
    found: dict[str, Any] = {"proposedAction": judgement.action, "targetMemoryId": target}
    if judgement.action == "none":
        return found | {"dedupedExistingId": target}
    if replaces:
        return found | {"updatedMemoryId": target}
    found |= {"reviewNeeded": True, "contradictionRisk": judgement.action == "contradiction"}
    if judgement.action == "update":
        found["blockedReason"] = blocked
    return found
