"""Legal holds as JSON, and their routes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from node.http.endpoint import Exchange, Route
from node.operations.holds import (
    LIST_HOLDS,
    PLACE_HOLD,
    RELEASE_HOLD,
    HoldId,
    HoldInput,
    HoldListInput,
    HoldPage,
)
from node.operations.operation import project_label
from storage.model import ScopeKind, iso_time
from storage.rows.privacy.holds import Hold

if TYPE_CHECKING:
    from node.services import Services


def hold_view(exchange: Exchange[HoldInput] | Exchange[HoldId], hold: Hold) -> dict[str, Any]:
    """A hold and what it covers."""
    return _view(exchange.services, hold)


def holds_view(exchange: Exchange[HoldListInput], found: HoldPage) -> dict[str, Any]:
    """A page of holds."""
    page = {"holds": [_view(exchange.services, each) for each in found.rows]}
    return page if found.cursor is None else page | {"nextCursor": str(found.cursor)}


def _view(services: Services, hold: Hold) -> dict[str, Any]:
    name = None  # of the covered agent or project, whose id is `ext_id`
    if hold.covers == ScopeKind.AGENT and hold.ext_id is not None:
        name = services.agents.label(hold.ext_id)
    elif hold.covers == ScopeKind.PROJECT:
        name = project_label(services, hold.ext_id)
    return {
        "hold": hold.hold_id,
        "covers": hold.covers,
        "name": name,
        "memories": hold.memories or None,
        "ground": hold.ground,  # legal basis
        "placed_by": hold.placed_by,
        "placed_at": iso_time(hold.placed_at),
        "review_at": iso_time(hold.review_at),
        "released_at": iso_time(hold.released_at),
    }


HOLD_ROUTES: Final[tuple[Route[Any, Any], ...]] = (
    Route("POST", "/api/holds", PLACE_HOLD, hold_view),
    Route("GET", "/api/holds", LIST_HOLDS, holds_view),
    Route("DELETE", "/api/holds/{id}", RELEASE_HOLD, hold_view),
)
