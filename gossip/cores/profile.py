"""Profiles, which list a node's interests, and the view from which a walk chooses peers.

A profile is a signed list of at most 16 quantised unit vectors for one project: the interests of
the node's agents first, then the summaries of its clusters by weight. A receiver keeps only the
newest version of each peer. Every live member of a project is a candidate of the view. No IO.

A node that keeps everything still lists its interests, because they select the memories of end
users. Earlier releases refuse a profile with a new field, so it signs the lowest threshold, which
they understand, and adds a last entry whose id has the real threshold.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from math import log
from typing import Annotated, Literal

import msgspec
import numpy as np
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import Meta
from numpy.typing import NDArray

from gossip.cores.affinity import (
    MAX_DIM,
    Directions,
    Quantised,
    affinity,
    cos_ppm,
    from_q8,
    quantise,
    wants,
)
from gossip.settings import PPM
from gossip.wire.field_limits import MAX_PROFILE
from storage.errors import InvalidInput
from storage.identity import clock, records
from storage.model import Hlc, MemoryId, MemoryKind, NodeId, ProjectId

DOMAIN_PROFILE = b"mnemesh/profile/v1"
MAX_ENTRIES = 16  # interests of a node
SMALL_PROFILE = 16 * 1024
"""Bytes of a profile that a peer without the feature `large-profiles` accepts."""
HEAD_BYTES, ENTRY_BYTES = 400, 48
"""Upper bounds on the encoding, apart from the vectors."""
BIAS_SCALE_PPM = 30_000
"""Millionths of affinity that a summary loses when its weight is divided by e."""
MOVED_PPM = 50_000
"""Cosine distance in millionths above which a vector counts as changed."""
MIN_PERIOD_MS = 60_000
"""Minimum interval before a profile is republished because an interest vector changed."""
REFRESH_MS = 600_000
"""The time after which a small change is sent, and an unchanged profile to earlier versions."""
CURRENT_MS = 2 * REFRESH_MS + MIN_PERIOD_MS
"""How long a profile is used if its node is dead, or must refresh it."""

RESUME_SHARE = 0.9
KEEP_ALL_ID = b"keep-all\0\0\0\0"
"""Start of the id of the entry that asks for everything; the threshold in ppm follows."""

# L1 summarises a cluster of memories, L2 a cluster of L1s; a beacon is an L2 stable for 24 h.
_RANK = {MemoryKind.AGENT: 0, MemoryKind.BEACON: 1, MemoryKind.L2: 2, MemoryKind.L1: 3}

_Id16 = Annotated[bytes, Meta(min_length=16, max_length=16)]
_Ppm = Annotated[int, Meta(ge=-PPM, le=PPM)]


class ProfileEntryBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One entry of the signed form."""

    memory: _Id16  # id of the memory that the vector comes from
    q: Annotated[bytes, Meta(min_length=1, max_length=MAX_DIM)]  # int8 components
    bias_ppm: Annotated[int, Meta(ge=-PPM, le=0)]  # lower for a minor interest, and for a mean


class ProfileBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The signed form; its canonical bytes are sent."""

    v: Literal[2] = 2
    node: _Id16
    project: _Id16
    entries: Annotated[tuple[ProfileEntryBody, ...], Meta(max_length=MAX_ENTRIES)]
    tau_ppm: _Ppm  # affinity from which the node wants a vector
    model: Annotated[str, Meta(min_length=1, max_length=200)]
    version: records.Stamp8


class ProfileEntry(msgspec.Struct, frozen=True):
    """One direction of interest."""

    memory_id: MemoryId
    q: bytes  # one int8 byte per component
    bias_ppm: int


@dataclass(frozen=True, slots=True)
class Profile:
    """A node's interests in a project at one version.

    Raises InvalidInput for more than 16 entries, a zero direction and mixed dimensions.
    """

    node_id: NodeId
    entries: tuple[ProfileEntry, ...]
    tau_ppm: int  # affinity from which the node wants a vector
    model: str
    version: Hlc  # HLC timestamp
    project: ProjectId  # only its members get the profile
    signature: bytes = field(default=b"", repr=False, compare=False)  # to pass it on, if known
    keep_all_dim: int = 0  # components of its model's vectors if the node keeps everything, else 0
    interests: Directions = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        if len(self.entries) + self.keeps_all > MAX_ENTRIES:
            raise InvalidInput(f"entries: at most {MAX_ENTRIES}")
        directions = tuple(from_q8(entry.q) for entry in self.entries)
        biases = tuple(entry.bias_ppm for entry in self.entries)
        object.__setattr__(self, "interests", Directions(directions, biases))

    @property
    def keeps_all(self) -> bool:
        """Whether the node wants every shared memory that belongs to no end user."""
        return self.keep_all_dim > 0

    def affinity(self, q: Quantised) -> int:
        """The affinity of the vector to the nearest interest, in ppm."""
        return affinity(self.interests, q)

    def takes_any(self, q: Quantised, *, of_user: bool) -> bool:
        """Whether the node stores a memory with this vector whatever its subject."""
        return not of_user and q.values.size == self.keep_all_dim

    def wants(self, q: Quantised, *, of_user: bool = False) -> bool:
        """Whether the node stores a memory with this vector, of an end user or not."""
        return self.takes_any(q, of_user=of_user) or wants(self.interests, q, self.tau_ppm)


class ProfileCandidate(msgspec.Struct, frozen=True, eq=False):
    """A vector that may enter the profile: the interests of an agent, or a summary.

    The caller omits summaries that are stale, contain an erased input or have fewer than
    `erasure.k_min` inputs.
    """

    memory_id: MemoryId
    kind: MemoryKind
    vector: NDArray[np.float32]  # float32, shape (d,)
    weight: float = 1.0  # its cluster's members plus recalls, relative to the largest; in (0, 1]
    is_description: bool = False  # else it is a mean of memories


def select_entries(
    interests: Iterable[ProfileCandidate], mean_margin_ppm: int = 0
) -> tuple[ProfileEntry, ...]:
    """The entries of a profile: agents, then summaries from the top level down, each by weight.

    At most 16 entries. Raises InvalidInput for another kind and for a weight outside (0, 1].
    """
    ranked = []
    for each in interests:
        if each.kind not in _RANK:
            raise InvalidInput(f"kind: a {each.kind} is no interest")
        if not 0.0 < each.weight <= 1.0:
            raise InvalidInput("weight: expected a number in (0, 1]")
        ranked.append(each)
    ranked.sort(key=lambda each: (_RANK[each.kind], -each.weight, each.memory_id))
    entries: list[ProfileEntry] = []
    for each in ranked[:MAX_ENTRIES]:
        margin = 0 if each.is_description else mean_margin_ppm
        bias = max(-PPM, round(BIAS_SCALE_PPM * log(each.weight)) - margin)
        entries.append(ProfileEntry(each.memory_id, quantise(each.vector).raw, bias))
    return fitting(tuple(entries))


def fitting(
    entries: tuple[ProfileEntry, ...], max_bytes: int = MAX_PROFILE, *, keeps_all: bool = False
) -> tuple[ProfileEntry, ...]:
    """The first entries, as many as a profile of `max_bytes` can hold."""
    if not entries:
        return entries
    room = min(MAX_ENTRIES, (max_bytes - HEAD_BYTES) // (len(entries[0].q) + ENTRY_BYTES))
    return entries[: room - keeps_all]


def encode(profile: Profile) -> bytes:
    """The canonical bytes of a profile, which are signed and sent."""
    entries = profile.entries
    tau_ppm = profile.tau_ppm
    if profile.keeps_all:
        entries = (*entries, _keep_all_entry(tau_ppm, profile.keep_all_dim))
        tau_ppm = -PPM
    return records.encode(
        ProfileBody(
            node=profile.node_id,
            project=profile.project,
            entries=tuple(
                ProfileEntryBody(memory=e.memory_id, q=e.q, bias_ppm=e.bias_ppm) for e in entries
            ),
            tau_ppm=tau_ppm,
            model=profile.model,
            version=clock.to_bytes(profile.version),
        )
    )


def _keep_all_entry(tau_ppm: int, dim: int) -> ProfileEntry:
    """Its direction is arbitrary: at the lowest threshold every vector matches it."""
    return ProfileEntry(KEEP_ALL_ID + tau_ppm.to_bytes(4, "big", signed=True), b"\x7f" * dim, 0)


def sign(key: Ed25519PrivateKey, body: bytes) -> bytes:
    """The node key's signature over profile bytes, 64 bytes."""
    return records.sign(key, DOMAIN_PROFILE, body)


def decode_signed(body: bytes, signature: bytes, node_id: NodeId, public: bytes) -> Profile:
    """The verified profile of a peer. `public` is the peer's raw node key.

    Raises BadSignature when the signature or the node id does not match, InvalidRecord or
    NonCanonical for bytes that are no profile.
    """
    if not records.verified(public, DOMAIN_PROFILE, body, signature):
        raise records.BadSignature()
    profile = decode(body)
    if profile.node_id != node_id:
        raise records.BadSignature("the profile names another node")
    return replace(profile, signature=signature)


