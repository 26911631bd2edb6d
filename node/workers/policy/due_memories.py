"""Counts and deletes the memories that are past the TTL of their rule.

A memory's home decides, so copies are left alone. The deletion is the one that expiry uses: it can
be undone, takes derived memories along, and withdraws the copies of peers.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from datetime import datetime
from typing import Final

import trio

from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.soft_delete import soft_delete_rows
from node.workers.policy.rules import Policy, Rule
from storage.conversations import TURN
from storage.memory_changes import Cause
from storage.postgres.pool import Tx
from storage.rows.maintenance import cohorts
from storage.rows.maintenance.cohorts import AgeLimit, Cohort, Coverage

ACTOR: Final = "retention policy"
PAGE_COHORTS: Final = 500
SLICE_ROWS: Final = 64
"""Memories that one transaction deletes. Other deletions and incoming copies may wait for it."""


async def coverage(context: IndexContext, policy: Policy, now: datetime) -> dict[Rule, Coverage]:
    """What each rule covers at that time, without what would go with those memories."""
    found = dict.fromkeys(policy.rules, Coverage())
    async with aclosing(_age_limits(context, policy, now)) as limits:
        async for rule, limit in limits:
            found[rule] = found[rule].joined(await context.db.read(cohorts.coverage, limit))
    return found


async def delete_due(
    context: WriteContext, policy: Policy, now: datetime, is_current: Callable[[], bool]
) -> int:
    """Delete what is due, for as long as the policy `is_current`; returns the number.

    A pass skips the rows that are locked, such as those of a context that is being recorded.
    """
    total = 0
    while count := await _one_pass(context, policy, now, is_current):
        total += count
    return total


async def _one_pass(
    context: WriteContext, policy: Policy, now: datetime, is_current: Callable[[], bool]
) -> int:
    total = 0
    async with aclosing(_age_limits(context, policy, now)) as limits:
        async for rule, limit in limits:
            left = [each for each in limit.cohorts if each.oldest < limit.cutoff]
            while left and is_current():
                began = trio.current_time()
                count, left = await _delete_slice(
                    context, policy, rule, limit._replace(cohorts=left)
                )
                total += count
                await trio.sleep(trio.current_time() - began)  # agents get half of the time
    return total


async def _delete_slice(
    context: WriteContext, policy: Policy, rule: Rule, limit: AgeLimit
) -> tuple[int, list[Cohort]]:
    """Returns the number of deleted memories, and the cohorts that may have more."""

    async def work(tx: Tx) -> tuple[int, list[Cohort]]:
        rows, left = await cohorts.lock_due(tx, limit, SLICE_ROWS)
        due = {row.id: row for row in rows}
        if turn_ids := [row.id for row in rows if row.source_type == TURN]:
            summaries = await cohorts.lock_summaries(tx, turn_ids)
            due |= {each.id: each for each in summaries if not policy.has_own_rule(each)}
        deleted = await soft_delete_rows(
            tx,
            context.node,
            context.derivations,
            [*due.values()],
            Cause.RULE,
            actor=ACTOR,
            reason=f"expired by {rule.key}",
        )
        return len(deleted), left

    return await context.publisher.commit(work)


async def _age_limits(
    context: IndexContext, policy: Policy, now: datetime
) -> AsyncGenerator[tuple[Rule, AgeLimit]]:
    """Each rule with the cohorts that it decides about, a page of cohorts at a time."""
    if not policy.rules:
        return
    own_agents = set(await trio.to_thread.run_sync(context.node.keys.agent_ids))

    def by_rule(page: Sequence[Cohort]) -> list[tuple[Rule, AgeLimit]]:
        decided: dict[Rule, list[Cohort]] = defaultdict(list)
        for cohort in page:
            if cohort.labels.agent_id in own_agents and (rule := policy.rule_for(cohort.labels)):
                decided[rule].append(cohort)
        return [
            (rule, AgeLimit(found, rule.cutoff(now), rule.names_a_type, policy.named_sources))
            for rule, found in decided.items()
        ]

    after = b""
    while page := await context.db.read(cohorts.page, after, PAGE_COHORTS):
        for each in by_rule(page):
            yield each
        after = max(cohort.key for cohort in page)
    if policy.named_sources:
        for each in by_rule(await context.db.read(cohorts.of_sources, policy.named_sources)):
            yield each
