"""The route for maps: scatter plots of memory vectors projected to 2 or 3 dimensions."""

from __future__ import annotations

from typing import Any, Final

from node.http.endpoint import Exchange, Reply, Route
from node.operations.operation import project_label
from node.operations.projection import MAP_MEMORIES, MapInput, MapPage
from storage.model import id_text, iso_time

AXES: Final = ("x", "y", "z")


def map_reply(exchange: Exchange[MapInput], page: MapPage | None) -> Reply:
    """202 while a map is computed, else its points, with edges to their nearest neighbours."""
    given = exchange.given
    if page is None:
        body = {"status": "computing", "dimensions": given.dimensions}
        return Reply(body, status=202, headers={"Retry-After": "1"})
    projection = page.made
    coordinates = projection.coordinates[list(page.numbers)].astype(float).round(3).tolist()
    nodes: list[dict[str, Any]] = []
    shown: dict[int, int] = {}
    for index, place in zip(page.numbers, coordinates, strict=True):
        label = page.labels.get(projection.ids[index])
        if label is None:  # deleted or expired since the map was computed
            continue
        shown[index] = len(nodes)
        nodes.append(
            {
                "id": id_text(label.id),
                **dict(zip(AXES, place, strict=False)),
                "content": label.content,
                "agent": exchange.services.agents.display_name(label.agent_id),
                "project": project_label(exchange.services, label.project_id),
                "who": label.who,  # the speaker
                "importance": round(label.importance, 6),
                "type": label.type,
                "tags": list(label.tags),
                "pinned": label.pinned,
                "sourceType": label.source_type,
                "sourceId": label.source_id,
                "createdAt": iso_time(label.created_at),
            }
        )
    return Reply(
        {
            "status": "ready",
            "dimensions": given.dimensions,
            "method": projection.method,
            "cachedAt": iso_time(projection.read_at),
            "count": len(nodes),
            "total": page.total,
            "limit": given.limit,
            "offset": given.offset,
            "hasMore": page.has_more,
            "nodes": nodes,
            "edges": [
                [shown[one], shown[other]]
                for one, other in projection.edges.tolist()
                if one in shown and other in shown
            ],
        }
    )


PROJECTION_ROUTES: Final[tuple[Route[Any, Any], ...]] = (
    Route("GET", "/api/embeddings/projection", MAP_MEMORIES, map_reply, statuses=(200, 202)),
)
