"""Small, fixed surroundings for one walk core: peers, profiles, a diff, and effects by type."""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import Any

import numpy as np
from msgspec import structs

from gossip.cores.affinity import quantise
from gossip.cores.member_order import MemberOrder
from gossip.cores.moment import Moment
from gossip.cores.profile import Candidate, Profile, ProfileEntry, View
from gossip.cores.walk import Walk
from gossip.cores.walk_events import Metric, OutEvent, RecvCopy, SeenWalk, WalkContext, WalkDiff
from gossip.settings import PPM, GossipSettings
from gossip.wire.messages import Branch
from storage.identity import clock

WALL = 1_700_000_000_000
SELF = b"\xff" * 16
ORIGIN = b"\xfe" * 16
PROJECT = b"p" * 16
NEAR = (1.0, 0.0)
FAR = (0.0, 1.0)


def at(ms: int = 0) -> Moment:
    return Moment(WALL + ms, ms)


def node(number: int) -> bytes:
    return number.to_bytes(4, "big") * 4


ORDER = MemberOrder([SELF, ORIGIN, *map(node, range(1, 200))])


def profile(node_id: bytes, direction: tuple[float, float]) -> Profile:
    q = quantise(np.array(direction, dtype=np.float32))
    entries = (ProfileEntry(b"e" * 16, q.raw, 0),)
    return Profile(node_id, entries, 500_000, "m", clock.from_millis(WALL), PROJECT)


def peers(*directions: tuple[float, float] | None, first: int = 1) -> tuple[Candidate, ...]:
    """Candidates numbered from `first`; None has no known profile."""
    return tuple(
        Candidate(node(number), profile(node(number), d) if d else None)
        for number, d in enumerate(directions, first)
    )


def diff(
    *, e0: int = 60_000, ttl_ms: int = 3_600_000, hop_max: int = 12, body: int = 0
) -> WalkDiff:
    q = quantise(np.array(NEAR, dtype=np.float32))
    stamp = clock.from_millis(WALL)
    return WalkDiff(b"d" * 32, b"m" * 16, ORIGIN, q, body, stamp, e0, ttl_ms, hop_max)


def facts(
    candidates: tuple[Candidate, ...] = (),
    *,
    seen: SeenWalk | None = None,
    own: tuple[float, float] | None = NEAR,
    complete: bool = False,
    **others: Any,
) -> WalkContext:
    mine = profile(SELF, own) if own else None
    members = others.pop("members", 100)
    stamp = clock.from_millis(WALL)
    return WalkContext(seen, mine, View(candidates, complete), members, stamp, ORDER, **others)


def header(energy: int = 30_000, hop: int = 1, **others: Any) -> Branch:
    """A branch by another list of members, which leaves its receiver responsible for all."""
    fields = {"age_ms": 0, "explore": 0, "best_ppm": -PPM, "skip": ()}
    fields |= {"members": b"else", "wanted": b"", "unknown": b"\xff", "bulk": False}
    fields["explore_milli"] = energy * GossipSettings().eps_ppm // PPM
    return Branch(energy, hop, **fields | others)


def branch(
    wanted: Iterable[int] = (), unknown: Iterable[int] = (), energy: int = 30_000, **others: Any
) -> Branch:
    """The header that makes its receiver responsible for the peers with these numbers."""
    sets = ORDER.pack(map(node, wanted)), ORDER.pack(map(node, unknown))
    return structs.replace(Branch(energy, 1, 0, 0, 0, (), ORDER.tag, *sets, 5_000, False), **others)


def copy(
    given: WalkContext,
    hop: Branch | None = None,
    *,
    of: WalkDiff | None = None,
    peer: bytes = node(900),
) -> RecvCopy:
    that = of or diff()
    return RecvCopy(peer, that.diff_id, hop or header(), that, given)


def walk(seed: int = 1, settings: GossipSettings | None = None) -> Walk:
    return Walk(SELF, settings or GossipSettings(), random.Random(seed))


def only[E](effects: Iterable[OutEvent], kind: type[E]) -> list[E]:
    return [effect for effect in effects if isinstance(effect, kind)]


def counted(effects: Iterable[OutEvent], name: str) -> dict[str, int]:
    return {m.label: m.n for m in only(effects, Metric) if m.name == name}
