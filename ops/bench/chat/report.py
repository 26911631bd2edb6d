"""Turns the rounds of each load into a table, figures and ambitions."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median
from typing import Final

from rich import box
from rich.console import Console
from rich.table import Table

from ops.bench.chat.rounds import Round
from ops.bench.result import Result, Timing

COLUMNS: Final = {
    "per_s": "per\nsecond",
    "context_p50_ms": "context\np50",
    "context_p99_ms": "p99",
    "append_p50_ms": "append\np50",
    "append_p99_ms": "p99",
    "node_cpu_ms": "CPU:\nnode",
    "postgres_cpu_ms": "PostgreSQL",
    "client_cpu_ms": "client",
    "all_cpu_ms": "all",
}
CPU_AMBITIONS: Final = (
    # the load, the one that it is divided by, the highest ratio, the meaning
    ("usual_16", "by_hand_16", 1.5, "CPU of all processes / by hand, 16 clients"),
    ("returning_1", "usual_1", 2.0, "CPU for a returning user / the usual exchange"),
    ("long_session_1", "usual_1", 2.0, "CPU in a session of 200 turns / the usual exchange"),
    ("long_history_1", "usual_1", 2.0, "CPU with a history of 5,000 turns / the usual exchange"),
)
RATE_AMBITIONS: Final = (
    # the load, the one that it is divided by, the lowest ratio, the meaning
    ("usual_16", "by_hand_16", 0.5, "exchanges a second / by hand, 16 clients"),
    ("two_nodes_usual_16", "one_node_usual_16", 1.5, "exchanges a second on two nodes / on one"),
)


def report(loads: Mapping[str, Sequence[Round]], result: Result, console: Console) -> None:
    """The name of a load ends with its number of clients, as in `usual_16`."""
    figures = {name: _figures(rounds) for name, rounds in loads.items()}
    if figures:
        console.print(_table(figures))

    failed = 0
    for name, rounds in loads.items():
        result.figures |= {f"{name}_{key}": round(x, 2) for key, x in figures[name].items()}
        if degraded := figures[name]["degraded"]:
            result.notes.append(f"{name}: {degraded} contexts were marked as degraded")
        faults = [fault for each in rounds for fault in each.faults]
        result.notes += [f"{name}: {fault}" for fault in sorted(set(faults))]
        failed += len(faults)
    result.check("failed", "exchanges with an error or a wrong answer", failed, "==", 0)

    for name, base, goal, meaning in RATE_AMBITIONS:
        if name in figures and base in figures:
            ratio = figures[name]["per_s"] / figures[base]["per_s"]
            result.aim(f"{name}_rate", meaning, ratio, ">=", goal)
    for name, base, goal, meaning in CPU_AMBITIONS:
        if name in figures and base in figures:
            ratio = figures[name]["all_cpu_ms"] / figures[base]["all_cpu_ms"]
            result.aim(f"{name}_cpu", meaning, ratio, "<=", goal)


def _figures(rounds: Sequence[Round]) -> dict[str, float]:
    """Rate and CPU time are medians of the rounds; percentiles are over all their calls."""
    seconds = sum(each.seconds for each in rounds)
    contexts = Timing(tuple(x for each in rounds for x in each.context_s), seconds)
    appends = Timing(tuple(x for each in rounds for x in each.append_s), seconds)
    figures = {
        "exchanges": len(appends.latencies),
        "degraded": sum(each.degraded for each in rounds),
        "per_s": median(each.rate for each in rounds),
        "context_p50_ms": contexts.percentile(50),
        "context_p99_ms": contexts.percentile(99),
        "append_p50_ms": appends.percentile(50),
        "append_p99_ms": appends.percentile(99),
    }
    for process in rounds[0].cpu_ms:
        figures[f"{process}_cpu_ms"] = median(each.cpu_ms[process] for each in rounds)
    return figures


def _table(figures: Mapping[str, Mapping[str, float]]) -> Table:
    title = "An exchange: one context and one append; times in ms"
    table = Table("load", title=title, title_justify="left", box=box.SIMPLE_HEAD)
    for heading in ("clients", *COLUMNS.values()):
        table.add_column(heading, justify="right", no_wrap=True)
    for name, row in figures.items():
        *words, clients = name.split("_")
        table.add_row(" ".join(words), clients, *(f"{row[key]:.1f}" for key in COLUMNS))
    return table
