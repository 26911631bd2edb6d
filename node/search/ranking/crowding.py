"""Keeps records, such as thousands of commits, from drowning notes and documents. No IO."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from node.search.hits import RecallHit
from storage.model import Resident
from storage.sections import RECORD_SOURCES

MAX_SHARE: Final = 1 / 4
"""Records of one type that take more of the hits than this share count less."""
MIN_RECORDS: Final = 3
FACTOR: Final = 0.7


def crowding_records(hits: Sequence[RecallHit]) -> list[int]:
    """The indexes of the records whose type has too many of these hits."""
    types = {at: hit.memory.type for at, hit in enumerate(hits) if _is_record(hit.memory)}
    most = max(MAX_SHARE * len(hits), MIN_RECORDS)
    if len(types) <= most:
        return []
    counts = Counter(types.values())
    return [at for at, name in types.items() if counts[name] > most]


def _is_record(memory: Resident) -> bool:
    details = memory.details
    if details is None or details.source_id is None or memory.type in ("fact", "turn"):
        return False
    return details.source_type in RECORD_SOURCES and details.position is None
