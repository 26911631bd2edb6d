"""The clock values passed to a state machine with each event; it never reads a clock itself."""

from __future__ import annotations

from typing import NamedTuple


class Moment(NamedTuple):
    """Wall and monotonic time of an event.

    Expiry of signed timestamps is compared with the wall clock; waits and rates use the monotonic
    one.
    """

    wall_ms: int  # milliseconds since 1970
    mono_ms: int  # monotonic milliseconds
