"""What members find of each other's memories. `--size` sets the number of simulated texts.

`--part` runs one of three parts: `choice` (`ask.py`), `large` (`ask_large.py`) and `team`
(`ask_team.py`).
"""

from __future__ import annotations

from typing import Final

import trio
from rich.console import Console

from node.embed.calibration import calibrate
from node.embed.embedder import load_bundled
from ops.bench import ask_large, ask_team
from ops.bench.ask import measure_choice, talks, tasks
from ops.bench.result import Result

PARTS: Final = ("choice", "large", "team")
MIN_SIZE: Final = 600
"""Fewer texts have too few subjects to give the members."""


def run(console: Console, size: int = 10_000, part: str | None = None) -> int:
    """Run the benchmark; returns the exit code."""
    if part not in (None, *PARTS):
        console.print(f"--part must be one of {', '.join(PARTS)}", style="bold red")
        return 2
    if size < MIN_SIZE:
        raise SystemExit(f"--size must be at least {MIN_SIZE}")
    result, embedder = Result("ask"), load_bundled()
    if part != "team":
        dropped, changed, hard = tasks(embedder, size)
        if part != "large":
            measure_choice(console, result, dropped, changed, hard, talks(embedder))
        if part != "choice":
            ask_large.measure(console, result, hard, trio.run(calibrate, embedder))
    if part in (None, "team"):
        ask_team.measure(console, result)
    result.show(console, "")
    return 0 if result.ok else 1
