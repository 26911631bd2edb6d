"""Two nodes that take turns at timed calls: one of this checkout, and one of an earlier commit."""

from __future__ import annotations

import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from ops.bench.bench_node import NEW_SEARCH, cpu_s, has_chosen_index
from ops.bench.releases import export
from ops.bench.result import Result, Timing, Turns
from ops.mesh.nodes import ROOT, Node

MOST_TIME: Final = 1.1
"""How many times as long as the earlier commit's a recall or a context may take."""
ROUND: Final = 25
"""Calls of one side before the other has its turn."""
SETTLE_S: Final = 600.0


class Side:
    """A node and a client process of one checkout."""

    def __init__(self, node: Node, client: subprocess.Popen[str]) -> None:
        self.node, self._client = node, client
        self.client_cpu_s = 0.0
        """The client's CPU time in the last `call`."""

    def call(self, agent: str, method: str, calls: Sequence[Any]) -> tuple[Timing, list[list[str]]]:
        """The times of the calls, and the source ids of their hits."""
        assert self._client.stdin is not None
        assert self._client.stdout is not None
        print(json.dumps([agent, method, calls]), file=self._client.stdin, flush=True)
        seconds, answers, self.client_cpu_s = json.loads(self._client.stdout.readline())
        per = len(calls[0]) if isinstance(calls[0], list) else 1
        return Timing(tuple(seconds), sum(seconds), per), answers


def wait_until_tuned(sides: Sequence[Side]) -> None:
    """Wait until both nodes have run their trial, if they have one, and are loaded and idle."""
    deadline = time.monotonic() + SETTLE_S
    while time.monotonic() < deadline:
        before = sum(cpu_s(side.node) for side in sides)
        time.sleep(5)
        is_idle = sum(cpu_s(side.node) for side in sides) - before < 0.25
        statuses = [side.node.api.get("/api/status") for side in sides]
        with_trial = [each for each in statuses if "index_reason" in each["hot"]]
        is_loaded = not any(each["cold"] for each in statuses)
        if is_idle and is_loaded and all(map(has_chosen_index, with_trial)):
            return
    raise SystemExit(f"the nodes were still busy after {SETTLE_S:.0f} seconds")


@contextmanager
def both_sides(commit: str) -> Iterator[list[Side]]:
    """This checkout's side, and that of the commit."""
    with exported(commit) as earlier, sides_with(earlier) as sides:
        yield sides


@contextmanager
def exported(commit: str) -> Iterator[Path]:
    """A temporary checkout of the commit."""
    with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
        Path(scratch).chmod(0o755)
        yield export(commit, Path(scratch) / "earlier")


@contextmanager
def sides_with(earlier: Path) -> Iterator[list[Side]]:
    """This checkout's side and that of another checkout, each with a new node."""
    with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
        root = Path(scratch)
        root.chmod(0o755)
        with _side(root / "A", ROOT) as own, _side(root / "B", earlier) as other:
            yield [own, other]


@contextmanager
def _side(workspace: Path, checkout: Path) -> Iterator[Side]:
    config: dict[str, Any] = {"network": {"port": 0}, "search": NEW_SEARCH}
    node = Node(workspace.name, workspace, workspace.with_suffix(".log"), 0, config, root=checkout)
    node.write_config()
    command = [
        sys.executable,
        "-P",
        str(Path(__file__).with_name("timed_client.py")),
        str(workspace),
    ]
    try:
        node.start()
        with subprocess.Popen(
            command,
            env=node.environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as client:
            yield Side(node, client)
        node.stop()
    finally:
        node.kill()


class Comparison:
    """The timings of both sides for one kind of call."""

    def __init__(self, sides: Sequence[Side], method: str, size: int = ROUND) -> None:
        self._sides, self._method, self._size = sides, method, size
        self._turns = [Turns(), Turns()]
        self.answers: list[list[list[str]]] = [[], []]

    def run(self, agent: str, calls: Sequence[Any]) -> Comparison:
        """Make the calls on both sides, in rounds; the side that begins a round alternates."""
        for start in range(0, len(calls), self._size):
            for at in (0, 1) if len(self._turns[0].timings) % 2 else (1, 0):
                part = calls[start : start + self._size]
                timing, answers = self._sides[at].call(agent, self._method, part)
                self._turns[at].timings.append(timing)
                self.answers[at] += answers
        return self

    def show_time(self, result: Result, name: str) -> float:
        """Add the times to the table; returns the median time by the earlier commit's."""
        own, other = (each.whole for each in self._turns)
        result.compare(name, 1, own, other)
        return statistics.median(own.latencies) / statistics.median(other.latencies)

    def check_time(self, result: Result, name: str, most: float = MOST_TIME) -> None:
        """Add the times to the table, with a limit on the ratio of their medians."""
        ratio = self.show_time(result, name)
        result.check(
            name.replace(" ", "_"), "median time by the earlier commit's", ratio, "<=", most
        )

    def check_rate(self, result: Result, name: str, least: float) -> None:
        """Add the times to the table, with a limit on the ratio of the rates."""
        own, other = self._turns
        result.compare(name, 1, own.whole, other.whole)
        what = "rate by the earlier commit's, median of turns"
        result.check(name.replace(" ", "_"), what, own.by(other), ">=", least)
