"""Batches of new memories with the pipeline off and on, in turns on one node."""

from __future__ import annotations

import random
import time
from functools import partial
from itertools import count

from rich.console import Console

from ops.bench.bench_node import on_a_node
from ops.bench.request_load import over_http
from ops.bench.result import Result, Timing
from ops.mesh.nodes import Node

BATCH = 250
ROUNDS = 8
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


def run(console: Console, size: int = 64_000) -> int:
    """The benchmark with its node; the exit code."""
    return on_a_node("pipeline", "off", size, partial(_measure, size), console)


def _measure(size: int, node: Node, result: Result, console: Console) -> None:
    numbers = count()
    seconds = {False: 0.0, True: 0.0}
    latencies: dict[bool, list[float]] = {False: [], True: []}
    for turn in range(ROUNDS):
        is_on = turn % 4 in (1, 2)  # in this order both meet a store of the same mean size
        node.write_config({"pipeline": {"enabled": is_on}})
        node.reload_config()
        time.sleep(1.5)  # the worker reads the setting each second
        bodies = [
            {"memories": [{"content": _text(next(numbers))} for _ in range(BATCH)]}
            for _ in range(size // ROUNDS // BATCH)
        ]
        timing = over_http(node.api, "/api/memory/remember/batch", bodies, 2, BATCH)
        seconds[is_on] += timing.seconds
        latencies[is_on] += timing.latencies
    off, on = (Timing(tuple(latencies[each]), seconds[each], BATCH) for each in (False, True))
    result.compare("batches with the pipeline", 2, on, off)
    result.check(
        "on_by_off", "rate with the pipeline by that without", on.rate / off.rate, ">=", 0.9
    )
    console.print("the queue is judged ...")
    time.sleep(12)  # a pass beside writes is followed by a rest
    begun, done = time.perf_counter(), _judged(node)
    time.sleep(10)
    judged = (_judged(node) - done) / (time.perf_counter() - begun)
    result.figures["judged_per_s"] = round(judged, 1)


def _text(number: int) -> str:
    """Eight words; one text in a hundred says the same as another with a new number."""
    if number % 100 == 99:
        return f"The {WORDS[number // 100 % len(WORDS)]} of the harbour has room for {number} ships"
    return " ".join(random.Random(number).choices(WORDS, k=8))


def _judged(node: Node) -> int:
    return int(node.api.get("/api/pipeline")["jobs"]["completed"])
