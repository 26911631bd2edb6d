"""Resource use and recall performance of a node at 10 %, 30 % and 100 % of its final size.

At each size the node is queried and restarted. In a copy of it, the ceiling (capacity of the
in-memory index) is lowered to a tenth by SIGHUP, and the copy is queried. Sizes below 100,000 are
skipped, except the final one.
"""

from __future__ import annotations

import gc
import os
import shutil
import subprocess
import time
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from rich.console import Console

from ops.bench.bench_node import on_a_node
from ops.bench.million.asking import TIMEOUT_S, anonymous_mib, ask, await_pause, await_resident
from ops.bench.million.fill import BATCH, Filler, check_stop, drafts_of
from ops.bench.million.others import SQL_ROWS, SqlTimings, measure_sql
from ops.bench.port_clients import drive
from ops.bench.real_corpus import TOP, Question, RealCorpus
from ops.bench.restart import cpu_s
from ops.bench.result import Result, Timing
from ops.mesh.findings import Relation
from ops.mesh.mesh_run import counter, wait_until
from ops.mesh.nodes import Node

ROWS: Final = 100_000
PASSES_S: Final = 60.0
"""The interval of the background workers, in seconds."""
SETTLED_S: Final = 8.0
"""CPU seconds per interval below which the workers have caught up with a load."""
BACKLOG_MINUTES: Final = 6  # maximum wait for the workers to catch up


def run(console: Console, size: int = ROWS, texts: Path | None = None) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    console.print(f"embedding {size:,} texts ...")
    measure = partial(_measure, RealCorpus(size, texts))
    return on_a_node("million", "SQL", size, measure, console, search={"min_score": 0.0})


