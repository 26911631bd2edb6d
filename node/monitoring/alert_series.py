"""Creates the labelled series that alert rules read, with the value 0.

Prometheus sees no increase when a counter first appears with the value 1, so the first event
would raise no alert. See ops/prometheus/rules.yml.
"""

from __future__ import annotations

from itertools import product
from typing import Final

from prometheus_client import Counter, Gauge

from gossip.cores.liveness import PeerState
from node.telemetry.metrics import Metrics
from node.workers import retention_steps
from storage.rows.mesh.outbox import OutboxTopic

PROBLEM_CODES: Final = (
    *("disk_low", "disk_full", "disk_read_only", "no_space"),
    *("certificate_expiring", "https_expiring", "ledger_fork", "hold_review", "retention_behind"),
    *("worker_failed", "embedder_failed", "snapshot_failed", "erasure_failed", "link_failed"),
)
ROUTES: Final = ("/api/memory/remember", "/api/memory/recall")


def create_alert_series(metrics: Metrics) -> None:
    """Create all series except those of erasure residue, which depend on the database's tables."""
    labelled: list[tuple[Counter | Gauge, tuple[str, ...]]] = [
        (metrics.node.problems, PROBLEM_CODES),
        (metrics.gossip.members, tuple(PeerState)),
        (metrics.gossip.outbox_oldest_seconds, tuple(OutboxTopic)),
        (metrics.gossip.resurrection_blocked_total, ("G1", "G4", "G9")),
        (metrics.erasure.requests, ("open", "due_soon", "overdue")),
        (metrics.retention.failed_steps_total, retention_steps.ALL),
        (metrics.reload.reloads_total, ("applied", "unchanged", "rejected")),
    ]
    for collector, values in labelled:
        for value in values:
            collector.labels(value)
    # Other routes appear with their first request; the alert needs five minutes of failures.
    for route, status in product(ROUTES, ("200", "500", "502", "503")):
        metrics.http.requests_total.labels("POST", route, status)
