"""Rows of `recall_log`: the search queries (recalls) of agents, with the ids of their hits."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import datetime
from typing import Final

from storage.model import AgentId, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.users import GENERAL, UserId, UserView

SQL = load("logged_recalls")

MOST: Final = 100_000
"""Most rows that are kept, however recent they are."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedRecall:
    """A query, and the hits with their scores, best first."""

    agent_id: AgentId
    project_id: ProjectId | None
    """The agent's project."""
    query: str
    memory_ids: Sequence[MemoryId]
    scores: Sequence[float]
    duration_ms: float
    created_at: datetime
    user_id: UserId | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredRecall(LoggedRecall):
    """A row of the log."""

    id: int


async def insert(tx: Tx, recalls: Sequence[LoggedRecall]) -> None:
    """Log recalls, except those with a hit that was deleted meanwhile."""
    for each in recalls:
        values = asdict(each)
        await tx.execute(SQL.insert_recall, question=values.pop("query"), **values)


async def page(
    tx: Tx,
    *,
    agent_id: AgentId | None,
    without_hits: bool,
    since: datetime | None,
    limit: int,
    offset: int,
    users: UserView = GENERAL,
) -> list[StoredRecall]:
    """Logged recalls, newest first; optionally only of one agent, or only those without hits."""
    rows = await tx.fetch(
        SQL.page_of_recalls,
        agent_id=agent_id,
        without_hits=without_hits,
        user_id=users.user_id,
        all_users=users.all_users,
        since=since,
        limit=limit,
        offset=offset,
    )
    return [StoredRecall(**dict(row)) for row in rows]


async def owners(
    tx: Tx, ids: Sequence[MemoryId]
) -> dict[MemoryId, tuple[AgentId, ProjectId | None]]:
    """The agent and the project of each logged query whose UUID (`question_id`) is in `ids`."""
    rows = await tx.fetch(SQL.owners, ids=list(ids))
    return {row["question_id"]: (row["agent_id"], row["project_id"]) for row in rows}


async def drop_old(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old recalls, and the oldest above 100,000; returns their number."""
    return await tx.execute(SQL.delete_recalls, before=before, most=MOST, limit=limit)
