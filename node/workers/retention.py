"""Retention: removes rows that are no longer needed, in steps with small transactions.

A run repeats its steps, a batch at a time, until nothing is due. A failed step is named in the
report and the others still run, except that the steps about soft-deleted memories depend on each
other. An expired memory is soft-deleted. A live one is removed only with the memory that it was
derived from.

Scheduled runs use the TTLs of `enforced_ttls.py`, which holds a shortened one back for a minute.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final

import msgspec
import trio

from erasure import tombstone
from node.config.load import Config
from node.config.reload import RowsDue
from node.index.residency import Residency
from node.memory.soft_delete import expire_rows
from node.process.periodic import SOON_S, every_across_starts
from node.telemetry.metrics import RetentionMetrics
from node.workers.enforced_ttls import EnforcedTtls
from node.workers.settings import RetentionSettings
from storage.errors import KeyStoreError, MnemeshError
from storage.foreground import slices
from storage.health import TaskKind
from storage.identity import clock
from storage.local_node import LocalNode
from storage.model import MemoryId
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import removal_marks
from storage.rows.knowledge import tasks
from storage.rows.local import node_state
from storage.rows.maintenance import logged_recalls, retention
from storage.rows.memory import memories, sessions
from storage.rows.mesh import outbox
from storage.rows.privacy import suppressed_texts

log = logging.getLogger(__name__)

TASK: Final = "retention"
ALL_STEPS: Final = "retention, all steps"
"""The names under which the last runs are remembered."""
EXPIRED: Final = "expired_memories"
EMBEDDINGS: Final = "embeddings"
SOFT_DELETED: Final = "soft_deleted"
GRAPH_LINKS: Final = "graph_links"
TASKS: Final = "tasks"  # entities of the knowledge graph that are tasks
OF_DELETED: Final = (EMBEDDINGS, SOFT_DELETED, GRAPH_LINKS)
"""Steps about soft-deleted memories; each depends on the preceding ones."""
WITH_DELETED: Final = (*OF_DELETED, "unknown_entities")
"""Steps that work on the same batch of soft-deleted memories."""


@dataclass(frozen=True, slots=True)
class Step:
    """One kind of rows that retention removes."""

    name: str
    result: str  # the key of its count in a report
    category: str | None = None  # of `settings.retention_periods`, if this is its final step
    every_tick: bool = False  # else once per `lifecycle_interval_ms`


STEPS: Final = (
    Step(EXPIRED, "memoriesExpired", "memories"),
    Step(TASKS, "tasksPurged", "knowledge graph tasks"),
    Step(EMBEDDINGS, "embeddingsPurged"),
    Step(SOFT_DELETED, "softDeletedPurged", "deleted memories"),
    Step(GRAPH_LINKS, "graphLinksPurged"),
    Step("unknown_entities", "entitiesOrphaned"),  # those that no memory mentions any more
    Step("history", "historyPurged", "memory history"),
    Step("graph_history", "graphHistoryPurged", "knowledge graph log"),
    Step("jobs_completed", "completedJobsPurged", "finished jobs"),
    Step("jobs_dead", "deadJobsPurged", "failed jobs"),
    Step("sessions", "sessionRecordsPurged", "contexts of sessions"),  # and empty sessions
    Step("erasure_names", "erasureNamesPurged", "names of erased agents"),
    Step("erasure_leaves", "erasureLeavesPurged", "hashes of erased ids"),
    Step("registers", "registersPurged", "data subject requests, holds"),
    Step("diffs", "diffsPurged", "announcements", every_tick=True),
    Step("deliveries", "deliveriesPurged", "deliveries", every_tick=True),
    Step("a2a_tasks", "a2aTasksPurged", "A2A tasks", every_tick=True),
    Step("recall_log", "recallQaPurged", "recall log", every_tick=True),
    Step("tombstone_records", "tombstoneRecordsPurged", "tombstones", every_tick=True),
    Step("outbox", "outboxPurged", "sent messages", every_tick=True),
    Step("suppressed_texts", "suppressedTextsPurged", "hashes of erased texts", every_tick=True),
    Step("forgotten_texts", "forgottenTextsPurged", "marks of forgotten texts", every_tick=True),
    Step("removal_marks", "removalMarksPurged", "marks of sessions and writes", every_tick=True),
)
ALL: Final = tuple(step.name for step in STEPS)
MESH: Final = tuple(step.name for step in STEPS if step.every_tick)
LIFECYCLE: Final = tuple(step.name for step in STEPS if not step.every_tick)
RESULT_NAMES: Final = {step.name: step.result for step in STEPS}
CATEGORIES: Final = {step.category: step.name for step in STEPS if step.category}
DIFF_TTL: Final = "diff_ttl_ms"
STEPS_OF_TTL: Final = {
    "soft_deleted_ttl_ms": WITH_DELETED,
    "history_ttl_ms": ("history", "graph_history"),
    "completed_job_ttl_ms": ("jobs_completed",),
    "dead_job_ttl_ms": ("jobs_dead",),
    "register_ttl_ms": ("registers",),
    "leaves_ttl_ms": ("erasure_leaves",),
    DIFF_TTL: ("diffs",),
    "delivery_ttl_ms": ("deliveries",),
    "a2a_task_ttl_ms": ("a2a_tasks",),
    "recall_log_ttl_ms": ("sessions", "recall_log"),
    "tombstone_ttl_ms": ("tombstone_records",),
    "outbox_ttl_ms": ("outbox",),
}
"""The steps that enforce each TTL of RetentionSettings."""

EXPIRED_ROWS, OVERWRITTEN_ROWS = 16, 4
"""Memories that are expired, or whose vectors are overwritten, at a time: a few ms of work."""
DELAY_S: Final = 0.01
"""Sleep after each such slice, like PostgreSQL's `vacuum_cost_delay`."""
PAUSE_S: Final = 0.1
"""Sleep between two batches."""
PAUSED: Final = "retention removes nothing while the clock is ahead of that of other nodes"
LONG_RUN: Final = timedelta(minutes=10)
"""A run that takes longer is reported as a backlog."""
COUNT_S: Final = 5.0
"""Seconds that a reload waits for the count of due rows; the next SIGHUP waits behind it."""


