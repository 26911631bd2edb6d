"""Result types of operations on the hot graph."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from storage.model import Resident


class HotHit(msgspec.Struct, frozen=True, gc=False):
    """A resident and its cosine to the query, -1 to 1."""

    resident: Resident
    score: float


@dataclass(frozen=True, slots=True)
class InsertReport:
    """Counts and ids of one insert; `evicted` may contain ids of its own batch."""

    inserted: int
    updated: int
    evicted: tuple[bytes, ...]
    refused: tuple[bytes, ...]
    """Memories of never-evicted kinds, refused because these kinds fill half of the size limit."""
    labels: Mapping[bytes, int] = field(default_factory=dict)
    """The hnswlib label of each memory that was written, by its id; see `ResidentLookup`."""


class PurgeReport(msgspec.Struct, frozen=True):
    """Where a purge (physical removal from the index) found the vectors of each id."""

    mode: str
    """`rebuilt`, `overwritten`, or `untouched` when nothing was found."""
    slots: dict[bytes, int]
    """Index slots by id, including those marked deleted."""
    vectors: dict[bytes, int]
    """Int8-quantized copies of the vector by id, 0 or 1."""


class LimitsReport(msgspec.Struct, frozen=True):
    """Names of the changed settings that were applied and refused, and the ids evicted."""

    applied: frozenset[str]
    refused: frozenset[str]
    evicted: tuple[bytes, ...]


class HotStats(msgspec.Struct, frozen=True):
    """Current counts, and totals since the start."""

    resident: int
    ceiling: int
    """Maximum number of residents."""
    dead: int
    """Slots of the index without a live vector."""
    exempt: int
    """Residents that are never evicted."""
    capacity: int
    """Slots before the index grows."""
    bytes: int
    """Allocated bytes, without texts."""
    inserted_total: int
    evicted_total: int
    rebuilds_total: int
    searches_total: int
    changes_total: int = 0
    """Residents written or removed."""
    graph_searches_total: int = 0
    """The searches that went through the HNSW graph."""


class Serving(NamedTuple):
    """What searches the vectors of the general residents."""

    name: str
    """`graph` or `scan`."""
    recall: float | None
    """Its recall@10; None until that is measured."""
    reason: str
    """Completes a sentence after "because"."""
