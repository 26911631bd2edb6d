"""The result of a recall."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from msgspec import UNSET, field

from gossip.cores.ask import ANSWERED
from gossip.questions.ask_driver import MeshAnswer
from node.api.results import CamelResult, Omittable, Result
from node.memory.operations.results import HitInfo, Signal, hit_info
from node.search.hits import RecallHit
from node.search.recall import RecallResult
from node.search.stages import Stage
from node.services import Services


class StageInfo(CamelResult):
    """A stage of a recall, and how many memories it found."""

    name: str
    duration_ms: float
    count: int


class Traversal(CamelResult):
    """The part of the knowledge graph that a recall read."""

    entities: list[str]
    memory_count: int
    constraint_count: int


class RecallMeta(CamelResult):
    """`weak`: all matches score below `min_score`. `degraded`: failed or late searches."""

    weak: bool
    degraded: list[str]
    timed_out: bool
    stages: list[StageInfo]
    traversal: Traversal | None = None


class LateNode(Result):
    """A peer that did not answer in time."""

    node: str
    why: str


class QueriedNode(CamelResult):
    """A peer that was asked; `bound` is the estimated best score of its memories."""

    node: str
    bound: float
    status: str
    duration_ms: float | None
    hits: int


class MeshSummary(CamelResult):
    """The peers that a recall queried; `explain` adds `bestUnasked`."""

    members: int
    unreachable: int  # members that could not be asked
    asked: int
    answered: int
    late: list[LateNode]
    partial: bool
    reason: str | None
    nodes: list[QueriedNode]
    best_unasked: Omittable[float | None] = UNSET


class EntityRule(Result):
    """A constraint that the knowledge graph has for an entity in the query."""

    entity: str  # the entity's name
    content: str
    importance: float


class Recalled(Result):
    """The hits of a recall, best first."""

    results: list[HitInfo]
    limit: int
    meta: RecallMeta
    mesh: Omittable[MeshSummary] = UNSET
    constraints: list[EntityRule] = field(default_factory=list)


def recalled(
    services: Services, answer: RecallResult, limit: int, *, explain: bool = False
) -> Recalled:
    """The result of a recall; `explain` adds the signals of each score."""
    hits = [hit_info(services, hit) for hit in answer.hits]
    if explain:
        for info, hit in zip(hits, answer.hits, strict=True):
            info.explain = _signals(services, hit)
    result = Recalled(hits, limit, recall_meta(answer.degraded, answer.stages, weak=answer.weak))
    if answer.mesh is not None:
        result.mesh = mesh_summary(answer, answer.mesh, explain=explain)
    if answer.walk:
        entities = list(dict.fromkeys(one.entity for one in answer.walk if one.entity))
        result.meta.traversal = Traversal(entities, len(answer.walk), len(answer.constraints))
    result.constraints = [
        EntityRule(one.entity, one.content or "", round(one.importance, 6))
        for one in answer.constraints
    ]
    return result


def _signals(services: Services, hit: RecallHit) -> dict[str, Signal]:
    """The share of each signal in the score; the shares add up to it."""
    shares = {"neighbours": 0.0, "meaning": 0.0, "words": 0.0} | dict(hit.signals)
    signals = {name: Signal(round(share, 6)) for name, share in shares.items()}
    alpha = services.search.settings.alpha
    for name, own, usual in (("meaning", hit.cosine, alpha), ("words", hit.words, 1 - alpha)):
        signals[name].score = round(own, 6)
        signals[name].weight = round(shares[name] / own if own else usual, 6)
    return signals


def mesh_summary(answer: RecallResult, mesh: MeshAnswer, *, explain: bool) -> MeshSummary:
    asked = mesh.finish.asked if mesh.finish else ()
    late = [LateNode(each.member.hex(), each.status) for each in asked if each.status != ANSWERED]
    hits = Counter(member for hit in answer.hits if hit.origin for member in hit.origin.via)
    nodes = [
        QueriedNode(one.member.hex(), round(one.bound, 6), one.status, one.ms, hits[one.member])
        for one in asked
    ]
    summary = MeshSummary(
        members=mesh.members,
        unreachable=mesh.unreachable,
        asked=len(asked),
        answered=len(asked) - len(late),
        late=late,
        partial=mesh.partial,
        reason=mesh.reason,
        nodes=nodes,
    )
    if explain:
        summary.best_unasked = round(mesh.finish.best_unasked, 6) if mesh.finish else None
    return summary


def recall_meta(degraded: Sequence[str], stages: Sequence[Stage], *, weak: bool) -> RecallMeta:
    return RecallMeta(
        weak=weak,
        degraded=list(degraded),
        timed_out=any(name.endswith("deadline") for name in degraded),
        stages=[StageInfo(one.name, round(one.seconds * 1000, 3), one.count) for one in stages],
    )
