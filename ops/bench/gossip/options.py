"""What every part of the gossip benchmark is given."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from rich.console import Console


@dataclass(frozen=True, slots=True)
class Options:
    """The options of one run."""

    console: Console  # for progress and a part's own tables
    seed: int
    size: int | None = None  # replaces the part's main count, for a quick run
    plot: Path | None = None  # where the simulated walk draws its SVG
