"""Facts that replace each other, and calls that store and find them by date."""

from __future__ import annotations

from typing import Any

from tests.support.services import Edge

NANTES, GRAZ = "Ada lives in Nantes", "Ada lives in Graz"
NDJSON = {"Content-Type": "application/x-ndjson"}
OLD, NEW = "The rent of the flat is 900", "The rent of the flat is 950"


async def post(edge: Edge, path: str, status: int = 200, **body: Any) -> Any:
    answer = await edge.post(f"/api/{path}", body)
    assert answer.status_code == status, answer.text
    return answer.json()


async def store(edge: Edge, content: str, at: str | None = None, **fields: Any) -> str:
    dated = {} if at is None else {"created_at": at}
    memory_id: str = (await post(edge, "memory/remember", content=content, **dated, **fields))["id"]
    return memory_id


async def found(edge: Edge, query: str = "Ada lives in", **fields: Any) -> set[str]:
    answer = await post(edge, "memory/recall", query=query, **fields)
    return {hit["id"] for hit in answer["results"]}


async def listed(edge: Edge, **params: str) -> list[str]:
    answer = await edge.get("/api/memories", params=params)
    assert answer.status_code == 200, answer.text
    return [each["id"] for each in answer.json()["memories"]]
