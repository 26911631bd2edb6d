"""Chooses the members of a project to send a query to: resource selection by digests. No IO.

Each group of similar memories in a digest gets a bound: the estimated score of its best memory. Up
to three members are asked at once: those that together store the best groups, as originals or as
replicas. A member whose hits score far below its bound is trusted less, and soon no longer asked;
there is no other feedback. A member that keeps everything is asked first, whatever its digest says.

Usage, with one `KnownDigests` per node:

    known.accept(digest)                             # after decode_signed
    known.forget(peer), known.forget(peer, project)  # removed from the access list
    known.forget_older(home, stamp)                  # a deletion by that home was applied
    known.version(peer, project)                     # for the next pull
    choice = known.choose(question, members, alpha, now)  # live members without self
    known.learn(member, bound, best, now)            # after the answer, for each asked member
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple
from zlib import crc32

import msgspec
import numpy as np
from numpy.typing import NDArray

from gossip.cores.digest import DigestHead, MemberDigest
from gossip.cores.digest_index import DigestIndex, Question, Scores
from gossip.cores.moment import Moment
from gossip.cores.profile import Profile
from gossip.cores.wanted_copies import ReplicaEstimator
from storage.model import Hlc, NodeId, ProjectId

ASKED: Final = 3
"""Maximum number of members that are asked in parallel."""
LEAST_SHARE: Final = 0.4
"""A member is asked if its bound is at least this share of the best one."""
SUFFICIENT_SHARE: Final = 0.9
"""No member is asked if the third-best local hit reaches this share of the best bound."""
GOOD_BOUND: Final = 0.5
"""Bound of a member that probably has an answer."""
TOP_GROUPS: Final = 48
"""Number of top groups that the chosen members should cover."""
RUNNERS_UP: Final = 8
"""Number of top members that are also listed, as replacements and to explain the choice."""
REPLICA_PROBABILITY: Final = 0.7
"""Probability that a member has a replica of a memory that matches its interests."""
GROUP_PROBABILITY: Final = 0.45
"""The same for the best memory of a group whose mean matches them."""
KEEPER_PROBABILITY: Final = 0.5
"""The same for a member that keeps everything. It is low so that the best home is asked too."""
KEEPER_TRUST: Final = 0.5
"""The trust below which such a member is no longer asked first."""
SHARPNESS: Final = 6
"""Exponent applied to scores, so that the best memories count most."""
NEAR_SHARE: Final = 0.5
"""An answer is near its bound if its best hit reaches this share of it."""
HALF_LIFE_MS: Final = 3_600_000
"""Half-life of earlier answers' weight, so that a distrusted member is eventually asked again."""


class MemberBound(NamedTuple):
    """A member, and the estimated score of its best memory, 0 to 1."""

    member: NodeId
    bound: float


class MemberChoice(msgspec.Struct, frozen=True):
    """The members that may answer a query, best first."""

    order: tuple[MemberBound, ...]
    """First the best ones, then members without a known digest (bound 0), then the runners-up."""
    wanted: int  # members to ask at once: the first of `order`
    weights: Mapping[str, float]
    """The weight of each query term by its rarity in the project, for
    `storage.words.word_index.WordIndex.score`; empty without digests."""

    @property
    def is_weak(self) -> bool:
        """Whether the digests predict that no member has a good answer."""
        return max((each.bound for each in self.order), default=0.0) < GOOD_BOUND

    def is_needless(self, third: float) -> bool:
        """Whether a third-best local hit with this score makes asking other members needless."""
        return not self.order or third >= SUFFICIENT_SHARE * self.order[0].bound > 0


