"""Recall quality on public data through a real node: beside BM25, and without each signal."""

from __future__ import annotations

import re
import statistics
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.table import Table

from mnemesh.client import Client, MemoryDraft
from node.ranking.scoring import SIGNALS
from ops.bench import quality_tasks
from ops.bench.bench_node import on_a_node
from ops.bench.port_clients import drive, in_flight
from ops.bench.quality_tasks import TOP, Corpus, Task, Turn
from ops.bench.result import Result
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node

TARGETS: Final = {"locomo": 0.81, "realtalk": 0.55, "longmemeval": 0.88, "identifiers": 0.95}
"""The other tasks must reach BM25."""
BATCH: Final = 200
BUDGETS: Final = (1_000, 2_000)
CONTEXT_TARGETS: Final = {
    ("locomo", 1_000): 0.83,
    ("longmemeval", 1_000): 0.83,
    ("locomo", 2_000): 0.88,
}
"""The share of the evidence that a context of so many tokens must contain."""


def run(console: Console, folders: Sequence[str] = (), without: Sequence[str] = ()) -> int:
    """Run the benchmark on the data in the first folder; returns the exit code."""
    if set(without) - {"signals"}:
        raise SystemExit("--without takes only signals")
    signals = [] if without else [each for each in SIGNALS if each != "reranker"]
    tasks = quality_tasks.load(Path(folders[0])) if folders else []
    if not tasks:
        console.print("name a folder with *.json.gz files; docs/performance.md has their format")
        return 2
    if talks := next((each for each in tasks if each.corpora[0].turns[0].speaker), None):
        tasks += [quality_tasks.mixed(talks), quality_tasks.identifiers(talks)]
    size = sum(len(corpus.turns) for task in tasks for corpus in task.corpora)
    return on_a_node("quality", "bm25s", size, partial(_measure, tasks, signals), console)


def _measure(
    tasks: Sequence[Task], signals: Sequence[str], node: Node, result: Result, console: Console
) -> None:
    for task in tasks:
        console.print(f"{task.name}: storing {sum(len(x.turns) for x in task.corpora):,} texts ...")
        store(node, task)
    rows = {"bm25s": {task.name: _by_bm25(task) for task in tasks}}
    rows["mnemesh"] = {task.name: ask(node, task) for task in tasks}
    _measure_contexts(tasks, node, result)
    for signal in signals:
        console.print(f"without {signal} ...")
        set_weights(node, {signal: 0.0})
        rows[f"without {signal}"] = {task.name: ask(node, task) for task in tasks}
    console.print("with nine tenths cold ...")
    keep_a_tenth(node)
    rows["cold"] = {task.name: ask(node, task) for task in tasks}
    table = Table("", *(f"{x.name}\n{x.measure.__name__}" for x in tasks), header_style="bold")
    for title, row in rows.items():
        table.add_row(title, *(f"{each:.3f}" for each in row.values()))
        prefix = title.replace(" ", "_")
        result.figures |= {f"{prefix}_{name}": round(value, 4) for name, value in row.items()}
    console.print(table)
    for task in tasks:
        least = TARGETS.get(task.name, round(rows["bm25s"][task.name], 3))
        result.check(task.name, task.measure.__name__, rows["mnemesh"][task.name], ">=", least)
        change = abs(rows["cold"][task.name] - rows["mnemesh"][task.name])
        result.check(f"{task.name}_cold", "change with nine tenths cold", change, "<=", 0.01)


def _measure_contexts(tasks: Sequence[Task], node: Node, result: Result) -> None:
    for task in (each for each in tasks if each.corpora[0].turns[0].session is not None):
        for budget in BUDGETS if task.name not in ("mixed", "identifiers") else ():
            name, share = f"context_{budget}_{task.name}", round(evidence_in(node, task, budget), 4)
            result.figures[name] = share
            if least := CONTEXT_TARGETS.get((task.name, budget)):
                result.check(
                    name, f"evidence in a context of {budget:,} tokens", share, ">=", least
                )


