"""A caller states that its messages are new, and the node guesses nothing."""

from __future__ import annotations

import json

import pytest
import trio

from tests.support.commands import done
from tests.support.mcp_calls import tool
from tests.support.services import edge, served
from tests.support.sessions import append, call, said, transcript

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

REPORT = ("Write the daily report.", "There were no orders.")


async def texts(edge):
    return [each["content"] for each in (await transcript(edge, "s"))["turns"]]


async def send(edge, key, session="s"):
    return await append(edge, session, *REPORT, only_new=True, idempotency_key=key)


async def test_repetitions_are_stored_and_supersede_nothing(edge):
    calls = [REPORT, (REPORT[0], "There was one order."), REPORT, REPORT]
    for each in calls:
        await append(edge, "s", *each, only_new=True)
    assert await texts(edge) == [text for each in calls for text in each]


async def test_a_single_exchange_is_new_without_saying_so(edge):
    calls = [REPORT, REPORT, (REPORT[0], "There was one order."), REPORT[:1], REPORT[:1]]
    for each in calls:
        assert (await append(edge, "s", *each))["superseded"] == 0
    assert await texts(edge) == [text for each in calls for text in each]


@pytest.mark.parametrize("between", [0, 12])
async def test_only_its_key_makes_a_single_exchange_a_retry(edge, between):
    await append(edge, "s", *REPORT, idempotency_key="monday")
    others = [(f"Question {number}?", f"Answer {number}.") for number in range(between)]
    for each in others:
        await append(edge, "s", *each)
    retry = await append(edge, "s", *REPORT, idempotency_key="monday")
    assert (retry["ids"], retry["known"], retry["next_position"]) == ([], 2, 2 + 2 * between)
    await append(edge, "s", *REPORT, idempotency_key="tuesday")
    assert await texts(edge) == [text for each in (REPORT, *others, REPORT) for text in each]


async def test_a_key_stores_its_messages_once_in_each_session(edge):
    async with trio.open_nursery() as nursery:
        for key in ("monday", "tuesday", "monday"):
            nursery.start_soon(send, edge, key)
    assert (await send(edge, "monday"))["known"] == 2
    assert await texts(edge) == [*REPORT, *REPORT]
    assert len((await send(edge, "monday", "other"))["ids"]) == 2


@pytest.mark.parametrize("verb", ["forget", "delete"])
async def test_a_retry_brings_no_removed_turn_back_but_a_new_call_is_stored(edge, verb):
    first, _ = (await send(edge, "monday"))["ids"]
    assert (await edge.post(f"/api/memory/{verb}", {"id": first})).is_success
    again = await send(edge, "monday")
    assert (again["ids"], again["known"], again["forgotten"]) == ([], 2, 1)
    await send(edge, "tuesday")
    assert await texts(edge) == [REPORT[1], *REPORT]


async def test_a_cleared_session_takes_all_new_messages_and_no_earlier_ones(edge):
    await send(edge, "monday")
    await call(edge, "forget", session="s")
    dated = {"role": "user", "content": "From before", "created_at": "2020-01-01T00:00:00Z"}
    await call(edge, "append", session="s", messages=[dated, *said(*"abcd")], only_new=True)
    assert (await send(edge, "monday"))["forgotten"] == 2
    assert await texts(edge) == [*"abcd"]


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"only_new": True, "position": 2}, "only_new and position cannot be combined"),
        ({"idempotency_key": "tuesday", "by_time": True}, "by_time needs no idempotency_key"),
        ({"only_new": True, "idempotency_key": "monday"}, "belongs to another message"),
    ],
)
async def test_a_contradictory_call_is_refused(edge, fields, error):
    await send(edge, "monday")
    body = {"session": "s", "messages": said("Something else")} | fields
    assert error in (await edge.post("/api/sessions/append", body)).json()["error"]
    assert await texts(edge) == [*REPORT]


@pytest.mark.slow
async def test_the_command_line_and_mcp_can_say_it(served):
    messages = said(*REPORT)
    for _ in range(2):
        await done(served, "session", "append", "s", "--only-new", stdin=json.dumps(messages))
        arguments = {"session": "s", "messages": messages, "only_new": True}
        await tool(served, "save_conversation", arguments)
    assert await texts(served) == 4 * [*REPORT]
