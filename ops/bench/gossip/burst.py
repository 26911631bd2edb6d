"""A burst of shared memories on four real nodes, beside storing the same texts on all four.

Each round first stores its texts on every node at once, outside the project. Then one node stores
them as shared memories, and the clock stops when the three others have them all. Right after the
burst is written, two agents each write a single memory. All nodes want everything; no limit or
period differs from its default.
"""

from __future__ import annotations

import statistics
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, NamedTuple

from ops.bench.gossip.options import Options
from ops.bench.million.notes import notes
from ops.bench.result import Result
from ops.mesh import evidence
from ops.mesh.mesh_run import NotInTime, mesh_of, wait_until
from ops.mesh.nodes import Node, await_exit, create_nodes
from ops.mesh.setup import create_project
from ops.mesh.writers import FeedError

SIZE: Final = 2_000
BATCH: Final = 100
ROUNDS: Final = 3
PROJECT: Final = "burst"
WRITER, OTHER, ALONE = "writer", "other", "alone"
WAIT_S: Final = 120.0


class Round(NamedTuple):
    """Seconds, and what the writer's status showed when its burst was written."""

    local_s: float
    burst_s: float
    single_s: float
    backlog: int
    problems: list[str]


def measure(result: Result, options: Options) -> None:
    """Start four nodes and run the rounds; `options.size` is the number of memories of each."""
    size = options.size or SIZE
    texts = notes(BATCH + ROUNDS * size)
    with tempfile.TemporaryDirectory(prefix="mnm-") as folder:
        root = Path(folder)
        root.chmod(0o755)
        nodes = create_nodes(root, "ABCD", 100_000, tuned=False)
        try:
            options.console.print(f"burst: {size:,} memories, 4 nodes", highlight=False)
            _build(nodes)
            _round(nodes, texts[:BATCH])  # warms up
            parts = [texts[start : start + size] for start in range(BATCH, len(texts), size)]
            rounds = [_round(nodes, part) for part in parts]
            spread = evidence.spread(nodes)
        finally:
            for node in nodes:
                node.stop()
            await_exit(root)
    median = statistics.median
    result.figures["burst_local_s"] = round(median(each.local_s for each in rounds), 2)
    result.figures["burst_s"] = round(median(each.burst_s for each in rounds), 2)
    result.figures["burst_backlog"] = max(each.backlog for each in rounds)
    ratio = median(each.burst_s / each.local_s for each in rounds)
    result.aim("burst_ratio", "reaching three members, over storing on all four", ratio, "<=", 3)
    single_s = median(each.single_s for each in rounds)
    result.aim("burst_single_s", "seconds for single memories behind a burst", single_s, "<=", 1)
    sends = spread.sends / spread.wanted
    result.aim("burst_sends", "sends per wanted copy, with repair", sends, "<=", 1.05)
    problems = sorted({code for each in rounds for code in each.problems})
    result.check(
        "burst_problems", f"problems in the status {problems or ''}", len(problems), "==", 0
    )


def _build(nodes: Sequence[Node]) -> None:
    for node in nodes:
        node.config["gossip"]["tau"] = -1
        node.write_config()
    _on_each(nodes, Node.start)
    create_project(nodes, PROJECT)
    for node in nodes:
        node.api.post("/api/agents", {"name": ALONE, "read_policy": "isolated"})
        agent = {"name": WRITER, "description": "notes", "read_policy": "shared"}
        node.api.post("/api/agents", agent | {"project": PROJECT})
    other = {"name": OTHER, "read_policy": "isolated", "project": PROJECT}
    nodes[0].api.post("/api/agents", other)

    def are_ready() -> bool:
        members = [each for node in nodes for each in node.api.get("/api/members")["members"]]
        return (
            len(members) == len(nodes) * (len(nodes) - 1)
            and len(evidence.profiles(nodes)) == len(nodes)
            and all(each["linked"] for each in members)
            and not any(mesh_of(node)["quarantined"] for node in nodes)
        )

    wait_until(are_ready, WAIT_S, "links and profiles")


def _round(nodes: Sequence[Node], texts: Sequence[str]) -> Round:
    home, *members = nodes
    begun = time.monotonic()
    _on_each(nodes, lambda node: _store(node, ALONE, None, texts))
    local_s = time.monotonic() - begun

    begun = time.monotonic()
    ids = _store(home, WRITER, PROJECT, texts)
    written = time.monotonic()
    singles = [
        home.api.remember(agent, PROJECT, f"One more after: {texts[-1]}")["id"]
        for agent in (WRITER, OTHER)
    ]
    _await_copies(members, singles)
    single_s = time.monotonic() - written
    status = home.api.get("/api/status")
    _await_copies(members, ids[-1:])
    _await_copies(members, ids)
    burst_s = time.monotonic() - begun
    problems = [each["code"] for each in status["problems"]]
    problems += [each["code"] for one in members for each in one.api.get("/api/status")["problems"]]
    return Round(local_s, burst_s, single_s, status["mesh"]["backlog"], problems)


def _store(node: Node, agent: str, project: str | None, texts: Sequence[str]) -> list[str]:
    ids = []
    for start in range(0, len(texts), BATCH):
        for row in node.api.remember_batch(agent, project, texts[start : start + BATCH]):
            if "id" not in row or row.get("deduped"):
                raise FeedError(f"node {node.name} did not store a memory: {row.get('error')}")
            ids.append(row["id"])
    return ids


def _await_copies(nodes: Sequence[Node], ids: Sequence[str]) -> None:
    deadline, raw = time.monotonic() + WAIT_S, [evidence.raw(each) for each in ids]
    sql = "SELECT count(*) FROM memories WHERE id = ANY ($1::bytea[])"
    for node in nodes:
        if not evidence.await_value(node, sql, [raw], len(ids), deadline - time.monotonic()):
            raise NotInTime(f"not within {WAIT_S:.0f} s: the copies on node {node.name}")


def _on_each(nodes: Sequence[Node], work: Callable[[Node], object]) -> None:
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(work, nodes))
