"""Real nodes: a member that holds 2,000 copies is off while they are forgotten, and returns.

Three other members have the tombstones by then. The time runs from the moment that the member
serves requests until it has acknowledged them all. Limits on deletions are the defaults.
"""

from __future__ import annotations

import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from ops.bench.gossip.options import Options
from ops.bench.result import Result
from ops.mesh.api import BATCH
from ops.mesh.mesh_run import PROJECT, counter, mesh_of, wait_until
from ops.mesh.nodes import Node, await_exit, create_nodes
from ops.mesh.setup import create_project

MEMORIES: Final = 2_000
AIM_S: Final = 10.0
WAIT_S: Final = 300.0
FORGET_BATCH: Final = 200
SUBJECT: Final = "roses in the garden need compost, pruning and water"
RECORDS: Final = "mnemesh_gossip_repair_items_total"


def measure(result: Result, options: Options) -> None:
    """Run it with 2,000 memories, or `options.size`."""
    with tempfile.TemporaryDirectory(prefix="mnemesh-missed-") as folder:
        nodes = create_nodes(Path(folder), "ABCD", 100_000)
        for node in nodes:
            del node.config["auth"]
            del node.config["gossip"]["limits"]["tombstones_per_s"]
            del node.config["gossip"]["limits"]["peer_bytes_per_s"]
            node.write_config()
        try:
            with ThreadPoolExecutor() as pool:
                list(pool.map(Node.start, nodes))
            _run(result, nodes, options.size or MEMORIES)
        finally:
            for node in nodes:
                node.stop()
            await_exit(Path(folder))


def _run(result: Result, nodes: list[Node], size: int) -> None:
    home, *others, away = nodes
    create_project(nodes, PROJECT)
    home.api.post("/api/agents", {"name": "writer", "project": PROJECT})
    reader = {"name": "reader", "description": SUBJECT, "read_policy": "shared"}
    away.api.post("/api/agents", reader | {"project": PROJECT})
    wait_until(lambda: all(mesh_of(n)["linked"] == 3 for n in nodes), WAIT_S, "the links")
    texts = [f"{SUBJECT}, bed {number}" for number in range(size)]
    ids = [
        row["id"]
        for start in range(0, size, BATCH)
        for row in home.api.remember_batch("writer", PROJECT, texts[start : start + BATCH])
    ]
    missing = list(ids)

    def has_copies() -> bool:
        while missing and away.api.has("reader", missing[-1]):
            missing.pop()
        return not missing

    wait_until(has_copies, WAIT_S, "the copies")
    away.stop()
    for start in range(0, size, FORGET_BATCH):
        home.api.forget("writer", ids[start : start + FORGET_BATCH])
    wait_until(lambda: min(map(_received, others)) >= size, WAIT_S, "the others' tombstones")

    def is_acknowledged() -> bool:
        members = home.api.get("/api/members")["members"]
        return not any(each["backlog"] for each in members)

    start_s = away.start()
    begun = time.monotonic()
    wait_until(is_acknowledged, WAIT_S, "the acknowledgements")
    seconds = time.monotonic() - begun
    left = sum(away.api.has("reader", each) for each in ids)
    result.aim("missed_seconds", f"{size} missed tombstones applied, s", seconds, "<=", AIM_S)
    result.check("missed_copies_left", "copies left at the returning member", left, "==", 0)
    most = max(map(_received, (*others, away))) / size
    result.check("missed_transfers", "transfers per tombstone, worst member", most, "<=", 2)
    result.figures["missed_start_seconds"] = round(start_s, 2)


def _received(node: Node) -> float:
    return counter(node.api.text("/metrics"), RECORDS, set="deletions")
