"""Labelled texts, and the routine notes that agents write between them.

`subjects.json.gz` maps the name of each set to its subjects: `{name, description, texts}`.
"""

from __future__ import annotations

import gzip
import random
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

FILE: Final = "subjects.json.gz"
OWN, HISTORY, NEWS = 30, 15, 40
"""Of each subject: texts that a specialist has written, that the project has, and that are new."""
SETTLE_S: Final = 70.0
"""Until a changed interest is published, which takes a minute at most."""
ROUTINE: Final = (
    "Step {0} done, moving on to step {1}.",
    "Tool call {0} timed out, will retry.",
    "Asked the researcher for more details on item {0}.",
    "Waiting for an answer to question {0}.",
    "Draft {0} saved to the shared folder.",
    "Job {0} finished in {1} s",
    "Polled the queue: {0} entries",
    "Iteration {0}: nothing changed",
    "Retrying request {0}",
    "Synced with the planner about ticket {0}",
    "Checkpoint {0} written",
    "Took over ticket {0}",
)


class Subject(msgspec.Struct, frozen=True):
    """Texts with one label."""

    name: str
    description: str
    texts: tuple[str, ...]

    @property
    def own(self) -> Sequence[str]:
        """What a specialist has written."""
        return self.texts[:OWN]

    @property
    def history(self) -> Sequence[str]:
        """What a colleague has written before."""
        return self.texts[OWN : OWN + HISTORY]

    @property
    def news(self) -> Sequence[str]:
        """What the colleague writes now."""
        return self.texts[OWN + HISTORY : OWN + HISTORY + NEWS]


class Score(NamedTuple):
    """How well what arrived agrees with the labels."""

    recall: float
    precision: float
    f1: float

    @classmethod
    def of(cls, arrived: Collection[str], wanted: Collection[str]) -> Score:
        """For the texts that arrived, and those with the listener's labels."""
        right = len({*arrived} & {*wanted})
        precision = right / len(arrived) if arrived else 0.0
        return cls(right / len(wanted), precision, 2 * right / (len(arrived) + len(wanted)))


def load(folder: Path, most: int) -> dict[str, list[Subject]]:
    """The sets in a folder, with at most `most` subjects each."""
    raw = gzip.decompress((folder / FILE).read_bytes())
    sets = msgspec.json.decode(raw, type=dict[str, list[Subject]])
    return {name: subjects[:most] for name, subjects in sets.items()}


def routine_notes(count: int, rng: random.Random) -> list[str]:
    """Notes from a dozen templates, none of which the calibration uses."""
    return [rng.choice(ROUTINE).format(rng.randrange(999), rng.randrange(99)) for _ in range(count)]
