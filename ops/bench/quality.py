"""Recall quality on public data through a real node: with each model, beside BM25 and cosine."""

from __future__ import annotations

import statistics
import tempfile
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

import trio
from rich.console import Console
from rich.table import Table

from mnemesh.client import Client, MemoryDraft
from node.cli.model_choice import choose_model
from node.embed.calibration import calibrate
from node.embed.embedder import load_bundled
from node.embed.onnx import load_onnx
from node.process.workspace import Workspace
from node.search.ranking.signals import SIGNALS
from ops.bench import (
    coding_logs,
    coding_quality,
    context_quality,
    conversation_quality,
    graph_quality,
    knowledge_quality,
    quality_tasks,
    team_knowledge,
    team_quality,
    team_runs,
    team_times,
)
from ops.bench.bench_node import keep_a_tenth, on_a_node
from ops.bench.port_clients import drive, in_flight
from ops.bench.quality_tasks import TOP, Corpus, Task
from ops.bench.result import Result
from ops.mesh.nodes import Node

BUNDLED, MINILM = "bundled", "minilm"
TARGETS: Final = {
    BUNDLED: {
        "prefs": 0.66,
        "cues": 0.16,
        "beam": 0.69,
        "updates": 0.95,
        "hotpot": 0.83,
        "xquad": 0.74,
        "locomo": 0.818,
        "realtalk": 0.557,
        "longmemeval": 0.904,
        "cranfield": 0.392,
        "mixed": 0.731,
        "identifiers": 0.99,
    },
    MINILM: {"prefs": 0.86, "cues": 0.37, "beam": 0.70, "updates": 0.94, "hotpot": 0.89},
}
"""With the bundled model, other tasks must reach BM25. MiniLM runs only on the tasks named here."""
PARTS: Final = (BUNDLED, MINILM, "signals", "graph", "teams", "knowledge", "coding")
OWN_FILES: Final[dict[str | None, str]] = {
    "teams": team_runs.FILES,
    "knowledge": team_knowledge.FILES,
    "coding": f"{coding_logs.FILE} or {coding_logs.TRANSCRIPTS}/NAME/*.jsonl",
}
"""The parts that read no corpora."""
UNRELATED: Final = Path(__file__).with_name("unrelated_prompts.txt")
PERSONAL: Final = ("prefs", "cues")
"""The tasks whose memories are about one person's life, and so unrelated to those prompts."""
LEAST_SILENT: Final = 2 / 3
BATCH: Final = 200


def run(
    console: Console,
    folders: Sequence[str] = (),
    without: Sequence[str] = (),
    part: str | None = None,
    size: int = team_times.LONG_RUN,
) -> int:
    """Run the benchmark on the data in the first folder; returns the exit code.

    A second folder has the files of MiniLM, which is downloaded otherwise. `size` is the
    number of turns in the long run of a team.
    """
    if set(without) - {"signals", "cold", "contexts", "release"}:
        raise SystemExit("--without takes only signals, cold, contexts and release")
    if part not in (None, *PARTS):
        raise SystemExit(f"--part takes one of {', '.join(PARTS)}")
    tasks = quality_tasks.load(Path(folders[0])) if folders and part not in OWN_FILES else []
    teams = team_runs.load(Path(folders[0])) if folders and part in (None, "teams") else {}
    developers = coding_logs.load(Path(folders[0])) if folders and part in (None, "coding") else []
    has_knowledge = folders and part in (None, "knowledge")
    knowledge = team_knowledge.load(Path(folders[0])) if has_knowledge else {}
    if not (tasks or teams or knowledge or developers):
        files = OWN_FILES.get(part, "*.json.gz")
        console.print(f"name a folder with {files} files; docs/performance.md has their format")
        return 2
    with_cold = "cold" not in without
    with_release = "release" not in without
    code = _run_tasks(tasks, folders, without, part, console) if tasks else 0
    if teams:
        code |= team_quality.run(console, teams, with_cold=with_cold)
        if with_release:
            code |= team_times.run(console, teams, size)
    if knowledge:
        code |= knowledge_quality.run(
            console, knowledge, with_cold=with_cold, with_release=with_release
        )
    if developers:
        code |= coding_quality.run(console, developers, with_release=with_release)
    return code


def _run_tasks(
    tasks: list[Task],
    folders: Sequence[str],
    without: Sequence[str],
    part: str | None,
    console: Console,
) -> int:
    abstracts = {
        task.name: [turn.text for turn in task.corpora[0].turns]
        for task in tasks
        if task.name == "cranfield"
    }
    if part == "graph":
        return graph_quality.run(console, abstracts)
    if talks := next((each for each in tasks if each.corpora[0].turns[0].speaker), None):
        tasks += [quality_tasks.mixed(talks), quality_tasks.identifiers(talks)]
    left_out = {*without} if part == "signals" else {*without, "signals"}
    chats = partial(conversation_quality.measure, Path(folders[0]), tasks)
    code = 0 if part == MINILM else _run_model(BUNDLED, {}, tasks, chats, left_out, console)
    named = [task for task in tasks if task.name in TARGETS[MINILM]]
    if named and part in (None, MINILM):
        with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
            workspace = Workspace(Path(scratch))
            folder = choose_model(workspace, folders[1] if folders[1:] else MINILM).folder
            embedding = {"provider": "onnx", "model": str(folder)}
            left_out = {"signals", "cold", "contexts"}
            code |= _run_model(MINILM, embedding, named, chats, left_out, console)
    if part is None:
        code |= graph_quality.run(console, abstracts)
    return code


