"""Sessions over HTTP: turns, summaries, and what deletion leaves of them."""

from __future__ import annotations

import pytest
import trio

from tests.support.services import Edge, edge
from tests.support.sessions import append, call, said, texts, transcript

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

TALK = (
    "Please move the billing service to the new cluster.",
    "The billing service now runs on cluster amber.",
    "Does the invoice export still work afterwards?",
    "The invoice export works, and its tests pass.",
)


async def test_a_growing_history_stores_each_message_once(edge: Edge) -> None:
    for size in (1, 2, 4, 4, 3):
        rules = {"role": "system", "content": f"The time is {size}"}
        done = await call(edge, "append", session="a/b", messages=[rules, *said(*TALK[:size])])
    assert (done["ids"], done["known"], done["next_position"]) == ([], 3, 4)
    await append(edge, "a/b", "Thanks")
    await call(edge, "append", session="a/b", messages=said("Thanks"), position=5)
    assert await texts(edge, "a/b") == [*TALK, "Thanks", "Thanks"]


async def test_a_history_longer_than_a_batch_is_stored_once(edge: Edge) -> None:
    lines = [f"line {number}" for number in range(620)]
    assert len((await append(edge, "s", *lines[:600]))["ids"]) == 600
    assert (await append(edge, "s", *lines[:610]))["known"] == 600
    assert (await append(edge, "s", *lines[590:]))["known"] == 20
    assert await edge.world.value("SELECT count(*) FROM memories WHERE sequence = 's'") == 620


async def test_concurrent_appends_get_positions_of_their_own(edge: Edge) -> None:
    async with trio.open_nursery() as nursery:
        for text in TALK:
            nursery.start_soon(append, edge, "s", text)
    assert sorted(await texts(edge)) == sorted(TALK)


async def test_a_history_neither_restores_a_forgotten_turn_nor_undoes_an_edit(edge: Edge) -> None:
    ids = (await append(edge, "s", *TALK))["ids"]
    await edge.post("/api/memory/forget", {"ids": [ids[0], ids[3]]})
    await edge.post("/api/memory/modify", {"id": ids[1], "content": "It runs on cluster jade."})
    await append(edge, "s", *TALK, "Good")
    assert await texts(edge) == ["It runs on cluster jade.", TALK[2], "Good"]


async def test_an_injected_context_is_not_stored_again(edge: Edge) -> None:
    await append(edge, "s", "<mnemesh-context>\nold things\n</mnemesh-context>\nA question")
    assert await texts(edge) == ["A question"]


async def test_an_extractive_summary_is_marked_and_loses_a_forgotten_turn(edge: Edge) -> None:
    ids = (await append(edge, "s", *TALK))["ids"]
    ended = await call(edge, "end", session="s")
    assert ended["summary_kind"] == "extractive"
    assert ended["summary"].splitlines()[:2] == [f"user: {TALK[0]}", f"assistant: {TALK[1]}"]
    await edge.post("/api/memory/forget", {"id": ids[1]})
    assert "amber" not in (await edge.get("/api/sessions")).text


async def test_a_given_summary_is_replaced_and_is_as_private_as_the_turns(edge: Edge) -> None:
    await append(edge, "s", *TALK, visibility="private")
    await call(edge, "end", session="s", summary="Billing moved")
    ended = await call(edge, "end", session="s", summary="Billing moved to amber")
    assert (ended["summary"], ended["summary_kind"]) == ("Billing moved to amber", "given")
    rows = await edge.world.rows("SELECT visibility FROM memories WHERE type = 'summary'")
    assert rows == [("private",)]


async def test_an_idle_session_ends_and_its_next_turn_reopens_it(edge: Edge) -> None:
    await append(edge, "s", *TALK)
    edge.world.pass_time(hours=2)
    await edge.services.sessions.end_idle()
    found = await transcript(edge, "s")
    assert (found["ended_at"], found["summary_kind"]) == (found["active_at"], "extractive")
    await append(edge, "s", "One more thing")
    assert (await transcript(edge, "s"))["ended_at"] is None


async def test_the_checkpoint_has_the_entities_that_the_turns_mention(edge: Edge) -> None:
    change = {"operation": "create_entity", "payload": {"name": "Amber"}}
    made = (await edge.post("/api/ontology/operations/apply", change)).json()["result"]["entityId"]
    await append(edge, "s", "We deploy to Amber today")
    assert (await call(edge, "end", session="s"))["checkpoint"] == [made]


async def test_agents_have_separate_sessions_under_one_key(edge: Edge) -> None:
    await edge.world.agent("bob")
    await append(edge, "s", TALK[0])
    await append(edge, "s", TALK[1], agent_id="bob")
    assert await texts(edge, agent_id="bob") == [TALK[1]]
    assert await call(edge, "forget", session="s", agent_id="bob") == {"count": 1}
    assert await texts(edge) == [TALK[0]]


async def test_forgetting_a_session_leaves_no_row(edge: Edge) -> None:
    await append(edge, "s", *TALK)
    await call(edge, "end", session="s", summary="Billing moved")
    assert await call(edge, "forget", session="s") == {"count": 5}
    assert (
        await edge.world.rows(
            "SELECT 1 FROM sessions UNION SELECT 1 FROM memories WHERE sequence = 's'"
        )
        == []
    )
    assert (await edge.post("/api/sessions/end", {"session": "s"})).status_code == 404


@pytest.mark.parametrize("key", [" ", "a\x00b", "x" * 257])
async def test_an_unusable_key_is_refused(edge: Edge, key: str) -> None:
    answer = await edge.post("/api/sessions/start", {"session": key})
    assert (answer.status_code, "session" in answer.text) == (400, True)
