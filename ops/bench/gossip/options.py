"""What every part of the gossip benchmark is given."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rich.console import Console

NODES: Final = 4
LOADS: Final = {
    "quiet": "idle, per second",
    "private": "private, one by one",
    "private_batches": "private, in batches",
    "occasional": "shared now and then",
    "all_write": "shared, all write one by one",
    "burst": "shared, in batches",
    "newcomer": "a new member catches up",
    "forget": "forgotten everywhere",
    "replication": "logical replication",
}
"""The loads of the part `sharing` with their titles, in the order in which they run."""


@dataclass(frozen=True, slots=True)
class Options:
    """The options of one run."""

    console: Console  # for progress and a part's own tables
    seed: int
    size: int | None = None  # replaces the part's main count, for a quick run
    plot: Path | None = None  # where the simulated walk draws its SVG
    # The rest is for the part `sharing`.
    data: Path | None = None  # the folder with LongMemEval
    nodes: int = NODES
    delay_ms: int = 0  # of every gossip link, in each direction
    against: str | None = None  # an earlier commit to compare with
