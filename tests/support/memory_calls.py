"""Calls of the HTTP API that must succeed, and the rows that they store."""

from __future__ import annotations

from typing import Any

import trio

from tests.support.services import Edge

PLACE = "/api/embeddings/projection"


async def remember(edge: Edge, content: str, **fields: Any) -> dict[str, Any]:
    answer = await edge.post("/api/memory/remember", {"content": content} | fields)
    assert answer.status_code == 200, answer.text
    return answer.json()  # type: ignore[no-any-return]


async def drawn(edge: Edge, **options: Any) -> dict[str, Any]:
    """The map, as soon as it is ready."""
    while (answer := await edge.get(PLACE, **options)).status_code == 202:
        assert answer.json() == {"status": "computing", "dimensions": 2}
        await trio.sleep(0.05)
    assert answer.status_code == 200, answer.text
    found: dict[str, Any] = answer.json()
    return found


async def stored(served: Edge) -> list[dict[str, Any]]:
    query = "SELECT * FROM live_rows WHERE deleted_at IS NULL AND kind = 'cell' ORDER BY content"
    return [dict(row) for row in await served.world.rows(query)]


async def post(edge: Edge, path: str, **body: Any) -> Any:
    answer = await edge.post(f"/api/{path}", body)
    assert answer.is_success, answer.text
    return answer.json()
