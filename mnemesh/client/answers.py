"""The results of operations that the direct methods take apart, as they arrive in JSON. No IO."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from mnemesh import types
from mnemesh.client.results import (
    Answer,
    AskedNode,
    Constraint,
    GraphOperation,
    HistoryEntry,
    Hit,
    HitSource,
    ItemRecord,
    MeshReport,
    Outcome,
)


class Recalled(msgspec.Struct):
    """The result of `recall`."""

    results: tuple[Hit, ...]
    meta: types.RecallMeta
    constraints: tuple[Constraint, ...]
    mesh: types.MeshSummary | None = None

    def answer(self, *, asks_mesh: bool, with_around: bool) -> Answer:
        """The answer, in which a list by hit is empty unless the call has asked for it."""
        hits = self.results
        mesh = _mesh_report(self.mesh, hits) if self.mesh else None
        claims = tuple([hit.claim or "" for hit in hits])
        is_explained = bool(hits) and hits[0].explain is not None
        has_claims = any(claims) or self.constraints or with_around or is_explained
        return Answer(
            hits=hits,
            degraded=tuple(self.meta.degraded),
            weak=self.meta.weak,
            mesh=MeshReport() if asks_mesh and mesh is None else mesh,
            constraints=self.constraints,
            claims=claims if has_claims else (),
            around=tuple(hit.around for hit in hits) if with_around else (),
            signals=tuple(map(_shares, hits)) if is_explained else (),
            meta=self.meta,
        )


def _shares(hit: Hit) -> dict[str, float]:
    return {name: signal.part for name, signal in (hit.explain or {}).items()}


def _mesh_report(summary: types.MeshSummary, hits: Sequence[Hit]) -> MeshReport:
    asked = [
        AskedNode(each.node, each.status, each.bound, round(each.duration_ms or 0), each.hits)
        for each in summary.nodes
    ]
    sources = [HitSource(hit.home, hit.via, bool(hit.verified)) for hit in hits if hit.home]
    return MeshReport(
        members=summary.members,
        asked=tuple(asked),
        partial=summary.partial,
        reason=summary.reason,
        sources=tuple(sources),
        unreachable=summary.unreachable,
    )


class Stored(msgspec.Struct):
    """What the result of `remember` has besides the fields of the memory."""

    deduped: bool
    merged: tuple[str, ...] = ()
    operations: tuple[GraphOperation, ...] = ()
    scrubbed: bool = False


class StoredBatch(msgspec.Struct):
    """The result of `remember_batch` with `brief`."""

    results: tuple[Outcome, ...]


class History(msgspec.Struct):
    """The result of `history`."""

    events: tuple[HistoryEntry, ...]
    next_cursor: str | None = msgspec.field(default=None, name="nextCursor")


class Items(msgspec.Struct):
    """The result of `get_items` and of `search_items`."""

    items: tuple[ItemRecord, ...]
