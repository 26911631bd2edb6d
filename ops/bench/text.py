"""Recall quality on two docstring tasks, beside BM25 and beside each half of the ranking."""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio
from rich.console import Console

from mnemesh.client import Client, MemoryDraft
from node.embed.embedder import load_bundled
from node.embed.onnx import load_onnx
from ops.bench.bench_node import on_a_node
from ops.bench.port_clients import drive, in_flight
from ops.bench.result import Result
from ops.bench.text_tasks import (
    TOP,
    Ranks,
    TextTask,
    bm25,
    changed_words,
    docstrings,
    least_gain,
    ndcg,
    rank_of,
    within,
)
from ops.mesh.nodes import Node

EMBEDDED: Final = 500
"""Texts that are embedded to measure the model's speed, including its load time."""
BATCH: Final = 200
TIMEOUT_S: Final = 10.0


def run(console: Console, size: int = 1_784, folders: Sequence[str] = ()) -> int:
    """Run the benchmark on a new node; returns the exit code.

    If `folders` names an ONNX model, the node uses that model.
    """
    measure = partial(_measure, size, Path(folders[0]) if folders else None)
    model = {"provider": "onnx", "model": folders[0]} if folders else {}
    return on_a_node("text", "", 10_000 + size, measure, console, embedding=model)


def _measure(size: int, model: Path | None, node: Node, result: Result, console: Console) -> None:
    task = docstrings(size)
    result.figures |= {"documents": len(task.texts), "questions": len(task.asked)}
    quality = {task.name: _ask_all(node, task, "docs", console)}
    begun, texts = time.perf_counter(), task.texts[:EMBEDDED]
    trio.run((load_onnx(model) if model else load_bundled()).embed, texts)
    result.figures["embedded_per_s"] = round(len(texts) / (time.perf_counter() - begun))
    others = changed_words(task.texts)
    quality[others.name] = _ask_all(node, others, "docs", console)
    _words_alone(node)
    for each in (task, others):
        quality[each.name]["words"] = drive(node.workspace, partial(_ranks, each, False), "docs")
    pairs = []
    for name, found in quality.items():
        key = name.replace(" ", "_")
        scores = {way: ndcg(ranks) for way, ranks in found.items()}
        result.figures |= {f"{key}_{way}": round(score, 4) for way, score in scores.items()}
        listed = "  ".join(f"{way} {score:.3f}" for way, score in scores.items())
        result.notes.append(f"nDCG@10 {name:14} {listed}  R@5 {within(found['both'], 5):.3f}")
        best = max(scores["bm25s"], scores["meaning"])
        pairs.append((found["both"], max(found["bm25s"], found["meaning"], key=ndcg)))
        result.check(f"{key}_both", "the better of BM25 and meaning", scores["both"], ">=", best)
    gain = sum(ndcg(own) - ndcg(other) for own, other in pairs) / len(pairs)
    result.check("mean_gain", "over the better of BM25 and meaning", gain, ">=", 0.02)
    result.check("least_gain", "lower end of its 95 % interval", least_gain(pairs), ">=", 0.001)


def _ask_all(node: Node, task: TextTask, agent: str, console: Console) -> dict[str, Ranks]:
    """Ranks by BM25, vector search and hybrid search; first stores the texts for a new agent."""
    console.print(f"{task.name}: {len(task.texts):,} texts, {len(task.asked)} questions ...")
    if agent not in {each["name"] for each in node.api.get("/api/agents")["agents"]}:
        node.api.post("/api/agents", {"name": agent})
        drive(node.workspace, partial(_store, task), agent)
    return {
        "bm25s": bm25(task),
        "meaning": drive(node.workspace, partial(_ranks, task, True), agent),
        "both": drive(node.workspace, partial(_ranks, task, False), agent),
    }


async def _store(task: TextTask, client: Client) -> None:
    drafts = [MemoryDraft(text, scope=str(place)) for place, text in enumerate(task.texts)]
    groups = [drafts[start : start + BATCH] for start in range(0, len(drafts), BATCH)]
    await in_flight(client.remember_batch, groups, 2)


async def _ranks(task: TextTask, fast: bool, client: Client) -> Ranks:
    """The rank of each question's text."""
    ranks: Ranks = []
    for place, text in task.asked:
        answer = await client.recall(text, limit=TOP, fast=fast)
        hits = [int(hit.scope or -1) for hit in answer.hits]
        ranks.append(rank_of(place, hits))
    return ranks


def _words_alone(node: Node) -> None:
    """Reload the node with weight 0 for vectors, and wait up to 10 s until that applies."""
    node.write_config({"search": {"alpha": 0.0, "min_score": 0.0}})
    node.reload_config()
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        answer: Any = node.api.post(
            "/api/memory/recall", {"query": "file", "limit": 1, "explain": True, "agent_id": "docs"}
        )
        hits = answer["results"]
        if hits and hits[0]["explain"]["meaning"]["weight"] == 0:
            return
        time.sleep(0.1)
    raise TimeoutError(f"search.alpha 0 did not apply within {TIMEOUT_S:.0f} s")
