"""A small knowledge graph, and HTTP calls that change and read it."""

from __future__ import annotations

from typing import Any

from tests.support.services import Edge

GRAPH = (
    ("create_entity", {"name": "Mnemesh", "entity_type": "project"}),
    ("set_claim_value", {"entity": "Mnemesh", "aspect": "runtime", "claim_key": "db",
                         "value": "Postgres 16", "confidence": 0.9}),
    ("set_claim_value", {"entity": "Mnemesh", "aspect": "runtime", "claim_key": "db",
                         "value": "Postgres 17", "importance": 0.8}),
    ("create_policy", {"entity": "Mnemesh", "kind": "data", "content": "stays in the EU"}),
    ("create_link", {"source_entity": "Mnemesh", "link_type": "uses", "target_entity": "Postgres"}),
    ("create_entity_alias", {"entity": "Mnemesh", "alias": "the memory node"}),
)  # fmt: skip


async def apply(edge: Edge, *operations: tuple[str, dict[str, Any]], **fields: Any) -> Any:
    """Apply operations in one request; the answer."""
    items = [{"operation": name, "payload": payload} for name, payload in operations]
    answer = await edge.post("/api/ontology/operations/batch", {"operations": items} | fields)
    assert answer.status_code == 200, answer.text
    return answer.json()


async def read(edge: Edge, path: str, **query: str) -> Any:
    answer = await edge.get(f"/api/knowledge/{path}", params=query)
    assert answer.status_code == 200, answer.text
    return answer.json()
