"""Rows of `outbox`: frames that must reach a peer (transactional outbox).

A frame is inserted in the transaction that causes it. Only gossip changes its state. Bodies of
tombstones and fences contain no vector and no text. The body of a revision, a changed memory, is
only its timestamp; the newest state of the memory is read when the frame is sent.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from enum import StrEnum
from hashlib import sha256
from typing import NamedTuple

from storage.identity import clock
from storage.model import Hlc, MemoryId, NodeId, OutboxItem, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("outbox")


class OutboxTopic(StrEnum):
    """The kinds of frame, in order of priority."""

    ORDER_PLACED = "order.placed"  # a hold or a restriction, which must precede any deletion
    FENCE = "gossip.fence"
    NOTICE = "erasure.notice"  # signed request that the peer erase its copies
    TOMBSTONE = "gossip.tombstone"
    REVISION = "gossip.revision"
    DOCUMENT = "erasure.document"  # any other signed document of an erasure, such as a receipt
    HEAD = "ledger.head"
    ORDER_ENDED = "order.ended"  # it must not give back what an earlier erasure covers


_PRIORITY = {topic: rank for rank, topic in enumerate(OutboxTopic, -1)}
"""The values are stored with the rows."""


class Version(NamedTuple):
    """A new version or the withdrawal of a memory, with the peers that need not be told."""

    memory_id: MemoryId
    project_id: ProjectId
    hlc: Hlc
    origin: NodeId | None = None
    sender: NodeId | None = None


class WaitingDeletions(NamedTuple):
    """What a peer has yet to delete."""

    forgotten: int  # memories
    unshared: int  # memories
    erasures: int
    since: datetime  # when the oldest was queued

    @property
    def total(self) -> int:
        return self.forgotten + self.unshared + self.erasures


async def enqueue(
    tx: Tx,
    topic: OutboxTopic,
    peers: Sequence[NodeId],
    subject: bytes,
    body: bytes,
    *,
    project_id: ProjectId | None,
    now: datetime,
    replace: bool = False,
) -> int:
    """Add a frame for each peer; returns the number of new rows.

    `subject` is the key of the frame within its topic, such as a memory id. `replace` overwrites
    the body of an existing frame about the same subject and sends it again.
    """
    new = 0
    for peer in sorted(set(peers)):
        row_id = await tx.fetchval(
            SQL.upsert_frame if replace else SQL.insert_frame,
            topic=topic.value,
            peer=peer,
            project_id=project_id,
            subject=subject,
            body=body,
            priority=_PRIORITY[topic],
            now=now,
        )
        new += row_id is not None
    return new


async def enqueue_all(
    tx: Tx,
    topic: OutboxTopic,
    frames: Sequence[tuple[NodeId, ProjectId, bytes, bytes]],
    now: datetime,
) -> int:
    """Add (peer, project, subject, body) frames that do not exist yet; returns their number."""
    if not frames:
        return 0
    peers, projects, subjects, bodies = map(list, zip(*frames, strict=True))
    return await tx.execute(
        SQL.insert_frames,
        topic=topic.value,
        peers=peers,
        projects=projects,
        subjects=subjects,
        bodies=bodies,
        priority=_PRIORITY[topic],
        now=now,
    )


async def enqueue_versions(
    tx: Tx, versions: Sequence[Version], node_id: NodeId, now: datetime
) -> None:
    """Add a frame for each peer with a copy. No two versions may be of the same memory."""
    if versions:
        await tx.execute(
            SQL.insert_versions,
            memory_ids=[each.memory_id for each in versions],
            project_ids=[each.project_id for each in versions],
            versions=[clock.to_bytes(each.hlc) for each in versions],
            origins=[each.origin for each in versions],
            senders=[each.sender for each in versions],
            node_id=node_id,
            priority=_PRIORITY[OutboxTopic.REVISION],
            now=now,
        )


async def waiting_peers(tx: Tx) -> frozenset[NodeId]:
    """The peers that have unacknowledged frames."""
    return frozenset(row["peer"] for row in await tx.fetch(SQL.waiting_peers))


async def next_retry(tx: Tx, peer: NodeId, now: datetime) -> datetime | None:
    """When the next frame of a peer that is backing off now becomes due."""
    found: datetime | None = await tx.fetchval(SQL.next_retry, peer=peer, now=now)
    return found


async def ready(tx: Tx, peer: NodeId, now: datetime, limit: int) -> list[OutboxItem]:
    """Due frames for a peer, by priority. A sent frame is due again after its retry time."""
    return [
        OutboxItem(**dict(row))
        for row in await tx.fetch(SQL.ready, peer=peer, now=now, limit=limit)
    ]


async def mark_sent(tx: Tx, items: Sequence[OutboxItem], retry_at: datetime) -> None:
    """Record an attempt; the frames are due again at `retry_at` unless they are acknowledged."""
    ids = [item.id for item in items]
    digests = [sha256(item.body).digest() for item in items]
    await tx.execute(SQL.mark_sent, ids=ids, digests=digests, retry_at=retry_at)


async def mark_done(
    tx: Tx, topic: OutboxTopic, peer: NodeId, subjects: Sequence[bytes], now: datetime
) -> int:
    """Record a peer's acknowledgement; returns the number of frames marked as done."""
    rows = await tx.fetch(
        SQL.mark_done, topic=topic.value, peer=peer, subjects=list(subjects), now=now
    )
    return len(rows)


