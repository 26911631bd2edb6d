"""Messages that a user edits, answers that are regenerated, and guests who sign up."""

from __future__ import annotations

import json

import pytest

from node.memory.settings import Quota, Quotas
from node.memory.superseding import corrections
from tests.support.commands import done, run
from tests.support.memory_calls import post
from tests.support.services import Edge, edge, served
from tests.support.sessions import append, call, said, texts

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

START = ("Help me plan a picnic.", "Gladly. For whom?", "For the choir.", "Any food to avoid?")
OLD = ("I'm allergic to mustard.", "No mustard, then.", "Where do we meet?", "At the weir.")
NEW = ("My niece is allergic to mustard.", "None for her, then.")


async def later(edge: Edge, **body) -> str:
    return (await post(edge, "context", query="What about the picnic?", **body))["text"]


@pytest.mark.parametrize("way", ["history", "window", "position", "history and position"])
@pytest.mark.slow
async def test_an_edit_supersedes_the_turns_from_there_on(edge: Edge, way: str) -> None:
    async def send(*turns: str) -> dict:
        first = {"window": 1, "position": 4}.get(way, 0)
        place = {"position": first} if "position" in way else {}
        return await call(edge, "append", session="s", messages=said(*turns)[first:], **place)

    await append(edge, "s", *START, *OLD)
    assert (await send(*START, *NEW))["next_position"] == 6
    assert (await send(*START, *NEW))["ids"] == []
    await send(*START, *NEW, "Thanks, what else?", "Bring a rug.")
    assert await texts(edge) == [*START, *NEW, "Thanks, what else?", "Bring a rug."]
    found = await later(edge)
    assert f"- assistant: Any food to avoid?\n- user: {NEW[0]}" in found
    assert not any(each in found for each in OLD)
    hits = await post(edge, "memory/recall", query="the weir", include_superseded=True)
    assert hits["results"][0]["content"] == OLD[-1]


@pytest.mark.parametrize(("before", "place"), [((), {"position": 0}), (START, {})])
@pytest.mark.slow
async def test_only_the_last_of_several_answers_stays(edge: Edge, before, place) -> None:
    for name in ("Bubbles", "Gustav", "Bubbles", "Olga"):
        await append(edge, "s", *before, "Name my starter.", f"Call it {name}.", **place)
    assert await texts(edge) == [*before, "Name my starter.", "Call it Olga."]
    assert "Bubbles" not in await later(edge)


async def test_a_position_lets_the_first_message_be_edited(edge: Edge) -> None:
    await append(edge, "s", *OLD)
    await append(edge, "s", *NEW, position=0)
    assert await texts(edge) == [*NEW]


async def test_an_edit_passes_over_forgotten_and_deleted_turns(edge: Edge) -> None:
    ids = (await append(edge, "s", *START, *OLD))["ids"]
    await post(edge, "memory/delete", id=ids[6])
    await post(edge, "memory/forget", id=ids[7])
    for turns in (NEW, (*NEW, "Where then?", "In the park.")):
        await append(edge, "s", *START, *turns)
        assert await texts(edge) == [*START, *turns]


async def test_abandoned_turns_never_return(edge: Edge) -> None:
    old = (await append(edge, "s", *START, *OLD))["ids"]
    note = await post(edge, "memory/remember", content="We meet at the mill.", replaces=old[-1])
    new = (await append(edge, "s", *START, *NEW))["ids"]
    await post(edge, "memory/forget", ids=[*new, note["id"]])
    await corrections.review(edge.world.context)
    assert await texts(edge) == [*START]


async def test_an_edit_that_is_refused_loses_nothing(edge: Edge) -> None:
    await append(edge, "s", *START, *OLD)
    edge.world.configure(quotas=Quotas(agent=Quota(memories=1)))
    body = {"session": "s", "messages": said(*START, "Another thing")}
    assert (await edge.post("/api/sessions/append", body)).json()["code"] == "quota_exceeded"
    edge.world.configure(quotas=Quotas())
    assert await texts(edge) == [*START, *OLD]
    await append(edge, "s", *START, *NEW)
    assert await texts(edge) == [*START, *NEW]


async def test_the_same_request_again_is_no_edit(edge: Edge) -> None:
    await append(edge, "s", *START)
    for part in ("Part one.", "Part two."):
        await append(edge, "s", "continue", part)
    assert await texts(edge) == [*START, "continue", "Part one.", "continue", "Part two."]


@pytest.mark.slow
async def test_a_guests_memory_goes_to_their_account(served: Edge) -> None:
    await append(served, "main", *START, user_id="ann")
    served.world.pass_time(minutes=5)
    for key in ("main", "other"):
        await append(served, key, *OLD, user_id="guest")
    await append(served, "main", "Bob's secret", user_id="bob")
    lines = (await run(served, "export", "--user", "guest")).stdout
    everyone = (await run(served, "export")).stdout
    command = ("import", "-", "--format", "jsonl", "--user", "ann")
    assert "--from-user" in (await run(served, *command, stdin=lines)).output
    assert (await done(served, *command, "--from-user", "guest", stdin=lines))["stored"] == 8
    again = await run(served, *command, "--from-user", "guest", "--json", stdin=everyone)
    assert [json.loads(again.stdout)[each] for each in ("stored", "failed")] == [0, 1]

    await post(served, "erasures/user", user_id="guest")
    found = (await served.get("/api/sessions", params={"user_id": "ann"})).json()["sessions"]
    turns = [await texts(served, each["session"], user_id="ann") for each in found]
    assert sorted(turns) == sorted([[*START], [*OLD], [*OLD]])
    assert OLD[0] in await later(served, user_id="ann")
    assert await later(served, user_id="guest") == ""


@pytest.mark.parametrize("exchanges", [1, 10])
@pytest.mark.slow
async def test_a_session_of_new_messages_is_edited_only_after_a_history(edge, exchanges) -> None:
    calls = [START, *((f"Add dish {n}.", f"Dish {n} is added.") for n in range(exchanges))]
    calls.append((*START[:2], *NEW))
    for each in calls:
        await call(edge, "start", session="s")
        await append(edge, "s", *each)
    history = [text for each in calls for text in each]
    assert await texts(edge) == history
    await append(edge, "s", *history, *OLD[:2])
    await append(edge, "s", *history, *OLD[2:])
    assert await texts(edge) == [*history, *OLD[2:]]


async def test_a_date_that_was_missing_is_no_edit(edge: Edge) -> None:
    await append(edge, "s", *START)
    dated = [each | {"created_at": "2024-05-01T10:00:00Z"} for each in said(*START)]
    done = await call(edge, "append", session="s", messages=[*dated, *said(*NEW)])
    assert (done["known"], done["superseded"]) == (len(START), 0)


@pytest.mark.parametrize("verb", ["forget", "delete"])
async def test_a_removed_turn_takes_its_superseded_copies_along(edge: Edge, verb) -> None:
    for session in ("other", "s"):
        for guests in ("For two.", "For three.", "For four."):
            done = await append(edge, session, *START[:2], guests, START[3], *OLD)
    await post(edge, f"memory/{verb}", id=done["ids"][2])
    rows = await edge.world.rows("SELECT sequence, content FROM memories WHERE deleted_at IS NULL")
    assert [row["sequence"] for row in rows if row["content"] == OLD[0]] == 3 * ["other"]
