"""Show how long data is kept, enforce that now, and recover what a mistaken rule has deleted."""

from __future__ import annotations

from dataclasses import dataclass

import msgspec
from msgspec import UNSET

from node.access.tokens import Permission
from node.api.inputs import Input, Nothing, Timestamp
from node.api.operation import Call, operation
from node.api.results import CamelResult, Omittable, Result, Time
from node.api.route import Route
from node.privacy.operations.erasures import READERS
from node.privacy.operations.holdings import RetentionPeriod
from node.workers.policy import recovery
from node.workers.retention import StepState
from node.workers.settings import retention_periods
from storage.errors import Conflict
from storage.model import iso_time


@dataclass(slots=True, kw_only=True)
class SweepInput(Input):
    """`trust_clock` confirms a date that the node doubts."""

    trust_clock: bool = False


@dataclass(slots=True, kw_only=True)
class RecoveryInput(Input):
    """With `since`, only the memories that were deleted from that time on are recovered."""

    since: Timestamp = None


class RecoveryReport(Result):
    """What became of the memories that rules had deleted.

    The present rules would delete those that are `still_due`. The `refused` ones are held or
    restricted, have expired, have lost their agent, or were stored again.
    """

    recovered: int
    still_due: int
    refused: int


class SweepReport(CamelResult):
    """The rows that each step of retention removed."""

    graph_links_purged: int
    entities_orphaned: int
    tasks_purged: int
    embeddings_purged: int
    soft_deleted_purged: int
    history_purged: int
    graph_history_purged: int
    completed_jobs_purged: int
    dead_jobs_purged: int
    session_records_purged: int
    erasure_names_purged: int
    erasure_leaves_purged: int
    registers_purged: int
    memories_expired: int
    diffs_purged: int
    deliveries_purged: int
    a2a_tasks_purged: int
    recall_qa_purged: int
    tombstone_records_purged: int
    outbox_purged: int
    suppressed_texts_purged: int
    deferred: int
    failed_steps: list[str]
    forgotten_texts_purged: int = 0
    removal_marks_purged: int = 0


class RetentionState(RetentionPeriod):
    """A retention period, and the state of the step that enforces it, if there is one."""

    step: str | None = None
    due: int | None = None
    held: int | None = None  # due, but retained, as by a legal hold
    last_run: Time | None = None
    next_run: Time | None = None
    oldest: Omittable[Time | None] = UNSET  # of the memories that a rule covers
    warning: Omittable[str] = UNSET  # what may be wrong with a rule


class RetentionList(Result):
    """Retention by category of data; the rules come first, in their order."""

    retention: list[RetentionState]
    paused: Omittable[str] = UNSET  # why the node does not trust its clock


@operation(Permission.ADMIN, Route("POST", "/api/repair/retention-sweep"), rate="admin")
async def retention_sweep(call: Call, given: SweepInput) -> SweepReport:
    """Run the retention steps now; refused while the node doubts its clock."""
    worker = call.services.workers.retention
    if not await worker.clock.is_trusted():
        if not given.trust_clock:
            raise Conflict(
                f"nothing was deleted: {worker.clock.doubt}; if the date is right, confirm it "
                "with trust_clock, or with `mnemesh retention run --trust-clock`"
            )
        await worker.clock.confirm()
    return msgspec.convert(await worker.sweep(), SweepReport)


@operation(Permission.ADMIN, Route("POST", "/api/retention/recover"), rate="admin")
async def retention_recover(call: Call, given: RecoveryInput) -> RecoveryReport:
    """Recover the memories that retention rules have deleted, and that the rules would now keep."""
    services = call.services
    policy = services.workers.retention.rules.policy()
    done = await recovery.recover(
        services.writing, policy, given.since, actor=call.credential.actor
    )
    return RecoveryReport(done.recovered, done.still_due, done.refused)


@operation((*READERS, Permission.DIAGNOSTICS), Route("GET", "/api/retention"))
async def show_retention(call: Call, given: Nothing) -> RetentionList:
    """How long each category of data is kept and why, and the rows due for deletion."""
    worker = call.services.workers.retention
    policy = worker.rules.policy()
    periods = retention_periods(call.services.reloader.current, policy.rules)
    rows = msgspec.convert(periods, list[RetentionState])
    states = await worker.states()
    for row in rows:
        if row.category in states:
            _add_state(row, states[row.category])
    by_key = {row.rule: row for row in rows}
    for rule, state in (await worker.rule_states(policy)).items():
        row = by_key[rule.key]
        _add_state(row, state)
        row.oldest = iso_time(state.oldest)
        row.warning = policy.unknown_names(rule) or UNSET
    await worker.clock.is_trusted()
    return RetentionList(rows, paused=worker.clock.doubt or UNSET)


def _add_state(row: RetentionState, state: StepState) -> None:
    row.step = state.step
    row.due = state.due
    row.held = state.held
    row.last_run = iso_time(state.last_run)
    row.next_run = iso_time(state.next_run)
