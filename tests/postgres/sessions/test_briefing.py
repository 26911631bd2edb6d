"""The spare room of a context goes to the recent findings of colleagues."""

from __future__ import annotations

from typing import Any

import pytest

from node.embed.calibration import calibrate
from storage.model import ReadPolicy, Visibility
from tests.support.services import Edge, bundled, edge
from tests.support.watching import sailors

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

FINDINGS = [
    "The charger has no CE certificate yet.",
    "Two battery packs caught fire.",
    "The brakes are too weak in the rain.",
]


async def team(edge: Edge, *texts: str, **options: Any) -> None:
    _, (ada, _) = await sailors(edge.world, "ada", "bob")
    for text in texts:
        await edge.world.store(ada, text, project_id=ada.project_id, **options)


async def context(edge: Edge, agent: str = "bob", **body: Any) -> list[str]:
    asked = {"query": "What has the team found so far?", "agent_id": agent, "max_tokens": 2_000}
    answer = await edge.post("/api/context", asked | body)
    assert answer.is_success, answer.text
    return [part["content"] for part in answer.json()["parts"]]


@pytest.mark.parametrize("query", ["What has the team found so far?", "List the risks.", ""])
async def test_a_question_without_common_words_gets_the_findings(edge: Edge, query: str) -> None:
    await team(edge, *FINDINGS)
    assert sorted(await context(edge, query=query)) == sorted(FINDINGS)


async def test_later_routine_notes_do_not_displace_findings(edge: Edge) -> None:
    edge.world.configure(routine=(await calibrate(bundled())).routine)
    notes = [f"Step {number} is done, starting the next task." for number in range(60)]
    await team(edge, *FINDINGS, *notes, "Thanks!")
    found = await context(edge, max_tokens=200)
    assert {*FINDINGS} <= {*found}
    assert "Thanks!" not in found


async def test_weak_matches_leave_room_for_findings(edge: Edge) -> None:
    await team(edge, *(f"Picking up item {number} next" for number in range(60)), *FINDINGS)
    found = await context(edge, max_tokens=200)
    assert {*FINDINGS} < {*found}


@pytest.mark.parametrize(
    "asked", [{"user_id": "ann"}, {"folder": "/work/bikes"}, {"sections": ["memories"]}]
)
async def test_chats_and_assistants_get_no_briefing(edge: Edge, asked: dict[str, Any]) -> None:
    await team(edge, *FINDINGS)
    assert await context(edge, **asked) == []


@pytest.mark.parametrize("hidden", [{"visibility": Visibility.PRIVATE}, {"user_id": "ann"}])
async def test_a_briefing_has_only_what_the_agent_may_read(
    edge: Edge, hidden: dict[str, Any]
) -> None:
    await team(edge, *FINDINGS, **hidden)
    assert await context(edge) == []


async def test_agents_without_a_project_brief_each_other_unless_isolated(edge: Edge) -> None:
    world = edge.world
    ada, _ = [await world.agent(name, ReadPolicy.SHARED) for name in ("ada", "bob")]
    await world.agent("loner")
    await world.store(ada, FINDINGS[0])
    assert (await context(edge), await context(edge, "loner")) == (FINDINGS[:1], [])