class _AnswerCounts(NamedTuple):
    """Time-decayed counts of a member's answers: all, and those that came near their bound."""

    near: float = 0.0
    asked: float = 0.0
    at_ms: int = 0  # monotonic

    def aged(self, now_ms: int) -> _AnswerCounts:
        share = 0.5 ** (max(0, now_ms - self.at_ms) / HALF_LIFE_MS)
        return _AnswerCounts(self.near * share, self.asked * share, now_ms)

    @property
    def trust(self) -> float:
        """1 if at least half of the answers came near their bound; tends to 0 if none did."""
        return min(1.0, (2 * (self.near + 2) / (self.asked + 2)) ** 2)


class KnownDigests:
    """The newest digest of each member in each project, and the trust in each member."""

    def __init__(self) -> None:
        self._digests: dict[ProjectId, dict[NodeId, MemberDigest]] = {}
        self._oldest: dict[NodeId, Hlc] = {}
        """By node, the time of its last known deletion; older digests are refused."""
        self._indexes: dict[ProjectId, DigestIndex] = {}
        self._wanted: ReplicaEstimator | None = None
        self._answers: dict[NodeId, _AnswerCounts] = {}

    def version(self, member: NodeId, project: ProjectId) -> Hlc | None:
        """The version of the known digest; None without one."""
        found = self._digests.get(project, {}).get(member)
        return None if found is None else found.head.version

    def heads(self) -> list[DigestHead]:
        """The headers of all known digests; callable from any thread."""
        return [each.head for found in [*self._digests.values()] for each in [*found.values()]]

    def accept(self, digest: MemberDigest) -> bool:
        """Keep a digest; False if it predates the known one or a deletion by its node."""
        node_id, project, _, version = digest.head
        known = self.version(node_id, project)
        if version < self._oldest.get(node_id, 0) or (known is not None and version < known):
            return False
        self._digests.setdefault(project, {})[node_id] = digest
        self._indexes.pop(project, None)
        return True

    def forget(self, member: NodeId, project: ProjectId | None = None) -> None:
        """Remove a member's digest of a project, or all of its digests."""
        self._wanted = None
        for each in [*self._digests] if project is None else [project]:
            if self._digests.get(each, {}).pop(member, None) is not None:
                self._indexes.pop(each, None)

    def forget_older(self, home: NodeId, stamp: Hlc) -> bool:
        """Remove and refuse digests of `home` older than `stamp`; returns whether any existed."""
        self._oldest[home] = max(stamp, self._oldest.get(home, 0))
        old = [
            project
            for project, digests in self._digests.items()
            if home in digests and digests[home].head.version < stamp
        ]
        for project in old:
            self.forget(home, project)
        return bool(old)

    def choose(
        self,
        question: Question,
        members: Collection[NodeId],
        alpha: float,
        now: Moment,
        most: int = ASKED,
        profiles: Mapping[NodeId, Profile] = MappingProxyType({}),
    ) -> MemberChoice:
        """The choice among live members of the project. `alpha` is the weight of the cosine.

        `profiles` list the interests of members, which replicate the memories that match them.
        """
        index = self._indexes.get(question.project)
        vectors = question.model, question.vector.size
        if index is None or index.vectors != vectors:
            index = DigestIndex(self._digests.get(question.project, {}), *vectors)
            self._indexes[question.project] = index
        live = sorted(set(members))
        trust = self._trust(live, now)
        place = {member: at for at, member in enumerate(live)}
        offline = len(live)  # the place that all members share who are not live
        homes = np.array([place.get(member, offline) for member in index.members], np.int64)
        home_of_group = homes[index.homes]
        trust_by_place = np.append(trust, np.float32(0))
        scores, weights = index.score(question, alpha)
        scores = scores * trust_by_place[home_of_group]
        best = _largest(scores, TOP_GROUPS)
        has = trust[:, None] * self._copies(question, [*map(profiles.get, live)], index, best)
        has[home_of_group[best], np.arange(len(best))] = 1
        bounds = np.zeros(len(trust_by_place), np.float32)
        bounds[homes] = index.best(scores)
        keeper = _keeper(question, [*map(profiles.get, live)], trust)
        picks = _cover(scores[best], has, most, keeper)
        if keeper is not None:
            bounds[keeper] = scores.max(initial=1e-3)
        for pick in picks:
            bounds[pick] = max(bounds[pick], (scores[best] * has[pick]).max(initial=0.0))
        known = self._digests.get(question.project, {})
        unknown = [at for at, member in enumerate(live) if member not in known and at not in picks]
        taken = {*picks, *unknown}
        others = [at for at in _largest(bounds[:-1], RUNNERS_UP).tolist() if at not in taken]
        order = (*picks, *unknown, *others)
        return MemberChoice(
            tuple(MemberBound(live[at], min(1.0, float(bounds[at]))) for at in order),
            min(len(picks) + len(unknown), most),
            weights,
        )

    def _copies(
        self,
        question: Question,
        profiles: Sequence[Profile | None],
        index: DigestIndex,
        groups: NDArray[np.int64],
    ) -> Scores:
        """How likely each member has the best memory of each group, shape (members, n)."""
        dimension = question.vector.size
        if not len(groups) or not any(profiles):
            return np.zeros((len(profiles), len(groups)), np.float32)
        if self._wanted is None or not self._wanted.is_built_from(profiles, dimension):
            self._wanted = ReplicaEstimator(profiles, dimension)
        wanting = self._wanted.probabilities(index.signs(groups))
        if_wanted = np.where(index.is_single[groups], REPLICA_PROBABILITY, GROUP_PROBABILITY)
        return wanting * if_wanted.astype(np.float32)

    def _trust(self, members: Sequence[NodeId], now: Moment) -> Scores:
        """The trust in each member, 0 to 1."""
        found = [self._answers.get(member) for member in members]
        trust = [1.0 if each is None else each.aged(now.mono_ms).trust for each in found]
        return np.array(trust, np.float32)

    def learn(self, member: NodeId, bound: float, best: float, now: Moment) -> None:
        """Compare an answer with the bound of its member.

        `best` is the score of the member's best hit in the merged answer, 0 without one.
        """
        undiscounted = bound / float(self._trust([member], now)[0])
        near, asked, at_ms = self._answers.get(member, _AnswerCounts()).aged(now.mono_ms)
        self._answers[member] = _AnswerCounts(
            near + (best >= NEAR_SHARE * undiscounted), asked + 1, at_ms
        )


