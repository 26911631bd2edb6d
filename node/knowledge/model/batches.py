"""Decides which waiting texts share a request, and how long a live conversation waits. No IO."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Final

from node.knowledge.labels import shared_labels
from node.knowledge.model.passages import MAX_CHARACTERS, Passage, passage_of
from storage.conversations import LONGEST_SILENCE
from storage.model import Memory, MemoryId
from storage.rows.maintenance.model_jobs import EXTRACT, BatchLimits, Job

ATTEMPTS: Final = 3
BATCH_LIMITS: Final = BatchLimits(
    texts=20,
    characters=MAX_CHARACTERS,
    # Replies are long and hold few facts. Counting bytes keeps Chinese within the model's context.
    reply_bytes=4,
    gaps=3,
    shortest_pause=timedelta(minutes=1),
    longest_pause=timedelta(minutes=10),
    longest_wait=LONGEST_SILENCE,
)
RETRIED_TOGETHER: Final = 5
"""So many texts share a request after an answer that was too long or too slow."""


def batch_of(jobs: Sequence[Job], rows: Mapping[MemoryId, Memory]) -> list[tuple[Job, Passage]]:
    """The first job and those that fit its request, with their next passages.

    Each failure of the first job halves the size of the request.
    """
    head, *others = jobs
    halvings = min(_failures(head), ATTEMPTS)
    room = float(MAX_CHARACTERS // 2**halvings)
    first = rows[head.memory_id]
    passage = passage_of(first, head.start, int(room / _weight(first)))
    batch = [(head, passage)]
    room -= len(passage.text) * _weight(first)
    for job in _companions(head, others):
        row = rows[job.memory_id]
        if shared_labels(row) != shared_labels(first):
            continue
        room -= len(row.content) * _weight(row)
        if room < 0:
            break
        whole_text = passage_of(row, 0, len(row.content) + MAX_CHARACTERS)
        batch.append((job, whole_text))
    return batch


def room_beside(job: Job, full_room: int) -> int:
    """The room in a job's request for known claims or earlier turns. Each failure halves it."""
    failures = _failures(job)
    is_last_attempt = failures >= ATTEMPTS - 1
    if is_last_attempt:
        return 0  # the server may refuse one of those texts, and not the job's own
    divisor: int = 2**failures
    return full_room // divisor


def _failures(job: Job) -> int:
    return job.attempts + job.timeouts


def _companions(head: Job, others: Sequence[Job]) -> list[Job]:
    """The jobs that may share the request of `head`."""
    if head.kind != EXTRACT:
        return []
    failures = _failures(head)
    alike = [each for each in others if each.start == 0 and _failures(each) == failures]
    if failures == 0:
        return alike
    if failures == 1 and _was_too_large(head):
        too_large = [each for each in alike if _was_too_large(each)]
        return too_large[: RETRIED_TOGETHER - 1]
    return []


def _was_too_large(job: Job) -> bool:
    """Whether the answer to a job's request was cut off or took too long."""
    return job.was_cut_off or job.timeouts > 0


def _weight(row: Memory) -> float:
    """How much of a request's room one character of a text takes."""
    if row.who != "assistant" or not row.content:
        return 1.0
    return len(row.content.encode()) / len(row.content) / BATCH_LIMITS.reply_bytes
