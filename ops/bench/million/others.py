"""The baselines: plain hnswlib, and pgvector with full-text search in one statement."""

from __future__ import annotations

import asyncio
import shutil
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np

from ops.bench.hybrid_sql import NEAREST, open_fused
from ops.bench.million.notes import CHECKED, TOP, NoteCorpus, NoteQuestion, recall_of
from ops.bench.peer_postgres import baseline_server
from ops.bench.request_load import by_tasks
from ops.bench.result import Timing
from storage.hot import snapshot
from storage.hot.index import LabelIndex
from storage.hot.settings import HotSettings

EFS: Final = (40, 60, 80, 100, 130, 160, 200, 250, 300, 400, 600, 1_000)
"""Values of HNSW's `ef`, of which the first that reaches the node's recall is timed."""
ENOUGH: Final = 0.98
"""Recall of pgvector at which no larger `ef` is tried."""
FUSED: Final = 16
"""Hybrid queries that keep their common words; few, since each ranks most of the rows."""


@dataclass(frozen=True, slots=True)
class SqlTimings:
    """The timings of PostgreSQL over `rows` notes."""

    rows: int
    fused: Timing
    """Hybrid searches by 16 clients."""
    rare: Timing
    """Hybrid searches by 16 clients without the common words, which the node also drops."""
    nearest: list[tuple[float, Timing]]
    """(recall, timing) of vector searches, by increasing `ef`."""

    def nearest_at(self, recall: float) -> Timing:
        """The fastest search with this recall, else the best."""
        return next((each for found, each in self.nearest if found >= recall), self.nearest[-1][1])


def measure_sql(folder: Path, corpus: NoteCorpus) -> SqlTimings:
    """Load the corpus into a new server below a folder, query it, and delete it."""
    with baseline_server(folder) as sockets:
        timings = asyncio.run(_ask_sql(sockets, corpus))
    shutil.rmtree(folder / "peer")
    return timings


async def _ask_sql(sockets: Path, corpus: NoteCorpus) -> SqlTimings:
    async with open_fused(sockets, corpus.texts, corpus.vectors, 16) as table:

        async def fuse(question: NoteQuestion) -> None:
            await table.search(*question)

        fused = await by_tasks(fuse, corpus.checked[:FUSED], 16)
        short = [each._replace(text=each.text.split(maxsplit=2)[2]) for each in corpus.checked]
        rare = await by_tasks(fuse, short, 16)
        found: list[list[int]] = []
        nearest: list[tuple[float, Timing]] = []
        async with table.pool.acquire() as connection:

            async def near(question: NoteQuestion) -> None:
                found.append(
                    [row["id"] for row in await connection.fetch(NEAREST, question.vector)]
                )

            for ef in EFS[1::2]:
                await connection.execute(f"SET hnsw.ef_search = {ef}")
                timing = await by_tasks(near, corpus.checked, 1)
                nearest.append((recall_of(found[-CHECKED:], corpus.nearest[:CHECKED]), timing))
                if nearest[-1][0] >= ENOUGH:
                    break
    return SqlTimings(len(corpus.texts), fused, rare, nearest)


def measure_hnswlib(workspace: Path, corpus: NoteCorpus, recall: float) -> float:
    """Searches per second of hnswlib on two threads at this recall.

    The index is loaded from the node's snapshot; notes stored since then are added.
    """
    path = workspace / "memory" / "hot" / snapshot.NAME
    header, _ = snapshot._peek(path)
    owner = snapshot.SnapshotOwner(*(header[name] for name in ("node", "model", "dim", "schema")))
    read = snapshot.read_image(path, owner)
    assert read is not None
    image = read[0]
    index = LabelIndex.restored(image.index, len(image.labels), HotSettings()).hnsw
    places = dict(
        zip(
            image.labels.tolist(), (place_of(each.content) for each in image.residents), strict=True
        )
    )
    if later := sorted(set(range(len(corpus.texts))).difference(places.values())):
        index.resize_index(index.get_current_count() + len(later))
        index.add_items(corpus.vectors[later], np.array(later), num_threads=2)  # below all labels
    for ef in EFS:
        index.set_ef(ef)
        labels, _ = index.knn_query(corpus.asked[: len(corpus.nearest)], k=TOP, num_threads=2)
        found = [[places.get(label, label) for label in row] for row in labels.tolist()]
        if recall_of(found, corpus.nearest) >= recall:
            break
    begun = time.perf_counter()
    index.knn_query(corpus.asked, k=TOP, num_threads=2)
    return len(corpus.asked) / (time.perf_counter() - begun)


def place_of(text: str) -> int:
    """The number of a note; -1 for another text."""
    return int(text.split(maxsplit=2)[1]) if text.startswith("note ") else -1
