"""Finds the memories that retention rules delete, without reading those that they keep.

A cohort is the set of undeleted memories with equal labels, so one rule decides about all of it.
One index sorts each cohort by age. A million turns of one agent are a single cohort, and reading
its oldest row tells whether any of them is due, whatever the rules are.

Source ids are nearly unique, so the index leaves them out. The memories whose source id a rule
names are looked up separately, and form cohorts of their own.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, NamedTuple

from storage.model import AgentId, Memory, MemoryId, ProjectId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.memory import memories

SQL = load("cohorts")


class Labels(NamedTuple):
    """The fields of a memory by which rules select it."""

    agent_id: AgentId
    project_id: ProjectId | None
    type: str
    source_type: str | None
    source_id: str | None
    tags: Sequence[str]
    pinned: bool
    is_chat_item: bool = False  # see the SQL function of that name

    @classmethod
    def of(cls, row: Memory) -> Labels:
        """The labels of a memory that is not a key-value item."""
        return cls(
            agent_id=row.agent_id,
            project_id=row.project_id,
            type=row.type,
            source_type=row.source_type,
            source_id=row.source_id,
            tags=row.tags,
            pinned=row.pinned,
        )


class Cohort(NamedTuple):
    """Memories with equal labels, none of which is from before `oldest`."""

    key: bytes
    labels: Labels
    oldest: datetime


class AgeLimit(NamedTuple):
    """The memories of these cohorts are due if they are from before `cutoff`."""

    cohorts: Sequence[Cohort]
    cutoff: datetime
    with_dependents: bool
    """Whether that includes derived memories and summaries whose sources are still there."""
    named_sources: Sequence[str]
    """The source ids that have cohorts of their own."""


class Coverage(NamedTuple):
    """The time of the oldest of some memories, how many are due, and how many of those are held."""

    oldest: datetime | None = None
    due: int = 0
    held: int = 0

    def joined(self, other: Coverage) -> Coverage:
        """The coverage of both sets of memories."""
        oldest = min(filter(None, (self.oldest, other.oldest)), default=None)
        return Coverage(oldest, self.due + other.due, self.held + other.held)


class DeletedMemory(NamedTuple):
    """A deleted memory, and the time from which its TTL had counted."""

    id: MemoryId
    deleted_at: datetime
    labels: Labels
    since: datetime


async def page(tx: Tx, after: bytes, limit: int) -> list[Cohort]:
    """The cohorts that follow a key, including those of other nodes' agents."""
    await tx.execute(memories.SQL.plan_by_index)
    return [*map(_cohort, await tx.fetch(SQL.page, after=after, limit=limit))]


async def of_sources(tx: Tx, source_ids: Sequence[str]) -> list[Cohort]:
    """The cohorts of the memories with these source ids."""
    return [*map(_cohort, await tx.fetch(SQL.of_sources, named_sources=source_ids))]


async def coverage(tx: Tx, limit: AgeLimit) -> Coverage:
    """What an age limit applies to."""
    await tx.execute(memories.SQL.plan_by_index)
    (row,) = await tx.fetch(SQL.coverage, **_arguments(limit))
    return Coverage(*row)


async def lock_due(tx: Tx, limit: AgeLimit, count: int) -> tuple[list[Memory], list[Cohort]]:
    """Up to `count` memories that are due and not held, and the cohorts that may have more.

    Those cohorts begin where this call has ended, so that held memories are not read again.
    """
    await tx.execute(memories.SQL.plan_by_index)
    found = await tx.fetch(SQL.lock_due, **_arguments(limit), limit=count)
    rows = await memories.by_ids(tx, [each["id"] for each in found])
    if len(found) < count:
        return rows, []
    last_number, reached = max((each["number"], each["since"]) for each in found)
    begun, *untouched = limit.cohorts[last_number - 1 :]
    return rows, [begun._replace(oldest=reached), *untouched]


async def lock_summaries(tx: Tx, turn_ids: Sequence[MemoryId]) -> list[Memory]:
    """The stored summaries of the sessions of these turns, unless they are pinned or held."""
    found = await tx.fetch(SQL.summaries_of_turns, ids=list(turn_ids))
    return await memories.lock_live(tx, [row["id"] for row in found]) if found else []


async def deleted_by_rules(
    tx: Tx,
    before: tuple[datetime, MemoryId],
    since: datetime,
    limit: int,
    *,
    summaries: bool,
) -> list[DeletedMemory]:
    """What rules have deleted, the latest first: either summaries of sessions, or the others."""
    await tx.execute(memories.SQL.plan_by_index)
    deleted_at, memory_id = before
    rows = await tx.fetch(
        SQL.deleted_by_rules,
        deleted_at=deleted_at,
        id=memory_id,
        since=since,
        summaries=summaries,
        limit=limit,
    )
    return [DeletedMemory(row["id"], row["deleted_at"], _labels(row), row["since"]) for row in rows]


async def with_deleted_sources(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of `ids` that derive from a deleted memory, or sum up a turn that a rule deleted."""
    rows = await tx.fetch(SQL.with_deleted_sources, ids=list(ids))
    return {row["id"] for row in rows}


async def exempt_among(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of `ids` that are held or restricted, or whose agent or project is being erased."""
    return {row["id"] for row in await tx.fetch(SQL.exempt_among, ids=list(ids))}


def _labels(row: Record) -> Labels:
    return Labels._make(row[name] for name in Labels._fields)


def _cohort(row: Record) -> Cohort:
    return Cohort(row["key"], _labels(row), row["oldest"])


def _arguments(limit: AgeLimit) -> dict[str, Any]:
    return {
        "keys": [each.key for each in limit.cohorts],
        "source_ids": [each.labels.source_id for each in limit.cohorts],
        "starts": [each.oldest for each in limit.cohorts],
        "cutoff": limit.cutoff,
        "with_dependents": limit.with_dependents,
        "named_sources": limit.named_sources,
    }
