"""The language model's rows of `memory_jobs`: texts to extract, and sessions to summarise.

The job of a session is that of its last turn. There is one worker, so jobs are not leased.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

import msgspec

from storage.model import AgentId, MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.model_inputs import Sendable
from storage.rows.local import node_state
from storage.rows.memory.sessions import Session

SQL = load("model_jobs")
EXTRACT: Final = "extract"
_POSITION: Final = "extraction_position"
_FACT_COUNT: Final = "extracted_facts:"


class Job(msgspec.Struct, frozen=True):
    """A pending job."""

    id: int
    kind: str
    memory_id: MemoryId
    attempts: int
    """Unusable answers for its current passage."""
    timeouts: int
    start: int
    """Characters of its text that are done."""
    is_repeat: bool
    """Whether its text has been read before, and has lost a fact since."""
    ended_by: MemoryId | None
    """What had replaced the facts that it has lost."""
    was_cut_off: bool
    """Whether the last answer about it was too long."""


class BatchLimits(msgspec.Struct, frozen=True):
    """When the waiting turns of a live conversation are sent: once they fill a request or pause."""

    texts: int
    """This many texts fill a request."""
    characters: int
    """This many characters fill a request."""
    reply_bytes: int
    """This many bytes of an assistant's turn count as one character."""
    gaps: int
    """A silence is a pause if it lasts this many times the longest recent gap between turns."""
    shortest_pause: timedelta
    """A shorter silence is never a pause."""
    longest_pause: timedelta
    """A longer silence is always a pause."""
    longest_wait: timedelta
    """A turn is sent after this time, even without a pause."""


class FactCounts(msgspec.Struct, frozen=True):
    """What the check of evidence did with the facts in a model's answers."""

    accepted: int
    quoted: int
    """Facts whose quote was kept in place of the model's wording."""
    dropped: int


class ToReview(msgspec.Struct, frozen=True):
    """The pending proposals of one agent and user."""

    agent_id: AgentId
    user_id: str | None
    proposals: int


async def position(tx: Tx) -> datetime | None:
    """The time up to which all new texts have a job; None if extraction was off."""
    value = await node_state.get(tx, _POSITION)
    return datetime.fromisoformat(value.decode()) if value else None


async def set_position(tx: Tx, at: datetime | None) -> None:
    """See `position`."""
    await node_state.put(tx, _POSITION, b"" if at is None else at.isoformat().encode())


async def enqueue(tx: Tx, rule: Sendable, since: datetime) -> None:
    """Add jobs for the sendable texts that were stored or edited since a time."""
    await tx.execute(SQL.enqueue, since=since, **rule.arguments())


async def enqueue_summary(tx: Tx, session: Session, now: datetime) -> None:
    """Add the job of a session."""
    owner = {name: getattr(session, name) for name in ("agent_id", "project_id", "user_id", "key")}
    await tx.execute(SQL.enqueue_summary, now=now, **owner)


async def next_batch(tx: Tx, limits: BatchLimits, now: datetime) -> list[Job]:
    """The next due job, then others of its kind for the same agent, user, scope and sequence."""
    rows = await tx.fetch(
        SQL.next_batch,
        limit=limits.texts,
        characters=limits.characters,
        reply_bytes=limits.reply_bytes,
        gaps=limits.gaps,
        shortest_pause=limits.shortest_pause,
        longest_pause=limits.longest_pause,
        waiting_since=now - limits.longest_wait,
        now=now,
    )
    return [Job(**dict(row)) for row in rows]


async def read_again(tx: Tx, *, lost: Sequence[MemoryId], gone: Sequence[MemoryId]) -> None:
    """Queue the other sources of the facts that are about to be `lost` with the texts `gone`."""
    await tx.execute(SQL.read_again, lost=list(lost), gone=list(gone))


async def never_read_again(tx: Tx, *, facts: Sequence[MemoryId]) -> None:
    """Keep `read_again` from bringing back these facts, which are about to be forgotten."""
    counts = [_FACT_COUNT + name for name in FactCounts.__struct_fields__]
    await tx.execute(SQL.never_read_again, facts=list(facts), counts=counts)


async def complete(tx: Tx, jobs: Sequence[Job], now: datetime) -> None:
    """Complete jobs."""
    await tx.execute(SQL.complete, ids=[each.id for each in jobs], now=now)


async def advance(tx: Tx, job: Job, start: int) -> None:
    """Record that a text is done up to `start`."""
    await tx.execute(SQL.advance, id=job.id, start=start)


async def postpone(tx: Tx, jobs: Sequence[Job], now: datetime) -> None:
    """Count a timeout, and move the jobs behind the others."""
    await tx.execute(SQL.postpone, ids=[each.id for each in jobs], now=now)


async def fail(
    tx: Tx,
    jobs: Sequence[Job],
    attempts: int,
    error: str,
    now: datetime,
    cut_off_at: int | None = None,
) -> None:
    """Count a failure; after `attempts` of them a job is dead.

    `cut_off_at` is the limit of output tokens, if the answer has used it up.
    """
    ids = [each.id for each in jobs]
    await tx.execute(
        SQL.fail, ids=ids, attempts=attempts, error=error, now=now, cut_off_at=cut_off_at
    )


async def revive_cut_off(tx: Tx, limit: int) -> None:
    """Queue the dead jobs again whose last answer was cut off at fewer tokens than `limit`."""
    await tx.execute(SQL.revive_cut_off, limit=limit)


async def waiting(tx: Tx) -> int:
    """The number of pending jobs."""
    return int(await tx.fetchval(SQL.waiting))


async def to_review(tx: Tx, limit: int) -> tuple[int, list[ToReview]]:
    """The number of pending proposals on the node, and the `limit` owners that have most."""
    rows = await tx.fetch(SQL.to_review, limit=limit)
    owners = [ToReview(row["agent_id"], row["user_id"], row["count"]) for row in rows]
    return (rows[0]["total"] if rows else 0), owners


async def count_facts(tx: Tx, counts: FactCounts) -> None:
    """Add to the totals of `fact_counts`."""
    for name, count in msgspec.structs.asdict(counts).items():
        if count:
            await tx.execute(SQL.add_to_count, key=_FACT_COUNT + name, count=count)


async def fact_counts(tx: Tx) -> FactCounts:
    """The totals of all answers so far."""
    stored = [await node_state.get(tx, _FACT_COUNT + name) for name in FactCounts.__struct_fields__]
    return FactCounts(*(int(each or 0) for each in stored))