async def mark_forgotten(tx: Tx, known: Sequence[tuple[NodeId, MemoryId]], now: datetime) -> None:
    """Record that peers have the tombstones of these memories."""
    if known:
        peers, memory_ids = zip(*known, strict=True)
        await tx.execute(SQL.mark_forgotten, peers=peers, memory_ids=memory_ids, now=now)


async def mark_revised(
    tx: Tx, known: Sequence[tuple[NodeId, MemoryId, bytes]], now: datetime
) -> None:
    """Record that peers have these versions of memories; a frame of a newer one stays pending."""
    if known:
        peers, memory_ids, versions = map(list, zip(*known, strict=True))
        await tx.execute(
            SQL.mark_revised, peers=peers, memory_ids=memory_ids, versions=versions, now=now
        )


async def drop_other_heads(tx: Tx, peer: NodeId, kept: Sequence[bytes]) -> None:
    """Delete a peer's ledger heads (signed roots of the erasure log) with no subject in `kept`."""
    await tx.execute(SQL.delete_other_heads, peer=peer, kept=list(kept))


async def make_due(tx: Tx, peer: NodeId, now: datetime) -> None:
    """End the back-off of a peer's frames, after it connected."""
    await tx.execute(SQL.make_due, peer=peer, now=now)


async def release(tx: Tx, peers: Collection[NodeId], now: datetime) -> None:
    """Abandon the frames of peers that left permanently."""
    await tx.execute(SQL.release, peers=list(peers), now=now)


async def counts(tx: Tx) -> list[tuple[str, str, int, datetime]]:
    """(topic, state, number of frames, creation of the oldest)."""
    return [
        (row["topic"], row["state"], row["n"], row["oldest"]) for row in await tx.fetch(SQL.counts)
    ]


async def has_documents(tx: Tx, *, except_prefix: bytes) -> bool:
    """Whether a notice or a document is unacknowledged, apart from those with this prefix."""
    return bool(await tx.fetchval(SQL.has_documents, prefix=except_prefix))


async def waiting_deletions(tx: Tx) -> dict[NodeId, WaitingDeletions]:
    """The unacknowledged deletions by peer, the longest wait first."""
    rows = await tx.fetch(SQL.waiting_deletions)
    return {peer: WaitingDeletions(*counts) for peer, *counts in rows}


async def backlog(tx: Tx) -> dict[NodeId, int]:
    """The number of unacknowledged deletions, new versions and erasure documents, by peer."""
    return {row["peer"]: row["n"] for row in await tx.fetch(SQL.backlog)}


async def progress(tx: Tx, topic: OutboxTopic, subject: bytes) -> dict[NodeId, str]:
    """The state of the frame about one subject, by peer."""
    rows = await tx.fetch(SQL.of_subject, topic=topic.value, subject=subject)
    return {row["peer"]: row["state"] for row in rows}


async def drop_done(tx: Tx, before: datetime, limit: int) -> int:
    """Delete at most `limit` frames that were finished before a time; returns their number."""
    return len(await tx.fetch(SQL.delete_done, before=before, limit=limit))
