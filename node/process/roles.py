"""The roles of the processes that share a node's database, and a reader's connections to it."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from storage.settings import DatabaseSettings

READER_READS: Final = DatabaseSettings(pool_min=0, pool_max=4)
READER_WRITES: Final = DatabaseSettings(pool_min=0, pool_max=1, idle_in_transaction_timeout=3.0)
"""A paused reader must not hold its locks for long."""
READER_CONNECTIONS: Final = READER_READS.pool_max + READER_WRITES.pool_max + 2
"""Of one reader, with its two sessions."""


class Role(StrEnum):
    """What a process does for its node. A single node is active."""

    ACTIVE = "active"  # holds the database lock: writes, signs and gossips
    STANDBY = "standby"  # waits for the lock
    READER = "reader"  # serves reads