@dataclass(frozen=True, slots=True)
class Cutoffs:
    """The age limit of each kind of row for one run."""

    now: datetime
    soft_deleted: datetime
    history: datetime
    completed_jobs: datetime
    dead_jobs: datetime
    registers: datetime
    leaves: datetime
    diffs: datetime  # compared with the time of deletion that each diff carries
    deliveries: datetime
    a2a_tasks: datetime
    recalls: datetime
    tombstones: datetime
    outbox: datetime


def cutoffs(settings: RetentionSettings, now: datetime) -> Cutoffs:
    """`now` minus the TTL of each kind of row."""

    def ago(ms: int) -> datetime:
        return now - timedelta(milliseconds=ms)

    return Cutoffs(
        now=now,
        soft_deleted=ago(settings.soft_deleted_ttl_ms),
        history=ago(settings.history_ttl_ms),
        completed_jobs=ago(settings.completed_job_ttl_ms),
        dead_jobs=ago(settings.dead_job_ttl_ms),
        registers=ago(settings.register_ttl_ms),
        leaves=ago(settings.leaves_ttl_ms),
        diffs=now,
        deliveries=ago(settings.delivery_ttl_ms),
        a2a_tasks=ago(settings.a2a_task_ttl_ms),
        recalls=ago(settings.recall_log_ttl_ms),
        tombstones=ago(settings.tombstone_ttl_ms),
        outbox=ago(settings.outbox_ttl_ms),
    )


def steps_due(
    settings: RetentionSettings, now: datetime, last_lifecycle: datetime | None
) -> tuple[str, ...]:
    """The MESH steps, or all steps once `lifecycle_interval_ms` has passed."""
    interval = timedelta(milliseconds=settings.lifecycle_interval_ms)
    if last_lifecycle is None or now - last_lifecycle >= interval:
        return ALL
    return MESH


