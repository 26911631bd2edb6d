"""Learns from an ended session which parts of the knowledge graph were worth their tokens.

A memory is confirmed when a context contained it and a prompt of the session matched its words.
Matches of other memories change nothing: the agent never saw those. A session changes only the
graph of its own user.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import timedelta
from statistics import fmean
from typing import Final, Literal, TypeAlias

from node.config.sections import FeedbackSection
from node.knowledge.graph_transaction import GraphTransaction
from node.memory.context import WriteContext
from storage.errors import ScopeErased
from storage.postgres.pool import Tx
from storage.rows.deletion.user_scopes import UserRestricted
from storage.rows.knowledge import feedback, graphs
from storage.rows.memory import sessions
from storage.rows.memory.sessions import Session

Trend: TypeAlias = Literal["improving", "declining", "stable"]
STABLE: Final = 0.1
"""The largest change of the win rate that is no trend."""


async def learn_from(
    context: WriteContext, settings: Callable[[], FeedbackSection], session: Session
) -> None:
    """Feed back the contexts that a session received since it last ended, and decay if due."""
    given = settings()
    owner = context.agents.get(session.agent_id)
    if not given.enabled or owner is None or owner.id not in context.graph_owners:
        return
    if owner.project_id != session.project_id:
        return
    agent = owner.for_user(session.user_id)

    async def work(tx: Tx) -> None:
        if not await graphs.own(tx, context.agents.viewer(agent)):
            return
        graph = (await GraphTransaction.begin(tx, context, agent)).graphs.current
        now = context.now()
        uses = await sessions.uses(
            tx, session.id, await feedback.mark_reviewed(tx, session.id, now)
        )
        if hits := {each.memory_id: each.hits for each in uses if each.was_injected}:
            await feedback.confirm(tx, graph, hits, given.fts_weight_delta, given.bounds, now)
            await feedback.compare(tx, graph, hits, now)
        ends = await feedback.count_end(tx, graph)
        if given.decay_rate and ends % given.decay_interval_sessions == 0:
            stale = now - timedelta(days=given.stale_days)
            await feedback.decay(tx, graph, given.decay_rate, given.min_aspect_weight, stale, now)

    with suppress(ScopeErased, UserRestricted):  # nothing may be learnt about them
        await context.db.transact(work)


def trend(wins: Sequence[bool]) -> Trend:
    """How the win rate of the later half differs from that of the earlier one."""
    half = len(wins) // 2
    change = round(fmean(wins[half:]) - fmean(wins[:half]), 6) if half else 0.0
    return "improving" if change > STABLE else "declining" if change < -STABLE else "stable"
