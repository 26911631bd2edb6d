"""Runs the parts of the gossip benchmark, and prints their figures as one result.

A part is a module of this package with a function `measure(result, options)`.
"""

from __future__ import annotations

import importlib
import random
from pathlib import Path
from typing import Final

from rich.console import Console

from ops.bench.gossip.options import Options
from ops.bench.result import Result

PARTS: Final[tuple[str, ...]] = (
    # The modules, in the order in which they run.
    "walk",
    "burst",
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
) -> int:
    """Run one part, or all; returns the exit code."""
    if part is not None and part not in PARTS:
        console.print(f"no part {part!r}; choose from {', '.join(PARTS)}", markup=False)
        return 2
    options = Options(console, random.randrange(1, 1_000_000) if seed is None else seed, size, plot)
    console.print(f"seed {options.seed}", highlight=False)
    result = Result("gossip", figures={"seed": options.seed})
    for name in PARTS if part is None else (part,):
        importlib.import_module(f"ops.bench.gossip.{name}").measure(result, options)
    result.show(console, "baseline")
    return 0 if result.ok else 1
