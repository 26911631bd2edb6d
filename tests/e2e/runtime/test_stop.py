"""SIGTERM ends a node within 10 s, whatever it does."""

from __future__ import annotations

import itertools
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress

import pytest

from ops.mesh.api import ApiError, Unreachable
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node, await_exit
from tests.e2e.programs import programs

pytestmark = pytest.mark.e2e

STOP_S = 10.0
TIMEOUT_S = 60.0
BATCH = 250
BUSY_NODE = """
import sys, time, trio
from node.serving import run
from node.cli.main import main
start = run._start_workers
def start_with_a_thread(nursery, *others):
    start(nursery, *others)
    nursery.start_soon(trio.to_thread.run_sync, time.sleep, 60)
run._start_workers, run.STOP_S = start_with_a_thread, 1.0
sys.argv = ["mnemesh", "up"]
main()
"""
"""A node whose index is built by a thread for a minute."""


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with programs("1", kind=Node) as (made,):
        yield made


def write_until_the_end(node: Node, agent: str) -> None:
    with suppress(ApiError, Unreachable):
        for number in itertools.count():
            texts = [f"{agent} saw kettle {number}-{n} on its way" for n in range(BATCH)]
            node.api.remember_batch(agent, None, texts)


def test_a_stop_cancels_the_start(node: Node) -> None:
    node.spawn()
    wait_until(lambda: (node.workspace / "memory" / "pg").exists(), TIMEOUT_S, "the database")
    assert node.stop() < STOP_S
    assert await_exit(node.workspace.parent) == []


def test_a_stop_does_not_wait_for_imports_and_erasures(node: Node) -> None:
    node.start()
    api = node.api
    for agent in ("ann", "bob"):
        api.post("/api/agents", {"name": agent})
    for number in range(4):
        api.remember_batch("bob", None, [f"bob keeps cup {number}-{n}" for n in range(BATCH)])
    writers = [threading.Thread(target=write_until_the_end, args=(node, "ann")) for _ in range(3)]
    for writer in writers:
        writer.start()
    api.post("/api/erasures", {"scope": {"kind": "agent", "id": "bob"}})
    assert node.stop() < STOP_S
    for writer in writers:
        writer.join()


def test_a_stop_does_not_wait_for_a_thread(node: Node) -> None:
    """A growing index is built by a thread, which cannot be cancelled."""
    node.program = (sys.executable, "-c", BUSY_NODE)
    node.start()
    assert node.stop() < STOP_S
    assert await_exit(node.workspace.parent) == []
