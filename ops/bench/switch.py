"""A switch of the embedding model while clients recall and write.

The new model is the bundled one with a document prefix: it has another id and other vectors, so the
node does all that a switch takes, but it embeds in seconds where MiniLM needs many minutes. The
model's speed changes how long the background work lasts, not the interruption. FOLDER names an ONNX
model to use instead.
"""

from __future__ import annotations

import itertools
import statistics
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from threading import Event
from typing import Final

from rich.console import Console

from mnemesh import BlockingClient
from ops.bench.bench_node import on_a_node
from ops.bench.result import Result
from ops.corpus import real_texts
from ops.mesh.api import ApiError, Unreachable
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node

SIZE: Final = 100_000
BATCH: Final = 500
TEXT_CHARACTERS: Final = 160
PAUSE_S: Final = 0.02
"""Between two calls of a client."""
BEFORE_S, AFTER_S = 3.0, 15.0
"""Seconds of calls before the switch begins, and after it."""
DEADLINE_S: Final = 3_600.0
CHECKED: Final = 200
"""Writes around the interruption whose vectors are checked by a recall."""

_Calls = list[tuple[float, float]]
"""When each call began and ended."""


def run(console: Console, size: int = SIZE, folders: Sequence[str] = ()) -> int:
    """Run the benchmark; returns the exit code."""
    target = {"model": "bundled", "document_prefix": "note: ", "query_prefix": "note: "}
    if folders:
        target = {"model": str(Path(folders[0]).resolve())}
    limits = {name: {"max": 10_000_000} for name in ("remember", "recall")}
    measure = partial(_measure, size, target)
    return on_a_node("switch", "", size, measure, console, auth={"rate_limits": limits})


def _measure(
    size: int, target: dict[str, str], node: Node, result: Result, console: Console
) -> None:
    texts = [text[:TEXT_CHARACTERS] for text in real_texts()]
    console.print(f"storing {size:,} memories ...")
    for start in range(0, size, BATCH):
        numbers = range(start, min(start + BATCH, size))
        batch = [{"content": f"{texts[each % len(texts)]} ({each})"} for each in numbers]
        node.api.post("/api/memory/remember/batch", {"memories": batch})
    console.print(f"switching to {target} ...")
    stop, written = Event(), list[tuple[str, str]]()

    def recall(client: BlockingClient, number: int) -> None:
        client.recall(" ".join(texts[number % len(texts)].split()[:8]))

    def remember(client: BlockingClient, number: int) -> None:
        text = f"{texts[-number % len(texts)]} {texts[7 * number % len(texts)]}"
        written.append((client.remember(text).id, text))

    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(_call, node, each, stop) for each in (recall, remember)]
        try:
            time.sleep(BEFORE_S)
            began = time.monotonic()
            model = node.api.post("/api/model/switch", target)["switch"]["model"]
            wait_until(partial(_uses, node, model), DEADLINE_S, "the switch")
            switched, written_before = time.monotonic(), len(written)
            time.sleep(AFTER_S)
        finally:
            stop.set()
        recalls, writes = (each.result() for each in clients)
    phases = {"before": (0, began), "during": (began, switched), "after": (switched, DEADLINE_S**3)}
    for phase, (first, last) in phases.items():
        times = [end - start for start, end in recalls if first <= start < last]
        result.figures[f"recall_{phase}_ms"] = round(1000 * statistics.median(times), 1)
    result.figures |= {"switch_s": round(switched - began, 1), "writes": len(written)}
    longest = max(end - start for start, end in recalls + writes)
    result.check("longest_call_s", "seconds of the longest call", round(longest, 2), "<=", 5)
    with BlockingClient(node.workspace) as client:
        lost = sum(_content(client, memory_id) != text for memory_id, text in written)
        result.check("lost", "acknowledged writes that are missing", lost, "==", 0)
        around = written[max(written_before - CHECKED // 2, 0) :][:CHECKED]
        missed = sum(not _has_vector(client, *each) for each in around)
        result.check("missed", "writes around the switch that no vector finds", missed, "==", 0)


def _call(node: Node, call: Callable[[BlockingClient, int], None], stop: Event) -> _Calls:
    """Repeat a call on one client until `stop`; an error of any call ends the benchmark."""
    calls: _Calls = []
    with BlockingClient(node.workspace) as client:
        for number in itertools.count():
            start = time.monotonic()
            call(client, number)
            calls.append((start, time.monotonic()))
            if stop.wait(PAUSE_S):
                break
    return calls


def _uses(node: Node, model: str) -> bool:
    try:
        return bool(node.api.get("/api/model")["model"] == model)
    except Unreachable:
        return False
    except ApiError as error:
        if error.status != 503:
            raise
        return False


def _content(client: BlockingClient, memory_id: str) -> str | None:
    return next((each.content for each in client.get_many([memory_id]).memories), None)


def _has_vector(client: BlockingClient, memory_id: str, text: str) -> bool:
    hits = client.recall(text, fast=True).hits
    return memory_id in {each.id for each in hits}
