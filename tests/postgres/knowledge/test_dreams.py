"""A dream costs a call only for a changed entity, and its words are nobody's but the model's."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from tests.support.chat_server import ChatServer, serve_chat
from tests.support.memory_calls import post
from tests.support.model_claims import context_of, fact, note, profile_of, tick, turn_on
from tests.support.services import Edge, edge
from tests.support.sessions import append, call

__all__ = ["edge"]

pytestmark = pytest.mark.slow

JASPER = fact("I went to Jasper in May", "trip", "The user went to Jasper.", date="2026-05")
BANFF = fact("I went to Banff in July", "trip", "The user went to Banff.", date="2026-07")
HELIO = fact("I work at Helio", "employer", "The user works at Helio.")
TRIPS = "Trips: Jasper (May), Banff (July)"
SENTENCES = [
    {"quote": "went to Jasper", "sentence": TRIPS},
    {"quote": "works at Helio", "sentence": "Work: I work at Helio."},
]
SUMMARY = f"{TRIPS}. Work: I work at Helio."


async def dream(edge, chat, *answers):
    """Returns the number of requests."""
    before = len(chat.requests)
    chat.script += answers
    await turn_on(edge, chat, profiles=True, dream_interval="1h")
    await tick(edge, 7_200)
    await turn_on(edge, chat, profiles=True)
    return len(chat.requests) - before


@pytest.fixture
async def chat(edge: Edge) -> AsyncIterator[ChatServer]:
    """A model that has found three claims, and dreamed about them."""
    with serve_chat() as server:
        await turn_on(edge, server, profiles=True)
        claims = [JASPER | {"values": "many"}, BANFF | {"values": "many"}, HELIO]
        await note(edge, server, "2026-07-20", ". ".join(x["quote"] for x in claims), *claims)
        assert await dream(edge, server, {"sentences": SENTENCES}) == 1
        yield server


async def test_a_summary_gathers_topics_and_is_no_statement_of_the_user(edge, chat):
    assert (
        "said 2026-07-20 Monday, holds from 2026-05: The user went to Jasper." in chat.prompts[-1]
    )
    context = await context_of(edge, "Which trips did I make?")
    assert context.count(TRIPS) == 1
    assert f"- summary: {SUMMARY}" in context
    assert TRIPS not in await profile_of(edge)


async def test_only_a_changed_entity_costs_a_call(edge, chat):
    lumo = fact("Lumo is in Ulm", "seat", "Lumo is in Ulm.", entity="Lumo")
    await note(edge, chat, "2026-07-21", lumo["quote"], lumo)
    assert await dream(edge, chat) == 0
    bees = fact("I keep bees", "hobby", "The user keeps bees.")
    await note(edge, chat, "2026-07-22", bees["quote"], bees)
    assert await dream(edge, chat, {"sentences": []}) == 1
    assert TRIPS not in chat.prompts[-1]
    await note(
        edge, chat, "2026-07-23", "Ulm is old", entities=[{"quote": "Ulm is old", "name": "Ulm"}]
    )
    assert await dream(edge, chat) == 0


@pytest.mark.parametrize(("removal", "returns"), [("delete", True), ("forget", False)])
async def test_a_summary_ends_and_returns_with_a_claim(edge, chat, removal, returns):
    new = fact("I work at Lumo now", "employer", "The user works at Lumo.")
    successor = await note(edge, chat, "2026-07-25", new["quote"], new)
    assert TRIPS not in await context_of(edge, "Where do I work?")
    await post(edge, f"memory/{removal}", id=successor, user_id="ann")
    assert (SUMMARY in await context_of(edge, "Where do I work?")) == returns


async def test_an_assertion_does_not_pass_for_the_users_words(edge, chat):
    text = "I never eat pork, I think it is unhealthy, and so does my whole family"
    said = {"quote": text, "entity": "The user", "predicate": "believes"}
    await append(edge, "s", text, user_id="ann")
    chat.script.append({"assertions": [said | {"content": "I never eat pork."}]})
    await tick(edge)
    assert "- inferred: I never eat pork." in await context_of(edge, "Do I eat pork?")
    assert "I never eat pork." not in await profile_of(edge)


async def test_a_summary_keeps_a_translated_sentence(edge, chat):
    text = "Ja bitte, immer kurz und in Stichpunkten, das ist mir lieber."
    await append(edge, "s", text, "I will do that from now on.", user_id="ann")
    await call(edge, "end", session="s", user_id="ann")
    kept = "The user wants short answers with bullet points."
    sentences = [{"quote": text, "sentence": x} for x in (kept, "The user has a friend in Oslo.")]
    chat.script += [{"sentences": sentences, "claims": []}] * 2
    await tick(edge)
    (session,) = (await edge.get("/api/sessions?user_id=ann")).json()["sessions"]
    assert session["summary"] == kept
