"""Hybrid logical clock: timestamps that order events across nodes and restarts.

A timestamp is one integer, 48 bits of milliseconds and 16 bits of counter. Conflicts are decided by
the timestamp, then by the node id, never by the wall clock. After Kulkarni et al., "Logical
Physical Clocks", 2014.
"""

from __future__ import annotations

import ctypes
import threading
from collections.abc import Callable
from datetime import datetime
from enum import Enum

from storage.model import Hlc

COUNTER_BITS = 16
MAX_MILLIS = 1 << 47  # since 1970, in the year 6429
DRIFT_MS = 5_000
"""Milliseconds that a timestamp may be ahead of the wall clock and still be accepted."""
PARK_MS = 60_000
"""Up to this far ahead, a timestamp can be accepted later; beyond, the sender's clock is wrong."""
_TIME_ERROR = 5  # of ntp_adjtime(3): the clock is not synchronised


class ObserveResult(Enum):
    """How `HybridClock.observe` classifies a received timestamp."""

    ACCEPTED = "accepted"
    EARLY = "early"  # too far ahead for now; the record can be sent again later
    REFUSED = "refused"


def wall_ms(wall: Callable[[], datetime]) -> int:
    """The time of a wall clock in milliseconds since 1970."""
    return int(wall().timestamp() * 1000)


class _Timex(ctypes.Structure):
    """The first fields of `struct timex`, and room for the others."""

    _fields_ = (
        ("modes", ctypes.c_uint),
        ("offset", ctypes.c_long),
        ("freq", ctypes.c_long),
        ("maxerror", ctypes.c_long),  # microseconds
        ("rest", ctypes.c_char * 480),
    )


def largest_error_ms() -> int | None:
    """The largest error of the system clock, as the kernel counts it; None if not synchronised."""
    read = getattr(ctypes.CDLL(None), "ntp_adjtime", None)
    found = _Timex()
    if read is None or read(ctypes.byref(found)) in (-1, _TIME_ERROR):
        return None
    return -(-int(found.maxerror) // 1000)


def millis(stamp: Hlc) -> int:
    """The milliseconds since 1970 in a timestamp."""
    return stamp >> COUNTER_BITS


def from_millis(ms: int, counter: int = 0) -> Hlc:
    """The timestamp of a time in milliseconds since 1970."""
    return ms << COUNTER_BITS | counter


def bounded(stamp: Hlc, wall_ms: int) -> Hlc:
    """`stamp`, or the wall clock's time if `stamp` is more than 5 s ahead of it.

    A restart begins at the newest stored timestamp, so a wrong one would set the clock ahead
    permanently.
    """
    return stamp if stamp <= from_millis(wall_ms + DRIFT_MS) else from_millis(wall_ms)


def to_bytes(stamp: Hlc) -> bytes:
    """8 bytes, big endian, as in signed records."""
    return stamp.to_bytes(8, "big")


def from_bytes(raw: bytes) -> Hlc:
    """The timestamp in 8 bytes. Raises ValueError for another length and for 2^47 ms or more."""
    if len(raw) != 8:
        raise ValueError("a stamp has 8 bytes")
    stamp = int.from_bytes(raw, "big")
    if millis(stamp) >= MAX_MILLIS:
        raise ValueError("a stamp of 2^47 milliseconds or more is malformed")
    return stamp


class HybridClock:
    """Strictly increasing timestamps of one node; thread-safe.

    `start` must be at or above the persisted upper bound (the reserve) of the last run, else a
    timestamp could be issued twice after a crash. See `storage/rows/local/node_state.py`.
    """

    def __init__(self, wall_ms: Callable[[], int], start: Hlc = 0) -> None:
        self._wall_ms = wall_ms
        self._last = start
        self._lock = threading.Lock()

    @property
    def last(self) -> Hlc:
        """The newest timestamp that was issued or observed."""
        return self._last

    def now(self) -> Hlc:
        """A new stamp, larger than all before. An overflow of the counter adds a millisecond."""
        with self._lock:
            self._last = max(self._last + 1, from_millis(self._wall_ms()))
            return self._last

    def advance_to(self, stamp: Hlc) -> None:
        """Continue after `stamp`, the reserve of the process that this one takes over from."""
        with self._lock:
            self._last = max(self._last, stamp)

    def set_back(self, stamp: Hlc) -> None:
        """Set the clock back to `stamp`; no record may have a later timestamp."""
        with self._lock:
            self._last = stamp

    def observe(self, stamp: Hlc) -> ObserveResult:
        """Advance the clock to a received timestamp.

        A timestamp more than 5 s ahead of the wall clock is not applied: EARLY up to 60 s, REFUSED
        beyond. Past timestamps are accepted.
        """
        ahead = millis(stamp) - self._wall_ms()
        if ahead > PARK_MS:
            return ObserveResult.REFUSED
        if ahead > DRIFT_MS:
            return ObserveResult.EARLY
        with self._lock:
            self._last = max(self._last, stamp)
        return ObserveResult.ACCEPTED
