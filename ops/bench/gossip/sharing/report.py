"""Turns the costs of the loads into tables and figures."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from rich.console import Console
from rich.table import Table

from ops.bench.gossip.options import LOADS
from ops.bench.gossip.sharing.cost import Cost
from ops.bench.result import Result

EARLIER: Final = "earlier_"
"""The prefix of the earlier commit's figures."""
PACED: Final = ("quiet", "occasional")
"""The benchmark sets the pace of these loads, so they have no rate."""
COLUMNS: Final = {
    "count": "count",
    "s": "seconds",
    "per_s": "a second",
    "node_ms": "node ms",
    "postgres_ms": "PostgreSQL ms",
    "cpu_ms": "all ms",
}

Figures = Mapping[str, Mapping[str, float]]
"""By load, then by name."""


def report(
    own: Mapping[str, Cost], earlier: Mapping[str, Cost], result: Result, console: Console
) -> None:
    """Print the costs of this checkout and of any earlier commit, and add them to the result."""

    def show(title: str, prefix: str, by_load: Figures) -> None:
        if by_load:
            console.print(_table(title, by_load))
        for load, figures in by_load.items():
            for name, value in figures.items():
                result.figures[f"{prefix}{load}_{name}"] = round(value, 3)

    now = {load: _figures(load, cost) for load, cost in own.items()}
    before = {load: _figures(load, cost) for load, cost in earlier.items()}
    ratios = {load: _ratios(now[load], before[load]) for load in now if load in before}
    show("This checkout, with CPU time per memory and node", "", now)
    show("The earlier commit", EARLIER, before)
    show("This checkout divided by the earlier commit", "ratio_", ratios)
    _add_ambitions(own, result)


def _add_ambitions(costs: Mapping[str, Cost], result: Result) -> None:
    burst = costs.get("burst")
    if burst is None:
        return
    meaning = "seconds for a single memory behind a burst"
    result.aim("burst_single_s", meaning, burst.details["single_s"], "<=", 1)
    private = costs.get("private_batches")
    if private and private.cpu_ms:
        # A copy needs no embedding, so it should cost no more than a private memory.
        meaning = "CPU per node of a shared memory / of a private one, in batches"
        result.aim("burst_cpu_by_private", meaning, burst.cpu_ms / private.cpu_ms, "<=", 1)


def _figures(load: str, cost: Cost) -> dict[str, float]:
    figures = {
        "count": cost.count,
        "node_ms": cost.node_ms,
        "postgres_ms": cost.postgres_ms,
        "cpu_ms": cost.cpu_ms,
    }
    if load not in PACED:
        figures |= {"s": cost.seconds, "per_s": cost.rate}
    return figures | cost.details


def _ratios(now: Mapping[str, float], before: Mapping[str, float]) -> dict[str, float]:
    """In a small run, a CPU time can be less than one tick, and then has no ratio."""
    return {name: now[name] / before[name] for name in now if name != "count" and before[name]}


def _table(title: str, by_load: Figures) -> Table:
    table = Table("load", header_style="bold", title=title, title_justify="left")
    for heading in COLUMNS.values():
        table.add_column(heading, justify="right")
    table.add_column("details", no_wrap=True)
    for load, figures in by_load.items():
        cells = [_shown(figures[name]) if name in figures else "" for name in COLUMNS]
        details = [f"{name} {_shown(figures[name])}" for name in figures if name not in COLUMNS]
        table.add_row(LOADS[load], *cells, "\n".join(details))
    return table


def _shown(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
