"""The marks against which a write is checked that has waited in a queue; see `removal_marks.py`.

A forget by filters is a row of `forgotten_texts` too, so that it expires, moves and is erased like
the others. Its `session_mark` stands for the owner, its `turn_mark` is the marks of its conditions
in a row, and its period runs from `said_at` to `stamp`.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from hashlib import blake2b
from itertools import batched
from typing import NamedTuple

from storage.identity import clock
from storage.model import AgentProfile, Hlc, to_ms
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion.removal_marks import MARK_BYTES

SQL = load("queue_marks")


class FilterMark(NamedTuple):
    """A forget of the owner's memories from a period that meet all conditions."""

    owner: bytes
    conditions: frozenset[bytes]
    since: datetime | None
    until: Hlc


class Left(NamedTuple):
    """What removals have left since a write was made."""

    has_session: bool
    texts: set[bytes]
    filters: list[frozenset[bytes]]


async def add_filters(
    tx: Tx, agent: AgentProfile, marks: Sequence[FilterMark], expires_at: datetime
) -> None:
    """Store the marks of a forget by filters."""
    rows = []
    for mark in marks:
        conditions = b"".join(sorted(mark.conditions))
        rows.append(
            {
                "agent_id": agent.id,
                "project_id": agent.project_id,
                "user_id": agent.user_id,
                "identity": blake2b(mark.owner + conditions, digest_size=MARK_BYTES).digest(),
                "owner": mark.owner,
                "conditions": conditions,
                "since": mark.since,
                "until": mark.until,
                "expires_at": expires_at,
            }
        )
    await tx.executemany(SQL.add_filter, rows)


async def left_since(
    tx: Tx, at: datetime, *, session: bytes | None, texts: Sequence[bytes], owners: Sequence[bytes]
) -> Left:
    """Which of these marks have been left since `at`, and the owners' filters that include it."""
    stamp = clock.from_millis(max(to_ms(at), 0))
    (row,) = await tx.fetch(
        SQL.left_since, at=at, stamp=stamp, session=session, texts=texts, owners=owners
    )
    filters = [
        frozenset(map(bytes, batched(each, MARK_BYTES, strict=True))) for each in row["filters"]
    ]
    return Left(row["has_session"], set(row["texts"]), filters)
