"""Limits and HNSW parameters of the hot graph."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Literal

from storage.errors import InvalidInput

IndexChoice = Literal["auto", "prefer_graph", "graph", "scan"]

DAY_MS = 86_400_000
MAX_CEILING = 1 << 27
"""An hnswlib label has 27 bits for the resident's table row and 36 for a write counter."""
RELOADABLE = frozenset(
    {
        "index",
        "ceiling",
        "idle_ms",
        "half_life_ms",
        "ef",
        "batch",
        "exact_limit",
        "dead_share",
        "threads",
    }
)
"""Fields that a running graph can change; the others need a restart."""


def resident_bytes(dimension: int) -> int:
    """The approximate RAM of one resident with a short text.

    A component takes four bytes in the index and one in its code. The rest are links, the memory's
    record and its words.
    """
    return 5 * dimension + 1_200


@dataclass(frozen=True, slots=True)
class HotSettings:
    """Settings of one graph. Raises InvalidInput that names the field."""

    ceiling: int = 1_000_000
    """Maximum number of residents."""
    ceiling_bytes: int | None = None
    """RAM for all residents; `for_dimension` turns it into `ceiling`."""
    idle_ms: int | None = None
    """Residents without an access for this long are evicted below the ceiling, too; None: never."""
    half_life_ms: int = DAY_MS
    """Time after which an access counts half as much for the order of eviction."""
    m: int = 20
    """Links of a node in HNSW (M), twice as many on the lowest layer."""
    ef_construction: int = 100
    """Size of the HNSW candidate list of an insert."""
    ef: int = 60
    """Size of the HNSW candidate list of a search in a small graph, until a trial sets it."""
    batch: int = 500
    """Maximum residents chosen for eviction at a time."""
    exact_limit: int = 4_000
    """A scan of at most this many residents compares them all."""
    dead_share: float = 1 / 3
    """Share of dead (deleted) slots above which the index is rebuilt."""
    threads: int = 2
    """Threads that share a batch of inserts."""
    seed: int = 100
    """Seed of HNSW's random level assignment."""
    index: IndexChoice = "auto"
    """`graph` always links the vectors, and `scan` never does. See `index_choice` for the rest."""
    spare_slots: int = 10_000
    """Slots beyond the ceiling, at most as many again. They keep the inserts into a full graph
    quick between its rebuilds, since reusing a dead slot takes ten times as long."""

    @property
    def slot_limit(self) -> int:
        """The most slots, live and dead, of the HNSW index."""
        return self.ceiling + min(self.ceiling, self.spare_slots)

    def for_dimension(self, dimension: int) -> HotSettings:
        """These settings with a ceiling in bytes converted to a number of residents."""
        if self.ceiling_bytes is None:
            return self
        ceiling = min(self.ceiling_bytes // resident_bytes(dimension), MAX_CEILING)
        return replace(self, ceiling=ceiling, ceiling_bytes=None)

    def __post_init__(self) -> None:
        for name in ("ceiling", "idle_ms", "half_life_ms", "ef_construction", "ef", "batch"):
            value = getattr(self, name)
            if value is not None and value < 1:
                raise InvalidInput(f"{name} must be at least 1")
        if self.ceiling > MAX_CEILING:
            raise InvalidInput(f"ceiling must be at most {MAX_CEILING}")
        if not 2 <= self.m <= 128:
            raise InvalidInput("m must be between 2 and 128")
        if self.exact_limit < 0:
            raise InvalidInput("exact_limit must not be negative")
        if not 0 < self.dead_share <= 1:
            raise InvalidInput("dead_share must be above 0 and at most 1")
        if self.seed < 0:
            raise InvalidInput("seed must not be negative")
        if not 1 <= self.threads <= 64:
            raise InvalidInput("threads must be between 1 and 64")
