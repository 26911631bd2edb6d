"""A call that the benchmark times."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from functools import partial
from typing import Any


class Job(Enum):
    """What a call has to do in the larger store."""

    SAME = "the same"
    TENFOLD = "ten times as much"
    EVERY_ROW = "reads or counts every row"

    @property
    def most_growth(self) -> int:
        """The target for the cost in the larger store, divided by that in the usual one."""
        return 2 if self is Job.SAME else 12


@dataclass(frozen=True, slots=True)
class Call:
    """`work` is timed. If there is a `prepare`, which is not timed, `work` gets its result."""

    name: str
    work: Callable[..., object]
    job: Job = Job.SAME
    prepare: Callable[[], Any] | None = None

    def ready(self) -> Callable[[], object]:
        """The work, prepared for one run."""
        return self.work if self.prepare is None else partial(self.work, self.prepare())
