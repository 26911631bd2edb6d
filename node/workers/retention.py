"""Retention: removes rows that are no longer needed, in steps with small transactions.

A run repeats its steps, a batch at a time, until nothing is due. A failed step is named in the
report and the others still run, except that the steps about soft-deleted memories depend on each
other. A memory that has expired, or is past the TTL of a rule in `policy/`, is soft-deleted. Any
other live one is removed only with the memory that it was derived from.

Scheduled runs use the TTLs of `enforced_ttls.py`, which holds a shortened one back for a minute.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime, timedelta
from math import inf
from typing import Any, Final

import msgspec
import trio

from erasure import tombstone
from node.config.load import Config
from node.config.reload import Outlook, RowsDue
from node.config.units import duration_in_words
from node.memory.context import WriteContext
from node.memory.soft_delete import expire_rows
from node.process.periodic import SOON_S, every_across_starts
from node.telemetry.metrics import RetentionMetrics
from node.workers.clock_guard import ClockGuard
from node.workers.enforced_ttls import GRACE, EnforcedTtls
from node.workers.policy import due_memories
from node.workers.policy.enforcer import Enforcer
from node.workers.policy.rules import Policy, Rule
from node.workers.retention_steps import (
    ALL,
    CATEGORIES,
    DIFF_TTL,
    EMBEDDINGS,
    EXPIRED,
    GRAPH_LINKS,
    LIFECYCLE,
    MESH,
    OF_DELETED,
    RESULT_NAMES,
    RULES,
    SESSIONS,
    SOFT_DELETED,
    STEPS_OF_TTL,
    TASKS,
    WITH_DELETED,
    Cutoffs,
    cutoffs,
    in_order,
    next_run,
    steps_due,
)
from node.workers.settings import RetentionSettings, retention_settings
from storage.errors import KeyStoreError, MnemeshError
from storage.foreground import slices
from storage.health import TaskKind
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import removal_marks
from storage.rows.knowledge import related_rows, tasks
from storage.rows.local import node_state
from storage.rows.maintenance import logged_recalls, retention
from storage.rows.maintenance.cohorts import Coverage
from storage.rows.memory import memories, sessions
from storage.rows.mesh import outbox
from storage.rows.privacy import suppressed_texts

log = logging.getLogger(__name__)

TASK: Final = "retention"
ALL_STEPS: Final = "retention, all steps"
"""The names under which the last runs are remembered."""

EXPIRED_ROWS, OVERWRITTEN_ROWS = 16, 4
"""Memories that are expired, or whose vectors are overwritten, at a time: a few ms of work."""
DELAY_S: Final = 0.01
"""Sleep after each such slice, like PostgreSQL's `vacuum_cost_delay`."""
PAUSE_S: Final = 0.1
"""Sleep between two batches."""
CLOCK_RECHECK_S: Final = 5.0
"""Seconds between the checks of a clock that is in doubt."""
LONG_RUN: Final = timedelta(minutes=10)
"""A run that takes longer is reported as a backlog."""
COUNT_S: Final = 5.0
"""Seconds that a reload waits for the count of due rows; the next SIGHUP waits behind it."""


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
    oldest: datetime | None = None
    """The time of the oldest memory that a rule covers."""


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
        counts = dict.fromkeys(RESULT_NAMES.values(), 0)
        for step, count in self.removed.items():
            counts[RESULT_NAMES[step]] += count
        return {**counts, "deferred": self.deferred, "failedSteps": list(self.failed)}


def _due_by_rule(rule: Rule, found: Coverage | None, at: datetime) -> RowsDue:
    return RowsDue(
        category=rule.category,
        rows=None if found is None else found.due - found.held,
        at=at,
        rule=rule.key,
        ttl=duration_in_words(rule.ttl_ms),
        held=0 if found is None else found.held,
    )


