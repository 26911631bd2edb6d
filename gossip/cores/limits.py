"""Rate limits and reputation scores of peers, and rate limits of local agents.

Reads from a peer that exceeds its rate are throttled; single walk copies beyond the burst are
dropped. Copies that this node does not store have a far lower limit than those that it does. A low
score removes privileges in steps. Tombstones are only delayed, never dropped, at any rate or score.
Integer arithmetic; time is passed in as monotonic milliseconds; no IO.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum

from cachetools import LRUCache

from gossip.cores.energy import UNIT
from gossip.settings import LimitSettings
from storage.model import AgentId, NodeId

MILLI = 1_000  # thousandths in a point or token
MAX_AGENTS = 4_096
"""Maximum number of agents with tracked rate limits."""
MAX_PAUSE_MS = 10_000
MINUTE_MS = 60_000
DISCONNECT_MS = 600_000
REQUESTS_PER_S, REQUESTS_BURST = 50, 250
FRAMES_PER_S, FRAMES_BURST = 2_000, 8_000
WASTED_PER_S, WASTED_BURST = 50, 500
"""Rate limit on the valid walk copies of one peer that are unwanted, known or deleted."""
QUESTIONS_PER_S, QUESTIONS_BURST = 10, 20
"""Rate limit on the queries of one peer."""
ALL_QUESTIONS_PER_S, ALL_QUESTIONS_BURST = 50, 100
"""Rate limit on the queries of all peers together."""
QUESTIONS_AT_ONCE = 4
"""Maximum number of concurrent queries of one peer."""
MAX_SCORE = 50 * MILLI
NO_COPIES = -10 * MILLI
REPAIR_ONLY = -50 * MILLI
DISCONNECT = -100 * MILLI
"""Scores in thousandths: the highest one, and those at which a peer gets a lower grade."""


class PeerEvent(StrEnum):
    """An event that changes a peer's score; the points are in `_POINTS`."""

    USEFUL = "useful"  # a walk copy that this node wanted
    BAD_SIGNATURE = "bad_signature"  # a signed record that does not verify or is not canonical
    MALFORMED = "malformed"  # a record or content that no honest node forwards
    ENERGY_VIOLATION = "energy_violation"  # a walk copy with too much energy, or a replay
    IRRELEVANT = "irrelevant"  # a walk copy that this node did not want
    SERVED_TOMBSTONED = "served_tombstoned"  # a memory whose tombstone the peer had acknowledged


_POINTS = {
    PeerEvent.USEFUL: 1,
    PeerEvent.BAD_SIGNATURE: -10,
    PeerEvent.MALFORMED: -5,
    PeerEvent.ENERGY_VIOLATION: -5,
    PeerEvent.IRRELEVANT: -2,
    PeerEvent.SERVED_TOMBSTONED: -20,
}


class PeerGrade(StrEnum):
    """What a peer's score allows. Tombstones pass in every grade."""

    FULL = "full"  # everything
    NO_COPIES = "no_copies"  # score below -10: no new walk copies go to it
    REPAIR_ONLY = "repair_only"  # score below -50: its walk copies are refused too
    DISCONNECT = "disconnect"  # score below -100: no link for 10 min


class Traffic(StrEnum):
    """The kinds of frame that have separate rate limits."""

    WALK = "walk"
    TOMBSTONE = "tombstone"
    REPAIR = "repair"  # anti-entropy
    REQUEST = "request"  # pings, requests for data, signed keys, access lists, topic vectors
    OTHER = "other"  # acks and answers


