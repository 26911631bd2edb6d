"""Brings back the memories that a mistaken rule has deleted.

The corrected rules say what returns: everything that a rule has deleted, and that the rules would
now keep. What people and agents have deleted stays deleted, also if a rule had been first.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from node.memory.context import WriteContext
from node.memory.undelete import undelete_derived, undelete_row
from node.sessions.store import summary_source
from node.workers.policy.rules import Policy
from storage.errors import NotHome, ScopeErased
from storage.memory_changes import Cause
from storage.model import ID_BYTES, AgentId, Memory, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.deletion.user_scopes import UserRestricted
from storage.rows.maintenance import cohorts
from storage.rows.maintenance.cohorts import DeletedMemory
from storage.rows.memory import memories
from storage.rows.memory.sessions import SUMMARY
from storage.rows.search import cluster_rows

SLICE_ROWS: Final = 32
LAST_ID: Final = b"\xff" * ID_BYTES
REASON: Final = "the retention rules keep it now"


@dataclass(slots=True)
class Recovery:
    """What became of the memories that rules had deleted."""

    recovered: int = 0
    """Includes derived memories."""
    still_due: int = 0
    refused: int = 0
    """They are held or restricted, have expired, have lost their agent, or were stored again."""


async def recover(
    context: WriteContext, policy: Policy, since: datetime | None, *, actor: str
) -> Recovery:
    """Recover what was deleted since a time, and is not due any more. Can be repeated.

    The latest deletion comes first, so of two values of a key the newer one returns.
    """
    now = context.now()
    window_start = now - timedelta(milliseconds=context.settings.soft_deleted_ttl_ms)
    start = max(since or window_start, window_start)
    done = Recovery()
    for summaries in (False, True):  # a summary returns only after all of its turns
        before = (now, LAST_ID)
        while page := await context.db.read(
            cohorts.deleted_by_rules, before, start, SLICE_ROWS, summaries=summaries
        ):
            kept = [each.id for each in page if not _is_due(policy, each, now)]
            done.still_due += len(page) - len(kept)
            if kept:
                await _recover_slice(context, policy, kept, actor, done)
            before = (page[-1].deleted_at, page[-1].id)
    return done


def _is_due(policy: Policy, deleted: DeletedMemory, now: datetime) -> bool:
    return policy.rule_that_deletes(deleted.labels, deleted.since, now) is not None


async def _recover_slice(
    context: WriteContext, policy: Policy, ids: Sequence[MemoryId], actor: str, done: Recovery
) -> None:
    async def work(tx: Tx) -> tuple[set[MemoryId], set[MemoryId]]:
        await context.derivations.lock_owners(tx, ids)
        rows = await _lock_recoverable(tx, context, ids)
        dependent = await cohorts.with_deleted_sources(tx, ids)
        dependent -= {row.id for row in rows if _outlasts_its_turns(policy, row)}
        await cluster_rows.mark_dirty_with(tx, ids)
        for row in rows:
            if row.id in dependent:
                continue
            if await undelete_row(tx, context, row, actor=actor, reason=REASON):
                await undelete_derived(tx, context, row, actor=actor)
        return {*tx.changes.restored}, dependent

    restored, dependent = await context.publisher.commit(work)
    done.recovered += len(restored)
    done.still_due += len(dependent)
    done.refused += len({*ids} - dependent - restored)


def _outlasts_its_turns(policy: Policy, row: Memory) -> bool:
    """A summary that a caller gave can, unlike one that a model derived from the turns."""
    is_given = row.source_type == SUMMARY and row.source_id == summary_source(row.sequence or "")
    return is_given and policy.has_own_rule(row)


async def _lock_recoverable(tx: Tx, context: WriteContext, ids: Sequence[MemoryId]) -> list[Memory]:
    """The rows that are still deleted by a rule, and that nothing forbids changing, in order."""
    locked = {row.id: row for row in await memories.by_ids(tx, ids, lock=True)}
    rows = [locked[each] for each in ids if each in locked]
    by_rules = await memories.hidden_by(tx, ids, Cause.RULE)
    exempt = await cohorts.exempt_among(tx, ids)
    owners = {(row.agent_id, row.project_id, row.user_id) for row in rows}
    writable = {owner for owner in owners if await _is_writable(tx, context, *owner)}
    return [
        row
        for row in rows
        if row.id in by_rules and row.id not in exempt
        if (row.agent_id, row.project_id, row.user_id) in writable
    ]


async def _is_writable(
    tx: Tx, context: WriteContext, agent_id: AgentId, project_id: ProjectId | None, user: str | None
) -> bool:
    try:
        await context.node.scopes.epochs_for_write(tx, agent_id, project_id)
        await user_scopes.check_writable(tx, agent_id, project_id, user)
    except (NotHome, ScopeErased, UserRestricted):
        return False
    return True
