"""Recognises two machines that use one identity, as after a workspace was copied. No IO.

Each start of a node has a random run id, which its hellos name. The runs of one machine follow
each other, so two runs that overlap are on different machines.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Final, NamedTuple

from storage.model import NodeId

TWIN: Final = "same_identity"
"""The reason for closing a link that the peer's twin replaces."""
OVERLAP_S: Final = 15.0
"""A shorter overlap can come from frames that are read after their sender has ended."""
SHOWN_S: Final = 180.0
"""How long twins are reported after their last sign; a twin dials at least once a minute."""
TURN_S: Final = 5.0
"""Twins take turns on one link, each for at least this long, so that deletions reach both."""
MAX_RUNS: Final = 8  # of one peer


class Run(NamedTuple):
    """When a run was first and last heard, in monotonic seconds, and from which address."""

    first_s: float
    last_s: float
    address: str


class Twins:
    """The recent runs of each peer, and the peers that have seen a twin of this node."""

    def __init__(self) -> None:
        self._runs: defaultdict[NodeId, dict[bytes, Run]] = defaultdict(dict)
        self._told_s: dict[NodeId, float] = {}

    def heard(self, peer: NodeId, run_id: bytes, address: str, at_s: float) -> None:
        """Note a frame of a run."""
        runs = self._runs[peer]
        known = runs.pop(run_id, Run(at_s, at_s, address))
        runs[run_id] = Run(known.first_s, max(known.last_s, at_s), address)
        if len(runs) > MAX_RUNS:
            del runs[next(iter(runs))]

    def addresses(self, peer: NodeId, now_s: float) -> tuple[str, ...]:
        """The addresses of two machines that have recently run as this peer; else nothing."""
        latest = sorted(self._runs.get(peer, {}).values(), key=lambda run: run.last_s)[-2:]
        if len(latest) < 2 or now_s - latest[0].last_s > SHOWN_S:
            return ()
        overlap_s = latest[0].last_s - max(run.first_s for run in latest)
        return tuple(sorted(run.address for run in latest)) if overlap_s > OVERLAP_S else ()

    def told(self, peer: NodeId, now_s: float) -> None:
        """Note that a peer has seen a twin of this node."""
        self._told_s[peer] = now_s

    def witnesses(self, now_s: float) -> list[NodeId]:
        """The peers that have recently seen a twin of this node."""
        return sorted(peer for peer, at_s in self._told_s.items() if now_s - at_s <= SHOWN_S)
