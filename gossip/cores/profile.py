"""Profiles, which say what a node wants, and the view from which a walk chooses peers. No IO.

A node wants a memory of a project if any of these holds:

- the memory matches an interest of one of its agents, or one of its subscriptions;
- the memory is a pinned rule, a correction or a shared item;
- the node keeps everything.

A receiver keeps only the newest profile of each peer. Every live member of a project is a candidate
of the view. `profile_format.py` has the signed forms.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field

import msgspec

from gossip.cores.affinity import Directions, Quantised, affinity, cos_ppm, from_q8, wants
from gossip.cores.interests import Interest
from gossip.cores.traits import Conditions, Traits
from gossip.settings import PPM
from storage.model import AgentId, Hlc, MemoryId, NodeId, ProjectId

MOVED_PPM = 50_000
"""Cosine distance in millionths above which a vector counts as changed."""
SHIFTED_PPM = 20_000
"""The same for a threshold."""
MIN_PERIOD_MS = 60_000
"""Minimum interval before a profile is republished because an interest vector changed."""
REFRESH_MS = 600_000
"""The time after which a small change is sent."""
CURRENT_MS = 2 * REFRESH_MS + MIN_PERIOD_MS
"""How long a profile is used if its node is dead."""
RESUME_SHARE = 0.9
ORDINARY = Traits()


class ProfileEntry(msgspec.Struct, frozen=True):
    """One interest. Its threshold is the profile's `tau_ppm` less the bias."""

    memory_id: MemoryId  # of the agent's description, or the agent's id for a learnt interest
    q: bytes  # one int8 byte per component
    bias_ppm: int  # at most 0
    agent_id: AgentId | None = None


class AgentInterest(msgspec.Struct, frozen=True):
    """An interest of an agent, with the id of its entry."""

    id: MemoryId
    agent_id: AgentId
    interest: Interest


class Subscription(msgspec.Struct, frozen=True):
    """Asks for the versions from a time on that are on one of the subjects, and meet conditions."""

    agent_id: AgentId | None  # None if it stands for several
    since: Hlc
    with_users: bool  # it also asks for the memories of end users
    subjects: tuple[Interest, ...] = ()  # without any, the subject does not matter
    conditions: Conditions = ()


@dataclass(frozen=True, slots=True)
class Profile:
    """What a node wants in a project, at one version.

    Raises InvalidInput for a zero direction and mixed dimensions.
    """

    node_id: NodeId
    entries: tuple[ProfileEntry, ...]
    tau_ppm: int  # affinity from which the node wants a vector
    model: str
    version: Hlc  # HLC timestamp
    project: ProjectId  # only its members get the profile
    signature: bytes = field(default=b"", repr=False, compare=False)  # to pass it on, if known
    keep_all_dim: int = 0  # components of its model's vectors if the node keeps everything, else 0
    keeps_users: bool = False  # the node treats the shared memories of end users like others
    subscriptions: tuple[Subscription, ...] = ()
    interests: Directions = field(init=False, repr=False, compare=False)
    _subjects: tuple[Directions, ...] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        directions = tuple(from_q8(entry.q) for entry in self.entries)
        biases = tuple(entry.bias_ppm for entry in self.entries)
        subjects = tuple(directions_of(each.subjects) for each in self.subscriptions)
        object.__setattr__(self, "interests", Directions(directions, biases))
        object.__setattr__(self, "_subjects", subjects)

    @property
    def keeps_all(self) -> bool:
        """Whether the node wants every shared memory that belongs to no end user."""
        return self.keep_all_dim > 0

    @property
    def takes_everything(self) -> bool:
        """Whether it also wants every shared memory of end users."""
        return self.keeps_all and self.keeps_users

    def interest_of(self, entry: ProfileEntry) -> Interest:
        """One of the entries, with its own threshold."""
        return Interest(entry.q, self.tau_ppm - entry.bias_ppm)

    def affinity(self, q: Quantised) -> int:
        """The affinity of the vector to the nearest interest, in ppm."""
        return affinity(self.interests, q)

    def keeps(self, traits: Traits) -> bool:
        """Whether the node stores a memory because it keeps everything."""
        return self.takes_everything if traits.of_user else self.keeps_all

    def takes_any(self, traits: Traits) -> bool:
        """Whether the node stores a memory whatever its subject."""
        return self.keeps(traits) or traits.is_binding

    def subscription_for(self, q: Quantised, traits: Traits) -> Subscription | None:
        """The first subscription that asks for a memory."""
        for each, subjects in zip(self.subscriptions, self._subjects, strict=True):
            is_covered = traits.version >= each.since and (each.with_users or not traits.of_user)
            is_on_subject = not each.subjects or wants(subjects, q, 0)
            if is_covered and is_on_subject and traits.meets(each.conditions):
                return each
        return None

    def wants(self, q: Quantised, traits: Traits = ORDINARY) -> bool:
        """Whether the node stores a memory."""
        return (
            self.takes_any(traits)
            or wants(self.interests, q, self.tau_ppm)
            or self.subscription_for(q, traits) is not None
        )


