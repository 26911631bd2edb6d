"""Decides whether the HNSW graph or the scan searches the general residents, and says why.

General residents are those without a user. A user's own memories are never linked.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from storage.hot.settings import HotSettings
from storage.vectors.signs import MIN_DIMENSION

FEW_RESIDENTS: Final = 300
"""Up to this size, a search through the graph would visit nearly every vector anyway."""
UNTRIED_RESIDENTS: Final = 10_000
"""The size up to which `prefer_graph` links the vectors before a trial has measured the graph."""
NARROW_SEARCHES: Final = 1_000
"""The graph is dropped after this many consecutive searches that had no use for it. A larger graph
takes longer to build again, so it waits for as many searches as it has vectors."""


class Verdict(NamedTuple):
    """The result of a trial of the graph."""

    setting: str
    """The value of `search.index` by whose rules the graph was judged."""
    size: int
    """The number of general residents at that time."""
    ef: int
    """The length of the candidate list with which the graph passed; 0 if it failed."""
    finding: str
    """What was measured, in words."""


class Choice(NamedTuple):
    """Whether the vectors should be linked. `reason` completes a sentence after "because"."""

    wants_graph: bool
    reason: str


class IndexChooser:
    """The rules of `search.index`, and the observations that they need. Guarded by the lock."""

    def __init__(self, dim: int) -> None:
        self._dim = dim
        self.verdict: Verdict | None = None
        self.writes_since_trial = 0
        self.vector_searches = 0
        self.last_broad_search = 0
        """The value of `vector_searches` at the last search that a graph could have served."""

    def choose(self, settings: HotSettings, size: int, expected: int, *, is_linked: bool) -> Choice:
        """The choice for `size` general residents, which a running load raises to `expected`."""
        if fixed := self._without_trial(settings, size, is_linked=is_linked):
            return fixed
        size = max(size, expected)
        if verdict := self.verdict_for(settings):
            still_holds = size < 2 * verdict.size if verdict.ef else size > verdict.size / 2
            if still_holds:
                return Choice(verdict.ef > 0, verdict.finding)
        if size <= UNTRIED_RESIDENTS:
            return Choice(True, "it is preferred, and its trial at this size is still to come")
        return Choice(False, "a graph of this size must first pass a trial")

    def _without_trial(self, settings: HotSettings, size: int, *, is_linked: bool) -> Choice | None:
        """The choice, if no trial could change it."""
        if settings.index in ("graph", "scan"):
            return Choice(settings.index == "graph", f"search.index is {settings.index}")
        few = FEW_RESIDENTS if settings.index == "prefer_graph" else settings.exact_limit
        # An existing graph is kept a little longer, or it would be built time and again.
        if size <= (0.75 * few if is_linked else few):
            return Choice(False, f"at most {few:,} memories without a user are in RAM")
        narrow_searches = self.vector_searches - self.last_broad_search
        if narrow_searches >= max(NARROW_SEARCHES, size):
            return Choice(False, "every recent search covered only a small part of the memories")
        if settings.index == "auto" and self._dim < MIN_DIMENSION:
            return Choice(True, "the vectors have too few dimensions for a fast scan")
        if settings.index == "auto":
            return Choice(False, "search.index is auto, and the scan is faster")
        return None

    def verdict_for(self, settings: HotSettings) -> Verdict | None:
        """The last verdict, unless `search.index` has changed since."""
        verdict = self.verdict
        return verdict if verdict and verdict.setting == settings.index else None

    def is_trial_due(self, settings: HotSettings, size: int, *, is_linked: bool) -> bool:
        """Whether the graph is yet to be measured on the present residents."""
        fixed = self._without_trial(settings, size, is_linked=is_linked)
        if size <= FEW_RESIDENTS or (fixed and not fixed.wants_graph):
            return False
        verdict = self.verdict_for(settings)
        if verdict is None or size <= verdict.size / 2:
            return True
        changed = max(self.writes_since_trial, size - verdict.size)
        # A graph that failed has to be built again for its next trial, so that comes later.
        return changed >= (verdict.size / 2 if verdict.ef else verdict.size)

    def is_graph_required(self, settings: HotSettings, size: int) -> bool:
        """Whether the graph serves whatever a trial finds, which then only tunes it."""
        fixed = self._without_trial(settings, size, is_linked=True)
        return fixed is not None and fixed.wants_graph
