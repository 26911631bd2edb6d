"""The hot graph's two vector searches on the same real vectors, and which one a node chooses."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np
from rich.console import Console

from ops.bench.real_corpus import TIE, TOP, RealCorpus
from ops.bench.result import Result
from ops.bench.synthetic import Vectors
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.hot.state import EF_POWER, EF_RESIDENTS
from storage.hot.tuner import EFS, LEAST_RECALL
from storage.model import MemoryKind, Resident, Visibility

ASKED: Final = 200
ROUND: Final = 20
"""Searches of one side before the other has its turn."""


def run(
    console: Console, size: int = 400_000, texts: Path | None = None, folders: Sequence[str] = ()
) -> int:
    """Returns the exit code. `folders` may name a NumPy file with another model's unit vectors."""
    if folders:
        every = np.load(folders[0]).astype(np.float32)
        asked, vectors = every[:ASKED], every[ASKED : ASKED + size]
    else:
        corpus = RealCorpus(size, texts)
        asked, vectors = np.array([x.vector for x in corpus.questions[:ASKED]]), corpus.vectors
    least = [float(np.partition(vectors @ each, -TOP)[-TOP]) - TIE for each in asked]
    result = Result("index")
    settings = HotSettings(ceiling=2 * len(vectors), index="prefer_graph")
    result.figures |= {"vectors": len(vectors), "dimensions": vectors.shape[1]}

    graph = _filled(vectors, settings)
    begun = time.process_time()
    graph.tune()
    chosen, own_recall, reason = graph.serving()
    result.figures |= {"chosen": chosen, "trial_cpu_s": round(time.process_time() - begun, 1)}
    result.figures |= {"reason": reason, "recall_in_status": own_recall}

    if chosen == "graph":
        scan = _filled(vectors, replace(settings, index="scan"))
    else:
        scan, graph = graph, _best_graph(vectors, settings, asked, least)
    (scan_recall, scan_ms), (graph_recall, graph_ms) = _measured([scan, graph], asked, least)
    result.figures |= {"scan_recall": scan_recall, "scan_ms": round(scan_ms, 3)}
    result.figures |= {"graph_recall": graph_recall, "graph_ms": round(graph_ms, 3)}
    own = graph_recall if chosen == "graph" else scan_recall
    result.check("chosen_recall", f"recall@10 of the {chosen}", own, ">=", LEAST_RECALL)
    result.show(console, "")
    return 0 if result.ok else 1


def _best_graph(
    vectors: Vectors, settings: HotSettings, asked: Vectors, least: Sequence[float]
) -> HotGraph:
    """A forced graph with the least `ef` that is accurate enough."""
    settings = replace(settings, index="graph")
    graph, scale = _filled(vectors, settings), max(len(vectors) / EF_RESIDENTS, 1) ** EF_POWER
    for ef in EFS:
        graph.set_limits(replace(settings, ef=max(round(ef / scale), 1)))
        if _measured([graph], asked, least)[0][0] >= LEAST_RECALL:
            break
    return graph


def _filled(vectors: Vectors, settings: HotSettings) -> HotGraph:
    graph, agent = HotGraph(vectors.shape[1], settings, lambda: 0), bytes(16)
    ids = (number.to_bytes(16, "big") for number in range(len(vectors)))
    kind, visibility = MemoryKind.CELL, Visibility.GLOBAL
    graph.insert([Resident(each, kind, agent, None, visibility, "", 0) for each in ids], vectors)
    return graph


def _measured(
    graphs: Sequence[HotGraph], asked: Vectors, least: Sequence[float]
) -> list[tuple[float, float]]:
    """For each, its recall@10 and the median CPU milliseconds of a search. They take turns."""
    right, seconds = np.zeros((2, len(graphs), len(asked)))
    for start in range(0, len(asked), ROUND):
        for side, graph in enumerate(graphs):
            for at in range(start, min(start + ROUND, len(asked))):
                begun = time.thread_time()
                hits = graph.search(asked[at], TOP)
                seconds[side, at] = time.thread_time() - begun
                right[side, at] = sum(hit.score >= least[at] for hit in hits)
    recalls, times = right.mean(axis=1) / TOP, 1_000 * np.median(seconds, axis=1)
    return [*zip(recalls.round(4).tolist(), times.tolist(), strict=True)]
