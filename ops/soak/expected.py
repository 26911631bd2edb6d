"""What the node must have for a user, and whether its answers and its memory are right. No IO.

Each message begins with a mark of its own, such as `QX17Z`. A recall for the mark must find the
message, and the mark gives away a removed text even where it is quoted without its id.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import median
from typing import Final

MARK: Final = re.compile(r"QX\d+Z")


class Lost(Exception):
    """The node lacks a turn that it should have stored."""


class Returned(Exception):
    """The node shows a turn that was removed or replaced, is another user's, or is there twice."""


@dataclass(slots=True)
class Turn:
    role: str
    number: int
    text: str
    id: str = ""  # once it is stored
    is_forgotten: bool = False
    is_edit: bool = False

    @property
    def mark(self) -> str:
        return f"QX{self.number}Z"

    @property
    def content(self) -> str:
        return f"{self.mark}: {self.text}"


@dataclass(slots=True)
class User:
    """The conversations of a user, oldest first. Like a chat program, they keep forgotten turns."""

    id: str
    sessions: dict[str, list[Turn]] = field(default_factory=dict)

    def turns(self) -> list[Turn]:
        """Those that the node must have."""
        return [x for turns in self.sessions.values() for x in turns if not x.is_forgotten]

    def check_answer(self, kind: str, ids: Iterable[str | None], text: str) -> None:
        """Raises Returned if the answer has anything but the user's turns."""
        turns = self.turns()
        other_ids = set(filter(None, ids)) - {turn.id for turn in turns}
        other_marks = set(MARK.findall(text)) - {turn.mark for turn in turns}
        if others := other_ids | other_marks:
            raise Returned(f"the {kind} of {self.id} has {', '.join(sorted(others))}")

    def check_list(self, content_by_id: Mapping[str, str]) -> None:
        """Raises Lost or Returned unless these are exactly the user's turns."""
        for turn in self.turns():
            if content_by_id.get(turn.id) != turn.content:
                raise Lost(f"the list of {self.id} lacks {turn.mark}, {turn.id}")
        self.check_answer("list", content_by_id, "")


def medians_of_fifths(samples: Sequence[float]) -> list[float]:
    """The course of at least five samples, without the peaks of merges and snapshots."""
    count = len(samples)
    return [median(samples[count * fifth // 5 : count * (fifth + 1) // 5]) for fifth in range(5)]


def late_growth(samples: Sequence[float]) -> float:
    """The last fifth divided by the middle one. Before that, caches may fill."""
    fifths = medians_of_fifths(samples)
    return fifths[4] / fifths[2]
