"""Changes, reads and walks a knowledge graph without the HTTP API."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from node.knowledge import navigation
from node.knowledge.make_changes import ChangeRequest, apply_all
from node.search.traversal import walk_from
from storage.model import AgentProfile
from storage.rows.knowledge.claims import Claim
from storage.rows.knowledge.graph_walk import WalkedClaim
from tests.support.memory import World


def asked(operation: str, **payload: Any) -> ChangeRequest:
    return ChangeRequest(operation=operation, payload=payload, rationale="as was said")


async def change(world: World, agent: AgentProfile, operation: str, **payload: Any) -> Any:
    """Apply one operation; its result."""
    (made,) = await apply_all(world.context, agent, [asked(operation, **payload)])
    return made.result


async def versions(world: World, agent: AgentProfile, slot: Mapping[str, str]) -> list[Claim]:
    """All values of a claim, the oldest first."""
    page = await navigation.read_graph(
        world.context,
        agent,
        navigation.claims,
        slot["entity"],
        slot["aspect"],
        group=None,
        claim=slot["claim_key"],
        kind=None,
        status=None,
        limit=200,
        offset=0,
    )
    return sorted(page.claims, key=lambda each: each.version)


async def values(world: World, agent: AgentProfile, slot: Mapping[str, str]) -> list[str | None]:
    """The current values of a claim."""
    return [each.content for each in await versions(world, agent, slot) if each.is_active]


async def walked(world: World, agent: AgentProfile, text: str, **start: Any) -> list[WalkedClaim]:
    """What a walk from the entities of a question finds."""
    walk = walk_from(agent, text, **start)
    await walk.run(world.searching)
    return [*walk.claims]


async def harbour(world: World) -> AgentProfile:
    """Harbour uses Pilot, which knows Tide; each has a claim, and Harbour a rule."""
    ann = await world.agent("ann")
    changes = [
        asked("set_claim_value", entity=name, aspect="facts", claim_key="what", value=value)
        for name, value in (
            ("Harbour", "opens at dawn"),
            ("Pilot", "steers by a lamp"),
            ("Tide", "turns twice daily"),
        )
    ]
    for source, target in (("Harbour", "Pilot"), ("Pilot", "Tide")):
        link = {"source_entity": source, "link_type": "uses", "target_entity": target}
        changes.append(asked("create_link", **link, strength=0.9))
    changes.append(asked("create_policy", entity="Harbour", kind="noise", content="no horns"))
    await apply_all(world.context, ann, changes)
    return ann
