"""A text with the facts that a knowledge graph derives from it."""

from __future__ import annotations

from typing import Any

from node.knowledge import navigation
from node.knowledge.make_changes import ChangeRequest, apply_all
from storage.model import AgentProfile, Memory, id_text
from tests.support.memory import Opened, World
from tests.support.services import Edge

TEXT = "Alice moved to Bergen because of the new harbour"
HOME = {"entity": "Alice", "aspect": "life", "claim_key": "home", "value": "lives in Bergen"}
LINK = {
    "source_entity": "Alice",
    "link_type": "related_to",
    "target_entity": "Harbour",
    "reason": "she moved because of it",
}
FACTS: dict[str, Any] = {
    "entities": [{"name": "Alice", "entity_type": "person"}],
    "claims": [HOME],
    "links": [LINK],
}
MISCOUNTED = """
SELECT count(*) FROM entities e
WHERE mentions <> (SELECT count(*) FROM memory_entity_mentions m WHERE m.entity_id = e.id)
"""
QUOTE = {"entity": "Orbit", "predicate": "claims", "content": "the ferry is late"}


async def remember(
    edge: Edge, *, status: int = 200, token: str | None = None, **fields: Any
) -> Any:
    answer = await edge.post("/api/memory/remember", {"content": TEXT} | fields, token=token)
    assert answer.status_code == status, answer.text
    return answer.json()


async def mentions(world: World, agent: AgentProfile, name: str) -> int:
    """The number of texts that name an entity; fails unless each entity has the right one."""
    assert await world.value(MISCOUNTED) == 0
    return (await navigation.read_graph(world.context, agent, navigation.summary, name)).mentions


async def derive_facts(node: Opened, agent: AgentProfile, text: Memory) -> None:
    """Make a claim, a link and a quote of a text, which does not name the entity of the quote."""
    changes = {
        "create_entity": {"name": "Orbit"},
        "add_claim_value": HOME,
        "create_link": LINK,
        "create_assertion": QUOTE,
    }
    asked = [
        ChangeRequest(operation=name, payload=one, source_kind="memory", source_id=id_text(text.id))
        for name, one in changes.items()
    ]
    await apply_all(node.context, agent, asked)