def evidence_in(node: Node, task: Task, budget: int) -> float:
    """The mean share of a question's evidence that its context has: whole, and under its date."""

    async def answers(corpus: Corpus, client: Client) -> list[float]:
        turns, shares = {turn.id: turn for turn in corpus.turns}, []
        for asked in corpus.questions:
            found = await client.context(asked.q, budget, now=_time(asked.now))
            if found.degraded or found.tokens > budget:
                raise TimeoutError(f"a context of {found.tokens} tokens: {found.degraded}")
            has = [each in turns and _is_in(turns[each], found.text) for each in {*asked.evidence}]
            shares.append(statistics.fmean(has))
        return shares

    return statistics.fmean(
        share
        for number, corpus in enumerate(task.corpora)
        for share in drive(node.workspace, partial(answers, corpus), f"{task.name}-{number}")
    )


def _is_in(turn: Turn, context: str) -> bool:
    said = _time(turn.time)
    day = "" if said is None else f"{said.date()}:"
    line = " ".join(f"- {turn.speaker or turn.role}: {turn.text}".split())
    blocks = re.split(r"\n(?=\d{4}-\d\d-\d\d:\n)", context)
    return any(each.startswith(day) and line in " ".join(each.split()) for each in blocks)


def store(node: Node, task: Task) -> None:
    """Store each corpus for an agent of its own, each session as a sequence."""
    for number, corpus in enumerate(task.corpora):
        node.api.post("/api/agents", {"name": f"{task.name}-{number}"})
        drive(node.workspace, partial(_store, corpus), f"{task.name}-{number}")


async def _store(corpus: Corpus, client: Client) -> None:
    drafts = [
        MemoryDraft(
            turn.text,
            who=turn.speaker or turn.role,
            sequence=None if turn.session is None else str(turn.session),
            position=position,
            created_ms=None if turn.time is None else round(turn.time * 1000),
            source_id=turn.id,
        )
        for turn, position in zip(corpus.turns, corpus.positions(), strict=True)
    ]
    groups = [drafts[start : start + BATCH] for start in range(0, len(drafts), BATCH)]
    await in_flight(client.remember_batch, groups, 2)


def ask(node: Node, task: Task) -> float:
    """The mean of the task's measure over all its questions."""

    async def answers(corpus: Corpus, client: Client) -> list[float]:
        scores = []
        for asked in corpus.questions:
            answer = await client.recall(asked.q, limit=TOP, now=_time(asked.now))
            if answer.degraded:
                raise TimeoutError(f"a recall was degraded: {', '.join(answer.degraded)}")
            scores.append(task.measure([hit.source_id or "" for hit in answer.hits], asked))
        return scores

    return statistics.fmean(
        score
        for number, corpus in enumerate(task.corpora)
        for score in drive(node.workspace, partial(answers, corpus), f"{task.name}-{number}")
    )


def set_weights(node: Node, weights: Mapping[str, float]) -> None:
    """Reload the node with these weights in place of the defaults."""
    node.write_config({"search": {"weights": dict(weights)}})
    node.api.post("/api/reload", {})


def keep_a_tenth(node: Node) -> None:
    """Reload the node with the default weights, and evict nine tenths of its memories."""
    ceiling = node.api.get("/api/status")["resident"] // 10
    node.write_config({"eviction": {"ceiling": ceiling}})
    node.api.post("/api/reload", {})
    wait_until(lambda: node.api.get("/api/status")["resident"] <= ceiling, 120, "the eviction")


def _by_bm25(task: Task) -> float:
    return statistics.fmean(
        task.measure([corpus.turns[at].id for at in found], asked)
        for corpus in task.corpora
        for found, asked in zip(
            quality_tasks.bm25([x.text for x in corpus.turns], [x.q for x in corpus.questions]),
            corpus.questions,
            strict=True,
        )
    )


def _time(seconds: float | None) -> datetime | None:
    return None if seconds is None else datetime.fromtimestamp(seconds, UTC)
