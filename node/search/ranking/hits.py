"""What the steps that reorder a finished list need to know of a hit."""

from __future__ import annotations

from typing import Protocol

from storage.model import Resident


class Ranked(Protocol):
    """A hit; see `RecallHit`."""

    @property
    def memory(self) -> Resident: ...
    @property
    def score(self) -> float: ...
    @property
    def cosine(self) -> float: ...
    @property
    def words(self) -> float: ...
    @property
    def coverage(self) -> float: ...
    @property
    def relevance(self) -> float: ...