def next_run(
    settings: RetentionSettings, step: str, last_tick: datetime, last_lifecycle: datetime | None
) -> datetime:
    """When a step runs next: at the first tick, or the first after `lifecycle_interval_ms`."""
    interval = timedelta(milliseconds=settings.interval_ms)
    tick = last_tick + interval
    if step in LIFECYCLE and last_lifecycle is not None:
        due = last_lifecycle + timedelta(milliseconds=settings.lifecycle_interval_ms)
        tick += max(0, -((tick - due) // interval)) * interval
    return tick


class PurgedBatch(msgspec.Struct, frozen=True):
    """What one transaction purged; three steps of the report share it."""

    memories: int = 0
    mentions: int = 0
    entities: int = 0


class StepState(msgspec.Struct, frozen=True):
    """The backlog of a step: expired rows, and how many of them are still retained."""

    step: str
    due: int
    held: int
    """Rows under a legal hold, of an agent or project being erased, or needed by other nodes."""
    last_run: datetime | None
    """None if the step has never succeeded."""
    next_run: datetime


@dataclass(slots=True)
class RetentionReport:
    """The result of one run."""

    removed: dict[str, int] = field(default_factory=dict)
    """Removed rows by step."""
    failed: list[str] = field(default_factory=list)
    deferred: int = 0
    """Expired rows that a legal hold retains."""

    def as_dict(self) -> dict[str, object]:
        """The answer of a manual sweep, also logged."""
        counts = {name: self.removed.get(step, 0) for step, name in RESULT_NAMES.items()}
        return {**counts, "deferred": self.deferred, "failedSteps": list(self.failed)}


class Retention:
    """The retention worker."""

    def __init__(
        self,
        node: LocalNode,
        db: Database,
        residency: Residency,
        settings: Callable[[], RetentionSettings],
        metrics: RetentionMetrics | None = None,
    ) -> None:
        self.last_success: dict[str, datetime] = {}
        self._node = node
        self._db = db
        self._residency = residency  # keeps the in-memory vector index in step with the rows
        self._settings = settings
        self._ttls = EnforcedTtls()
        self._stored_ttls: dict[str, int] | None = None
        """The enforced TTLs as the database has them; None until they are read."""
        self._metrics = metrics
        self._last_lifecycle: datetime | None = None
        self._last_tick = node.wall()
        self._one_run = trio.Lock()
        self._is_paused = False
        self._running_since: datetime | None = None
        self._obstacle: str | None = None
        """Why the last run has left rows that are due."""
        self._due_ids: list[MemoryId] = []
        self._purged = PurgedBatch()
        self._steps: dict[str, Callable[[Cutoffs], Awaitable[int]]] = {
            EXPIRED: self._expire,
            TASKS: self._drop_tasks,
            EMBEDDINGS: self._drop_vectors,
            SOFT_DELETED: self._drop_deleted,
            GRAPH_LINKS: self._report_mentions,
            "unknown_entities": self._report_entities,
            "history": lambda at: self._run(retention.drop_history, at.history),
            "graph_history": lambda at: self._run(retention.drop_graph_history, at.history),
            "jobs_completed": lambda at: self._run(
                retention.drop_completed_jobs, at.completed_jobs
            ),
            "jobs_dead": lambda at: self._run(retention.drop_dead_jobs, at.dead_jobs),
            "sessions": self._drop_session_records,
            "erasure_names": lambda at: self._run(retention.drop_erasure_names, at.now),
            "erasure_leaves": self._drop_leaves,
            "registers": lambda at: self._run(retention.drop_registers, at.registers),
            "diffs": self._drop_diffs,
            "deliveries": lambda at: self._run(retention.compact_deliveries, at.deliveries),
            "a2a_tasks": self._drop_a2a_tasks,
            "recall_log": lambda at: self._run(logged_recalls.drop_old, at.recalls),
            "tombstone_records": self._collect_tombstones,
            "outbox": lambda at: self._run(outbox.drop_done, at.outbox),
            "suppressed_texts": lambda at: self._run(suppressed_texts.drop_expired, at.now),
            "forgotten_texts": lambda at: self._run(removal_marks.drop_expired_texts, at.now),
            "removal_marks": lambda at: self._run(removal_marks.drop_expired, at.now),
        }

    async def run(self, first_after: float = SOON_S) -> None:
        """Call `tick` at the configured interval until cancelled, also across starts."""
        with self._node.health.attempt(TASK):
            await self._recall_runs()
        await every_across_starts(
            lambda: self._settings().interval_ms / 1000,
            self._counted_tick,
            name=TASK,
            health=self._node.health,
            db=self._db,
            wall=self._node.wall,
            first_after=first_after,
        )

    async def _recall_runs(self) -> None:
        now = self._node.wall()
        tick, lifecycle = [await self._db.read(node_state.last_run, x) for x in (TASK, ALL_STEPS)]
        if tick is not None and tick <= now:
            self._last_tick = max(tick, now - timedelta(milliseconds=self._settings().interval_ms))
            self.last_success = dict.fromkeys(MESH, tick) | self.last_success
        if lifecycle is not None and lifecycle <= now:  # else the clock was set back
            self._last_lifecycle = self._last_lifecycle or lifecycle
            self.last_success = dict.fromkeys(LIFECYCLE, lifecycle) | self.last_success

    @property
    def backlog(self) -> str | None:
        """Why data is kept for longer than configured, apart from steps that fail."""
        since = self._running_since
        if since is not None and self._node.wall() - since > LONG_RUN:
            return f"retention has been removing overdue rows since {since:%Y-%m-%d %H:%M} UTC"
        return PAUSED if self._is_paused else self._obstacle

    async def _counted_tick(self) -> None:
        try:
            await self.tick()
        except Exception:
            self._count_run("error")
            raise

    async def tick(self) -> dict[str, object]:
        """Run the steps that are due; returns the report.

        No step runs while the clock is unsynchronised and ahead of most peers', since rows would
        expire too early.
        """
        now = self._last_tick = self._node.wall()
        await self.enforced_settings()
        if await self._pause_if_ahead():
            return RetentionReport().as_dict()
        steps = steps_due(self._settings(), now, self._last_lifecycle)
        return await self._work(steps, now, self._enforced)

    async def _pause_if_ahead(self) -> bool:
        is_ahead = await self._db.read(node_state.get, node_state.CLOCK_AHEAD)
        self._is_paused = bool(is_ahead) and clock.largest_error_ms() is None
        if self._is_paused:
            log.warning("nothing is removed while the clock is ahead of that of other nodes")
        return self._is_paused

    async def sweep(self) -> dict[str, object]:
        """Run all steps now, even with a TTL that was just shortened; returns the report."""
        self._note_ttls()
        if DIFF_TTL in self._ttls.waiting or DIFF_TTL in self._ttls.shortened:
            await self._redate_diffs(self._settings(), also_earlier=True)
        return await self._work(ALL, self._node.wall(), self._settings)

    async def follow_ttls(self) -> None:
        """Run the steps of each shortened TTL whose minute has ended. Called every few seconds.

        The enforced TTLs are stored afterwards, so that a restart or a failover neither cuts the
        minute short nor loses the run. A step that fails is tried again at its usual time.
        """
        await self.enforced_settings()
        enforced = dict(self._ttls.current)
        if shortened := set(self._ttls.shortened):
            if await self._pause_if_ahead():
                return
            if DIFF_TTL in shortened:
                await self._redate_diffs(self._enforced(), also_earlier=True)
            due = {step for name in shortened for step in STEPS_OF_TTL[name]}
            steps = [step for step in ALL if step in due]
            await self._work(steps, self._node.wall(), self._enforced)
            self._ttls.shortened -= {  # but not one that was shortened again during the run
                name for name in shortened if self._ttls.current[name] >= enforced[name]
            }
        await self._prolong_diffs()
        if enforced != self._stored_ttls:
            encoded = msgspec.json.encode(enforced)
            await self._db.transact(node_state.put, node_state.ENFORCED_TTLS, encoded)
            self._stored_ttls = enforced

    async def enforced_settings(self) -> RetentionSettings:
        """The settings for any scheduled deletion: a TTL in its minute still has its old value."""
        if self._stored_ttls is None:
            stored = await self._db.read(node_state.get, node_state.ENFORCED_TTLS)
            self._stored_ttls = msgspec.json.decode(stored or b"{}", type=dict[str, int])
            for name in self._stored_ttls.keys() & STEPS_OF_TTL.keys():
                self._ttls.current[name] = self._stored_ttls[name]
        return self._enforced()

    def _enforced(self) -> RetentionSettings:
        self._note_ttls()
        return replace(self._settings(), **self._ttls.current)

    def _note_ttls(self) -> None:
        settings = self._settings()
        configured = {name: getattr(settings, name) for name in STEPS_OF_TTL}
        self._ttls.follow(configured, self._node.wall())

    def _waiting_steps(self) -> dict[str, datetime]:
        """The steps whose TTL was just shortened, and when its minute ends."""
        self._note_ttls()
        return {
            step: waiting.until
            for name, waiting in self._ttls.waiting.items()
            for step in STEPS_OF_TTL[name]
        }

    async def rows_due(self) -> tuple[RowsDue, ...]:
        """What the TTLs that were just shortened will delete at the end of their minute."""
        waiting = self._waiting_steps()
        if not waiting:
            return ()
        rows: dict[str, int] = {}
        try:
            with trio.move_on_after(COUNT_S):
                counts = await self._count_due(max(waiting.values()))
                rows = dict.fromkeys(waiting, 0)
                rows |= {step: due - held for step, (due, held) in counts.items()}
        except MnemeshError as error:
            log.warning("the rows that become due could not be counted: %s", error)
        return tuple(
            RowsDue(category, rows.get(step), waiting[step])
            for category, step in CATEGORIES.items()
            if step in waiting
        )

    async def _count_due(self, when: datetime) -> Mapping[str, tuple[int, int]]:
        """Rows past their configured TTL at that time, and how many of them are held, by step."""
        settings = self._settings()
        sooner = timedelta(milliseconds=self._enforced().diff_ttl_ms - settings.diff_ttl_ms)
        at = replace(cutoffs(settings, when), diffs=when + sooner)
        return await self._db.read(retention.count_due, self._node.node_id, asdict(at))

    async def states(self) -> dict[str, StepState]:
        """The backlog of the steps of `CATEGORIES`, by category."""
        settings = self._settings()
        waiting = self._waiting_steps()
        counts = await self._count_due(self._node.wall())
        return {
            category: StepState(
                step,
                *counts.get(step, (0, 0)),
                self.last_success.get(step),
                waiting.get(step)
                or next_run(settings, step, self._last_tick, self._last_lifecycle),
            )
            for category, step in CATEGORIES.items()
        }

    async def check_reload(self, old: Config, new: Config) -> list[str]:
        """Errors for a retention period lowered below the age of an unacknowledged deletion.

        A member may still have that memory, and tombstone and delivery rows identify the member.
        """
        self._note_ttls()  # the old ones, if the worker has not started yet
        kept = ("tomb_min_retention_d", "delivery_retention_d")
        lowered = [
            name for name in kept if getattr(new.retention, name) < getattr(old.retention, name)
        ]
        if not lowered:
            return []
        oldest = await self._db.read(retention.oldest_unacknowledged, self._node.node_id)
        days = 0.0 if oldest is None else (self._node.wall() - oldest) / timedelta(days=1)
        return [
            f"retention.{name}: a member lacks a deletion that is {days:.0f} days old; see "
            "`mnemesh members`"
            for name in lowered
            if getattr(new.retention, name) < days
        ]

    async def _work(
        self, steps: Sequence[str], now: datetime, settings: Callable[[], RetentionSettings]
    ) -> dict[str, object]:
        async with self._one_run:
            started = trio.current_time()
            report = RetentionReport()
            at = cutoffs(settings(), now)
            self._running_since = self._node.wall()
            try:
                left = await self._batch(steps, at, report)
                while left:
                    await trio.sleep(PAUSE_S)
                    at = cutoffs(settings(), now)  # a longer TTL saves the remaining rows
                    left = await self._batch(left, at, report)
            finally:
                self._running_since = None
            if steps == ALL:
                self._last_lifecycle = now
                if not report.failed:
                    await self._db.transact(node_state.set_last_run, ALL_STEPS, now)
                    self._obstacle = await self._left_over(at)
            self._count_run("partial" if report.failed else "ok")
            if self._metrics is not None:
                self._metrics.seconds.observe(trio.current_time() - started)
            answer = report.as_dict()
            log.info("retention", extra={"data": answer})
            return answer

    async def _batch(self, steps: Sequence[str], at: Cutoffs, report: RetentionReport) -> list[str]:
        """Run each step once; returns those that may have more to remove."""
        broken = EMBEDDINGS in steps and not await self._select(at, report)
        again: set[str] = set()
        for step in steps:
            if broken and step in OF_DELETED:
                continue
            removed = await self._step(step, at, report)
            if removed is None:
                broken = broken or step in OF_DELETED
            elif step == SOFT_DELETED and removed and len(self._due_ids) >= self._limit:
                again.update(WITH_DELETED)
            elif step not in WITH_DELETED and removed >= self._limit:
                again.add(step)
        self._due_ids = []
        self._purged = PurgedBatch()
        return [step for step in steps if step in again]

    async def _left_over(self, at: Cutoffs) -> str | None:
        """Describe what is still due, if that is at least a batch and nothing holds it."""
        counts = await self._db.read(retention.count_due, self._node.node_id, asdict(at))
        left = [
            f"{category}: {due - held:,}"
            for category, step in CATEGORIES.items()
            for due, held in [counts.get(step, (0, 0))]
            if due - held >= self._limit
        ]
        return f"the last run of retention left overdue rows ({', '.join(left)})" if left else None

    async def _select(self, at: Cutoffs, report: RetentionReport) -> bool:
        try:
            self._due_ids = await self._db.transact(retention.deleted, at.soft_deleted, self._limit)
            report.deferred = await self._db.read(
                retention.count_deferred,
                deleted_before=at.soft_deleted,
                expired_before=at.now,
                limit=self._limit,
            )
        except MnemeshError as error:
            self._failed(EMBEDDINGS, error, report)
            return False
        return True

    async def _step(self, step: str, at: Cutoffs, report: RetentionReport) -> int | None:
        """The number of removed rows; None after a failure."""
        try:
            with self._node.in_background():
                removed = await self._steps[step](at)
        except MnemeshError as error:
            self._failed(step, error, report)
            return None
        report.removed[step] = report.removed.get(step, 0) + removed
        self.last_success[step] = self._node.wall()
        self._node.health.succeeded(TaskKind.WORKER, f"retention of {step}")
        if self._metrics is not None:
            self._metrics.removed_total.labels(step).inc(removed)
            self._metrics.last_success_timestamp_seconds.labels(step).set(
                self.last_success[step].timestamp()
            )
        return removed

    def _failed(self, step: str, error: MnemeshError, report: RetentionReport) -> None:
        log.warning("a step of retention failed: %s", error, extra={"data": {"step": step}})
        report.failed.append(step)
        self._node.health.failed(TaskKind.WORKER, f"retention of {step}", error)
        if self._metrics is not None:
            self._metrics.failed_steps_total.labels(step).inc()

    def _count_run(self, result: str) -> None:
        if self._metrics is not None:
            self._metrics.runs_total.labels(result).inc()

    @property
    def _limit(self) -> int:
        return self._settings().batch_limit

    async def _run(
        self, work: Callable[[Tx, datetime, int], Awaitable[int]], before: datetime
    ) -> int:
        removed: int = await self._db.transact(work, before, self._limit)
        return removed

    async def _expire(self, at: Cutoffs) -> int:
        done = 0
        limit = self._limit
        while True:
            wanted = min(EXPIRED_ROWS, limit - done)
            hidden = await self._db.transact(self._soft_delete_expired, at.now, wanted)
            with trio.CancelScope(shield=True):
                await self._residency.hide(hidden)
            done += len(hidden)
            if len(hidden) < wanted or done >= limit:  # derived memories count too
                return done
            await trio.sleep(DELAY_S)

    async def _soft_delete_expired(self, tx: Tx, before: datetime, limit: int) -> list[MemoryId]:
        expired = await retention.expired(tx, before, limit)
        return await expire_rows(tx, self._node, expired, actor="retention")

    async def _drop_tasks(self, at: Cutoffs) -> int:
        """Delete finished tasks from the graph; the facts stored about them are soft-deleted."""
        count, hidden = await self._db.transact(self._delete_tasks, at.now, self._limit)
        with trio.CancelScope(shield=True):
            await self._residency.hide(hidden)
        return count

    async def _delete_tasks(
        self, tx: Tx, before: datetime, limit: int
    ) -> tuple[int, list[MemoryId]]:
        due = await tasks.due(tx, before, limit)
        if not due:
            return 0, []
        rows = await memories.by_ids(tx, await tasks.texts(tx, due), lock=True)
        live = [row for row in rows if row.deleted_at is None]
        hidden = await expire_rows(tx, self._node, live, actor="retention")
        await tasks.delete(tx, due)
        return len(due), hidden

    async def _drop_session_records(self, at: Cutoffs) -> int:
        contexts = await self._run(sessions.drop_contexts, at.recalls)
        empty: int = await self._db.transact(sessions.drop_empty, self._node.removal(), self._limit)
        return contexts + empty

    async def _drop_diffs(self, at: Cutoffs) -> int:
        await self._prolong_diffs()
        return await self._run(retention.drop_diffs, at.diffs)

    async def _prolong_diffs(self) -> None:
        if DIFF_TTL in self._ttls.lengthened:
            settings = self._enforced()
            await self._redate_diffs(settings, also_earlier=False)
            if settings == self._enforced():
                self._ttls.lengthened.discard(DIFF_TTL)

    async def _redate_diffs(self, settings: RetentionSettings, *, also_earlier: bool) -> None:
        """Apply a changed TTL to the stored diffs, which carry their time of deletion."""
        ttl = timedelta(milliseconds=settings.diff_ttl_ms)
        after: bytes | None = b""
        while after is not None:
            after = await self._db.transact(
                retention.redate_diffs, ttl, after, self._limit, also_earlier=also_earlier
            )
            await trio.sleep(DELAY_S)

    async def _drop_a2a_tasks(self, at: Cutoffs) -> int:
        """Delete old A2A (Agent2Agent protocol) tasks; idle ones are ended first."""
        await self._run(retention.end_idle_a2a_tasks, at.now)
        return await self._run(retention.drop_a2a_tasks, at.a2a_tasks)

    async def _drop_leaves(self, at: Cutoffs) -> int:
        """Destroy Merkle leaves of old erasures and their hash keys; returns how many erasures.

        A key without leaves, as after a crash or a repeated request, is found by its file.
        """
        keys = self._node.keys
        try:
            keyed = await trio.to_thread.run_sync(keys.leaf_key_ids)
            ended = await self._db.transact(retention.drop_leaves, keyed, at.leaves, self._limit)
            for erasure_id in ended:
                await trio.to_thread.run_sync(keys.remove_leaf_key, erasure_id)
        except OSError as error:
            raise KeyStoreError(f"a leaf key cannot be removed: {error.strerror}") from error
        return len(ended)

    async def _drop_vectors(self, at: Cutoffs) -> int:
        for part in slices(self._due_ids, OVERWRITTEN_ROWS):
            if await trio.to_thread.run_sync(self._residency.graph.forget, part):  # vectors in RAM
                await trio.sleep(DELAY_S)
        await self._residency.forget(self._due_ids)  # once, since it scans the full-text index
        removed: int = await self._db.transact(
            retention.drop_vectors, self._due_ids, at.soft_deleted
        )
        return removed

    async def _drop_deleted(self, at: Cutoffs) -> int:
        derived: list[MemoryId] = []

        async def purge(tx: Tx) -> PurgedBatch:
            rows = await retention.lock_for_purge(tx, self._due_ids, at.soft_deleted)
            ids = [row.id for row in rows]
            mentions = await retention.count_mentions(tx, ids)
            purged = await tombstone.purge_with_derived(
                tx, self._node, rows, actor="retention", with_event=False
            )
            derived[:] = purged.derived.gone
            gone = [one for one in ids if one not in purged.kept]
            await retention.drop_recipients(tx, gone)
            return PurgedBatch(len(gone), mentions, purged.entities)

        self._purged = await self._residency.change(self._db, derived, purge)
        if derived:
            await self._residency.forget(derived)
        return self._purged.memories

    async def _report_mentions(self, at: Cutoffs) -> int:
        return self._purged.mentions

    async def _report_entities(self, at: Cutoffs) -> int:
        return self._purged.entities

    async def _collect_tombstones(self, at: Cutoffs) -> int:
        gone: list[MemoryId] = await self._db.transact(
            retention.collect_tombstones, self._node.node_id, at.tombstones, self._limit
        )
        return len(gone)
