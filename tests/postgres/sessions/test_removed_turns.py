"""What was removed stays removed when a request repeats it, and no other message is lost."""

from __future__ import annotations

import json

import pytest

from storage.postgres.queries import Query
from tests.support.memory_calls import post
from tests.support.services import edge
from tests.support.sessions import append, call, texts, transcript

__all__ = ["edge"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]

MARKS = Query(
    "marks",
    "SELECT (SELECT count(*) FROM forgotten_texts), (SELECT count(*) FROM removal_marks)",
    (),
)


def exchanges(letters):
    return [f"{kind} {letter}" for letter in letters for kind in ("Question", "Answer")]


async def forget(edge, letters):
    turns = (await transcript(edge, "s"))["turns"]
    ids = [each["id"] for each in turns if each["content"] in exchanges(letters)]
    await post(edge, "memory/forget", ids=ids)


async def count_marks(edge):
    """The numbers of marks of texts, and of other marks."""
    (row,) = await edge.world.db.read(lambda tx: tx.fetch(MARKS))
    return tuple(row)


@pytest.mark.parametrize(
    ("stored", "forgotten", "sent", "right"),
    [
        ("ABC", "B", "ACD", "ACD"),
        ("AB", "B", "AC", "AC"),
        ("A", "A", "AB", "B"),
        ("AB", "A", "Ab", "b"),
        ("ABCD", "D", "DE", "ABCE"),
        ("AB", "A", "ABA", "BA"),
    ],
)
async def test_a_history_after_a_forget(edge, stored, forgotten, sent, right):
    await append(edge, "s", *exchanges(stored))
    await forget(edge, forgotten)
    for _ in range(2):
        await append(edge, "s", *exchanges(sent))
        assert await texts(edge) == exchanges(right)


async def test_a_forgotten_session_leaves_nothing_of_its_texts_and_does_not_return(edge):
    await append(edge, "s", *exchanges("AB"))
    await forget(edge, "A")
    assert await count_marks(edge) == (2, 0)
    await call(edge, "forget", session="s")
    assert await count_marks(edge) == (0, 1)
    assert (await append(edge, "s", *exchanges("ABC")))["erased"] == 4
    assert (await append(edge, "s", *exchanges("ABCD")))["erased"] == 4
    assert await texts(edge) == exchanges("CD")


async def test_marks_expire(edge):
    await append(edge, "s", *exchanges("AB"))
    await forget(edge, "A")
    note = await post(edge, "memory/remember", content="A note", idempotency_key="k")
    await post(edge, "memory/forget", ids=[note["id"]])
    for days, left in ((0, (3, 1)), (2, (3, 0)), (30, (2, 0)), (365, (0, 0))):
        edge.world.pass_time(days=days)
        await edge.world.retention().sweep()
        assert await count_marks(edge) == left


async def test_the_key_of_a_forgotten_memory_does_not_store_it_again(edge):
    body = {"content": "The gate code is 4711", "idempotency_key": "k"}
    stored = await post(edge, "memory/remember", **body)
    await post(edge, "memory/forget", ids=[stored["id"]])
    assert (await edge.post("/api/memory/remember", body)).status_code == 410
    assert (await edge.post("/api/memory/remember", body | {"idempotency_key": "l"})).is_success


async def test_a_long_tool_output_is_shortened_and_the_chat_goes_on(edge):
    history = [{"role": "user", "content": "Read it"}, {"role": "tool", "content": "x " * 550_000}]
    assert (await call(edge, "append", session="s", messages=history))["shortened"] == 1
    history.append({"role": "assistant", "content": "Done"})
    done = await call(edge, "append", session="s", messages=history)
    assert (done["known"], len(done["ids"])) == (2, 1)


async def test_an_attached_document_is_not_the_users_profile(edge):
    source = {"type": "text", "media_type": "text/plain", "data": "I am diabetic."}
    parts = [{"type": "document", "source": source}, {"type": "text", "text": "I am vegetarian."}]
    await call(edge, "append", session="s", messages=[{"role": "user", "content": parts}])
    profile = (await post(edge, "context", query=parts, sections=["profile"]))["text"]
    assert "vegetarian" in profile
    assert "diabetic" not in profile


async def test_an_injected_context_is_not_remembered_with_its_message(edge):
    content = "<mnemesh-context>\n- I am diabetic.\n</mnemesh-context>\nWhat is for dinner?"
    await post(edge, "memory/remember", messages=[{"role": "user", "content": content}])
    found = await post(edge, "memory/recall", query="dinner")
    assert [each["content"] for each in found["results"]] == ["What is for dinner?"]


async def test_a_cursor_lists_each_session_once_while_turns_arrive(edge):
    for key in "abcde":
        await append(edge, key, "Hello")
        edge.world.pass_time(minutes=1)
    page = (await edge.get("/api/sessions", params={"limit": 2})).json()
    listed = page["sessions"]
    for key in "adf":
        await append(edge, key, "More")
    while page["has_more"]:
        query = {"limit": 2, "cursor": page["next_cursor"]}
        page = (await edge.get("/api/sessions", params=query)).json()
        listed += page["sessions"]
    assert [each["session"] for each in listed] == [*"edcba"]


@pytest.mark.parametrize(
    ("forgotten", "sent"),
    [("A", "ABC"), ("B", "ABCD"), ("C", "ABCD"), ("BC", "BCD"), ("C", "ABD"), ("C", "D")],
)
async def test_a_forgotten_turn_stays_away_after_its_user_has_moved(edge, forgotten, sent):
    await edge.world.agent("other")  # it has none of the first agent's marks, like another node
    await append(edge, "s", *exchanges("ABC"))
    await forget(edge, forgotten)
    exported = (await edge.get("/api/memory/export")).text.splitlines()
    lines = [json.loads(each) | {"to_agent": "other", "adopt": True} for each in exported]
    body = "\n".join(map(json.dumps, lines))
    headers = {"Content-Type": "application/x-ndjson"}
    await edge.request("POST", "/api/memory/import", content=body, headers=headers)
    await append(edge, "s", *exchanges(sent), agent_id="other")
    right = sorted({*"ABC", *sent} - {*forgotten})
    assert await texts(edge, agent_id="other") == exchanges(right)
