"""A node that keeps a tenth of its memories in RAM, on real text, next to a pgvector HNSW index.

The node is filled in batches under a fixed ceiling, and queried after each fifth. Cold hits become
resident, so no question is asked twice. `bench million` compares with a node that has all in RAM.
"""

from __future__ import annotations

import gc
import shutil
import time
from functools import partial
from pathlib import Path
from typing import Final

from rich.console import Console

from ops.bench.bench_node import on_a_node
from ops.bench.million.asking import TIMEOUT_S, anonymous_mib, ask, await_pause
from ops.bench.million.fill import Filler
from ops.bench.million.others import SQL_ROWS, measure_sql
from ops.bench.port_clients import drive
from ops.bench.real_corpus import RealCorpus
from ops.bench.result import Result
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node

ROWS: Final = 300_000
STEPS: Final = 5


def run(console: Console, size: int = ROWS, texts: Path | None = None) -> int:
    """Run the benchmark on a new node, up to `size` memories; returns the exit code."""
    measure = partial(_measure, RealCorpus(size, texts))
    sections = {"search": {"min_score": 0.0}, "eviction": {"ceiling": size // 10}}
    return on_a_node("cold", "pgvector", size, measure, console, **sections)


def _measure(corpus: RealCorpus, node: Node, result: Result, console: Console) -> None:
    last, filler = len(corpus.texts), Filler(node, corpus.texts, corpus.vectors)
    result.notes.append(corpus.note)
    gc.freeze()  # collections of this process would count as pauses of the node
    shares = [corpus.questions[at :: STEPS + 2] for at in range(STEPS + 2)]
    recalls, memory = [], []
    for step, questions in enumerate(shares[:STEPS]):
        size = last * (step + 1) // STEPS
        stored = drive(node.workspace, partial(filler.store, last * step // STEPS, size))
        await_pause(node)
        by_vector, found = ask(node, corpus, questions, 1, fast=True)
        recalls.append(corpus.recall(found, questions, corpus.tenth_cosines(size, questions)))
        memory.append(round(anonymous_mib(node)))
        console.print(
            f"{size:9,}: stored {stored.rate:,.0f}/s, recall@10 {recalls[-1]:.3f} in "
            f"{by_vector.percentile(50):.1f} ms, {memory[-1]:,} MiB"
        )
    filler.check(result)
    result.figures |= {"recall_at_10": recalls, "anonymous_mib": memory}
    result.check("recall", "of the ten nearest, lowest of all sizes", min(recalls), ">=", 0.98)
    result.check("memory", "anonymous, by that at a fifth", memory[-1] / memory[0], "<=", 1.2)
    for tasks, questions in zip((1, 16), shares[STEPS:], strict=True):
        result.compare("default recall", tasks, ask(node, corpus, questions, tasks)[0], None)
    node.stop()
    sql = measure_sql(node.workspace.parent, corpus, min(last, SQL_ROWS))
    reached, other = sql.nearest_at(recalls[-1])
    result.compare("by vector", 1, by_vector, other)
    what = f"median of pgvector over {sql.rows:,} at recall {reached:.3f}, by ours"
    result.check("by_pgvector", what, other.percentile(50) / by_vector.percentile(50), ">=", 1.5)
    result.check("start", "seconds until it served", node.start(), "<=", 10)
    result.figures["rebuild_s"] = round(_rebuild(node), 1)


def _rebuild(node: Node) -> float:
    """Seconds from a start without the files of the cold index until they have all memories."""
    node.stop()
    shutil.rmtree(node.workspace / "memory" / "cold", ignore_errors=True)
    begun = time.monotonic()
    node.start()

    def is_built() -> bool:
        time.sleep(1)
        asked = {"query": "anything", "fast": True}
        return not node.api.post("/api/memory/recall", asked)["meta"]["degraded"]

    wait_until(is_built, TIMEOUT_S, "the cold index")
    return time.monotonic() - begun
