"""Times recalls of a real corpus over the agent port, and checks them against an exact search."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from mnemesh.client import Client
from ops.bench.bench_node import cpu_s
from ops.bench.port_clients import drive, in_flight
from ops.bench.real_corpus import TOP, Question, RealCorpus
from ops.bench.result import Timing
from ops.mesh.mesh_run import counter, wait_until
from ops.mesh.nodes import Node

PAUSE_S: Final = 60.0
TIMEOUT_S: Final = 1_800.0


class Asked(NamedTuple):
    """The outcome of recalls."""

    timing: Timing
    found: list[list[int]]
    """The places of the hits of each question, if a single task asked."""
    incomplete: Counter[str]
    """Degraded answers by reason."""


def ask(
    node: Node,
    corpus: RealCorpus,
    questions: Sequence[Question],
    tasks: int,
    *,
    fast: bool = False,
) -> Asked:
    """Time recalls, text in."""
    found = []
    incomplete: Counter[str] = Counter()

    async def run(client: Client) -> Timing:
        async def recall(question: Question) -> None:
            answer = await client.recall(question.text, limit=TOP, fast=fast)
            if answer.degraded:
                incomplete.update(answer.degraded)
            if tasks == 1:
                found.append([corpus.place_of(hit.content) for hit in answer.hits])

        return await in_flight(recall, questions, tasks)

    return Asked(drive(node.workspace, run), found, incomplete)


def await_pause(node: Node) -> None:
    """Wait up to 60 s for idle workers; after a bulk load they run back to back."""
    until = time.monotonic() + PAUSE_S

    def is_idle() -> bool:
        before = cpu_s(node)
        time.sleep(2)
        return cpu_s(node) - before < 0.3 or time.monotonic() > until

    wait_until(is_idle, TIMEOUT_S, "a pause of the workers")


def await_resident(node: Node) -> float:
    """Wait until the memories of an import are all in RAM; returns the seconds."""
    begun = time.monotonic()

    def is_hot() -> bool:
        time.sleep(1)
        return not node.api.get("/api/status")["cold"]

    wait_until(is_hot, TIMEOUT_S, "all memories in RAM")
    return time.monotonic() - begun


def await_full(node: Node, ceiling: int) -> None:
    """Wait until a node with more memories than its ceiling has loaded as many as it may."""

    def is_full() -> bool:
        time.sleep(0.5)
        residents = counter(node.api.text("/metrics"), "mnemesh_hot_residents")
        return residents >= 0.99 * ceiling and not node.api.get("/api/status")["hot"]["degraded"]

    wait_until(is_full, TIMEOUT_S, "a full graph")


def anonymous_mib(node: Node) -> float:
    """The node's own memory in MiB: its RSS without mapped files, which are page cache."""
    assert node.process is not None
    status = Path(f"/proc/{node.process.pid}/status").read_text(encoding="utf-8")
    return int(status.split("RssAnon:")[1].split()[0]) / 1_024