def directions_of(interests: Sequence[Interest]) -> Directions:
    """Directions to which a vector has an affinity of at least 0 if it matches an interest."""
    directions = tuple(from_q8(each.q) for each in interests)
    return Directions(directions, tuple(-each.threshold_ppm for each in interests))


def entries_of(
    interests: Sequence[AgentInterest], plain_ppm: int
) -> tuple[tuple[ProfileEntry, ...], int]:
    """The entries of a profile, and its `tau_ppm`, which is at most `plain_ppm`.

    Agents with equal interests share an entry.
    """
    tau_ppm = min([plain_ppm, *(each.interest.threshold_ppm for each in interests)])
    entries: dict[Interest, ProfileEntry] = {}
    for each in interests:
        bias_ppm = tau_ppm - each.interest.threshold_ppm
        entry = ProfileEntry(each.id, each.interest.q, bias_ppm, each.agent_id)
        entries.setdefault(each.interest, entry)
    return tuple(entries.values()), tau_ppm


def should_keep_all(copies: int, limit: int, *, has_stopped: bool) -> bool:
    """Whether a node with this many copies in a project wants everything.

    A node that has stopped resumes only below 90 % of the limit, since each resumption makes it
    read its peers' lists again.
    """
    return copies < (RESUME_SHARE * limit if has_stopped else limit)


def asks_for_more(old: Profile, new: Profile) -> bool:
    """Whether a node may now want memories that it has passed over."""
    if old.takes_everything:
        return False
    if (new.keeps_all and not old.keeps_all) or new.takes_everything:
        return True
    return not _parts(new) <= _parts(old)


def should_publish(old: Profile, new: Profile, since_sent_ms: int) -> bool:
    """Whether a profile is due to be sent, if it differs at all.

    At once if something was added or removed, after 1 min if an interest moved, otherwise after
    10 min.
    """
    has_same_room = (old.keeps_all, old.keeps_users) == (new.keeps_all, new.keeps_users)
    if not has_same_room or _parts(old) != _parts(new):
        return True
    return since_sent_ms >= REFRESH_MS or (since_sent_ms >= MIN_PERIOD_MS and _has_moved(old, new))


def _parts(profile: Profile) -> set[object]:
    """What identifies each interest and subscription while its vectors change."""
    subscriptions = (
        (each.agent_id, each.since, each.with_users, len(each.subjects), each.conditions)
        for each in profile.subscriptions
    )
    return {*(each.memory_id for each in profile.entries), *subscriptions}


def _has_moved(old: Profile, new: Profile) -> bool:
    """For two profiles with the same parts."""
    for before, now in zip(_all_interests(old), _all_interests(new), strict=False):
        if len(before.q) != len(now.q):
            return True
        if abs(before.threshold_ppm - now.threshold_ppm) > SHIFTED_PPM:
            return True
        if cos_ppm(from_q8(before.q), from_q8(now.q)) < PPM - MOVED_PPM:
            return True
    return False


def _all_interests(profile: Profile) -> list[Interest]:
    subjects = [subject for each in profile.subscriptions for subject in each.subjects]
    return [*map(profile.interest_of, profile.entries), *subjects]


class Candidate(msgspec.Struct, frozen=True):
    """A peer that a walk may choose."""

    peer: NodeId
    profile: Profile | None  # None when unknown or older than 21 min


class View(msgspec.Struct, frozen=True):
    """The candidates of a walk, ordered by peer id so that one seed gives one run."""

    candidates: tuple[Candidate, ...] = ()
    complete: bool = False  # a current profile of every live member is known

    def count_interested(self, q: Quantised, traits: Traits = ORDINARY) -> tuple[int, int]:
        """The number of profiles that want a memory, and the number of known profiles."""
        asked = [each.profile for each in self.candidates if each.profile is not None]
        return sum(profile.wants(q, traits) for profile in asked), len(asked)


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