def _run_model(
    model: str,
    embedding: Mapping[str, str],
    tasks: Sequence[Task],
    chats: Callable[[str, Node, Result], None],
    without: Collection[str],
    console: Console,
) -> int:
    size = sum(len(corpus.turns) for task in tasks for corpus in task.corpora)
    measure = partial(_measure, model, tasks, chats, without)
    return on_a_node("quality", "bm25s", size, measure, console, embedding=dict(embedding))


def _measure(
    model: str,
    tasks: Sequence[Task],
    chats: Callable[[str, Node, Result], None],
    without: Collection[str],
    node: Node,
    result: Result,
    console: Console,
) -> None:
    for task in tasks:
        console.print(f"{task.name}: storing {sum(len(x.turns) for x in task.corpora):,} texts ...")
        store(node, task)
    rows = {"bm25s": {task.name: _by_bm25(task) for task in tasks}}
    configure(node, {"min_score": 0.0})
    rows["cosine"] = {task.name: ask(node, task, fast=True) for task in tasks}
    configure(node, {})
    rows["mnemesh"] = {task.name: ask(node, task) for task in tasks}
    _measure_floor(model, [task for task in tasks if task.name in PERSONAL], node, result)
    chats(model, node, result)
    if "contexts" not in without:
        context_quality.measure(tasks, node, result, console)
    for signal in () if "signals" in without else (x for x in SIGNALS if x != "reranker"):
        console.print(f"without {signal} ...")
        configure(node, {"weights": {signal: 0.0}})
        rows[f"without {signal}"] = {task.name: ask(node, task) for task in tasks}
    if "cold" not in without:
        console.print("with nine tenths cold ...")
        keep_a_tenth(node)
        rows["cold"] = {task.name: ask(node, task) for task in tasks}
    table = Table(model, "measure", *rows, header_style="bold")
    for task in tasks:
        name, own = task.name, rows["mnemesh"][task.name]
        table.add_row(name, task.measure.__name__, *(f"{x[name]:.3f}" for x in rows.values()))
        least = TARGETS[model].get(name, round(rows["bm25s"][name], 3))
        result.check(name, f"{task.measure.__name__}, {model}", round(own, 4), ">=", least)
        if "cold" in rows:
            change = round(abs(rows["cold"][name] - own), 4)
            result.check(f"{name}_cold", "change with nine tenths cold", change, "<=", 0.01)
    console.print(table)
    result.figures["model"] = model
    for title, row in rows.items():
        prefix = title.replace(" ", "_")
        result.figures |= {f"{prefix}_{name}": round(value, 4) for name, value in row.items()}


def _measure_floor(model: str, tasks: Sequence[Task], node: Node, result: Result) -> None:
    """How many unrelated prompts get no hit above the model's floor, and how much evidence does."""
    if not tasks:
        return
    chosen = node.config["embedding"].get("model")
    floor = trio.run(calibrate, load_onnx(Path(chosen)) if chosen else load_bundled()).floor
    prompts = UNRELATED.read_text("utf-8").splitlines()
    silent: list[bool] = []
    kept: list[bool] = []

    async def answers(corpus: Corpus, client: Client) -> None:
        for prompt in prompts:
            hits = (await client.recall(prompt, limit=TOP)).hits
            silent.append(all((hit.relevance or 0.0) < floor for hit in hits))
        for asked in corpus.questions:
            hits = (await client.recall(asked.q, limit=TOP)).hits
            kept.extend(
                (x.relevance or 0.0) >= floor for x in hits if x.source_id in asked.evidence
            )

    for task in tasks:
        for number, corpus in enumerate(task.corpora):
            drive(node.workspace, partial(answers, corpus), f"{task.name}-{number}")
    share, evidence = round(statistics.fmean(silent), 4), round(statistics.fmean(kept), 4)
    result.figures |= {"floor": floor, "unrelated_silent": share, "evidence_above_floor": evidence}
    result.notes.append(
        f"relevance floor {floor}: {share:.2f} of unrelated prompts get no hit above it,"
        f" and {evidence:.2f} of the evidence found is above it"
    )
    if model == MINILM:
        what = "unrelated prompts without a hit above the floor"
        result.check("unrelated_silent", what, share, ">=", round(LEAST_SILENT, 3))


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


def ask(node: Node, task: Task, *, fast: bool = False) -> float:
    """The mean of the task's measure over all its questions; `fast` ranks by cosine alone."""

    async def answers(corpus: Corpus, client: Client) -> list[float]:
        scores = []
        for asked in corpus.questions:
            answer = await client.recall(asked.q, limit=TOP, now=_time(asked.now), fast=fast)
            if answer.degraded:
                raise TimeoutError(f"a recall was degraded: {', '.join(answer.degraded)}")
            scores.append(task.measure([hit.source_id or "" for hit in answer.hits], asked))
        return scores

    return statistics.fmean(
        score
        for number, corpus in enumerate(task.corpora)
        for score in drive(node.workspace, partial(answers, corpus), f"{task.name}-{number}")
    )


def configure(node: Node, search: Mapping[str, object]) -> None:
    """Reload the node with these settings of `search` in place of the defaults."""
    node.write_config({"search": node.config["search"] | dict(search)})
    node.api.post("/api/reload", {})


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
