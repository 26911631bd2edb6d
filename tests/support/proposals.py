"""Changes of a knowledge graph that must succeed, applied or as proposals."""

from __future__ import annotations

from typing import Any

from tests.support.services import Edge
from tests.support.user_erasures import ok


def city(value: str) -> dict[str, Any]:
    """The payload of a claim about where Ann lives."""
    return {"entity": "Ann", "aspect": "home", "claim_key": "city", "value": value}


async def applied(edge: Edge, operation: str, payload: dict[str, Any], **fields: Any) -> Any:
    change = {"operation": operation, "payload": payload} | fields
    return await ok(edge, "/api/ontology/operations/apply", change)


async def propose(edge: Edge, operation: str, payload: dict[str, Any], **fields: Any) -> Any:
    change = {"operation": operation, "payload": payload} | fields
    return await ok(edge, "/api/ontology/proposals", change)
