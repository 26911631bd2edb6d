"""The language model keeps profiles current, and its faults name the setting to change."""

from __future__ import annotations

import json

import pytest

from tests.postgres.knowledge.test_language_model import (
    EMPLOYER,
    WORKS,
    post,
    proposals,
    store,
    tick,
    turn_on,
)
from tests.support.chat_server import ChatServer, Choice, Status, chat
from tests.support.services import Edge, edge

__all__ = ["chat", "edge"]

pytestmark = pytest.mark.postgres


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
        chat.script.append(answer)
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
