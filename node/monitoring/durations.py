"""Records in the node's metrics the durations that its lower layers report."""

from __future__ import annotations

from node.services import Services


def record_durations(services: Services) -> None:
    """Subscribe to the embedders, the hot graph and the database."""
    memory = services.metrics.memory
    hot = services.metrics.hot
    database = services.metrics.database
    succeeded, failed = (database.transactions_total.labels(each) for each in ("ok", "failed"))

    def embedded(seconds: float, texts: int) -> None:
        memory.embed_seconds.observe(seconds)
        memory.embed_texts_total.inc(texts)

    def transacted(seconds: float, retries: int, is_ok: bool) -> None:
        database.seconds.observe(seconds)
        (succeeded if is_ok else failed).inc()
        if retries:
            database.retries_total.inc(retries)

    for embedder in services.embedders:
        embedder.on_call = embedded
    services.db.on_transaction = transacted
    services.index.residency.graph.report_durations(
        search=hot.search_seconds.observe, rebuild=hot.rebuild_seconds.observe
    )
