"""Where the next pull of a peer's diffs starts.

The saved mark never passes a diff that was wanted but not stored. Pulls go on behind such a diff,
and return to the mark with a growing pause, so one that can never be stored costs little. No IO.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass

from gossip.cores.profile import Profile

FIRST_RETRY_MS = 1_000
LAST_RETRY_MS = 3_600_000
TAU_TOLERANCE_PPM = 20_000
"""A measured threshold varies by chance; only a larger fall is worth starting over."""


def interests_hash(profile: Profile) -> bytes:
    """A hash of all that decides which diffs a peer lists for a profile, except the threshold."""
    digest = hashlib.blake2b(profile.model.encode(), digest_size=16)
    if profile.takes_everything:
        digest.update(b"everything")
        return digest.digest()
    digest.update(repr(profile.subscriptions).encode())
    for entry in profile.entries:
        digest.update(entry.q + entry.bias_ppm.to_bytes(4, "big", signed=True))
    if profile.keeps_all:
        digest.update(b"keep all")
    return digest.digest()


@dataclass(slots=True)
class DiffCursor:
    """The pulls of one project from one peer."""

    retry_at_ms: int | None = None  # set while a diff behind the mark is missing
    _position: int = 0
    _pause_ms: int = FIRST_RETRY_MS
    _is_retry: bool = False

    def start(self, mark: int, mono_ms: int) -> int:
        """The number after which a new pull starts."""
        if self.retry_at_ms is None:
            self._pause_ms = FIRST_RETRY_MS
        self._is_retry = self.retry_at_ms is None or mono_ms >= self.retry_at_ms
        if self._is_retry:
            self.retry_at_ms = None
            self._position = mark
        return self._position

    def advance(self, seq: int, mono_ms: int, *, is_complete: bool) -> bool:
        """Continue after a page; True if the mark may follow."""
        self._position = seq
        if not is_complete and self.retry_at_ms is None:
            self.retry_at_ms = mono_ms + self._pause_ms
            self._pause_ms = min(2 * self._pause_ms, LAST_RETRY_MS)
        elif not is_complete and not self._is_retry and self.retry_at_ms is not None:
            self.retry_at_ms = min(self.retry_at_ms, mono_ms + FIRST_RETRY_MS)  # a new gap
        return self.retry_at_ms is None

    def reset(self) -> None:
        """Start the next pull at the mark. The mark still cannot pass a gap of the running one."""
        if self.retry_at_ms is not None:
            self.retry_at_ms = 0
            self._pause_ms = FIRST_RETRY_MS
