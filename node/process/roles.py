"""The roles of the processes that share a node's database."""

from __future__ import annotations

from enum import StrEnum


class Role(StrEnum):
    """What a process does for its node. A single node is active."""

    ACTIVE = "active"  # holds the database lock: writes, signs and gossips
    STANDBY = "standby"  # waits for the lock
    READER = "reader"  # serves reads
