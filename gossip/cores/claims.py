"""Which link is fetching which records, so that a record that many peers have arrives once.

A claim only makes other links wait. They then look into the database themselves and fetch what is
still missing, so a peer that claims a record and withholds it cannot make this node skip it. It can
delay it once: links that run out of patience ignore that peer's claims for a while. No IO.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from storage.model import NodeId

PATIENCE_MS = 5_000
"""How long a link waits in all for other links to fetch the records of one page."""
DISTRUST_MS = 300_000


@dataclass(frozen=True, slots=True, eq=False)
class Claim:
    """The ids that are being fetched from one peer."""

    peer: NodeId
    ids: list[bytes]


class Claims:
    """The open claims of a node."""

    def __init__(self) -> None:
        self._claims: dict[bytes, Claim] = {}
        self._ignored_until: dict[NodeId, int] = {}

    def claim(
        self, peer: NodeId, ids: Iterable[bytes], limit: int, mono_ms: int
    ) -> tuple[Claim, list[bytes]]:
        """Claim up to `limit` of the ids that nobody else is fetching; also returns the rest."""
        claim = Claim(peer, [])
        rest = []
        for each in ids:
            other = self._claims.get(each)
            is_free = other is None or mono_ms < self._ignored_until.get(other.peer, mono_ms)
            if is_free and len(claim.ids) < limit:
                claim.ids.append(each)
                self._claims[each] = claim
            else:
                rest.append(each)
        return claim, rest

    def release(self, claim: Claim) -> None:
        """End a claim, whether its records have arrived or not."""
        for each in claim.ids:
            if self._claims.get(each) is claim:
                del self._claims[each]

    def overrule(self, ids: Iterable[bytes], mono_ms: int) -> None:
        """Stop waiting for the peers that have claimed these ids."""
        self._ignored_until = {p: ms for p, ms in self._ignored_until.items() if ms > mono_ms}
        for each in ids:
            if (other := self._claims.get(each)) is not None:
                self._ignored_until[other.peer] = mono_ms + DISTRUST_MS
