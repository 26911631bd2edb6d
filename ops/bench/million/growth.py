"""The capacity of one node: storing, memory, recall and start while it is filled with real text.

The ceiling is a tenth of the final size. The fill stops at 20 % for the memory, and at 30 % and
100 % for recalls with a tenth and with all of the memories resident; changing the ceiling restarts
the node. pgvector builds its index over the 30 % while the node loads the 100 %. Before all that,
`churn.py` wears out a hot graph of the ceiling's size.
"""

from __future__ import annotations

import gc
import time
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from rich.console import Console

from ops.bench.bench_node import on_a_node
from ops.bench.million import churn
from ops.bench.million.asking import anonymous_mib, ask, await_full, await_pause, await_resident
from ops.bench.million.fill import Filler, kill_while_storing, missing
from ops.bench.million.pgvector_index import PgvectorIndex, pgvector_index
from ops.bench.million.release import store_in_release
from ops.bench.port_clients import drive
from ops.bench.real_corpus import TOP, Question, RealCorpus
from ops.bench.releases import LAST_RELEASE
from ops.bench.result import Result, Timing
from ops.mesh.findings import Relation
from ops.mesh.nodes import Node

ROWS: Final = 1_000_000
MIN_ROWS: Final = 1_000
PARTS: Final = ("release", "pgvector", "hot", "churn")
"""What a run can leave out; `hot` is having all memories resident."""
START_S: Final = 10
BY_RELEASE: Final = 0.8
"""The least rate of storing. It is below 1 because only this node has other clients meanwhile."""


class Answers(NamedTuple):
    """The recalls of one size and ceiling."""

    recall: float
    by_vector: Timing
    default: Timing
    hits: list[list[int]]
    """Of the default recalls."""