class Retention:
    """The retention worker."""

    def __init__(
        self,
        context: WriteContext,
        settings: Callable[[], RetentionSettings],
        metrics: RetentionMetrics | None = None,
    ) -> None:
        self.last_success: dict[str, datetime] = {}
        self.clock = ClockGuard(context.db, context.node.wall, TASK)
        self.rules = Enforcer(context, lambda: settings().rules)
        self._context = context
        self._node = context.node
        self._db = context.db
        self._publisher = context.publisher
        self._settings = settings
        self._ttls = EnforcedTtls()
        self._stored_ttls: dict[str, int] | None = None
        """The enforced TTLs as the database has them; None until they are read."""
        self._metrics = metrics
        self._last_lifecycle: datetime | None = None
        self._last_tick = context.now()
        self._one_run = trio.Lock()
        self._running_since: datetime | None = None
        self._obstacle: str | None = None
        """Why the last run has left rows that are due."""
        self._due_ids: list[MemoryId] = []
        self._purged = PurgedBatch()
        self._steps: dict[str, Callable[[Cutoffs], Awaitable[int]]] = {
            EXPIRED: self._expire,
            RULES: lambda at: self.rules.run(at.now),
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
            SESSIONS: self._drop_session_records,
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
            await self.clock.start()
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
        """Why data is kept for longer than configured, apart from failed steps and the clock."""
        since = self._running_since
        if since is not None and self._node.wall() - since > LONG_RUN:
            return f"retention has been removing overdue rows since {since:%Y-%m-%d %H:%M} UTC"
        return self.rules.backlog or self._obstacle

    async def _counted_tick(self) -> None:
        try:
            # Waiting keeps the run from being recorded, and lets it begin as soon as it may.
            while not await self.clock.is_trusted():  # noqa: ASYNC110 - the kernel sends no event
                await trio.sleep(CLOCK_RECHECK_S)
            await self.tick()
        except Exception:
            self._count_run("error")
            raise

    async def tick(self) -> dict[str, object]:
        """Run the steps that are due; returns the report. None runs while the clock is in doubt."""
        now = self._last_tick = self._node.wall()
        await self.enforced_settings()
        if not await self.clock.is_trusted():
            return RetentionReport().as_dict()
        steps = steps_due(self._settings(), now, self._last_lifecycle)
        return await self._work(steps, now, self._enforced)

    async def sweep(self) -> dict[str, object]:
        """Run all steps now, even with a TTL that was just shortened; returns the report.

        The caller checks the clock first.
        """
        await self.rules.end_wait()
        self._note_ttls()
        if DIFF_TTL in self._ttls.waiting or DIFF_TTL in self._ttls.shortened:
            await self._redate_diffs(self._settings(), also_earlier=True)
        return await self._work(ALL, self._node.wall(), self._settings)

    async def follow_ttls(self) -> None:
        """Enforce the shortened TTLs and new rules whose minute has ended. Called every second.

        The enforced TTLs are stored afterwards, so that a restart or a failover neither cuts the
        minute short nor loses the run. A step that fails is tried again at its usual time.
        """
        await self.enforced_settings()
        enforced = dict(self._ttls.current)
        shortened = set(self._ttls.shortened)
        due = {step for name in shortened for step in STEPS_OF_TTL[name]}
        if await self.rules.wants_run():
            due.add(RULES)
        if due:
            if not await self.clock.is_trusted():
                return
            if DIFF_TTL in shortened:
                await self._redate_diffs(self._enforced(), also_earlier=True)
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
        ttls: Mapping[str, Any] = self._ttls.current
        return replace(self._settings(), **ttls)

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

    async def outlook(self) -> Outlook:
        """What the TTLs and rules that have just changed will delete at the end of their minute."""
        waiting = self._waiting_steps()
        try:
            with trio.move_on_after(COUNT_S):
                if until := await self.rules.waits_until():
                    waiting[RULES] = until
        except MnemeshError as error:
            log.warning("the state of the retention rules could not be read: %s", error)
        return await self._outlook(self._settings(), waiting, COUNT_S)

    async def preview(self, config: Config) -> Outlook:
        """What the rules and the shorter TTLs of a configuration would delete after a reload."""
        proposed = retention_settings(config)
        enforced = self._enforced()
        shorter = [
            each for each in STEPS_OF_TTL if getattr(proposed, each) < getattr(enforced, each)
        ]
        steps = [RULES, *(step for name in shorter for step in STEPS_OF_TTL[name])]
        return await self._outlook(proposed, dict.fromkeys(steps, self._node.wall() + GRACE), inf)

    async def _outlook(
        self, settings: RetentionSettings, waiting: Mapping[str, datetime], timeout_s: float
    ) -> Outlook:
        """`waiting` has the steps to count for, each with the time of its run."""
        policy = Policy(settings.rules if RULES in waiting else (), self._context)
        categories = {name: step for name, step in CATEGORIES.items() if step in waiting}
        covered: dict[Rule, Coverage] = {}
        rows: dict[str, int] = {}
        try:
            with trio.move_on_after(timeout_s):
                if policy.rules:
                    covered = await due_memories.coverage(self._context, policy, waiting[RULES])
                if categories:
                    counts = await self._count_due(settings, max(waiting.values()))
                    rows = dict.fromkeys(waiting, 0)
                    rows |= {step: due - held for step, (due, held) in counts.items()}
        except MnemeshError as error:
            log.warning("the rows that become due could not be counted: %s", error)
        due = [_due_by_rule(rule, covered.get(rule), waiting[RULES]) for rule in policy.rules]
        due += [RowsDue(name, rows.get(step), waiting[step]) for name, step in categories.items()]
        return Outlook(tuple(due), tuple(policy.warnings()))

    async def _count_due(
        self, settings: RetentionSettings, when: datetime
    ) -> Mapping[str, tuple[int, int]]:
        """Rows past their TTL at that time, and how many of them are held, by step."""
        sooner = timedelta(milliseconds=self._enforced().diff_ttl_ms - settings.diff_ttl_ms)
        at = replace(cutoffs(settings, when), diffs=when + sooner)
        return await self._db.read(retention.count_due, self._node.node_id, asdict(at))

    async def rule_states(self, policy: Policy) -> dict[Rule, StepState]:
        """The backlog of each rule, and its oldest memory."""
        covered = await due_memories.coverage(self._context, policy, self._node.wall())
        last = self.last_success.get(RULES)
        scheduled = next_run(self._settings(), RULES, self._last_tick, self._last_lifecycle)
        coming = await self.rules.waits_until() or scheduled
        return {
            rule: StepState(RULES, found.due, found.held, last, coming, found.oldest)
            for rule, found in covered.items()
        }

    async def states(self) -> dict[str, StepState]:
        """The backlog of the steps of `CATEGORIES`, by category."""
        settings = self._settings()
        waiting = self._waiting_steps()
        counts = await self._count_due(settings, self._node.wall())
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
            self._running_since = self._node.wall()
            try:
                for group in in_order(steps):
                    await self._drain(group, lambda: cutoffs(settings(), now), report)
            finally:
                self._running_since = None
            if steps == ALL and not report.failed:  # or else the next tick tries all steps again
                self._last_lifecycle = now
                await self._db.transact(node_state.set_last_run, ALL_STEPS, now)
                self._obstacle = await self._left_over(cutoffs(settings(), now))
            self._count_run("partial" if report.failed else "ok")
            if self._metrics is not None:
                self._metrics.seconds.observe(trio.current_time() - started)
            answer = report.as_dict()
            log.info("retention", extra={"data": answer})
            return answer

    async def _drain(
        self, steps: Sequence[str], at: Callable[[], Cutoffs], report: RetentionReport
    ) -> None:
        """Repeat steps until nothing is due. A TTL that is raised meanwhile saves the rest."""
        left = await self._batch(steps, at(), report)
        while left:
            await trio.sleep(PAUSE_S)
            left = await self._batch(left, at(), report)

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
            elif step not in (*WITH_DELETED, RULES) and removed >= self._limit:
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
            hidden = await self._publisher.commit(self._soft_delete_expired, at.now, wanted)
            done += len(hidden)
            if len(hidden) < wanted or done >= limit:  # derived memories count too
                return done
            await trio.sleep(DELAY_S)

    async def _soft_delete_expired(self, tx: Tx, before: datetime, limit: int) -> list[MemoryId]:
        expired = await retention.expired(tx, before, limit)
        return await expire_rows(
            tx, self._node, self._context.derivations, expired, actor="retention"
        )

    async def _drop_tasks(self, at: Cutoffs) -> int:
        """Delete finished tasks from the graph; the facts stored about them are soft-deleted."""
        return await self._publisher.commit(self._delete_tasks, at.now, self._limit)

    async def _delete_tasks(self, tx: Tx, before: datetime, limit: int) -> int:
        due = await tasks.due(tx, before, limit)
        if not due:
            return 0
        rows = await memories.by_ids(tx, await tasks.texts(tx, due), lock=True)
        live = [row for row in rows if row.deleted_at is None]
        await expire_rows(tx, self._node, self._context.derivations, live, actor="retention")
        owned = await related_rows.owned_entities(tx, due)
        await removal_marks.mark_graph_rows(tx, self._node.removal(), owned)
        await tasks.delete(tx, due)
        return len(due)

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
        graph = self._context.residency.graph  # its hidden vectors are overwritten a few at a time
        for part in slices(self._due_ids, OVERWRITTEN_ROWS):
            if await trio.to_thread.run_sync(graph.forget, part):
                await trio.sleep(DELAY_S)
        removed: int = await self._db.transact(
            retention.drop_vectors, self._due_ids, at.soft_deleted
        )
        return removed

    async def _drop_deleted(self, at: Cutoffs) -> int:
        async def purge(tx: Tx) -> PurgedBatch:
            rows = await retention.lock_for_purge(tx, self._due_ids, at.soft_deleted)
            ids = [row.id for row in rows]
            mentions = await retention.count_mentions(tx, ids)
            purged = await tombstone.purge_with_derived(
                tx, self._node, rows, actor="retention", with_event=False
            )
            gone = [one for one in ids if one not in purged.kept]
            await retention.drop_recipients(tx, gone)
            return PurgedBatch(len(gone), mentions, purged.entities)

        self._purged = await self._publisher.commit(purge)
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
