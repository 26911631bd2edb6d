"""What a node keeps in order to notice that its external database has changed."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from storage.postgres.node_lock import NodeLock
from storage.rows.deletion.deletion_log import DeletionLog


@dataclass(frozen=True, slots=True)
class Rollback:
    """The database had gone back in time when this run began."""

    at: datetime
    deletions: int  # transactions that were applied again


@dataclass(frozen=True, slots=True)
class Failover:
    """What a node on an external database needs to survive a change of its server."""

    lock: NodeLock
    deletions: DeletionLog
    run_id: bytes
    rollback: Rollback | None
