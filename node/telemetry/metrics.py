"""The Prometheus metrics of a node, in one dataclass per subsystem.

The annotation of a field declares its collector: kind, help text, label names, buckets. Label
values come from small fixed sets, never from ids. Each node has its own registry, so that several
can run in one process.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Annotated, Any, Final, get_args, get_type_hints

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

SECONDS: Final = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
LONG_SECONDS: Final = (0.1, 0.5, 1, 5, 15, 60, 300, 900, 3600, 14400, 86400)
SMALL_COUNTS: Final = (0, 1, 2, 3, 4, 6, 8, 12, 16, 24, 32)


@dataclass(frozen=True, slots=True)
class NodeMetrics:
    """The node as a whole."""

    role: Annotated[Gauge, "1 for the role of this process: active, standby or reader", "role"]
    problems: Annotated[Gauge, "Problems that `mnemesh status` lists", "code"]
    consecutive_failures: Annotated[
        Gauge,
        "Consecutive failures of a worker, the embedder or an erasure; 0 while healthy",
        "task",
    ]


@dataclass(frozen=True, slots=True)
class MemoryMetrics:
    """Operations on memories."""

    operations_total: Annotated[Counter, "Finished operations", "operation", "result"]
    seconds: Annotated[Histogram, "Duration of an operation", "operation", SECONDS]
    deduped_total: Annotated[Counter, "Remembered memories that already existed"]
    recall_hits: Annotated[Histogram, "Hits of a recall", SMALL_COUNTS]
    embed_seconds: Annotated[Histogram, "Duration of a successful embedding call", SECONDS]
    embed_texts_total: Annotated[Counter, "Texts embedded"]


@dataclass(frozen=True, slots=True)
class HotMetrics:
    """The in-memory vector index (hot graph)."""

    residents: Annotated[Gauge, "Memories in the hot graph"]
    exempt: Annotated[Gauge, "Residents that are never evicted"]
    dead_slots: Annotated[Gauge, "Slots of removed memories"]
    ceiling: Annotated[Gauge, "Maximum number of residents"]
    searches_total: Annotated[Counter, "Searches"]
    search_seconds: Annotated[Histogram, "Duration of a vector search in RAM", SECONDS]
    rebuilds_total: Annotated[Counter, "Rebuilds"]
    rebuild_seconds: Annotated[Histogram, "Duration of a rebuild", LONG_SECONDS]
    snapshots_total: Annotated[Counter, "Snapshots", "result"]
    starts_total: Annotated[Counter, "Starts, by the source of the graph", "source"]
    degraded: Annotated[Gauge, "1 while the graph is being filled after a rejected snapshot"]
    graph_recall: Annotated[
        Gauge, "Recall at 10 of the hot graph in its last self-test, NaN before one"
    ]
    measured_recall: Annotated[
        Gauge, "Recall at 10 of the cold index in self-tests, NaN before one"
    ]
    row_budget: Annotated[Gauge, "Rows that the last self-test of the cold index compared exactly"]


@dataclass(frozen=True, slots=True)
class DatabaseMetrics:
    """PostgreSQL."""

    connections: Annotated[Gauge, "Connections; the idle ones are counted as open too", "state"]
    transactions_total: Annotated[Counter, "Transactions, ok or failed", "result"]
    retries_total: Annotated[Counter, "Transactions repeated after a conflict"]
    seconds: Annotated[Histogram, "Duration of a transaction with its retries", SECONDS]
    size_bytes: Annotated[Gauge, "Size of the database"]


@dataclass(frozen=True, slots=True)
class GossipMetrics:
    """The mesh."""

    copies_total: Annotated[Counter, "Copies of diffs", "dir", "status"]
    refused_total: Annotated[Counter, "Copies refused", "reason"]
    walk_stop_total: Annotated[Counter, "Finished walks", "reason"]
    energy_spent_total: Annotated[Counter, "Energy spent, in thousandths of a unit"]
    energy_residual_total: Annotated[Counter, "Energy left at the end of walks, in thousandths"]
    energy_violation_total: Annotated[Counter, "Copies with more energy than allowed"]
    # e0 is the initial energy, which the origin signs.
    e0_clamped_total: Annotated[Counter, "Copies whose signed budget was reduced"]
    fanout: Annotated[Histogram, "Copies of a diff sent at once", SMALL_COUNTS]
    hops: Annotated[Histogram, "Hops of a new diff from its origin", SMALL_COUNTS]
    deliveries_total: Annotated[Counter, "Deliveries", "status"]
    holders_rows: Annotated[Gauge, "Known copies at peers"]
    tomb_pending: Annotated[Gauge, "Tombstones not yet acknowledged by a peer"]
    tomb_oldest_pending_seconds: Annotated[Gauge, "Age of the oldest of those tombstones"]
    # Forgotten: permanently deleted. G1, G4 and G9 are label values; repair is anti-entropy sync.
    resurrection_blocked_total: Annotated[
        Counter, "Forgotten memories kept out: G1 walk, G4 repair, G9 import", "guard"
    ]
    quarantined: Annotated[Gauge, "1 while the node catches up and sends no content"]
    repair_sessions_total: Annotated[Counter, "Repair sessions", "result"]
    repair_items_total: Annotated[Counter, "Records exchanged by repair", "set"]
    members: Annotated[Gauge, "Members by status", "status"]
    links_ended_total: Annotated[Counter, "Closed links"]
    session_failed_total: Annotated[Counter, "Links closed by a fault on this node", "code"]
    send_failed_total: Annotated[Counter, "Messages that could not be sent", "reason"]
    content_fetch_failed_total: Annotated[Counter, "Long contents that could not be fetched"]
    tombstones_refused_total: Annotated[Counter, "Tombstones that a peer refused"]
    # Documents are signed messages about erasures; `topic` is their kind.
    documents_refused_total: Annotated[Counter, "Documents that a peer refused", "topic"]
    old_peer_refused_total: Annotated[Counter, "Handshakes refused to peers of another version"]
    outbox_rows: Annotated[Gauge, "Frames waiting for peers", "topic", "state"]
    outbox_oldest_seconds: Annotated[Gauge, "Age of the oldest waiting frame", "topic"]
    relay_cache_bytes: Annotated[Gauge, "Contents in transit, in bytes"]
    questions_total: Annotated[Counter, "Members queried, by outcome", "status"]
    questions_served_total: Annotated[Counter, "Queries from members, by outcome", "status"]
    told_refused_total: Annotated[Counter, "Hits from members that failed verification", "reason"]


@dataclass(frozen=True, slots=True)
class ErasureMetrics:
    """Erasures of agents and projects."""

    erasures: Annotated[Gauge, "Erasures by state", "state"]
    oldest_open_seconds: Annotated[Gauge, "Age of the oldest erasure that is not closed"]
    phase_seconds: Annotated[Histogram, "Duration of a phase", "state", LONG_SECONDS]
    # `tier` is the table.
    rows_removed_total: Annotated[Counter, "Rows removed", "tier"]
    residues_total: Annotated[Counter, "Records found by the verification after a removal", "place"]
    receipts_total: Annotated[Counter, "Receipts of peers", "status"]
    requests: Annotated[Gauge, "Open data subject requests", "state"]  # GDPR data subjects
    holds: Annotated[Gauge, "Legal holds in force"]
    ledger_size: Annotated[Gauge, "Entries in the ledger"]  # the append-only log of erasures


@dataclass(frozen=True, slots=True)
class RetentionMetrics:
    """The retention worker."""

    runs_total: Annotated[Counter, "Runs", "result"]
    removed_total: Annotated[Counter, "Rows removed", "step"]
    failed_steps_total: Annotated[Counter, "Steps that failed", "step"]
    seconds: Annotated[Histogram, "Duration of a run", LONG_SECONDS]
    last_success_timestamp_seconds: Annotated[Gauge, "When a step last succeeded", "step"]


@dataclass(frozen=True, slots=True)
class EvictionMetrics:
    """Eviction from the hot graph."""

    evicted_total: Annotated[Counter, "Memories evicted", "reason"]
    reloaded_total: Annotated[Counter, "Cold memories loaded again after a hit"]
    seconds: Annotated[Histogram, "Duration of an eviction run", SECONDS]


@dataclass(frozen=True, slots=True)
class ReloadMetrics:
    """Reloads of the configuration."""

    reloads_total: Annotated[Counter, "Reloads", "status"]
    last_applied_timestamp_seconds: Annotated[Gauge, "When a reload was last applied"]
    restart_pending: Annotated[Gauge, "Changed keys that require a restart"]


@dataclass(frozen=True, slots=True)
class HttpMetrics:
    """HTTP; `route` is the template of the path."""

    requests_total: Annotated[Counter, "Requests", "method", "route", "status"]
    seconds: Annotated[Histogram, "Duration of a request", "method", "route", SECONDS]
    in_flight: Annotated[Gauge, "Requests being answered"]
    rate_limited_total: Annotated[Counter, "Requests refused by a rate limit", "operation"]
    auth_refused_total: Annotated[Counter, "Requests refused by authentication", "reason"]


@dataclass(frozen=True, slots=True)
class Metrics:
    """All metrics, and the registry that `/metrics` exports."""

    registry: CollectorRegistry
    node: NodeMetrics
    memory: MemoryMetrics
    hot: HotMetrics
    database: DatabaseMetrics
    gossip: GossipMetrics
    erasure: ErasureMetrics
    retention: RetentionMetrics
    eviction: EvictionMetrics
    reload: ReloadMetrics
    http: HttpMetrics


def build_metrics(registry: CollectorRegistry | None = None) -> Metrics:
    """Register all collectors. Raises ValueError for a registry that has them already."""
    registry = registry or CollectorRegistry()
    return Metrics(
        registry=registry,
        node=_build(NodeMetrics, "node", registry),
        memory=_build(MemoryMetrics, "memory", registry),
        hot=_build(HotMetrics, "hot", registry),
        database=_build(DatabaseMetrics, "database", registry),
        gossip=_build(GossipMetrics, "gossip", registry),
        erasure=_build(ErasureMetrics, "erasure", registry),
        retention=_build(RetentionMetrics, "retention", registry),
        eviction=_build(EvictionMetrics, "eviction", registry),
        reload=_build(ReloadMetrics, "reload", registry),
        http=_build(HttpMetrics, "http", registry),
    )


def set_counts(gauge: Gauge, counts: Mapping[str, float]) -> None:
    """Set a gauge with one label. Its other series drop to 0 and stay, so that alerts resolve."""
    (family,) = gauge.collect()
    known = {label: 0.0 for sample in family.samples for label in sample.labels.values()}
    for label, value in (known | dict(counts)).items():
        gauge.labels(label).set(value)


def _build[T](part: Callable[..., T], name: str, registry: CollectorRegistry) -> T:
    """Create the collectors that the annotations declare."""
    collectors: dict[str, Any] = {}
    for field, hint in _declared(part).items():
        kind = get_args(hint)[0]
        (text, *rest) = get_args(hint)[1:]
        labels = [word for word in rest if isinstance(word, str)]
        options = [("buckets", bounds) for bounds in rest if isinstance(bounds, tuple)]
        collectors[field] = kind(
            f"mnemesh_{name}_{field}", text, labels, registry=registry, **dict(options)
        )
    return part(**collectors)


@cache
def _declared(part: Callable[..., object]) -> dict[str, Any]:
    """The annotations of a metrics dataclass, cached per process."""
    return get_type_hints(part, include_extras=True)
