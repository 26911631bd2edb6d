"""The hot graph's two vector searches on the same real vectors, and which one `auto` chooses."""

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
from storage.hot.trial import EFS, LEAST_RECALL
from storage.model import MemoryKind, Resident, Visibility
from storage.vectors import compiled

ASKED: Final = 200
CLOSE: Final = 0.8
"""A search that is at least this share as fast as the other is no wrong choice."""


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
    compiled.load()
    least = [float(np.partition(vectors @ each, -TOP)[-TOP]) - TIE for each in asked]
    result, settings = Result("index"), HotSettings(ceiling=2 * len(vectors))
    result.figures |= {"vectors": len(vectors), "dimensions": vectors.shape[1]}

    graph = _filled(vectors, settings)
    scan_recall, scan_ms = _measured(graph, asked, least)
    begun = time.process_time()
    graph.tune()
    chosen, _ = graph.serving()
    result.figures |= {"auto": chosen, "trial_cpu_s": round(time.process_time() - begun, 1)}

    if chosen == "graph":
        graph_recall, graph_ms = _measured(graph, asked, least)
    else:
        graph_recall, graph_ms = _best_graph(vectors, settings, asked, least)
    result.figures |= {"scan_recall": scan_recall, "scan_ms": round(scan_ms, 3)}
    result.figures |= {"graph_recall": graph_recall, "graph_ms": round(graph_ms, 3)}
    own = graph_ms if chosen == "graph" else scan_ms
    speed = min(scan_ms, graph_ms) / own
    result.check("auto_speed", f"the {chosen} by the faster search", speed, ">=", CLOSE)
    result.show(console, "")
    return 0 if result.ok else 1


def _best_graph(
    vectors: Vectors, settings: HotSettings, asked: Vectors, least: Sequence[float]
) -> tuple[float, float]:
    """`_measured` for a forced graph, at the least `ef` that is accurate enough."""
    settings = replace(settings, index="graph")
    graph, scale = _filled(vectors, settings), max(len(vectors) / EF_RESIDENTS, 1) ** EF_POWER
    for ef in EFS:
        graph.set_limits(replace(settings, ef=max(round(ef / scale), TOP)))
        if (found := _measured(graph, asked, least))[0] >= LEAST_RECALL:
            break
    return found


def _filled(vectors: Vectors, settings: HotSettings) -> HotGraph:
    graph, agent = HotGraph(vectors.shape[1], settings, lambda: 0), bytes(16)
    ids = (number.to_bytes(16, "big") for number in range(len(vectors)))
    kind, visibility = MemoryKind.CELL, Visibility.GLOBAL
    graph.insert([Resident(each, kind, agent, None, visibility, "", 0) for each in ids], vectors)
    return graph


def _measured(graph: HotGraph, asked: Vectors, least: Sequence[float]) -> tuple[float, float]:
    """Recall@10, and the median CPU milliseconds of a search."""
    right, seconds = 0, []
    for vector, tenth in zip(asked, least, strict=True):
        begun = time.thread_time()
        hits = graph.search(vector, TOP)
        seconds.append(time.thread_time() - begun)
        right += sum(hit.score >= tenth for hit in hits)
    return right / (TOP * len(asked)), 1_000 * float(np.median(seconds))
