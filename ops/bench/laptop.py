"""What a node costs on a developer's machine, beside an earlier commit: its start, and idling.

Wake-ups are the voluntary context switches of all threads of a node and its PostgreSQL. Both sides
start from compiled bytecode, as an installed package does. Needs Linux.
"""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

import psutil

from ops.bench.bench_node import start
from ops.bench.result import Result, Timing
from ops.mesh.mesh_run import mesh_of, wait_until
from ops.mesh.nodes import Node, free_port
from ops.mesh.setup import join

OPENS: Final = 7
PROMPTS: Final = 40
SETTLE_S, IDLE_S = 45.0, 60.0
NOTE: Final = "Deploys run on Friday"
OPEN: Final = f"""
import sys, time
began = time.perf_counter()
import mnemesh
with mnemesh.open(sys.argv[1]) as memory:
    opened = time.perf_counter()
    hits = memory.recall("when do we deploy?").hits
    print(opened - began, time.perf_counter() - opened)
    hits or memory.remember({NOTE!r})
"""


def measure(result: Result, root: Path, checkouts: Sequence[Path], share: float = 1.0) -> None:
    """Compare the first checkout with the second; `share` shortens the run."""
    measure_opens(result, root, checkouts, max(1, round(OPENS * share)))
    measure_idling(result, root, checkouts, share)


def measure_opens(result: Result, root: Path, checkouts: Sequence[Path], count: int) -> None:
    """Time `mnemesh.open` of an existing workspace, with its imports, and the first recall."""

    def once(side: int) -> list[float]:
        command = [sys.executable, "-P", "-c", OPEN, str(root / f"open{side}")]
        environment = _environment(root) | {"PYTHONPATH": str(checkouts[side])}
        return [*map(float, subprocess.check_output(command, env=environment).split())]

    _, *rounds = [[once(0), once(1)] for _ in range(1 + count)]  # the first creates the workspaces
    for at, (name, goal) in enumerate((("open", 0.6), ("first_recall", 1.0))):
        own, other = (statistics.median(x[side][at] for x in rounds) * 1000 for side in (0, 1))
        _compare(result, name, "ms", own, other, goal)


def measure_idling(result: Result, root: Path, checkouts: Sequence[Path], share: float) -> None:
    """Each side runs a node alone and a pair, all at the same time; then the hook is timed."""
    sides = [[_node(root / f"{x}{at}", one) for x in "ABC"] for at, one in enumerate(checkouts)]
    nodes = [node for side in sides for node in side]
    with ExitStack() as stack:
        for node in nodes:
            stack.callback(node.stop)
        start(nodes)
        for alone, first, second in sides:
            alone.api.post("/api/memory/remember", {"content": NOTE})
            _link(first, second)
        time.sleep(SETTLE_S * share)
        before = [*map(_Usage, nodes)]
        time.sleep(IDLE_S * share)
        costs = [_Usage(node).per_minute(old) for node, old in zip(nodes, before, strict=True)]
        hook = _prompts(sides[0][0], root)
    for name, places in (("alone", [0]), ("with_peer", [1, 2])):
        for at, (unit, goal) in enumerate((("wakeups", 0.2), ("cpu_ms", 0.333))):
            own, other = (statistics.mean(costs[side + x][at] for x in places) for side in (0, 3))
            _compare(result, f"idle_{name}_{unit}", "a minute", own, other, goal)
    result.aim("prompt_hook_ms", "p95 of the whole process", hook.percentile(95), "<=", 150)


def _compare(result: Result, name: str, unit: str, own: float, other: float, goal: float) -> None:
    result.figures |= {f"{name}_own": round(own, 1), f"{name}_earlier": round(other, 1)}
    result.aim(name, f"{own:,.0f} by {other:,.0f} {unit}", own / max(other, 1), "<=", goal)


def _environment(root: Path) -> dict[str, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith("MNEMESH_")}
    return kept | {"PYTHONDONTWRITEBYTECODE": "", "XDG_STATE_HOME": str(root / "state")}


def _node(workspace: Path, checkout: Path) -> Node:
    """A node with the settings of `mnemesh init`."""
    port = free_port()
    node = Node(workspace.name, workspace, workspace.with_suffix(".log"), port, {}, root=checkout)
    node.command("init", "--port", "0").check_returncode()
    if not node.name.startswith("A"):
        text = (workspace / "agent.yaml").read_text(encoding="utf-8")
        node.write_raw(f"{text}gossip:\n  listen: {node.address}\n")
    return node


def _link(first: Node, second: Node) -> None:
    first.api.post("/api/projects", {"name": "team"})
    certificate = second.api.get("/api/node")["certificate_pem"]
    body = {"certificate_pem": certificate, "address": second.address}
    if not join(second, first.api.post("/api/projects/team/admit", body)["invitation"]):
        second.stop()
        second.start()
    for node in (first, second):
        node.api.post("/api/agents", {"name": "ann", "project": "team"})
        node.api.post("/api/memory/remember", {"agent_id": "ann", "content": NOTE})

    def is_linked(node: Node) -> bool:
        states = [each["status"] for each in node.api.get("/api/members")["members"]]
        return states == ["alive"] and not mesh_of(node)["quarantined"]

    wait_until(lambda: is_linked(first) and is_linked(second), 120, "the link")


class _Usage:
    """The counters of a node and the processes below it."""

    def __init__(self, node: Node) -> None:
        assert node.process is not None
        top = psutil.Process(node.process.pid)
        self.at, self.cpu_s, self.switches = time.monotonic(), 0.0, dict[int, int]()
        for process in (top, *top.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):  # its parent then has its CPU time
                self.cpu_s += sum(process.cpu_times()[:4])
                for thread in process.threads():
                    self.switches[thread.id] = psutil.Process(thread.id).num_ctx_switches()[0]

    def per_minute(self, earlier: _Usage) -> tuple[float, float]:
        """Wake-ups and milliseconds of CPU time."""
        minutes = (self.at - earlier.at) / 60
        woken = sum(count - earlier.switches.get(key, 0) for key, count in self.switches.items())
        return woken / minutes, (self.cpu_s - earlier.cpu_s) * 1000 / minutes


def _prompts(node: Node, root: Path) -> Timing:
    command = [sys.executable, "-I", "-S", str(node.root / "mnemesh" / "hook.py")]
    command += [f"--path={node.workspace}", "--harness=claude-code"]
    event = {"hook_event_name": "UserPromptSubmit", "session_id": "s", "cwd": str(root)}
    seconds = []
    for number in range(PROMPTS):
        given = json.dumps(event | {"prompt": f"When do we deploy service {number}?"}).encode()
        began = time.perf_counter()
        subprocess.check_output(command, input=given, env=_environment(root))
        seconds.append(time.perf_counter() - began)
    return Timing(tuple(seconds), sum(seconds))
