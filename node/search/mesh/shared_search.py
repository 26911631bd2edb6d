"""Answers a peer's query from the memories shared in its project, ranked as in a recall."""

from __future__ import annotations

from datetime import timedelta, timezone

import numpy as np

from gossip.hooks import SharedHit
from gossip.wire.field_limits import MAX_ENDINGS, MAX_FACT
from gossip.wire.messages import Ask, WireEnding
from node.search.context import SearchContext
from node.search.mesh.filter_pairs import WITH_SUPERSEDED, read_filters, read_user
from node.search.prepared_query import PreparedQuery
from node.search.query import read_question
from node.search.recall import search_only
from node.search.verdicts import NO_VERDICT, Verdict, verdicts_on
from storage.conversations import TURN
from storage.errors import InvalidInput
from storage.model import EPOCH, MemoryId, ProjectId, ReadPolicy, Viewer
from storage.text.question import Question
from storage.users import GENERAL, UserView

NO_AGENT = bytes(16)
"""The id of an agent without memories."""


def member_of(project: ProjectId, users: UserView = GENERAL) -> Viewer:
    """A viewer that sees only a project's global (not private) memories of these users."""
    return Viewer(  # confined: it reads only within `project`
        NO_AGENT,
        ReadPolicy.SHARED,
        projects=frozenset([project]),
        project=project,
        confined=True,
        users=users,
    )


async def search_shared(context: SearchContext, asked: Ask) -> dict[MemoryId, SharedHit]:
    """The best hits that members of the query's project may read.

    Changes neither the access counts of memories nor the in-memory index. Raises InvalidInput.
    """
    embedder = context.embedder
    vector = np.zeros(embedder.dimension, np.float32)
    if asked.model == embedder.model_id[:64]:
        if len(asked.vector) != 2 * embedder.dimension:
            raise InvalidInput("the vector does not match this model")
        vector = np.frombuffer(asked.vector, "<f2").astype(np.float32)
        length = float(np.linalg.norm(vector))
        if not np.isfinite(length) or not length:
            raise InvalidInput("the vector is zero or not finite")
        vector /= length
    users, pairs = read_user(asked.filters)
    filters = read_filters(each for each in pairs if each != WITH_SUPERSEDED)
    prepared = PreparedQuery(
        vector,
        asked.limit,
        member_of(asked.project, users),
        filters,
        superseded=WITH_SUPERSEDED in pairs,
        question=Question(words=asked.words),
        # The peer may want the whole conversation. Otherwise it drops the weak hits itself.
        keeps_weak=filters.sequence is not None and filters.source_type == TURN,
    )
    if asked.text:
        zone = timezone(timedelta(seconds=asked.utc_offset_s))
        now = (EPOCH + timedelta(milliseconds=asked.now_ms)).astimezone(zone)
        prepared = read_question(context, prepared, asked.text, now)
    deadline_s = min(asked.budget_ms / 1_000, context.settings.recall_deadline_s)
    hits = await search_only(context, prepared, deadline_s)
    memories = (hit.memory for hit in hits)
    verdicts = await verdicts_on(context, prepared.viewer, memories, filters.as_of) or {}
    return {
        hit.memory.id: SharedHit(hit.context, _endings(verdicts.get(hit.memory.id, NO_VERDICT)))
        for hit in hits
    }


def _endings(verdict: Verdict) -> tuple[WireEnding, ...]:
    return tuple(
        WireEnding(each.fact[:MAX_FACT], each.since, each.is_replaced)
        for each in verdict.endings[:MAX_ENDINGS]
    )
