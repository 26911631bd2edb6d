"""Decides which waiting texts share a request, and how long a live conversation waits. No IO."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Final

from node.knowledge.labels import shared_labels
from node.knowledge.model.passages import MAX_CHARACTERS, Passage, passage_of
from storage.conversations import LONGEST_SILENCE
from storage.model import Memory, MemoryId
from storage.rows.maintenance.model_jobs import EXTRACT, Job, Patience

ATTEMPTS: Final = 3
PATIENCE: Final = Patience(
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
    """The first job and those that fit its request, with their next passages."""
    head = jobs[0]
    failures = min(_failures(head), ATTEMPTS)
    room = float(MAX_CHARACTERS >> failures)
    first = rows[head.memory_id]
    passage = passage_of(first, head.start, int(room / _weight(first)))
    batch = [(head, passage)]
    room -= len(passage.text) * _weight(first)
    for job in _companions(head, jobs[1:]):
        row = rows[job.memory_id]
        if shared_labels(row) == shared_labels(first):
            if (room := room - len(row.content) * _weight(row)) < 0:
                break
            batch.append((job, passage_of(row, 0, len(row.content) + MAX_CHARACTERS)))
    return batch


def room_beside(job: Job, most: int) -> int:
    """The room for other texts. The last attempt has none, in case the server refuses one."""
    return most >> _failures(job) if _failures(job) < ATTEMPTS - 1 else 0


def _failures(job: Job) -> int:
    return job.attempts + job.timeouts


def _companions(head: Job, others: Sequence[Job]) -> list[Job]:
    alike = [each for each in others if not each.start and _failures(each) == _failures(head)]
    if head.kind == EXTRACT and not _failures(head):
        return alike
    if head.kind == EXTRACT and _failures(head) == 1 and (head.was_cut_off or head.timeouts):
        return [each for each in alike if each.was_cut_off or each.timeouts][: RETRIED_TOGETHER - 1]
    return []


def _weight(row: Memory) -> float:
    """How much of a request's room one character of a text takes."""
    if row.who != "assistant" or not row.content:
        return 1.0
    return len(row.content.encode()) / len(row.content) / PATIENCE.reply_bytes