def _measure(corpus: RealCorpus, node: Node, result: Result, console: Console) -> None:
    last, filler = len(corpus.texts), Filler(node, corpus.texts, corpus.vectors)
    result.notes.append(corpus.note)
    gc.freeze()  # collections of this process would count as pauses of the node
    memory: list[int] = []
    passes: list[float] = []
    sql = None
    for tenth in range(1, 11):
        size = last * tenth // 10
        stored = drive(node.workspace, partial(filler.store, last * (tenth - 1) // 10, size))
        memory.append(round(anonymous_mib(node)))
        longest = max(stored.latencies)
        console.print(
            f"{size:9,}: {stored.rate:,.0f}/s, a batch {longest:.2f} s at most, {memory[-1]:,} MiB"
        )
        if size == last:
            filler.check(result)
        if size == last or (tenth in (1, 3) and size >= ROWS):
            result.figures[f"loaded_s_{size}"] = round(await_resident(node))
            if sql is None or size <= SQL_ROWS:
                sql = measure_sql(node.workspace.parent, corpus, min(size, SQL_ROWS))
            stage = _Size(corpus, size, sql, result, console)
            memory[-1] = round(anonymous_mib(node))
            if last > ROWS and tenth != 3:
                passes.append(stage.passes(node))
            stage.measure(node)
    result.figures |= {"memory_mib": memory, "passes_cpu_s": passes}
    result.check("memory", "GB of the process with all", memory[-1] * 2**20 / 1e9, "<=", 2.8)
    if len(passes) > 1:
        result.check(
            "passes", "CPU of workers, by that at a tenth", passes[1] / passes[0], "<=", 1.5
        )
    check_stop(node, filler.vectors, result)


@dataclass(slots=True)
class _Size:
    """The measurements at one size."""

    corpus: RealCorpus
    rows: int
    sql: SqlTimings
    result: Result
    console: Console

    def passes(self, node: Node) -> float:
        """CPU seconds of the node and its server in the minute after a batch."""
        backlog = self.result.figures[f"backlog_cpu_s_{self.rows}"] = [_minute(node)]
        while backlog[-1] > SETTLED_S and len(backlog) < BACKLOG_MINUTES:
            backlog.append(_minute(node))
        texts = [f"change {self.rows + number}" for number in range(BATCH)]
        drafts = drafts_of(texts, -self.corpus.vectors[:BATCH])
        drive(node.workspace, lambda client: client.remember_batch(drafts))
        return _minute(node)

    def measure(self, node: Node) -> None:
        hot, hits = self._ask_residents(node)
        self._check("stop", "seconds from SIGTERM to the end", node.stop(), "<=", 10)
        self.result.figures[f"disk_mib_{self.rows}"] = round(_disk_mib(node.workspace))
        workspace = node.workspace.with_name("cold")
        subprocess.run(["cp", "-a", node.workspace, workspace], check=True)  # keeps the owners
        os.sync()
        copy = replace(node, name="cold", workspace=workspace, log=workspace.with_suffix(".log"))
        try:
            self._lower_ceiling(copy)
            self._ask_cold(copy, hot, hits)
            copy.stop()
        finally:
            copy.kill()
            shutil.rmtree(workspace, ignore_errors=True)
        self._check("start", "seconds until it served", node.start(), "<=", 10)

    def _ask_residents(self, node: Node) -> tuple[Timing, list[list[int]]]:
        """The timing and the hits of the default recalls that `_ask_cold` repeats."""
        corpus, name = self.corpus, f"{self.rows:,}"
        by_vector, hybrid, many = self._shares()
        await_pause(node)
        fast, near = ask(node, corpus, by_vector, 1, fast=True)
        self._check("recall", "of the ten nearest, found", self._recall(near), ">=", 0.98)
        self.result.compare(f"{name} fast", 1, fast, None)
        self.result.compare(f"{name} fast", 16, ask(node, corpus, many, 16, fast=True)[0], None)
        one, found = ask(node, corpus, hybrid, 1)
        self._compare_hybrid(name, one, ask(node, corpus, many, 16)[0])
        return one, found

    def _shares(self) -> list[list[Question]]:
        """Cold hits become resident, so each kind of recall has its own questions."""
        return [self.corpus.questions[at::3] for at in range(3)]

    def _recall(self, found: list[list[int]]) -> float:
        questions = self._shares()[0]
        return self.corpus.recall(found, questions, self.corpus.tenth_cosines(self.rows, questions))

    def _lower_ceiling(self, node: Node) -> None:
        node.start()
        node.write_config({"eviction": {"ceiling": self.rows // 10}})
        node.reload_config()
        begun = time.monotonic()

        def is_rebuilt() -> bool:
            time.sleep(1)
            return counter(node.api.text("/metrics"), "mnemesh_hot_rebuilds_total") > 0

        wait_until(is_rebuilt, TIMEOUT_S, "an index for the lower ceiling")
        self.result.figures[f"lowered_s_{self.rows}"] = round(time.monotonic() - begun)

    def _ask_cold(self, node: Node, hot: Timing, hot_hits: list[list[int]]) -> None:
        corpus, name = self.corpus, f"{self.rows:,} cold"
        by_vector, hybrid, many = self._shares()
        await_pause(node)
        fast, near = ask(node, corpus, by_vector, 1, fast=True)
        one, found = ask(node, corpus, hybrid, 1)
        recall = self._recall(near)
        reached, other = self.sql.nearest_at(recall)
        self.result.compare(f"{name} fast", 1, fast, other)
        self._compare_hybrid(name, one, ask(node, corpus, many, 16)[0])
        self._check("cold_recall", "of the ten nearest, found", recall, ">=", 0.98)
        what = f"median of pgvector over {self.sql.rows:,} at recall {reached:.3f}, by ours"
        self._check("cold_by_pgvector", what, other.percentile(50) / fast.percentile(50), ">=", 1.5)
        slower = one.percentile(50) / hot.percentile(50)
        self._check("cold_by_hot", "median of default recalls", slower, "<=", 2)
        same = sum(len({*a} & {*b}) for a, b in zip(found, hot_hits, strict=True))
        self._check("cold_same", "of the hits with all in RAM", same / TOP / len(found), ">=", 0.9)
        self.result.figures[f"cold_memory_mib_{self.rows}"] = round(anonymous_mib(node))

    def _compare_hybrid(self, name: str, one: Timing, many: Timing) -> None:
        self.result.compare(f"{name} hybrid", 1, one, None)
        self.result.compare(f"{name} hybrid", 16, many, self.sql.fused)

    def _check(self, name: str, what: str, value: float, relation: Relation, limit: float) -> None:
        self.console.print(f"  {name} {value:.3f}: {what}", highlight=False)
        self.result.check(f"{name}_{self.rows}", what, value, relation, limit)


def _minute(node: Node) -> float:
    """CPU seconds of a node and its server in the next interval of the workers."""
    before = cpu_s(node)
    time.sleep(PASSES_S)
    return round(cpu_s(node) - before, 2)


def _disk_mib(workspace: Path) -> float:
    """The disk usage of a workspace, in MiB."""
    return sum(each.lstat().st_blocks for each in workspace.rglob("*")) * 512 / 2**20
