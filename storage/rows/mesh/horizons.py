"""Rows of `horizons`: up to when this node has discarded deletion records, and when it last synced.

`gossip/cores/horizon.py` explains their use. Times are in milliseconds since 1970.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from storage.model import NodeId, ProjectId, to_ms
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("horizons")
USUAL_DELAY: Final = timedelta(hours=12)
"""A record that waits no longer for a running member does not count as missed."""


class ProjectTimes(NamedTuple):
    """The times of one project on this node."""

    joined_ms: int
    synced_ms: int  # of the last pull of deletions from any member
    horizon_ms: int


async def of_projects(tx: Tx) -> dict[ProjectId, ProjectTimes]:
    """The times of all projects."""
    return {project: ProjectTimes(*times) for project, *times in await tx.fetch(SQL.all_horizons)}


async def note_joined(tx: Tx, project_id: ProjectId, now_ms: int) -> None:
    """Begin the times of a project, unless it has some."""
    await tx.execute(SQL.note_joined, project_id=project_id, now_ms=now_ms)


async def note_synced(tx: Tx, project_id: ProjectId, peer_id: NodeId, now_ms: int) -> None:
    """Record a pull of a peer's deletions."""
    await tx.execute(SQL.note_synced_with, peer_id=peer_id, project_id=project_id, now_ms=now_ms)
    await tx.execute(SQL.note_synced, project_id=project_id, now_ms=now_ms)


async def note_reported(tx: Tx, project_id: ProjectId, peer_id: NodeId, reported_ms: int) -> None:
    """Record when a peer last pulled this node's deletions, by its own clock."""
    await tx.execute(
        SQL.note_reported, peer_id=peer_id, project_id=project_id, reported_ms=reported_ms
    )


async def note_missed(tx: Tx, project_id: ProjectId, acked: int, until: datetime) -> None:
    """Count the age of the records after `acked` from `until`, when a member ran without them.

    A backup of that member from then needs the records for as long as it may be restored.
    """
    await tx.execute(
        SQL.note_missed, project_id=project_id, acked=acked, until=until, before=until - USUAL_DELAY
    )


async def raise_horizon(tx: Tx, project_id: ProjectId, horizon_ms: int) -> None:
    """Raise the horizon of a project; it never falls."""
    await tx.execute(SQL.raise_horizon, project_id=project_id, horizon_ms=horizon_ms)


async def note_discarded(tx: Tx, arrivals: Iterable[tuple[ProjectId, datetime]]) -> None:
    """Raise the horizons to the times at which discarded records arrived here."""
    newest = dict(sorted(arrivals))
    for project_id, arrived_at in newest.items():
        await raise_horizon(tx, project_id, to_ms(arrived_at))
