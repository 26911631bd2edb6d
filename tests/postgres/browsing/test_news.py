"""What has arrived, changed or gone since an agent last asked."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest
import trio

from erasure import driver
from node.contexts.tokens import count_tokens
from storage.model import ReadPolicy, id_text
from storage.rows.memory import news as news_rows
from tests.support.file_histories import StoredFile
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


@pytest.fixture
async def team(edge: Edge) -> Edge:
    project = await edge.world.project("team")
    for name in ("ann", "bob", "cy"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    return edge


async def news(edge: Edge, **fields: Any) -> dict[str, Any]:
    answer = await edge.post("/api/memories/news", {"agent_id": "bob"} | fields)
    found: dict[str, Any] = answer.json()
    return found


async def changes(edge: Edge, **fields: Any) -> list[tuple[str, str]]:
    return [(each["change"], each["id"]) for each in (await news(edge, **fields))["entries"]]


async def note(edge: Edge, text: str, **fields: Any) -> str:
    edge.world.now[0] += timedelta(seconds=1)
    answer = await edge.post("/api/memory/remember", {"agent_id": "ann", "content": text} | fields)
    memory_id: str = answer.json()["id"]
    return memory_id


async def test_the_first_call_shows_the_latest_arrivals_and_starts_from_there(team: Edge) -> None:
    ids = [await note(team, f"Note {number}") for number in range(12)]
    first = await news(team)
    assert first["text"].startswith("This is your first call")
    assert ([each["id"] for each in first["entries"]], first["omitted"]) == (ids[:1:-1], 0)
    assert (await news(team))["text"] == "nothing new"


async def test_news_go_by_arrival_and_each_agent_has_its_own(team: Edge) -> None:
    for name in ("bob", "cy"):
        await news(team, agent_id=name)
    recent = await note(team, "The gate is red")
    old = await note(team, "The gate was built", created_at="1999-01-01")
    await note(team, "My own doubts", visibility="private")
    for name in ("bob", "cy"):
        assert await changes(team, agent_id=name) == [("added", recent), ("added", old)]
        assert await changes(team, agent_id=name) == []


async def test_an_edit_a_replacement_and_each_removal_are_news(team: Edge) -> None:
    edited, replaced, forgotten, deleted = [await note(team, f"Note {x}") for x in "abcd"]
    expired = await note(team, "Note e", ttl_seconds=60)
    await news(team)
    await team.post("/api/memory/modify", {"agent_id": "ann", "id": edited, "content": "Edited"})
    between = await note(team, "Note f", replaces=[replaced])
    successor = await note(team, "Note g", replaces=[between], agent_id="cy")
    await team.post("/api/memory/forget", {"agent_id": "ann", "id": forgotten})
    await team.post("/api/memory/delete", {"agent_id": "ann", "id": deleted})
    team.world.pass_time(hours=1)
    found = await news(team)
    assert [(x["change"], x["id"], x["lines"]) for x in found["entries"]] == [
        ("changed", edited, ["Edited"]),
        ("changed", successor, ["Note g"]),
        *(("removed", each, []) for each in (forgotten, deleted, expired)),
    ]
    assert found["entries"][1]["replaces"] == [replaced]
    await team.post("/api/memory/recover", {"agent_id": "ann", "id": deleted})
    assert [change for change, _ in await changes(team)] == ["added"]


async def test_a_section_is_changed_by_its_wording_and_not_by_its_position(team: Edge) -> None:
    file = StoredFile(team, "docs/gate.md@k3j5x2", "ann")
    await file.change("2018-01-01", {"Hours": "From six.\nTo ten.", "Keys": "Two", "Dogs": "No"})
    await news(team)
    await file.change("2020-01-01", {"Intro": "Hi", "Hours": "From six.\nTo nine.", "Keys": "Two"})
    found = await news(team)
    assert sorted((x["change"], x["heading"], x["lines"]) for x in found["entries"]) == [
        ("added", "Intro", ["Hi"]),
        ("changed", "Hours", ["- To ten.", "+ To nine."]),
        ("removed", "Dogs", ["No"]),
    ]
    assert await changes(team) == []


async def test_what_does_not_fit_comes_next(team: Edge) -> None:
    await news(team)
    ids = [await note(team, f"Note {number} is about the gate") for number in range(9)]
    heard = []
    for _ in ids:
        page = await news(team, max_tokens=200)
        assert count_tokens(page["text"]) <= 200
        heard += [each["id"] for each in page["entries"]]
        if not page["omitted"]:
            break
        assert page["text"].endswith(f"\n{9 - len(heard)} more; ask again")
    assert heard == ids


async def test_what_a_filter_leaves_out_waits(team: Edge) -> None:
    await note(team, "Before the first call")
    assert await changes(team, filters={"tags": ["urgent"]}) == []
    plain = await note(team, "The gate is red")
    urgent = await note(team, "The gate burns", tags=["urgent"])
    assert await changes(team, filters={"tags": ["urgent"]}) == [("added", urgent)]
    assert await changes(team) == [("added", plain)]
    refused = await news(team, filters={"as_of": "2020-01-01"})
    assert refused["error"] == "as_of does not apply to news"


async def test_two_calls_at_once_do_not_both_get_the_same_news(team: Edge) -> None:
    await news(team)
    arrived = await note(team, "The gate is red")
    heard: list[tuple[str, str]] = []

    async def ask() -> None:
        heard.extend(await changes(team))

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(ask)
    assert heard == [("added", arrived)]


async def test_each_user_has_a_position_which_her_erasure_removes(team: Edge) -> None:
    for user in ("ada", "eve"):
        await news(team, user_id=user)
    hers = await note(team, "Ada likes tea", agent_id="bob", user_id="ada")
    assert await changes(team, user_id="eve") == []
    assert await changes(team, user_id="ada") == [("added", hers)]
    erasure = {"user_id": "ada", "agent_id": "bob", "wait": False}
    begun = (await team.post("/api/erasures/user", erasure)).json()
    await driver.drive(team.services.erasure, begun["erasure_id"])
    assert [row[0] for row in await team.world.rows("SELECT user_id FROM subscriptions")] == ["eve"]
    assert await team.world.value("SELECT count(*) FROM watched_memories") == 0


async def test_the_hash_of_a_text_goes_with_its_memory(team: Edge) -> None:
    memory_id = await note(team, "The gate opens at six")
    await news(team)
    hashes = "SELECT count(digest) FROM watched_memories"
    assert await team.world.value(hashes) == 1
    await team.post("/api/memory/forget", {"agent_id": "ann", "ids": [memory_id]})
    assert await team.world.value(hashes) == 0
    assert await changes(team) == [("removed", memory_id)]


async def test_a_later_call_compares_only_what_has_changed(team: Edge, monkeypatch) -> None:
    expiring = await note(team, "Note a", ttl_seconds=60)
    await note(team, "Note b")
    await news(team)
    compared = []
    real = news_rows.differences

    async def differences(tx, position, filters, now, among=None):
        compared.append(among and {id_text(each) for each in among})
        return await real(tx, position, filters, now, among)

    monkeypatch.setattr(news_rows, "differences", differences)
    added = await note(team, "Note c")
    team.world.pass_time(minutes=2)
    assert await changes(team) == [("added", added), ("removed", expiring)]
    team.world.pass_time(hours=1)
    assert await changes(team) == []
    assert compared == [{added, expiring}, None]


async def test_rights_that_return_to_an_earlier_state_are_news_again(team: Edge) -> None:
    shared = await note(team, "The gate opens at six")
    await news(team)
    for policy, change in [("isolated", "removed"), ("shared", "added")] * 2:
        await team.post("/api/agents", {"name": "bob", "project": "team", "read_policy": policy})
        assert await changes(team) == [(change, shared)]
