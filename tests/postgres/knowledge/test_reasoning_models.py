"""A language model whose reasoning uses up the limit of output tokens."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support.chat_server import NOTHING, TOKENS, ChatServer, Choice, Status, chat
from tests.support.model_claims import EMPLOYER, WORKS, proposals, store, tick, turn_on
from tests.support.services import Edge, edge

__all__ = ["chat", "edge"]

pytestmark = pytest.mark.slow

ADVICE = "raise language_model.max_output_tokens"
ANSWER = {"claims": [EMPLOYER]}
LIMIT_REACHED = Status(
    400,
    "Could not finish the message because max_tokens or model output limit was reached. "
    "Please try again with higher max_tokens.",
)
ONLY_THOUGHTS = Choice({"content": "", "reasoning": "Let me think"}, "length")


async def problems(edge: Edge) -> str:
    return json.dumps((await edge.get("/api/status")).json()["problems"])


def efforts(chat: ChatServer) -> list[str | None]:
    return [each.get("reasoning_effort") for each in chat.requests]


@pytest.mark.parametrize(
    "used_up",
    [
        LIMIT_REACHED,
        Status(400, "No output within the limit. Increase `max_completion_tokens`."),
        Choice({"content": ""}, "length"),
        Choice({}, "MAX_TOKENS"),
        ONLY_THOUGHTS,
    ],
)
async def test_the_work_waits_for_a_higher_limit(
    edge: Edge, chat: ChatServer, used_up: Any
) -> None:
    await turn_on(edge, chat)
    await store(edge, WORKS)
    chat.script += [lambda: ANSWER if chat.requests[-1]["max_tokens"] > 2_048 else used_up] * 20
    for _ in range(5):
        await tick(edge)
        assert ADVICE in await problems(edge)
    assert await edge.services.workers.model_worker.model.spent_today() > 0
    await turn_on(edge, chat, max_output_tokens=8_000)
    await tick(edge)
    assert len(await proposals(edge)) == 1
    assert "language model" not in await problems(edge)
    assert efforts(chat)[-1] is None


async def test_a_text_that_was_given_up_returns_with_a_higher_limit(
    edge: Edge, chat: ChatServer
) -> None:
    def answer() -> Any:
        if WORKS not in chat.prompts[-1]:
            return NOTHING
        return ANSWER if chat.requests[-1]["max_tokens"] > 2_048 else LIMIT_REACHED

    async def first_job() -> str:
        rows = await edge.world.rows(
            "SELECT status FROM memory_jobs WHERE kind = 'extract' ORDER BY id"
        )
        return str(rows[0][0])

    await turn_on(edge, chat, private=True)
    chat.script += [answer] * 40
    await store(edge, WORKS)
    for number in range(4):
        await store(edge, "Nothing new today.", user_id=f"user{number}")
        await tick(edge)
    assert await first_job() == "dead"
    await turn_on(edge, chat, private=True, max_output_tokens=1_000)
    await tick(edge)
    assert await first_job() == "dead"
    await turn_on(edge, chat, private=True, max_output_tokens=8_000)
    await tick(edge)
    assert await first_job() == "completed"


@pytest.mark.parametrize(
    ("answers", "sent"),
    [
        ({"none": ANSWER}, [None, "none", "none"]),
        ({"low": ANSWER}, [None, "none", "low", "low"]),
        ({"none": Status(400, "invalid value"), "low": ANSWER}, [None, "none", "low", "low"]),
    ],
)
async def test_a_model_that_thinks_too_long_is_asked_to_think_less(
    edge: Edge, chat: ChatServer, answers: dict[str, Any], sent: list[str | None]
) -> None:
    await turn_on(edge, chat)
    chat.script += [lambda: answers.get(efforts(chat)[-1] or "", ONLY_THOUGHTS)] * 10
    for text in (WORKS, "Another text."):
        await store(edge, text)
        await tick(edge)
        assert "language model" not in await problems(edge)
    assert efforts(chat) == sent
    assert len(await proposals(edge)) == 1
    assert await edge.services.workers.model_worker.model.spent_today() >= 3 * TOKENS


@pytest.mark.parametrize("status", [400, 422, 500])
async def test_a_server_that_refuses_the_effort_is_not_sent_it_again(
    edge: Edge, chat: ChatServer, status: int
) -> None:
    await turn_on(edge, chat)
    await store(edge, WORKS)
    chat.script += [lambda: Status(status) if efforts(chat)[-1] else ONLY_THOUGHTS] * 10
    for _ in range(2):
        await tick(edge)
        assert ADVICE in await problems(edge)
    assert efforts(chat) == [None, "none", "low", None, None]


async def test_a_model_whose_reasoning_fits_keeps_it(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat)
    chat.script += [Choice({"content": json.dumps(ANSWER), "reasoning": "Hm."})] * 2
    for text in (WORKS, "Another text."):
        await store(edge, text)
        await tick(edge)
    assert efforts(chat) == [None, None]