def run(
    console: Console,
    size: int = ROWS,
    texts: Path | None = None,
    folders: Sequence[str] = (LAST_RELEASE,),
    without: Collection[str] = (),
) -> int:
    """Run the benchmark; `folders` has the release, as a commit or a checkout."""
    if unknown := sorted(set(without) - set(PARTS)):
        raise SystemExit(f"--without takes {', '.join(PARTS)}, not {unknown[0]}")
    if size < MIN_ROWS:
        raise SystemExit(f"--rows must be at least {MIN_ROWS:,}")
    begun = time.monotonic()
    # First, since it reads the memory of this process, which the corpus would dominate.
    churned = Result("million")
    if "churn" not in without:
        churn.measure(size // 10, churned, console)
    console.print(f"embedding {size:,} texts ...")
    corpus = RealCorpus(size, texts)
    gc.freeze()  # collections of this process would count as pauses of the node

    def measure(node: Node, result: Result, console: Console) -> None:
        result.checks += churned.checks
        result.ambitions += churned.ambitions
        result.figures |= churned.figures
        _Run(corpus, node, result, console, folders[0], without, begun).measure()

    sections: dict[str, Any] = {"search": {"min_score": 0.0}, "eviction": {"ceiling": size // 10}}
    return on_a_node("million", "pgvector", size, measure, console, **sections)


@dataclass(slots=True)
class _Run:
    corpus: RealCorpus
    node: Node
    result: Result
    console: Console
    release: str
    without: Collection[str]
    begun: float
    rows: int = 0
    """How many are stored."""
    filler: Filler = field(init=False)

    def measure(self) -> None:
        corpus, node, tenth = self.corpus, self.node, len(self.corpus.texts) // 10
        self.result.notes += [corpus.note, "Batches come with their vectors; recalls are text in."]
        self.filler = Filler(node, corpus.texts, corpus.vectors)
        earlier = None if "release" in self.without else self._store_in_release()
        self._fill(2)
        memory = self._memory(tenth)
        self._fill(3)
        self._restart(self.rows // 10)
        compared_rows, compared = self.rows, self._ask_cold(self.rows // 10)
        if "hot" not in self.without:
            self._restart(2 * self.rows)
            self._ask_hot(compared)
        self._restart(tenth)
        await_full(node, tenth)
        self._fill(10)
        self._check_storing(earlier)
        grown = self._memory(tenth) / memory
        self._check("memory", "anonymous memory, by that at a fifth of the rows", grown, "<=", 1.2)
        cold = self._ask_cold(tenth)
        self._check_starts("cold")
        with ExitStack() as stack:
            index = None
            if "pgvector" not in self.without:
                folder = node.workspace.with_name("pgvector")
                index = stack.enter_context(pgvector_index(folder, corpus, compared_rows))
            if "hot" not in self.without:
                self._restart(2 * self.rows)
                self._ask_hot(cold, index)
            if index is not None:
                self._compare(index, compared)
        if "hot" not in self.without:
            self._check_starts("hot")

    def _store_in_release(self) -> Timing:
        """The release stores only the first tenth."""
        rows = len(self.corpus.texts) // 10
        stored = store_in_release(self.node.workspace.parent, self.release, self.corpus, rows)
        self._figure("release_per_s", f"its first {rows:,} rows", round(stored.rate))
        return stored

    def _fill(self, tenths: int) -> None:
        for part in range(len(self.filler.parts) + 1, tenths + 1):
            start, self.rows = self.rows, len(self.corpus.texts) * part // 10
            stored = drive(self.node.workspace, partial(self.filler.store, start, self.rows))
            self._say(
                f"{self.rows:,} stored: {stored.rate:,.0f}/s, slowest batch "
                f"{max(stored.latencies):.2f} s, {anonymous_mib(self.node):,.0f} MiB"
            )

    def _check_storing(self, earlier: Timing | None) -> None:
        filler, parts = self.filler, self.filler.parts
        self.result.figures["tenths_per_s"] = [round(part.rate) for part in parts]
        rate = self.rows / sum(part.seconds for part in parts)
        self._figure("stored_per_s", "all rows", round(rate))
        if earlier is not None:
            what = "rate of the first tenth, by the release's"
            self._check("by_release", what, parts[0].rate / earlier.rate, ">=", BY_RELEASE)
        slowed = parts[-1].rate / parts[0].rate
        self._aim("last_tenth", "rate of the last tenth, by the first", slowed, ">=", 0.8)
        longest = max(max(part.latencies) for part in parts)
        self._aim("slowest_batch", "seconds", longest, "<=", 1)
        for name, taken in (("single", filler.singles), ("ping", filler.pings)):
            p99 = Timing(tuple(taken), sum(taken)).percentile(99) if taken else None
            self._figure(f"{name}_p99_ms", "during the fill", p99 and round(p99, 1))

    def _memory(self, ceiling: int) -> float:
        """MiB with the graph full, after some recalls."""
        await_full(self.node, ceiling)
        ask(self.node, self.corpus, self._questions(0), 1)
        await_pause(self.node)
        found = anonymous_mib(self.node)
        self._figure(f"memory_mib_{self.rows}", f"anonymous, ceiling {ceiling:,}", round(found))
        return found

    def _ask_cold(self, ceiling: int) -> Answers:
        await_full(self.node, ceiling)
        return self._ask("cold")

    def _ask_hot(self, cold: Answers, index: PgvectorIndex | None = None) -> None:
        self._figure(
            f"loaded_s_{self.rows}", "until all are resident", round(await_resident(self.node))
        )
        if index is not None:
            index.built.result()  # it must not take a core from the recalls
        hot = self._ask("hot")
        self._figure(f"hot_memory_mib_{self.rows}", "anonymous", round(anonymous_mib(self.node)))
        slower = cold.default.percentile(50) / hot.default.percentile(50)
        what = "median default recall with a tenth resident, by all hot"
        self._aim(f"cold_by_hot_{self.rows}", what, slower, "<=", 2)
        same = sum(len({*a} & {*b}) for a, b in zip(cold.hits, hot.hits, strict=True))
        share = round(same / TOP / len(hot.hits), 3)
        self._figure(f"same_hits_{self.rows}", "of default recalls, hot and cold", share)

    def _ask(self, tier: str) -> Answers:
        node, corpus, name = self.node, self.corpus, f"{self.rows:,} {tier}"
        await_pause(node)
        ask(node, corpus, self._questions(0)[::5], 1)  # warms up
        questions = self._questions(1)
        by_vector, near, cut = ask(node, corpus, questions, 1, fast=True)
        default, hits, more = ask(node, corpus, self._questions(2), 1)
        many, _, most = ask(node, corpus, self._questions(3), 16)
        if incomplete := cut + more + most:
            what = f"incomplete answers: {', '.join(incomplete)}"
            self._check(f"{tier}_degraded_{self.rows}", what, incomplete.total(), "==", 0)
        self.result.compare(f"{name} fast", 1, by_vector, None)
        self.result.compare(f"{name} default", 1, default, None)
        self.result.compare(f"{name} default", 16, many, None)
        self._say(
            f"{name}: fast {by_vector.percentile(50):.1f} ms, default "
            f"{default.percentile(50):.1f} ms, and {many.rate:,.0f}/s with 16 clients"
        )
        recall = corpus.recall(near, questions, corpus.tenth_cosines(self.rows, questions))
        self._check(f"{tier}_recall_{self.rows}", "recall@10 by vector", recall, ">=", 0.98)
        return Answers(recall, by_vector, default, hits)

    def _compare(self, index: PgvectorIndex, own: Answers) -> None:
        ef, recall, other = index.search(self._questions(1), own.recall)
        self.result.compare(f"{index.rows:,} cold by vector", 1, own.by_vector, other)
        what = (
            f"pgvector's {other.percentile(50):.1f} ms (recall {recall:.3f}, ef_search {ef}), by "
            f"the median with a tenth of {index.rows:,} resident"
        )
        ratio = other.percentile(50) / own.by_vector.percentile(50)
        self._aim("by_pgvector", what, ratio, ">=", 1.5)

    def _check_starts(self, tier: str) -> None:
        node = self.node
        self._aim(f"{tier}_stop", "seconds from SIGTERM to the end", node.stop(), "<=", START_S)
        self._aim(f"{tier}_start", "seconds until it serves", node.start(), "<=", START_S)
        texts = kill_while_storing(node, self.corpus.vectors, tier)
        what = "seconds until it serves after kill -9 during batches"
        self._aim(f"{tier}_start_killed", what, node.start(), "<=", START_S)
        lost = drive(node.workspace, partial(missing, texts))
        self._check(f"{tier}_lost", f"of {len(texts):,} acknowledged memories", lost, "==", 0)

    def _restart(self, ceiling: int) -> None:
        self.node.stop()
        # With `idle`, a start would leave the cold memories cold.
        self.node.write_config({"eviction": {"ceiling": ceiling, "idle": None}})
        self.node.start()

    def _questions(self, kind: int) -> list[Question]:
        """Cold hits become resident, so each of four kinds of recall has its own questions."""
        return self.corpus.questions[kind::4]

    def _check(self, name: str, what: str, value: float, relation: Relation, limit: float) -> None:
        self.result.check(name, what, value, relation, limit)
        self._figure(name, what, self.result.figures[name])

    def _aim(self, name: str, what: str, value: float, relation: Relation, goal: float) -> None:
        self.result.aim(name, what, value, relation, goal)
        self._figure(name, what, self.result.figures[name])

    def _figure(self, name: str, what: str, value: float | None) -> None:
        self.result.figures[name] = value
        self._say(f"{name} {value}: {what}")

    def _say(self, line: str) -> None:
        self.console.print(
            f"{time.monotonic() - self.begun:4.0f} s  {line}", highlight=False, soft_wrap=True
        )
