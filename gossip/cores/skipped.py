"""Tracks a peer's signed records that this node could not apply, and the cursors of its pulls.

Records of a project are pulled in the order of the peer's sequence numbers. A refused record delays
nothing: the pull continues after it. A record that no known key verifies is requested again when an
access list, the public key of an agent or an erasure arrives, and after a restart, since the saved
sequence number stays before it. No IO.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

from cachetools import FIFOCache

from erasure.selection import ConsentEnded
from storage.identity.record_verification import Unverifiable
from storage.identity.records import BadSignature
from storage.model import ProjectId

MAX_RECORDS = 1_024  # for each peer
MAX_REASONS = 8
DRIFT = "drift"
"""The refusal reason for a withdrawal whose timestamp is too far in the future."""
UNDECIDED = frozenset({Unverifiable.code, BadSignature.code, DRIFT, ConsentEnded.code})
"""Refusal reasons that are not final: time or a new member list, card or setting can lift them."""


@dataclass(slots=True)
class SkippedRecords:
    """The skipped records of one peer: the latest 1,024 by digest, each with its reason."""

    _reasons: FIFOCache[bytes, str] = field(default_factory=lambda: FIFOCache(MAX_RECORDS))
    # sequence number after which a pull continues, for projects with an unverified record
    _positions: dict[ProjectId, int] = field(default_factory=dict)
    # projects whose next pull starts at the saved sequence number
    _again: set[ProjectId] = field(default_factory=set)

    @property
    def reasons(self) -> dict[str, int]:
        """Records by reason, for the 8 most frequent: a peer could send any number of reasons."""
        return dict(sorted(Counter(self._reasons.values()).most_common(MAX_REASONS)))

    def add(self, digest: bytes, reason: str) -> None:
        """Note a record that was skipped."""
        self._reasons[digest] = reason

    def settle(self, digest: bytes) -> None:
        """Remove a skipped record that has now been applied."""
        self._reasons.pop(digest, None)

    def position(self, project: ProjectId, saved: int) -> int:
        """The sequence number after which a new pull starts; `saved` is the one in the database."""
        if project in self._again:
            self.restart(project)
        return max(saved, self._positions.get(project, 0))

    def advance(self, project: ProjectId, seq: int, *, verified: bool) -> bool:
        """Continue after `seq`; True when it may be saved: all records before it are verified."""
        if verified and project not in self._positions:
            return True
        self._positions[project] = seq
        return False

    def waits(self, project: ProjectId) -> bool:
        """Whether a record of the project is still unverified."""
        return project in self._positions

    def restart(self, project: ProjectId) -> None:
        """Reset the cursor; the next pull starts at the saved sequence number."""
        self._positions.pop(project, None)
        self._again.discard(project)

    def retry_unverified(self) -> bool:
        """Restart pulls at the saved sequence numbers; False if all records are verified."""
        self._again |= self._positions.keys()
        return bool(self._again)
