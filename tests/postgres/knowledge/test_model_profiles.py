"""The language model keeps profiles current, and its faults name the setting to change."""

from __future__ import annotations

import json
import re

import pytest

from tests.support.chat_server import NOTHING, ChatServer, Choice, Status, chat
from tests.support.commands import run
from tests.support.memory_calls import post
from tests.support.model_claims import EMPLOYER, WORKS, proposals, store, tick, turn_on
from tests.support.services import Edge, edge, served
from tests.support.sessions import append

__all__ = ["chat", "edge", "served"]

pytestmark = pytest.mark.slow


def claim(quote, aspect, key, value, **more):
    return {
        "quote": quote,
        "entity": "The user",
        "aspect": aspect,
        "key": key,
        "value": value,
    } | more


async def problems(edge: Edge) -> str:
    return json.dumps((await edge.get("/api/status")).json()["problems"])


async def test_one_setting_keeps_a_profile_current(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat)
    await store(edge, "hidden: the operator's", visibility="private")
    await store(edge, "Hello there", user_id="ann")
    assert "language_model.profiles" in await problems(edge)
    await tick(edge)
    await turn_on(edge, chat, profiles=True)
    assert "language_model.profiles" not in await problems(edge)

    new, old = "Send it to Am Hafen 8. Nuts too.", "My address is Lindenweg 14. Wool itches."
    said = [  # the older message arrives last, and the model names its key differently
        ("2026-06-05", new, "home", "home_address", "Am Hafen 8", "Nuts"),
        ("2026-01-05", old, "contact", "address", "Lindenweg 14", "Wool"),
    ]
    sources = {}
    for day, text, aspect, key, address, allergy in said:
        sources[address] = await store(edge, text, user_id="ann", created_at=f"{day}T10:00:00Z")
        allergic = claim(text, "health", "allergy", allergy, values="one")
        chat.script.append({"claims": [claim(text, aspect, key, address), allergic]})
        await tick(edge)

    async def claims(**query):
        found = (await edge.get("/api/profile", params={"user_id": "ann"} | query)).json()
        return {x["content"]: x["source_id"] for x in found["entries"] if x["kind"] == "claim"}

    current = await claims()
    assert current.keys() == {"Am Hafen 8", "Nuts", "Wool"}
    assert current["Am Hafen 8"] == sources["Am Hafen 8"]
    assert (await claims(as_of="2026-03-01T00:00:00Z")).keys() == {"Lindenweg 14", "Wool"}
    assert "hidden" not in "".join(chat.prompts)


async def test_the_operator_adds_instructions_and_types(edge: Edge, chat: ChatServer) -> None:
    await turn_on(
        edge, chat, apply=True, instructions="Note each product.", entity_types=["product"]
    )
    edge.world.configure(entity_types=("product",))  # as a reload does
    await store(edge, "The Ridge backpack is green.")
    ridge = {"quote": "The Ridge backpack", "name": "Ridge", "type": "product"}
    chat.script.append({"entities": [ridge]})
    await tick(edge)
    system = chat.requests[0]["messages"][0]["content"]
    assert "Note each product." in system
    assert "or product" in system
    assert "Ridge" in (await edge.get("/api/knowledge/entities?type=product")).text
    unknown = {"operation": "create_entity", "payload": {"name": "Oslo", "entity_type": "plase"}}
    assert (await edge.post("/api/ontology/operations/apply", unknown)).status_code == 400


async def test_a_wrong_setting_is_named_and_loses_no_job(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat)
    await store(edge, WORKS)
    faults = [
        (Status(400, "API key not valid. Please pass a valid API key."), "api_key_env"),
        (Status(400, "Invalid model: scripted"), "check language_model.model"),
        (Status(400, "max_tokens is too large"), "lower language_model.max_output_tokens"),
        (Status(400, "no"), "base_url"),
        *[(Choice({"content": '{"claims": ['}, "length"), "raise language_model.max_output")] * 3,
    ]
    for answer, setting in faults:
        formats_tried = 3 if answer == Status(400, "no") else 1
        chat.script += [answer] * formats_tried
        await tick(edge)
        assert setting in await problems(edge)
        if isinstance(answer, Status):
            assert await edge.services.workers.model_worker.model.spent_today() == 0
    parts = [{"type": "thinking", "text": "{}"}, {"type": "text", "text": '{"claims": '}]
    parts.append({"type": "text", "text": json.dumps([EMPLOYER]) + "}"})
    chat.script.append(Choice({"content": parts}))
    await tick(edge)
    assert len(await proposals(edge)) == 1
    assert "language model" not in await problems(edge)


async def test_refusals_stay_in_the_status_until_an_answer_comes(
    edge: Edge, chat: ChatServer
) -> None:
    await turn_on(edge, chat)
    await store(edge, WORKS)
    chat.script += [Choice({"content": None, "refusal": "I cannot help."})] * 3
    for _ in range(4):
        await tick(edge)
    assert "refused to answer" in await problems(edge)
    await post(edge, "pipeline/retry")
    await tick(edge)
    assert "refused to answer" not in await problems(edge)


async def test_a_short_answer_is_sent_with_its_question(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, profiles=True)
    await append(edge, "s", "I need a meal plan.", "Gladly. Any allergies?", user_id="ann")
    await tick(edge)
    await append(edge, "s", "Yes, prawns.", "Noted.", user_id="ann")
    chat.script.append({"claims": [claim("Yes, prawns.", "health", "allergy", "prawn allergies")]})
    await tick(edge, 900)
    assert re.search(r"assistant: Gladly. Any allergies\?\n.*Yes, prawns", chat.prompts[-1])
    assert "prawn allergies" in (await edge.get("/api/profile", params={"user_id": "ann"})).text


async def test_the_status_of_a_working_model_advises_nothing(served: Edge, chat) -> None:
    assert "pipeline.enabled" in (await run(served, "pipeline", "status")).output
    await turn_on(served, chat, profiles=True)
    shown = (await run(served, "pipeline", "status")).output
    assert ("scripted" in shown, "enabled" in shown) == (True, False)


@pytest.mark.parametrize(
    "refusal",
    [
        Status(403, "This model requires moderation. Your input was flagged for harassment"),
        Status(403, "Forbidden"),
        Status(400, 'Failed to generate JSON: {"quote": "lost the API key of the schema"}'),
        Status(400, "Cannot process: Gus lost the API key and his credit card"),
        Status(400, 'Unexpected token in {"value": "an unpaid billing period"}'),
    ],
)
async def test_a_text_that_the_provider_refuses_holds_up_no_other(
    edge: Edge, chat: ChatServer, refusal: Status
) -> None:
    await turn_on(edge, chat, private=True)
    chat.script += [lambda: refusal if "Gus" in chat.prompts[-1] else NOTHING] * 40
    await store(edge, "Gus lost the API key and his credit card.", user_id="gus")
    for number in range(4):
        await store(edge, WORKS, user_id=f"user{number}")
        for _ in range(2):
            await tick(edge)
            assert "refused the API key" not in await problems(edge)
    jobs = await edge.world.rows(
        "SELECT status FROM memory_jobs WHERE kind = 'extract' ORDER BY id"
    )
    assert [status for (status,) in jobs] == ["dead", *["completed"] * 4]
