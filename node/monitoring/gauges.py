"""Samples the gauge metrics: in-memory vector index (`hot`), outbox, members, pool, erasures."""

from __future__ import annotations

import math
from collections import Counter
from typing import Final

from prometheus_client import Counter as Total

from gossip import views
from node.monitoring.problem_checks import check_problems
from node.services import Services
from node.telemetry.metrics import set_counts
from storage.rows.deletion import erasures, ledger, tombstones
from storage.rows.local import node_state
from storage.rows.mesh import deliveries, outbox
from storage.rows.privacy import holds, subject_requests

MAX_REQUESTS: Final = 10_000
"""Maximum data subject requests counted."""


async def measure(services: Services) -> None:
    """Set all gauges once; called every few seconds."""
    await check_problems(services)
    metrics = services.metrics
    mesh = services.mesh
    residency = services.index.residency
    stats = residency.graph.stats()
    metrics.hot.residents.set(stats.resident)  # entries of the index
    metrics.hot.exempt.set(stats.exempt)  # entries that are never evicted
    metrics.hot.dead_slots.set(stats.dead)
    metrics.hot.ceiling.set(stats.ceiling)  # maximum entries
    recall = residency.graph.serving().recall
    metrics.hot.graph_recall.set(math.nan if recall is None else recall)
    _advance_to(metrics.hot.searches_total, stats.searches_total)
    _advance_to(metrics.hot.rebuilds_total, stats.rebuilds_total)
    _advance_to(metrics.eviction.reloaded_total, residency.reloaded_total)  # back into the index
    size, idle = services.db.connections
    metrics.database.connections.labels("open").set(size)
    metrics.database.connections.labels("idle").set(idle)
    metrics.database.size_bytes.set(await services.db.read_committed(node_state.database_bytes))
    metrics.gossip.quarantined.set(mesh.replica.quarantined())
    metrics.gossip.relay_cache_bytes.set(mesh.relay.size_bytes)  # texts in transit between peers
    set_counts(metrics.gossip.members, Counter(member.status for member in views.members(mesh)))
    # Holders are peers with a copy of a memory.
    metrics.gossip.holders_rows.set(await services.db.read_committed(deliveries.count_holders))
    # Pending tombstones are those that some peer has not acknowledged.
    metrics.gossip.tomb_pending.set(await services.db.read_committed(tombstones.count_pending))
    await _measure_outbox(services)
    await _measure_erasures(services)


async def _measure_outbox(services: Services) -> None:
    metrics = services.metrics.gossip
    now = services.local.wall()
    rows = await services.db.read_committed(outbox.counts)
    metrics.outbox_rows.clear()
    for topic, state, n, _ in rows:
        metrics.outbox_rows.labels(topic, state).set(n)
    waiting = [(topic, oldest) for topic, state, _, oldest in rows if state in ("ready", "sent")]
    waiting.sort(key=lambda each: each[1], reverse=True)  # the oldest of a topic comes last
    ages = {str(topic): (now - oldest).total_seconds() for topic, oldest in waiting}
    set_counts(metrics.outbox_oldest_seconds, ages)
    metrics.tomb_oldest_pending_seconds.set(ages.get("gossip.tombstone", 0))


async def _measure_erasures(services: Services) -> None:
    metrics = services.metrics.erasure
    now = services.local.wall()
    rows = await services.db.read_committed(erasures.counts)
    metrics.erasures.clear()
    for state, n, _ in rows:
        metrics.erasures.labels(state).set(n)
    since = min((began for _, _, began in rows if began is not None), default=now)
    metrics.oldest_open_seconds.set((now - since).total_seconds())
    waiting = await services.db.read_committed(subject_requests.waiting, now, MAX_REQUESTS)
    set_counts(metrics.requests, Counter(each.state for each in waiting))
    metrics.holds.set(await services.db.read_committed(holds.count_open))
    head = await services.db.read_committed(ledger.head)
    metrics.ledger_size.set(head.size if head else 0)  # entries of the erasure audit log


def _advance_to(counter: Total, total: int) -> None:
    """Bring a counter without labels up to a total that is counted elsewhere."""
    (metric,) = counter.collect()
    counter.inc(total - metric.samples[0].value)