def decode(body: bytes) -> Profile:
    """Parse a profile whose signature was already verified.

    Raises InvalidRecord or NonCanonical.
    """
    parsed = records.decode(body, ProfileBody, max_bytes=MAX_PROFILE)
    entries = tuple(ProfileEntry(e.memory, e.q, e.bias_ppm) for e in parsed.entries)
    tau_ppm = parsed.tau_ppm
    keep_all_dim = 0
    if entries and tau_ppm == -PPM:
        last = entries[-1]
        named_ppm = int.from_bytes(last.memory_id[len(KEEP_ALL_ID) :], "big", signed=True)
        if abs(named_ppm) <= PPM and last == _keep_all_entry(named_ppm, len(last.q)):
            entries = entries[:-1]
            tau_ppm = named_ppm
            keep_all_dim = len(last.q)
    try:
        return Profile(
            parsed.node,
            entries,
            tau_ppm,
            parsed.model,
            clock.from_bytes(parsed.version),
            parsed.project,
            keep_all_dim=keep_all_dim,
        )
    except (InvalidInput, ValueError) as error:
        raise records.InvalidRecord("not a usable profile") from error


def should_keep_all(copies: int, limit: int, *, has_stopped: bool) -> bool:
    """Whether a node with this many copies in a project wants everything.

    A node that has stopped resumes only below 90 % of the limit, since each resumption makes it
    read its peers' lists again.
    """
    return copies < (RESUME_SHARE * limit if has_stopped else limit)


def moved(old: Profile, entries: tuple[ProfileEntry, ...]) -> bool:
    """Whether an interest was added or removed, or turned by more than 0.05 cosine."""
    before = {entry.memory_id: entry.q for entry in old.entries}
    if before.keys() != {entry.memory_id for entry in entries}:
        return True
    for entry in entries:
        then = from_q8(before[entry.memory_id])
        now = from_q8(entry.q)
        if then.values.size != now.values.size or cos_ppm(then, now) < PPM - MOVED_PPM:
            return True
    return False


def should_publish(
    old: Profile | None, entries: tuple[ProfileEntry, ...], since_sent_ms: int
) -> bool:
    """Whether the profile is due to be sent.

    At once if it is the first or an interest was added or removed, after 1 min if an interest
    moved, otherwise after 10 min.
    """
    if old is None or {each.memory_id for each in old.entries} != {e.memory_id for e in entries}:
        return True
    return since_sent_ms >= REFRESH_MS or (since_sent_ms >= MIN_PERIOD_MS and moved(old, entries))


class Candidate(msgspec.Struct, frozen=True):
    """A peer that a walk may choose."""

    peer: NodeId
    profile: Profile | None  # None when unknown or older than 21 min


class View(msgspec.Struct, frozen=True):
    """The candidates of a walk, ordered by peer id so that one seed gives one run."""

    candidates: tuple[Candidate, ...] = ()
    complete: bool = False  # a current profile of every live member is known

    def count_interested(self, q: Quantised) -> tuple[int, int]:
        """The number of profiles that want the vector, and the number of known profiles."""
        asked = [each.profile for each in self.candidates if each.profile is not None]
        return sum(profile.wants(q) for profile in asked), len(asked)


class KnownProfiles:
    """The newest profile of each peer in each project."""

    def __init__(self) -> None:
        # (profile, monotonic ms) by node and project
        self.known: dict[tuple[NodeId, ProjectId], tuple[Profile, int]] = {}
        self._confirmed: frozenset[NodeId] = frozenset()

    def get(self, peer: NodeId, project: ProjectId) -> Profile | None:
        """The newest profile of a peer."""
        held = self.known.get((peer, project))
        return held[0] if held else None

    def accept(self, profile: Profile, mono_ms: int) -> bool:
        """Keep a profile; False when a newer one is known."""
        key = profile.node_id, profile.project
        held = self.known.get(key)
        if held is not None and held[0].version > profile.version:
            return False
        self.known[key] = (profile, mono_ms)
        return True

    def version_of(self, peer: NodeId, project: ProjectId) -> Hlc:
        """The version of a profile that can be passed on; 0 if it or its signature is unknown."""
        held = self.get(peer, project)
        return held.version if held and held.signature else 0

    def confirm(self, peers: Iterable[NodeId]) -> None:
        """Let the profiles of exactly these peers not age, since they would send any change."""
        self._confirmed = frozenset(peers)

    def forget(self, peer: NodeId, project: ProjectId | None = None) -> None:
        """Remove a peer's profile of a project, or all of its profiles."""
        for key in [*self.known]:
            if key[0] == peer and project in (None, key[1]):
                del self.known[key]

    def view(
        self,
        project: ProjectId,
        live: Collection[NodeId],
        model: str,
        mono_ms: int,
        barred: Collection[NodeId] = (),
    ) -> View:
        """The live members that are not barred, with their current profiles.

        `barred` peers get no new copies (long suspected, or of low reputation) but count for
        `complete`. A profile of another model or older than 21 min counts as unknown.
        """
        current: dict[NodeId, Profile] = {}
        for peer in live:
            held = self.known.get((peer, project))
            if held is None or held[0].model != model:
                continue
            if peer in self._confirmed or mono_ms - held[1] <= CURRENT_MS:
                current[peer] = held[0]
        candidates = tuple(Candidate(p, current.get(p)) for p in sorted(live) if p not in barred)
        return View(candidates, len(current) == len(live))
