"""The summary of a traversal that a node keeps for each agent."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec


class WalkReport(msgspec.Struct, frozen=True):
    """The last walk of an agent, without texts and names."""

    at: datetime
    begun_at: Sequence[tuple[bytes, str]]
    """The start entities, each with the reason from `STARTS`."""
    entities: int
    claims: int
    """Number of claims, including memories that only mention an entity."""
    constraints: int  # claims that state a rule
    is_complete: bool
    """False when the walk failed or took too long."""
    timed_out: bool
    source: str | None
    """The reason of the start entities that are not pinned, else `session_key` if there is one."""
    user_id: str | None = None
    """The end user of the recall; only calls for this user get the report."""
