"""A caller sends any part of a conversation, and the node recognises messages by their time."""

from __future__ import annotations

from datetime import timedelta

import pytest

from erasure import driver
from tests.support.services import edge
from tests.support.sessions import call, texts

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


def events(*seconds, text="Message {}"):
    return [
        {"role": "user", "content": text.format(n), "created_at": f"2020-01-01T00:00:{n:02}Z"}
        for n in seconds
    ]


async def send(edge, messages):
    return await call(edge, "append", session="s", messages=messages, by_time=True)


async def test_each_message_is_stored_once_and_leaves_no_gap(edge):
    await send(edge, events(4, 0, 2))
    done = await send(edge, events(0, 1, 2, 3, 4, 5))
    assert (done["known"], done["superseded"], done["next_position"]) == (3, 0, 6)
    assert (await send(edge, events(3)))["ids"] == []
    assert await texts(edge) == [f"Message {n}" for n in (0, 2, 4, 1, 3, 5)]


async def test_equal_texts_count_by_their_times_and_their_number(edge):
    await send(edge, events(1, 2, text="Yes"))
    await send(edge, events(2, 2, 3, text="Yes"))
    await send(edge, events(1, 2, 2, 3, text="Yes"))
    assert await texts(edge) == ["Yes"] * 4


@pytest.mark.parametrize("verb", ["forget", "delete"])
async def test_a_removed_turn_stays_away_but_its_text_can_be_said_again(edge, verb):
    first, _ = (await send(edge, events(1, 2)))["ids"]
    assert (await edge.post(f"/api/memory/{verb}", {"id": first})).is_success
    again = await send(edge, events(1, 2) + events(3, text="Message 1"))
    assert (len(again["ids"]), again["forgotten"]) == (1, 1)
    assert await texts(edge) == ["Message 2", "Message 1"]


async def test_a_cleared_session_takes_only_later_messages(edge):
    await send(edge, events(1))
    await call(edge, "forget", session="s")
    edge.world.pass_time(seconds=60)
    later = {"role": "user", "content": "Later", "created_at": edge.world.context.now().isoformat()}
    await send(edge, [later, *events(1, 2)])
    assert await texts(edge) == ["Later"]


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"messages": [{"role": "user", "content": "When?"}]}, "needs a created_at"),
        ({"only_new": True}, "cannot be combined"),
        ({"position": 0}, "cannot be combined"),
    ],
)
async def test_a_call_that_contradicts_it_is_refused(edge, fields, error):
    given = {"session": "s", "messages": events(1), "by_time": True} | fields
    answer = await edge.post("/api/sessions/append", given)
    assert answer.status_code == 400
    assert error in answer.text


@pytest.mark.slow
async def test_the_reply_to_a_message_from_before_an_erasure_is_left_out(edge):
    begun = await edge.post("/api/erasures/user", {"user_id": "ann", "wait": False})
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    edge.world.pass_time(hours=2)
    later = edge.world.now[0] - timedelta(hours=1)
    said = [("assistant", "You are ill"), ("user", "I am back"), ("assistant", "Welcome")]
    messages = events(1, text="I am ill") + [
        {"role": role, "content": text, "created_at": (later + timedelta(seconds=n)).isoformat()}
        for n, (role, text) in enumerate(said)
    ]
    await call(edge, "append", session="s", messages=messages, by_time=True, user_id="ann")
    listed = await edge.get("/api/memories", params={"user_id": "ann"})
    assert {each["content"] for each in listed.json()["memories"]} == {"I am back", "Welcome"}
