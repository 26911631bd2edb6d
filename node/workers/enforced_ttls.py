"""Holds back a shortened TTL for a minute, in which a mistake can be taken back. No IO.

If `history_ttl` goes from 180d to 6m at 12:00:00, scheduled runs keep using 180d until 12:01:00.
If it is corrected to 90d at 12:00:40, they use 180d until 12:01:40. A longer TTL applies at once.
TTLs are named like their fields in RetentionSettings, and are in milliseconds.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Final

import msgspec

GRACE: Final = timedelta(minutes=1)


class WaitingTtl(msgspec.Struct, frozen=True):
    """A shorter TTL that is not enforced yet."""

    ms: int
    until: datetime


class EnforcedTtls:
    """The TTLs that scheduled runs use, and the shorter ones that wait."""

    def __init__(self) -> None:
        self.current: dict[str, int] = {}
        self.waiting: dict[str, WaitingTtl] = {}
        self.shortened: set[str] = set()
        """TTLs whose minute has ended. The worker removes each when it has run its steps."""
        self.lengthened: set[str] = set()
        """TTLs that were raised or taken back, until the worker has dealt with them."""

    def follow(self, configured: Mapping[str, int], now: datetime) -> None:
        """Take note of the configured TTLs, and enforce those whose minute has ended."""
        for name, ms in configured.items():
            self.current.setdefault(name, ms)
            waiting = self.waiting.pop(name, None)
            if ms == self.current[name] and waiting is None:
                continue
            if ms >= self.current[name]:
                self.current[name] = ms
                self.lengthened.add(name)
            elif waiting is None or waiting.ms != ms:
                self.waiting[name] = WaitingTtl(ms, now + GRACE)
            elif now < waiting.until:  # a clock that is set back must not prolong the wait
                self.waiting[name] = WaitingTtl(ms, min(waiting.until, now + GRACE))
            else:
                self.current[name] = ms
                self.shortened.add(name)
