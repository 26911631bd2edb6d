"""The steps of retention, the age limit of each, and when each runs. No IO."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from node.workers.settings import RetentionSettings

EXPIRED: Final = "expired_memories"
RULES: Final = "rules"
SESSIONS: Final = "sessions"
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
    Step(RULES, "memoriesExpired", every_tick=True),
    Step(TASKS, "tasksPurged", "knowledge graph tasks"),
    Step(EMBEDDINGS, "embeddingsPurged"),
    Step(SOFT_DELETED, "softDeletedPurged", "deleted memories"),
    Step(GRAPH_LINKS, "graphLinksPurged"),
    Step("unknown_entities", "entitiesOrphaned"),  # those that no memory mentions any more
    Step("history", "historyPurged", "memory history"),
    Step("graph_history", "graphHistoryPurged", "knowledge graph log"),
    Step("jobs_completed", "completedJobsPurged", "finished jobs"),
    Step("jobs_dead", "deadJobsPurged", "failed jobs"),
    Step(SESSIONS, "sessionRecordsPurged", "contexts of sessions"),  # and empty sessions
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
    "recall_log_ttl_ms": (SESSIONS, "recall_log"),
    "tombstone_ttl_ms": ("tombstone_records",),
    "outbox_ttl_ms": ("outbox",),
}
"""The steps that enforce each TTL of RetentionSettings."""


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


def in_order(steps: Sequence[str]) -> list[list[str]]:
    """The steps in groups, each of which must be finished before the next one begins.

    Rules can take minutes, and only the last batch of a purge may leave a session empty.
    """
    groups = [
        [RULES] if RULES in steps else [],
        [step for step in steps if step not in (RULES, SESSIONS)],
        [SESSIONS] if SESSIONS in steps or SOFT_DELETED in steps else [],
    ]
    return [group for group in groups if group]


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
