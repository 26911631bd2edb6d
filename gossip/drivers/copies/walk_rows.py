"""The rows of walks, and the commits of this node's own walks that start after their memory's.

The steps of peers' diffs are committed with their copies, by `copy_store.py`.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Final

from gossip.cores.walk_events import Persist, SeenWalk
from gossip.drivers.copies.inbound import Inbound, Outdated, check_not_deleted
from gossip.replica import Replica
from storage.errors import Tombstoned
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows
from storage.rows.mesh import diffs, walk_steps
from storage.rows.mesh.walk_steps import WalkStep

KEPT_AFTER_EXPIRY: Final = timedelta(hours=24)


def step_row(inbound: Inbound, persist: Persist, now: datetime) -> WalkStep:
    """What a `Persist` writes beside the copy itself."""
    record = inbound.record
    seen = persist.seen
    return WalkStep(
        memory_id=record.memory,
        project_id=record.project,
        agent_id=record.agent,
        recipients=[intent.peer for intent in persist.intents],
        at=now,
        drop_after=datetime.fromtimestamp(seen.expires_ms / 1000, UTC) + KEPT_AFTER_EXPIRY,
        diff_id=seen.diff_id,
        first_hlc=seen.first_hlc,
        energy_in=seen.energy_in,
        energy_out=seen.energy_out,
        fanout=seen.fanout,
        sent=seen.sent,
        senders=seen.senders,
        outcome=seen.outcome,
    )


def seen_from_row(seen: diffs.SeenRow, expires_ms: int) -> SeenWalk:
    """Convert a row of the table `seen` to a `SeenWalk`."""
    return SeenWalk(
        diff_id=seen.diff_id,
        first_hlc=seen.first_hlc,
        expires_ms=expires_ms,
        energy_in=seen.energy_in,
        energy_out=seen.energy_out,
        sent=seen.sent,
        senders=seen.senders,
        outcome=seen.outcome,
    )


async def save_own_steps(
    tx: Tx, replica: Replica, steps: Mapping[Inbound, WalkStep]
) -> set[MemoryId]:
    """Write the steps of this node's diffs that are current and not deleted; returns the memories.

    The rows are locked first, so a concurrent deletion either sees the new holders or has already
    removed the row.
    """
    versions = await diffs.lock_versions(tx, [each.record.memory for each in steps])
    current = [each for each in steps if versions.get(each.record.memory) == each.hlc]
    rows = [each.as_earlier_row() for each in current]
    scopes = earlier_rows.memory_scopes(replica.node.scopes.handle_key, rows)
    return await walk_steps.save_undeleted(tx, [steps[each] for each in current], scopes)


async def save_own_step(tx: Tx, replica: Replica, inbound: Inbound, step: WalkStep) -> None:
    """Write any step of a diff of this node. Raises ScopeErased, Tombstoned and Outdated."""
    versions = await diffs.lock_versions(tx, [step.memory_id])
    if not versions:
        raise Tombstoned()
    if versions[step.memory_id] != inbound.hlc:
        raise Outdated()
    await check_not_deleted(tx, replica, inbound)
    await walk_steps.save(tx, [step])
