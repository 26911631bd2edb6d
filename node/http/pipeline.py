"""Routes of the pipeline, which detects when a memory supersedes an earlier one."""

from __future__ import annotations

from typing import Any, Final

from node.http.endpoint import Exchange, Route
from node.http.views import memory_view
from node.operations.pipeline import (
    LIST_DECISIONS,
    PIPELINE_STATE,
    RETRY_JOBS,
    SETTLE_DECISION,
    DecisionListInput,
    PipelineState,
)
from node.pipeline.decisions import DecisionWithMemories
from storage.model import id_text, iso_time


def state_view(exchange: Exchange[Any], state: PipelineState) -> dict[str, Any]:
    """The pipeline's settings, its job counts by state, and the failed jobs."""
    return {
        "enabled": state.enabled,
        "destructive": state.destructive,  # supersedes without a review
        "jobs": {
            each: state.jobs.get(each, 0) for each in ("pending", "leased", "completed", "dead")
        },
        "dead": [
            {
                "id": id_text(each.memory_id),
                "error": each.error,
                "attempts": each.attempts,
                "failedAt": iso_time(each.failed_at),
            }
            for each in state.dead
        ],
    }


def decision_view(exchange: Exchange[Any], decided: DecisionWithMemories) -> dict[str, Any]:
    """The pipeline's decision on whether a memory supersedes an earlier one, with both."""
    note = decided.row.payload
    return {
        "id": id_text(decided.memory.id),
        "action": note["action"],
        "reason": note["reason"],
        "review": note["review"],  # whether it was left for a person to review
        "settled": note.get("settled"),  # the outcome of a review: "replaced" or "kept"
        "decidedAt": iso_time(decided.row.decided_at),
        "memory": memory_view(exchange.services, decided.memory),
        "earlier": memory_view(exchange.services, decided.target),
    }


def decisions_view(
    exchange: Exchange[DecisionListInput], found: list[DecisionWithMemories]
) -> dict[str, Any]:
    """A page of decisions."""
    given = exchange.given
    items = [decision_view(exchange, each) for each in found]
    return {"items": items, "limit": given.limit, "offset": given.offset}


PIPELINE_ROUTES: Final[tuple[Route[Any, Any], ...]] = (
    Route("GET", "/api/pipeline", PIPELINE_STATE, state_view),
    Route("POST", "/api/pipeline/retry", RETRY_JOBS, lambda _, count: {"retried": count}),
    Route("GET", "/api/pipeline/decisions", LIST_DECISIONS, decisions_view),
    Route("POST", "/api/pipeline/decisions/{id}", SETTLE_DECISION, decision_view),
)
