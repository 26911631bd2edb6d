"""Sharing and forgetting a memory cost no more statements, commits and crossings than listed here.

A crossing is a call from trio into the database's thread. Periodic work is stopped. The order of
frames can add a query, so each count is the lowest of several rounds.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from dataclasses import replace
from types import SimpleNamespace
from typing import NamedTuple

import pytest
import trio

from gossip import service
from gossip.drivers import collected_acks
from gossip.settings import OutboxSettings
from storage.model import ReadPolicy
from storage.postgres import pool
from tests.support.mesh import SLOW_REPAIR, town, until

__all__ = ["town"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]

SETTINGS = replace(
    SLOW_REPAIR,
    keep_all=1_000,
    outbox=OutboxSettings(retry_min_s=30.0),
    membership=replace(SLOW_REPAIR.membership, suspect_s=60.0, dead_s=60.0),
)
SUBJECT = "roses need water and sun"
ROUNDS = 5
QUIET_S = 0.4


class Cost(NamedTuple):
    statements: int
    commits: int
    crossings: int


class Meter:
    """Counts the work of each node's database."""

    def __init__(self, monkeypatch):
        self.counts = defaultdict(Counter)
        self.nodes = []
        self._patch = monkeypatch
        self._periodic = []
        every = service._every

        async def stoppable(*arguments):
            with trio.CancelScope() as scope:
                self._periodic.append(scope)
                await every(*arguments)

        monkeypatch.setattr(service, "_every", stoppable)

    def start(self, nodes):
        self.nodes = nodes
        for scope in self._periodic:
            scope.cancel()
        for node in nodes:
            node.mesh.walk_starts._full_search_ms = math.inf
            self._count_crossings(node)
        translated = pool._translated

        def counted(call, *arguments, **options):
            for node in nodes:
                if getattr(call, "__self__", None) in node.services.db._in_use:
                    self.counts[node.name]["statements"] += 1
            return translated(call, *arguments, **options)

        self._patch.setattr(pool, "_translated", counted)

    def _count_crossings(self, node):
        async def call(*arguments):
            self.counts[node.name]["crossings"] += 1
            return await node.asyncio_thread.call(*arguments)

        self._patch.setattr(node.services.db, "asyncio_thread", SimpleNamespace(call=call))

    def _totals(self):
        return [
            Cost(
                self.counts[node.name]["statements"],
                node.services.db.writes,
                self.counts[node.name]["crossings"],
            )
            for node in self.nodes
        ]

    async def _when_quiet(self):
        while True:
            before = self._totals()
            await trio.sleep(QUIET_S)
            is_busy = any(
                node.services.db._in_use or node.mesh.walks.outcomes or node.mesh.outbox.acks
                for node in self.nodes
            )
            if self._totals() == before and not is_busy:
                return before

    async def cost_of(self, operation):
        """The cost of an operation at each node."""
        rounds = defaultdict(list)
        before = await self._when_quiet()
        for number in range(ROUNDS):
            await operation(number)
            after = await self._when_quiet()
            for node, old, new in zip(self.nodes, before, after, strict=True):
                rounds[node.name].append([b - a for a, b in zip(old, new, strict=True)])
            before = after
        return [Cost(*map(min, *each)) for each in rounds.values()]


def assert_within(costs, most):
    for cost in costs:
        assert all(0 < count <= limit for count, limit in zip(cost, most, strict=True)), costs


@pytest.mark.parametrize(
    ("peers", "is_heard", "at_author", "at_receiver", "forget_at_author", "forget_at_receiver"),
    [
        (1, False, Cost(3, 2, 3), Cost(3, 1, 1), Cost(20, 2, 6), Cost(5, 1, 2)),
        (4, False, Cost(3, 2, 3), Cost(3, 1, 1), Cost(23, 2, 9), Cost(5, 1, 2)),
        (11, False, Cost(3, 2, 3), Cost(5, 2, 3), Cost(25, 2, 11), Cost(16, 2, 10)),
        (1, True, Cost(7, 2, 3), Cost(5, 1, 1), Cost(20, 2, 6), Cost(5, 1, 2)),
    ],
)
async def test_a_shared_memory_and_its_tombstone_cost_no_more_than_listed(
    town, monkeypatch, peers, is_heard, at_author, at_receiver, forget_at_author, forget_at_receiver
):
    """With `is_heard`, an agent on each node also gets the memory in its feed.

    Among eleven peers, some receivers also forward it and record the answers.
    """
    town.time_limit.deadline += 120
    meter = Meter(monkeypatch)
    nodes = [await town.node(f"n{number}", settings=SETTINGS) for number in range(1 + peers)]
    author, *others = nodes
    project = await town.join("team", *nodes)
    writer = await author.agent("writer", SUBJECT, project)
    for node in nodes if is_heard else ():
        await node.agent(f"listener-{node.name}", SUBJECT, project, ReadPolicy.SHARED)
        await node.services.update_recipients()
    await author.linked(*others)
    monkeypatch.setattr(collected_acks, "COLLECT_S", 1.0)  # a busy machine must not part the acks
    ids = []

    async def everywhere(memory_id, is_held):
        async def is_done():
            held = [memory_id in node.context.residency.graph for node in others]
            return held == [is_held] * peers and not author.mesh.walks.unanswered()

        await until(is_done, "all peers have answered")

    async def share(number):
        ids.append((await author.remember(writer, f"{SUBJECT} {number}")).id)
        await everywhere(ids[-1], is_held=True)

    async def forget(number):
        await author.forget(writer, ids[number])
        await everywhere(ids[number], is_held=False)

    await share("first")
    meter.start(nodes)
    shared = await meter.cost_of(share)
    for node in nodes:
        heard = await node.value("SELECT count(*) FROM deliveries WHERE recipient_kind = 'agent'")
        assert heard == is_heard * len(ids)
    forgotten = await meter.cost_of(forget)
    assert_within(shared[:1], at_author)
    assert_within(shared[1:], at_receiver)
    assert_within(forgotten[:1], forget_at_author)
    assert_within(forgotten[1:], forget_at_receiver)
