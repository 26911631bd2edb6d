"""Runs the parts of the gossip benchmark, and prints their figures as one result.

A part is a module of this package with a function `measure(result, options)`. The exception is
`sharing`, a package whose loads run on one mesh, and can also be named as parts.
"""

from __future__ import annotations

import importlib
import random
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rich.console import Console

from ops.bench.gossip.options import LOADS, NODES, Options
from ops.bench.gossip.sharing import measure as sharing
from ops.bench.result import Result

PARTS: Final[tuple[str, ...]] = (
    # In the order in which they run.
    "walk",
    "sharing",
    "tombstones",
    "missed",
    "liveness",
    "idle",
    "agreement",
)


def run(
    console: Console,
    size: int | None = None,
    part: str | None = None,
    seed: int | None = None,
    plot: Path | None = None,
    folders: Sequence[str] = (),
    nodes: int = NODES,
    delay: int = 0,
    against: str | None = None,
) -> int:
    """Run the parts that `part` names with commas between them, or all; returns the exit code."""
    named = PARTS if part is None else part.split(",")
    loads = [name for name in LOADS if name in named or "sharing" in named]
    options = Options(
        console,
        seed=random.randrange(1, 1_000_000) if seed is None else seed,
        size=size,
        plot=plot,
        data=Path(folders[0]) if folders else None,
        nodes=nodes,
        delay_ms=delay,
        against=against,
    )
    if mistake := _mistake_in(options, named, loads, folders):
        console.print(mistake, markup=False)
        return 2
    console.print(f"seed {options.seed}", highlight=False)
    result = Result("gossip", figures={"seed": options.seed})
    for name in PARTS:
        if name == "sharing" and loads:
            sharing.measure(result, options, loads)
        elif name in named:
            importlib.import_module(f"ops.bench.gossip.{name}").measure(result, options)
    result.show(console, "baseline")
    return 0 if result.ok else 1


def _mistake_in(
    options: Options, named: Sequence[str], loads: Sequence[str], folders: Sequence[str]
) -> str | None:
    choices = [*PARTS, *LOADS]
    if unknown := [name for name in named if name not in choices]:
        return f"no part {unknown[0]!r}; choose from {', '.join(choices)}"
    if len(folders) > 1:
        return "gossip takes one FOLDER; name a commit with --against"
    if options.nodes < 2:
        return "--nodes must be at least 2"
    if options.delay_ms < 0 or (options.size or 0) < 0:
        return "--delay and --size cannot be negative"
    is_for_sharing = folders or options.nodes != NODES or options.delay_ms or options.against
    if is_for_sharing and not loads:
        return "FOLDER, --nodes, --delay and --against apply only to sharing and its loads"
    return None
