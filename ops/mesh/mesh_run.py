"""The state that all phases of a mesh run share, and waiting for conditions."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from rich.console import Console
from rich.markup import escape
from rich.progress import BarColumn, MofNCompleteColumn, Progress, SpinnerColumn, TextColumn

from ops.mesh.findings import Findings
from ops.mesh.nodes import Node
from ops.mesh.writers import AcknowledgedWrites, Writer, Written

PROJECT: Final = "commons"
OWN_AGENT: Final = "default"
"""Agent of every node that reads the global memories of all others."""
PAUSE_S: Final = 0.1
AT_ONCE: Final = 6
"""Nodes that start or are fed at a time, so that none of a large mesh misses its deadline."""
_LABEL: Final = re.compile(r'(\w+)="([^"]*)"')


class NotInTime(Exception):
    """A condition was not true in time."""


@dataclass(slots=True)
class MeshRun:
    """The state of one run. Residents are the memories in a node's hot graph (in-memory index)."""

    root: Path  # folder of workspaces and logs
    nodes: list[Node]
    writers: list[Writer]
    console: Console
    ceiling: int  # maximum residents of a node
    ledger: AcknowledgedWrites = field(default_factory=AcknowledgedWrites)
    findings: Findings = field(default_factory=Findings)
    resident_max: int = 0  # highest number of residents seen on a node
    phases: list[tuple[str, float]] = field(default_factory=list)  # titles and seconds
    stopping: threading.Event = field(default_factory=threading.Event)
    shows_seconds: bool = True  # after each phase

    def node(self, name: str) -> Node:
        """The node with this name."""
        return next(node for node in self.nodes if node.name == name)

    def writers_of(self, node: Node) -> list[Writer]:
        """The agents of a node."""
        return [writer for writer in self.writers if writer.node == node.name]

    def reader_of(self, node: Node) -> str:
        """One of the agents of a node."""
        return self.writers_of(node)[0].name

    def home_of(self, written: Written) -> Node:
        """The node on which a memory was written."""
        return self.node(written.node)

    @contextmanager
    def phase(self, title: str) -> Iterator[None]:
        """Print a numbered heading and, at the end, the duration."""
        number = len(self.phases) + 1
        self.console.print(f"\n[bold cyan]{number:2}[/]  [bold]{escape(title)}[/]")
        begun = time.monotonic()
        yield
        seconds = time.monotonic() - begun
        self.phases.append((title, round(seconds, 2)))
        self.count_residents()
        if self.shows_seconds:
            self.console.print(f"    [dim]{seconds:.1f} s[/]")

    def say(self, text: str) -> None:
        """Print a line below the heading; the caller escapes texts of memories."""
        self.console.print(f"    {text}")

    def count_residents(self) -> None:
        """Update `resident_max` from all running nodes."""
        for node in self.nodes:
            if node.process is not None:
                self.note_residents(node.api.get("/api/status")["resident"])

    def note_residents(self, residents: int) -> None:
        """Update `resident_max`."""
        self.resident_max = max(self.resident_max, residents)

    def each[T](self, work: Callable[[Node], T], nodes: Sequence[Node] | None = None) -> list[T]:
        """Run `work` on all nodes, several at a time; returns the results in node order.

        `stopping` is set when the run is interrupted; long work must check it.
        """
        chosen = self.nodes if nodes is None else list(nodes)
        with ThreadPoolExecutor(max_workers=AT_ONCE) as pool:
            try:
                return list(pool.map(work, chosen))
            except BaseException:
                self.stopping.set()
                raise

    def progress(self) -> Progress:
        """A progress bar."""
        return Progress(
            TextColumn("   "),
            SpinnerColumn(),
            TextColumn("{task.description}"),
            BarColumn(bar_width=32),
            MofNCompleteColumn(),
            TextColumn("{task.fields[rate]}"),
            console=self.console,
            transient=not self.console.is_terminal,
        )

    def wait(self, condition: Callable[[], object], seconds: float, what: str) -> None:
        """Wait until a condition is true. Raises NotInTime."""
        wait_until(condition, seconds, f"{what}, see the logs in {self.root}")


def wait_until(condition: Callable[[], object], seconds: float, what: str) -> None:
    """Check a condition every 0.1 s until it is true. Raises NotInTime with `what`."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise NotInTime(f"not within {seconds:.0f} s: {what}")
        time.sleep(PAUSE_S)


def counter(text: str, name: str, **labels: str) -> float:
    """The sum of the samples of a metric that have these labels, from Prometheus text."""
    return sum(value for found, value in samples(text, name) if labels.items() <= found.items())


def samples(text: str, name: str) -> Iterator[tuple[dict[str, str], float]]:
    """Labels and value of each sample of a metric, from Prometheus text."""
    for line in text.splitlines():
        head, _, value = line.rpartition(" ")
        bare, _, inner = head.partition("{")
        if bare == name:
            yield dict(_LABEL.findall(inner)), float(value)


def mesh_of(node: Node) -> dict[str, Any]:
    """The section `mesh` of a node's status."""
    status: dict[str, Any] = node.api.get("/api/status")["mesh"]
    return status