class TokenBucket:
    """A token bucket whose level may fall below zero."""

    def __init__(self, rate: int, burst: int, mono_ms: int) -> None:
        self.rate = rate
        self.burst = burst
        self._milli = burst * MILLI
        self._at = mono_ms

    def set_rates(self, rate: int, burst: int) -> None:
        """Change the rates; tokens above the new burst are discarded."""
        self.rate = rate
        self.burst = burst
        self._milli = min(self._milli, burst * MILLI)

    def take(self, tokens: int, mono_ms: int) -> bool:
        """Take tokens; False, and none taken, when there are fewer."""
        self._refill(mono_ms)
        if self._milli < tokens * MILLI:
            return False
        self._milli -= tokens * MILLI
        return True

    def charge(self, tokens: int, mono_ms: int) -> int:
        """Take tokens, below zero if need be; returns milliseconds until the level is back at 0."""
        self._refill(mono_ms)
        self._milli -= tokens * MILLI
        return max(0, -(self._milli // self.rate))

    def available(self, mono_ms: int) -> int:
        """Whole tokens that can be taken now."""
        self._refill(mono_ms)
        return max(0, self._milli // MILLI)

    def _refill(self, mono_ms: int) -> None:
        waited = max(0, mono_ms - self._at)
        self._milli = min(self.burst * MILLI, self._milli + waited * self.rate)
        self._at = max(self._at, mono_ms)


class PeerLimits:
    """Rates and score of one peer. Not durable."""

    def __init__(self, settings: LimitSettings, mono_ms: int, score_milli: int = 0) -> None:
        self._diffs, self._bytes, self._tombstones = (
            TokenBucket(rate, burst, mono_ms) for rate, burst in _peer_rates(settings)
        )
        self._requests = TokenBucket(REQUESTS_PER_S, REQUESTS_BURST, mono_ms)
        self._frames = TokenBucket(FRAMES_PER_S, FRAMES_BURST, mono_ms)
        self._wasted = TokenBucket(WASTED_PER_S, WASTED_BURST, mono_ms)
        self._score = score_milli
        self._scored_at = mono_ms
        self._copies = 0
        self._irrelevant = 0
        self._disconnected_at: int | None = None

    def set_rates(self, settings: LimitSettings) -> None:
        """Change the rates; score and tokens are kept."""
        buckets = self._diffs, self._bytes, self._tombstones
        for bucket, rates in zip(buckets, _peer_rates(settings), strict=True):
            bucket.set_rates(*rates)

    def charge(self, traffic: Traffic, size: int, records: int, mono_ms: int) -> int:
        """Count a frame of `size` bytes with `records` of its kind of traffic.

        Returns the milliseconds for which to pause reading from the peer, at most 10 s.
        """
        pause = max(self._bytes.charge(size, mono_ms), self._frames.charge(1, mono_ms))
        if traffic is Traffic.WALK:
            pause = max(pause, self._diffs.charge(records, mono_ms))
        elif traffic is Traffic.TOMBSTONE:
            pause = max(pause, self._tombstones.charge(records, mono_ms))
        elif traffic is Traffic.REQUEST:
            pause = max(pause, self._requests.charge(records, mono_ms))
        return min(pause, MAX_PAUSE_MS)

    def charge_wasted(self, copies: int, mono_ms: int) -> int:
        """Count walk copies that were not stored; returns the pause before the next ones in ms."""
        return min(self._wasted.charge(copies, mono_ms), MAX_PAUSE_MS)

    def record(self, event: PeerEvent, mono_ms: int, explore_ppm: int = 0) -> int:
        """Add an event to the score; returns the new score in thousandths.

        IRRELEVANT costs nothing while its share of the copies is at most `explore_ppm`, the parts
        per million allowed for a walk's random picks. Below -100 points the peer is disconnected
        for 10 min from now. The score is capped at 50 points.
        """
        self._decay(mono_ms)
        points = _POINTS[event]
        if event in (PeerEvent.USEFUL, PeerEvent.IRRELEVANT):
            self._copies += 1
        if event is PeerEvent.IRRELEVANT:
            self._irrelevant += 1
            if self._irrelevant * 1_000_000 <= max(self._copies, 10) * explore_ppm:
                points = 0
        self._score = min(MAX_SCORE, self._score + points * MILLI)
        if self._score < DISCONNECT:
            self._disconnected_at = mono_ms
        return self._score

    def score(self, mono_ms: int) -> int:
        """The score in thousandths of a point."""
        self._decay(mono_ms)
        return self._score

    def grade(self, mono_ms: int) -> PeerGrade:
        """What the score allows now."""
        self._decay(mono_ms)
        if self._disconnected_at is not None and mono_ms - self._disconnected_at < DISCONNECT_MS:
            return PeerGrade.DISCONNECT
        if self._score < REPAIR_ONLY:
            return PeerGrade.REPAIR_ONLY
        if self._score < NO_COPIES:
            return PeerGrade.NO_COPIES
        return PeerGrade.FULL

    def _decay(self, mono_ms: int) -> None:
        """Decay the score by 10 % a minute; the copy counts are halved when they reach 1,000."""
        minutes = max(0, mono_ms - self._scored_at) // MINUTE_MS
        for _ in range(min(minutes, 256)):
            self._score = abs(self._score) * 9 // 10 * (1 if self._score > 0 else -1)
        if minutes:
            self._scored_at += minutes * MINUTE_MS
        if self._copies >= 1_000:
            self._copies //= 2
            self._irrelevant //= 2


def _peer_rates(settings: LimitSettings) -> tuple[tuple[int, int], ...]:
    """Tokens a second and burst for diffs, bytes and tombstones of one peer."""
    return (
        (settings.peer_diffs_per_s, settings.peer_diffs_burst),
        (settings.peer_bytes_per_s, settings.peer_bytes_per_s),
        (settings.tombstones_per_s, settings.tombstones_per_s),
    )


def _agent_rates(settings: LimitSettings) -> tuple[tuple[int, int], tuple[int, int]]:
    """Tokens a second and burst for the diffs and the energy (in 1/1000) of one agent."""
    milli = settings.agent_energy_per_min * UNIT
    per_s = settings.agent_diffs_per_s
    return (per_s, per_s), (max(1, milli // 60), milli)


class AgentLimits:
    """The rate limits of the 4,096 most recently active local agents."""

    def __init__(self, settings: LimitSettings) -> None:
        self._settings = settings
        self._buckets: LRUCache[AgentId, tuple[TokenBucket, TokenBucket]] = LRUCache(MAX_AGENTS)

    def set_rates(self, settings: LimitSettings) -> None:
        """Change the rates; the agents' tokens are kept."""
        self._settings = settings
        for buckets in self._buckets.values():
            for bucket, rates in zip(buckets, _agent_rates(settings), strict=True):
                bucket.set_rates(*rates)

    def grant(self, agent: AgentId, e0_milli: int, mono_ms: int) -> int | None:
        """The energy in milli-units that a new diff may start with; None when the agent must wait.

        `e0_milli`, the requested energy, is capped at the agent's remaining budget per minute; less
        than 1,000 counts as nothing left.
        """
        diffs, energy = self._of(agent, mono_ms)
        granted = min(e0_milli, energy.available(mono_ms))
        if granted < UNIT or not diffs.take(1, mono_ms):
            return None
        energy.charge(granted, mono_ms)
        return granted

    def _of(self, agent: AgentId, mono_ms: int) -> tuple[TokenBucket, TokenBucket]:
        held = self._buckets.get(agent)
        if held is None:
            diffs, energy = _agent_rates(self._settings)
            held = TokenBucket(*diffs, mono_ms), TokenBucket(*energy, mono_ms)
            self._buckets[agent] = held
        return held


class PeerScores:
    """The rate limits and scores of all peers. Scores survive a reconnect, but not a restart."""

    def __init__(self, settings: LimitSettings) -> None:
        self._settings = settings
        self._peers: dict[NodeId, PeerLimits] = {}

    def of(self, peer: NodeId, mono_ms: int, score_milli: int = 0) -> PeerLimits:
        """The limits of a peer, made at first use with the given score."""
        if peer not in self._peers:
            self._peers[peer] = PeerLimits(self._settings, mono_ms, score_milli)
        return self._peers[peer]

    def set_rates(self, settings: LimitSettings) -> None:
        """Change the rates of all peers."""
        self._settings = settings
        for peer in self._peers.values():
            peer.set_rates(settings)

    def forget(self, peer: NodeId) -> None:
        """Remove a peer's limits."""
        self._peers.pop(peer, None)

    def barred(self, mono_ms: int) -> frozenset[NodeId]:
        """Peers that get no new walk copies."""
        return frozenset(
            peer
            for peer, limits in self._peers.items()
            if limits.grade(mono_ms) is not PeerGrade.FULL
        )


class QuestionRates:
    """Rate limits on search queries from peers."""

    def __init__(self) -> None:
        self._peers: dict[NodeId, TokenBucket] = {}
        self._all = TokenBucket(ALL_QUESTIONS_PER_S, ALL_QUESTIONS_BURST, 0)
        self._running: Counter[NodeId] = Counter()

    @contextmanager
    def admit(self, peer: NodeId, mono_ms: int) -> Iterator[bool]:
        """Count a query while it is being answered; yields False if it exceeds a limit."""
        bucket = self._peers.setdefault(
            peer, TokenBucket(QUESTIONS_PER_S, QUESTIONS_BURST, mono_ms)
        )
        admitted = (
            self._running[peer] < QUESTIONS_AT_ONCE
            and bucket.take(1, mono_ms)
            and self._all.take(1, mono_ms)
        )
        self._running[peer] += admitted
        try:
            yield admitted
        finally:
            self._running[peer] -= admitted
            if not self._running[peer]:
                del self._running[peer]

    def forget(self, peer: NodeId) -> None:
        """Remove the rate of a peer."""
        self._peers.pop(peer, None)
