"""Results of benchmarks: limits, ambitions, figures, tables, and a JSON object as the last line.

A benchmark that always fails is not read. So only a wrong result or a loss against the last release
has a limit, and what we would like to reach is an ambition.
"""

from __future__ import annotations

import json
import math
import statistics
from dataclasses import dataclass, field
from typing import Any

from rich.console import Console
from rich.table import Table

from ops.mesh.findings import Check, Relation, shown


@dataclass(frozen=True, slots=True)
class Timing:
    """Measured operations of several clients."""

    latencies: tuple[float, ...]  # seconds of each operation
    seconds: float  # elapsed time of all operations
    per: float = 1  # memories per operation
    server_cpu_s: float = 0.0  # of all operations; 0 if it was not measured
    client_cpu_s: float = 0.0

    @property
    def rate(self) -> float:
        """Memories, or queries, per second."""
        return len(self.latencies) * self.per / self.seconds

    def percentile(self, percent: float) -> float:
        """A percentile of the latencies, in milliseconds."""
        ordered = sorted(self.latencies)
        return ordered[max(0, math.ceil(len(ordered) * percent / 100) - 1)] * 1000


@dataclass(slots=True)
class Turns:
    """The timings of one program, one for each round of a comparison."""

    timings: list[Timing] = field(default_factory=list)

    @property
    def whole(self) -> Timing:
        """All rounds merged into one timing."""
        return Timing(
            tuple(each for timing in self.timings for each in timing.latencies),
            sum(timing.seconds for timing in self.timings),
            self.timings[0].per,
            sum(timing.server_cpu_s for timing in self.timings),
            sum(timing.client_cpu_s for timing in self.timings),
        )

    def by(self, other: Turns) -> float:
        """The median over all rounds of this program's rate divided by the rate of `other`."""
        pairs = zip(self.timings, other.timings, strict=True)
        return statistics.median(own.rate / peer.rate for own, peer in pairs)


@dataclass(slots=True)
class Result:
    """The result of a benchmark. The peer is the program to which the node is compared.

    A row is (operation, number of clients, timing of the node, timing of the peer).
    """

    name: str
    checks: list[Check] = field(default_factory=list)
    figures: dict[str, Any] = field(default_factory=dict)
    rows: list[tuple[str, int, Timing, Timing | None]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    ambitions: list[Check] = field(default_factory=list)

    def check(
        self, name: str, what: str, value: float | bool, relation: Relation, limit: float | bool
    ) -> None:
        """Add a figure with a limit; a miss fails the benchmark."""
        self.checks.append(Check(name, what, self._figure(name, value), relation, limit))

    def aim(self, name: str, what: str, value: float, relation: Relation, goal: float) -> None:
        """Add a figure with an ambition; a miss is only printed."""
        self.ambitions.append(Check(name, what, self._figure(name, value), relation, goal))

    def _figure(self, name: str, value: float | bool) -> float | bool:
        self.figures[name] = value = round(value, 3) if isinstance(value, float) else value
        return value

    def compare(self, name: str, clients: int, own: Timing, peer: Timing | None) -> None:
        """Add the timings of the node and of the peer for one operation on the same data."""
        self.rows.append((name, clients, own, peer))
        key = f"{name.replace(' ', '_').replace(',', '')}_{clients}"
        self.figures[f"{key}_per_s"] = round(own.rate, 1)
        self.figures[f"{key}_p50_ms"] = round(own.percentile(50), 3)
        self.figures[f"{key}_p99_ms"] = round(own.percentile(99), 3)
        if peer is not None:
            self.figures[f"{key}_peer_per_s"] = round(peer.rate, 1)
            self.figures[f"{key}_ratio"] = round(own.rate / peer.rate, 3)

    @property
    def ok(self) -> bool:
        """Whether all figures are within their limits."""
        return all(check.ok for check in self.checks)

    def as_dict(self) -> dict[str, Any]:
        """The result for JSON."""
        return {
            "bench": self.name,
            "bars": _bars(self.checks),
            "ambitions": _bars(self.ambitions),
            "figures": self.figures,
        }

    def show(self, console: Console, peer: str) -> None:
        """Print tables, then the JSON line."""
        if self.rows:
            console.print(_timings(self.rows, peer))
        for note in self.notes:
            console.print(f"[dim]{note}[/]", highlight=False)
        if self.ambitions:
            console.print(_limits("ambition", self.ambitions, "[yellow]not yet[/]"))
        console.print(_limits("limit", self.checks, "[bold red]NO[/]"))
        console.print(json.dumps(self.as_dict()), soft_wrap=True, highlight=False, markup=False)


def _timings(rows: list[tuple[str, int, Timing, Timing | None]], peer: str) -> Table:
    table = Table(header_style="bold", title="On the same data, in one run", title_justify="left")
    table.add_column("operation")
    for title in ("clients", "mnemesh/s", "p50 ms", "p99 ms", f"{peer}/s", "p50 ms", "p99 ms"):
        table.add_column(title, justify="right", no_wrap=True)
    table.add_column("ratio", justify="right")
    for name, clients, own, other in rows:
        cells = [f"{own.rate:,.0f}", f"{own.percentile(50):.2f}", f"{own.percentile(99):.2f}"]
        if other is not None:
            cells += [f"{other.rate:,.0f}", f"{other.percentile(50):.2f}"]
            cells += [f"{other.percentile(99):.2f}", f"{own.rate / other.rate:.2f}"]
        table.add_row(name, str(clients), *cells)
    return table


def _bars(checks: list[Check]) -> list[dict[str, Any]]:
    return [
        {"name": each.name, "value": each.value, "bar": each.limit_text, "ok": each.ok}
        for each in checks
    ]


def _limits(kind: str, checks: list[Check], missed: str) -> Table:
    table = Table(header_style="bold", title=f"{kind.title()}s", title_justify="left")
    for title in ("figure", "value", kind, "ok", "meaning"):
        table.add_column(title, no_wrap=title != "meaning")
    for check in checks:
        mark = "[green]ok[/]" if check.ok else missed
        table.add_row(check.name, shown(check.value), check.limit_text, mark, check.what)
    return table
