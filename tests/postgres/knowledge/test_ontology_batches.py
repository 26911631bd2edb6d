"""Operations of one batch share their statements; the graph is that of single operations."""

from __future__ import annotations

from typing import Any, Final

import pytest

from node.knowledge.make_changes import apply_all
from storage.model import AgentProfile
from storage.postgres.pool import Tx
from storage.postgres.queries import Query
from tests.support.memory import World, lit
from tests.support.ontology import asked

pytestmark = pytest.mark.postgres

HARBOUR: Final = {"entity": "Harbour", "aspect": "facts"}
TIDE: Final = {"source_entity": "harbour", "link_type": "uses", "target_entity": "Tide"}

OPERATIONS: Final = [
    asked("create_entity", name="Harbour"),
    asked("create_entity", name="HARBOUR", entity_type="project", description="by the sea"),
    asked("set_claim_value", **HARBOUR, claim_key="Opens At", value="dawn"),
    asked("set_claim_value", **HARBOUR, claim_key="opens_at", value="Dawn "),
    asked("set_claim_value", **HARBOUR, claim_key="opens_at", value="six"),
    asked("add_claim_value", **HARBOUR, claim_key="gate", value="The gate is open"),
    asked("add_claim_value", **HARBOUR, claim_key="gate", value="The gate is not open"),
    asked("add_claim_value", **HARBOUR, claim_key="mode", value="Mode is enabled"),
    asked("add_claim_value", **HARBOUR, claim_key="mode", value="Mode is disabled"),
    asked("create_policy", entity="Harbour", kind="noise", content="no horns"),
    asked("create_link", **TIDE),
    asked("create_link", **TIDE, strength=0.9),
    asked("create_entity_alias", entity="Tide", alias="Flood"),
    asked("create_link", source_entity="Flood", link_type="informs", target_entity="Pilot"),
    asked("rename_entity", entity="Harbour", new_name="Port"),
    asked("set_claim_value", entity="port", aspect="FACTS", claim_key="opens_at", value="seven"),
    asked("create_entity", name="Harbour", entity_type="tool"),
    asked("archive_aspect", entity="Port", aspect="facts", force=True),
    asked("create_aspect", entity="Port", aspect="facts", weight=0.8),
    asked("set_claim_value", entity="Port", aspect="facts", claim_key="opens_at", value="eight"),
]

CLAIMS: Final = """
SELECT e.name, e.entity_type, e.description, p.name AS aspect, p.weight, c.claim_key, c.kind,
       c.version, c.status, m.content, o.content AS previous, s.content AS successor,
       (SELECT count(*) FROM ontology_contradictions k WHERE c.id IN (k.left_id, k.right_id)) AS n,
       (SELECT string_agg(event, ' ' ORDER BY h.id) FROM memory_history h WHERE h.memory_id = c.id)
FROM entities e JOIN graphs g USING (graph_id) LEFT JOIN entity_aspects p ON p.entity_id = e.id
LEFT JOIN claims c ON c.aspect_id = p.id LEFT JOIN memories m ON m.id = c.id
LEFT JOIN memories o ON o.id = c.previous_attribute_id
LEFT JOIN memories s ON s.id = c.superseded_by
WHERE g.agent_id = {} ORDER BY e.name, e.entity_type, p.name, c.claim_key, c.version, m.content
"""
LINKS: Final = """
SELECT s.name, d.dependency_type, t.name AS target, d.strength,
       (SELECT string_agg(h.event, ' ' ORDER BY h.id) FROM entity_dependency_history h
        WHERE h.dependency_id = d.id)
FROM entity_dependencies d JOIN graphs g USING (graph_id)
JOIN entities s ON s.id = d.source_entity_id JOIN entities t ON t.id = d.target_entity_id
WHERE g.agent_id = {} ORDER BY s.name, t.name
"""
MENTIONS: Final = """
SELECT m.content, e.name FROM memory_entity_mentions n JOIN graphs g USING (graph_id)
JOIN memories m ON m.id = n.memory_id JOIN entities e ON e.id = n.entity_id
WHERE g.agent_id = {} ORDER BY 1, 2
"""


async def stored(world: World, agent: AgentProfile) -> list[list[tuple[Any, ...]]]:
    """All that an agent's graph says, without ids."""
    return [
        [tuple(row.values()) for row in await world.rows(query.format(lit(agent.id)))]
        for query in (CLAIMS, LINKS, MENTIONS)
    ]


def outline(result: Any) -> dict[str, Any]:
    """The parts of a result that are no ids."""
    kept = {name: value for name, value in result.items() if isinstance(value, bool | int)}
    return kept | {name: len(value) for name, value in result.items() if isinstance(value, list)}


@pytest.mark.slow
async def test_a_batch_stores_what_its_operations_store_one_by_one(world: World) -> None:
    ann, bob = await world.agent("ann"), await world.agent("bob")
    together = await apply_all(world.context, ann, OPERATIONS)
    alone = [one for each in OPERATIONS for one in await apply_all(world.context, bob, [each])]
    assert [outline(each.result) for each in together] == [outline(each.result) for each in alone]
    claims, links, mentions = await stored(world, ann)
    assert (len(claims), len(links)) == (12, 2)
    assert [claims, links, mentions] == await stored(world, bob)
    assert await world.found(ann, "six seven eight") == await world.found(ann, "eight")


async def test_a_batch_needs_as_many_statements_as_one_operation(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    ann = await world.agent("ann")
    sent: list[str] = []
    for name in ("fetch", "fetchrow", "fetchval", "execute", "executemany"):
        monkeypatch.setattr(Tx, name, counted(getattr(Tx, name), sent))

    async def count(names: list[str]) -> int:
        claims = [
            asked("add_claim_value", entity=name, aspect="facts", claim_key="size", value=name * 3)
            for name in names
        ]
        sent.clear()
        await apply_all(world.context, ann, claims)
        return len(sent)

    assert await count(["Harbour"]) == await count([f"Pier {number}" for number in range(100)])


def counted(method: Any, sent: list[str]) -> Any:
    """A method of `Tx` that notes the names of its queries."""

    def call(tx: Tx, query: Query, *args: Any, **params: Any) -> Any:
        sent.append(query.name)
        return method(tx, query, *args, **params)

    return call
