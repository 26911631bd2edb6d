"""Routes and JSON for restricted memories (GDPR article 18): kept, but hidden from agents."""

from __future__ import annotations

from typing import Any, Final

from node.http.endpoint import Exchange, Route
from node.operations.holds import (
    LIFT_RESTRICTION,
    LIST_RESTRICTED,
    RESTRICT,
    RestrictionInput,
    RestrictionListInput,
    RestrictionPage,
)
from node.operations.operation import project_label
from node.restriction import Restricted
from storage.model import id_text, iso_time


def placed_view(exchange: Exchange[RestrictionInput], found: Restricted) -> dict[str, Any]:
    """The memories that are restricted now, and those that another node must restrict."""
    elsewhere = {id_text(one): node_id.hex() for one, node_id in found.elsewhere.items()}
    return {"restricted": [*map(id_text, found.new)], "elsewhere": elsewhere}


def restricted_view(
    exchange: Exchange[RestrictionListInput], found: RestrictionPage
) -> dict[str, Any]:
    """A page of restricted memories: ids, agents and times; no texts."""
    services = exchange.services
    page = {
        "memories": [
            {
                "id": id_text(each.id),
                "agent": services.agents.label(each.agent_id),
                "project": project_label(services, each.project_id),
                "restricted_at": iso_time(each.restricted_at),
            }
            for each in found.rows
        ]
    }
    return page if found.cursor is None else page | {"nextCursor": id_text(found.cursor)}


RESTRICTION_ROUTES: Final[tuple[Route[Any, Any], ...]] = (
    Route("POST", "/api/restrictions", RESTRICT, placed_view),
    Route("GET", "/api/restrictions", LIST_RESTRICTED, restricted_view),
    Route(
        "POST",
        "/api/restrictions/lift",
        LIFT_RESTRICTION,
        lambda _, ids: {"lifted": [*map(id_text, ids)]},
    ),
)
