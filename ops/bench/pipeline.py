"""Batches of new memories on two nodes at the same time, one with the pipeline and one without.

The pipeline compares each new memory with earlier ones. Both nodes see the same background load,
and the pipeline throttles itself as in production.
"""

from __future__ import annotations

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from rich.console import Console

from ops.bench.bench_node import on_a_node
from ops.bench.request_load import over_http
from ops.bench.result import Result, Timing
from ops.mesh.nodes import Node

BATCH = 250
PARTS = (
    "am",
    "ber",
    "ce",
    "dar",
    "el",
    "fin",
    "gor",
    "hal",
    "in",
    "jor",
    "kel",
    "lum",
    "mar",
    "nor",
)
WORDS = [one + two for one in PARTS for two in PARTS]


def run(console: Console, size: int = 50_000) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    return on_a_node(
        "pipeline", "off", size, partial(_measure, size), console, pipeline={"enabled": True}
    )


def _measure(size: int, node: Node, result: Result, console: Console) -> None:
    other = replace(node, name="off", workspace=node.workspace.with_name("off"), process=None)
    other.log = other.workspace.with_suffix(".log")
    other.write_config({"pipeline": {"enabled": False}})
    try:
        other.start()
        with ThreadPoolExecutor(2) as pool:
            on, off = pool.map(partial(_store, size, threading.Event()), (node, other))
        other.stop()
    finally:
        other.kill()
    result.compare("batches with the pipeline", 2, on, off)
    result.check(
        "on_by_off", "rate with the pipeline by that without", on.rate / off.rate, ">=", 0.9
    )
    console.print("the queue is judged ...")
    time.sleep(12)  # the pipeline pauses after a run under write load
    begun, done = time.perf_counter(), _judged(node)
    time.sleep(10)
    judged = (_judged(node) - done) / (time.perf_counter() - begun)
    result.figures["judged_per_s"] = round(judged, 1)


def _store(size: int, ended: threading.Event, node: Node) -> Timing:
    """Store batches, two at a time, until this node or the other has all memories."""
    latencies: list[float] = []
    begun = time.perf_counter()
    for first in range(0, size, 2 * BATCH):
        bodies = [
            {"memories": [{"content": _text(start + n)} for n in range(BATCH)]}
            for start in (first, first + BATCH)
        ]
        latencies += over_http(node.api, "/api/memory/remember/batch", bodies, 2).latencies
        if ended.is_set():
            break
    ended.set()
    return Timing(tuple(latencies), time.perf_counter() - begun, BATCH)


def _text(number: int) -> str:
    """Eight words; one text in a hundred is a fixed sentence with a new number."""
    if number % 100 == 99:
        return f"The {WORDS[number // 100 % len(WORDS)]} of the harbour has room for {number} ships"
    return " ".join(random.Random(number).choices(WORDS, k=8))


def _judged(node: Node) -> int:
    return int(node.api.get("/api/pipeline")["jobs"]["completed"])
