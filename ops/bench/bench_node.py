"""Starts the nodes of a benchmark, reads what they use, and deletes them afterwards."""

from __future__ import annotations

import os
import resource
import shutil
import tempfile
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from mnemesh.client import ClientError
from ops.bench.request_load import HttpFailed
from ops.bench.result import Result
from ops.mesh.mesh_run import NotInTime, wait_until
from ops.mesh.nodes import Node, NodeFailed, await_exit, processes_below
from storage.errors import MnemeshError
from storage.hot.index_choice import FEW_RESIDENTS

START_S: Final = 180.0
NEW_SEARCH: Final = {"index": "prefer_graph"}
"""As in a new workspace."""


def on_a_node(
    name: str,
    peer: str,
    ceiling: int,
    measure: Callable[[Node, Result, Console], None],
    console: Console,
    *,
    keep_if_failed: bool = False,
    **sections: Any,
) -> int:
    """Run `measure` on a new node and print the result; returns the exit code.

    `peer` names the baseline that the node is compared with, for the column titles.
    `keep_if_failed` leaves the workspace and the log also after a missed limit.
    """
    root = Path(tempfile.mkdtemp(prefix="mnb-"))
    root.chmod(0o755)
    config = {"network": {"port": 0}, "eviction": {"ceiling": 2 * ceiling}, **sections}
    config["search"] = NEW_SEARCH | sections.get("search", {})
    node = Node("B", root / "B", root / "B.log", 0, config)
    node.write_config()
    result = Result(name)
    try:
        node.start()
        measure(node, result, console)
        node.stop()
    except (NodeFailed, HttpFailed, NotInTime, ClientError, MnemeshError) as error:
        console.print(f"the benchmark failed: {error}; log in {root}", style="bold red")
        node.kill()
        result.check("finished", "the benchmark ran to its end", False, "==", True)
        result.show(console, peer)
        return 1
    finally:
        node.kill()
        left = await_exit(root)
    if keep_if_failed and not result.ok:
        console.print(f"the workspace and the log are in {root}", style="bold red")
    else:
        shutil.rmtree(root, ignore_errors=True)
    result.check("processes_left", "processes of the node after its end", len(left), "==", 0)
    result.show(console, peer)
    return 0 if result.ok else 1


def start(nodes: Sequence[Node]) -> None:
    """Start nodes concurrently."""
    for node in nodes:
        node.spawn()
    with ThreadPoolExecutor(len(nodes) or 1) as pool:
        list(pool.map(lambda node: node.wait_ready(START_S), nodes))


def has_chosen_index(status: Mapping[str, Any]) -> bool:
    """Whether a node with this status has run the trial of its graph, or is too small for one."""
    reason = status["hot"]["index_reason"]
    return "in a trial" in reason or f"at most {FEW_RESIDENTS:,} memories" in reason


def keep_a_tenth(node: Node) -> None:
    """Reload the node with the default weights, and evict nine tenths of its memories."""
    ceiling = max(1, node.api.get("/api/status")["resident"] // 10)
    node.write_config({"eviction": {"ceiling": ceiling}})
    node.api.post("/api/reload", {})
    wait_until(lambda: node.api.get("/api/status")["resident"] <= ceiling, 120, "the eviction")


def cpu_s(node: Node) -> float:
    """CPU seconds of the node and its server up to now, those of ended processes included."""
    assert node.process is not None
    return cpu_s_of([node.process.pid, *processes_below(node.workspace)])


def cpu_s_of(pids: Iterable[int]) -> float:
    """CPU seconds of these processes up to now, and of their ended children."""
    total_s = 0.0
    for pid in pids:
        try:
            fields = Path(f"/proc/{pid}/stat").read_text("utf-8").rpartition(")")[2].split()
            own_s = time.clock_gettime(_cpu_clock_of(pid))
        except OSError:  # it has ended, and counts for its parent
            continue
        children_ticks = int(fields[13]) + int(fields[14])
        total_s += own_s + children_ticks / os.sysconf("SC_CLK_TCK")
    return total_s


def _cpu_clock_of(pid: int) -> int:
    """What `clock_getcpuclockid` returns on Linux. That clock counts nanoseconds, not ticks."""
    return (~pid << 3) | 2


def resident_mib(node: Node) -> float:
    """The current RSS of the node's process in MiB, excluding its PostgreSQL."""
    assert node.process is not None
    pages = int(Path(f"/proc/{node.process.pid}/statm").read_text(encoding="ascii").split()[1])
    return pages * resource.getpagesize() / 2**20