def _keeper(question: Question, profiles: Sequence[Profile | None], trust: Scores) -> int | None:
    """A member that keeps everything. If there are several, they share the questions."""
    found = [
        at
        for at, each in enumerate(profiles)
        if each is not None and each.keeps_all and trust[at] >= KEEPER_TRUST
    ]
    return found[crc32(question.vector.tobytes()) % len(found)] if found else None


def _cover(scores: Scores, has: Scores, most: int, keeper: int | None) -> list[int]:
    """Greedy set cover: up to `most` members that together store the best memories.

    `has` is the probability that each member stores each memory. Ties go to the first member. Stops
    when the remaining scores are below LEAST_SHARE of the best.
    """
    picks: list[int] = []
    left = scores.copy()
    if keeper is not None:
        picks = [keeper]
        left = left * np.float32(1 - KEEPER_PROBABILITY)
    while len(picks) < most and left.max(initial=0.0) >= LEAST_SHARE * scores.max(initial=1e-9):
        gains = has @ left**SHARPNESS
        gains[picks] = 0
        pick = int(gains.argmax())
        if not gains[pick]:
            break
        picks.append(pick)
        left = left * (1 - has[pick])
    return picks


def _largest(scores: Scores, count: int) -> NDArray[np.int64]:
    """The indices of the `count` largest scores above 0, largest first, ties by index."""
    if len(scores) > count:
        least = np.partition(scores, len(scores) - count)[-count]
        places = np.flatnonzero(scores >= max(least, 1e-9))
    else:
        places = np.flatnonzero(scores > 0)
    return places[np.argsort(-scores[places], kind="stable")][:count]
