"""The routes of telemetry."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any, Final

from node.http.endpoint import Exchange, Route
from node.operations.telemetry import (
    LATENCY,
    RECALL_LOG,
    RECENT_ERRORS,
    USAGE,
    RecallLogInput,
    RecallPage,
)
from storage.model import id_text, iso_time


def recalls_view(exchange: Exchange[RecallLogInput], page: RecallPage) -> dict[str, Any]:
    """A page of logged searches; a hit that is deleted, or hidden from the agent, has no text."""
    items = []
    for each in page.recalls:
        results = [
            {
                "rank": rank,
                "id": id_text(memory_id),
                "score": round(score, 6),
                # a label is the start of a memory's text
                "content": label.content if (label := page.labels.get(memory_id)) else None,
            }
            for rank, (memory_id, score) in enumerate(
                zip(each.memory_ids, each.scores, strict=True), 1
            )
        ]
        items.append(
            {
                "id": each.id,
                "agent": exchange.services.agents.label(each.agent_id),
                "query": each.query,
                "durationMs": round(each.duration_ms, 3),
                "createdAt": iso_time(each.created_at),
                "results": results,
            }
        )
    given = exchange.given
    return {"enabled": page.enabled, "items": items, "limit": given.limit, "offset": given.offset}


TELEMETRY_ROUTES: Final[tuple[Route[Any, Any], ...]] = (
    Route("GET", "/api/telemetry/usage", USAGE, lambda _, found: {"endpoints": found}),
    Route(
        "GET",
        "/api/telemetry/latency",
        LATENCY,
        lambda _, found: {name: asdict(each) for name, each in found.items()},
    ),
    Route("GET", "/api/telemetry/errors", RECENT_ERRORS, lambda _, found: {"errors": found}),
    Route("GET", "/api/telemetry/memory-search", RECALL_LOG, recalls_view),
)
