"""The baseline: pgvector's HNSW index, alone and with full-text search in one statement."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ops.bench.hybrid_sql import NEAREST, open_fused
from ops.bench.peer_postgres import baseline_server
from ops.bench.real_corpus import Question, RealCorpus
from ops.bench.request_load import by_tasks
from ops.bench.result import Timing

SQL_ROWS: Final = 300_000
"""Maximum rows of the baseline, whose index builds take longer than everything else."""
EFS: Final = (40, 100, 200, 400, 600, 1_000)
"""Values of HNSW's `ef`, of which the first that reaches the node's recall is timed."""
ASKED: Final = 200
FUSED: Final = 64
"""Hybrid queries; few, since one with a common word ranks most of the rows."""


@dataclass(frozen=True, slots=True)
class SqlTimings:
    """The timings of PostgreSQL over `rows` texts."""

    rows: int
    fused: Timing
    """Hybrid searches by 16 clients."""
    nearest: list[tuple[float, Timing]]
    """(recall, timing) of vector searches, by increasing `ef`."""

    def nearest_at(self, recall: float) -> tuple[float, Timing]:
        """The fastest search with this recall, else the best."""
        return next((each for each in self.nearest if each[0] >= recall), self.nearest[-1])


def measure_sql(folder: Path, corpus: RealCorpus, rows: int) -> SqlTimings:
    """Load the first texts into a new server below a folder, query it, and delete it."""
    questions = [each for each in corpus.questions if any(map(str.isalnum, each.text))][:ASKED]
    with baseline_server(folder) as sockets:
        timings = asyncio.run(_ask_sql(sockets, corpus, rows, questions))
    shutil.rmtree(folder / "peer")
    return timings


async def _ask_sql(
    sockets: Path, corpus: RealCorpus, rows: int, questions: Sequence[Question]
) -> SqlTimings:
    tenth = corpus.tenth_cosines(rows, questions)
    async with open_fused(sockets, corpus.texts[:rows], corpus.vectors[:rows], 16) as table:

        async def fuse(question: Question) -> None:
            await table.search(*question)

        fused = await by_tasks(fuse, questions[:FUSED], 16)
        found: list[list[int]] = []
        nearest: list[tuple[float, Timing]] = []
        async with table.pool.acquire() as connection:

            async def near(question: Question) -> None:
                found.append(
                    [row["id"] for row in await connection.fetch(NEAREST, question.vector)]
                )

            for ef in EFS:
                await connection.execute(f"SET hnsw.ef_search = {ef}")
                timing = await by_tasks(near, questions, 1)
                nearest.append((corpus.recall(found[-len(questions) :], questions, tenth), timing))
    return SqlTimings(rows, fused, nearest)
