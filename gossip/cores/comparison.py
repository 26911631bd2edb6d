"""The arithmetic and the schedule by which two members compare what they hold. No IO.

The asker cuts its ids and versions into ranges, and sends a fingerprint of each. For the ranges
that differ, it then sends the versions themselves, and the peer offers what the asker lacks and
wants. One level of ranges is enough, since the fingerprints take a third of a byte per memory, and
each side has to read its rows once in any case.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from gossip.cores.diff_cursor import FIRST_RETRY_MS, LAST_RETRY_MS
from gossip.wire.field_limits import IDS_PER_PAGE, RANGES_PER_PAGE, VERSION_BYTES
from storage.model import Hlc, MemoryId

RANGE_SIZE: Final = 128
"""Versions that one fingerprint stands for."""
PAGE_SIZE: Final = RANGE_SIZE * RANGES_PER_PAGE
LAST_ID: Final = b"\xff" * 16
STUCK_MS: Final = 16 * FIRST_RETRY_MS
_VERSION: Final = struct.Struct(">16sq")


def pack(versions: Iterable[tuple[MemoryId, Hlc]]) -> bytes:
    """Ids and versions in their form on the wire."""
    return b"".join(_VERSION.pack(*each) for each in versions)


def unpack(packed: bytes) -> Iterator[tuple[MemoryId, Hlc]]:
    """The reverse of `pack`."""
    return _VERSION.iter_unpack(packed)


def count(packed: bytes) -> int:
    """The number of packed versions."""
    return len(packed) // VERSION_BYTES


def last_id(packed: bytes) -> MemoryId:
    """The id of the last of some packed versions."""
    return packed[-VERSION_BYTES:][: len(LAST_ID)]


def fingerprint(packed: bytes) -> bytes:
    """Stands for the versions of a range."""
    return hashlib.sha256(packed).digest()[:16]


class Range(NamedTuple):
    """The ids after one and up to another, and the versions that the asker holds among them."""

    after: bytes
    upto: bytes
    held: bytes

    def beyond(self, after: MemoryId) -> Range:
        """What is left of the range after an id."""
        return Range(after, self.upto, pack(each for each in unpack(self.held) if each[0] > after))


def cut(after: bytes, page: bytes) -> list[Range]:
    """The ranges of a page of versions. Those of a page that is not full reach to the last id."""
    step = RANGE_SIZE * VERSION_BYTES
    pieces = [page[start : start + step] for start in range(0, len(page), step)] or [b""]
    ends = [last_id(piece) for piece in pieces]
    if count(page) < PAGE_SIZE:
        ends[-1] = LAST_ID
    return [Range(*each) for each in zip([after, *ends], ends, pieces, strict=False)]


def joined(ranges: Iterable[Range]) -> list[Range]:
    """The ranges with adjacent ones merged, as far as a message has room."""
    merged: list[Range] = []
    for each in ranges:
        is_adjacent = bool(merged) and merged[-1].upto == each.after
        if is_adjacent and count(merged[-1].held) + count(each.held) <= IDS_PER_PAGE:
            earlier = merged.pop()
            merged.append(Range(earlier.after, each.upto, earlier.held + each.held))
        else:
            merged.append(each)
    return merged


@dataclass(slots=True)
class Progress:
    """How far a comparison has come; it goes on from here after a pause, or on another link.

    The memories of end users come last and apart. Even members that keep everything differ in
    those, which would otherwise spoil the fingerprints of all ranges.
    """

    of_users: bool = False
    after: bytes = b""
    missing: int = 0  # versions that the peer has offered, and that could not be obtained
    effort: int = 0  # about the thousands of rows that the peer has read


@dataclass(slots=True)
class Comparisons:
    """When this node compares a project with one peer, and what it has found.

    Times are of the wall clock, which also runs while a laptop sleeps.
    """

    progress: Progress = field(default_factory=Progress)
    is_checked: bool = False  # one has ended since this node started, or was last out of touch
    is_fetching: bool = False  # the running one has found missing versions
    missing: int = 0  # of the last one that ended
    _ended_ms: int = 0
    _wait_ms: int = 0

    @property
    def is_behind(self) -> bool:
        """Whether the peer is known to hold something that this node wants and lacks."""
        return self.is_fetching or self.missing > 0

    @property
    def is_stuck(self) -> bool:
        """Whether several comparisons in a row have left something missing."""
        return self.missing > 0 and self._wait_ms >= STUCK_MS

    def due_in_ms(self, wall_ms: int) -> int:
        """The time until the next comparison; 0 if it is due, or the clock was set back."""
        waited_ms = wall_ms - self._ended_ms
        return self._wait_ms - waited_ms if 0 <= waited_ms < self._wait_ms else 0

    def start_over(self) -> None:
        """Make a whole comparison due; one that is running does not count."""
        self.progress = Progress()
        self._wait_ms = 0

    def retry_missing(self) -> None:
        """Make a comparison due if the last one left something missing."""
        if self.missing:
            self._wait_ms = 0

    def end(self, progress: Progress, wall_ms: int, period_ms: int) -> None:
        """Note the result. While versions are missing, the next ones follow with growing pauses."""
        if progress is not self.progress:
            return
        pause_ms = max(FIRST_RETRY_MS, 2 * self._wait_ms if self.missing else 0)
        self._wait_ms = min(pause_ms, LAST_RETRY_MS) if progress.missing else period_ms
        self._ended_ms = wall_ms
        self.missing = progress.missing
        self.is_checked = True
        self.is_fetching = False
        self.progress = Progress()
