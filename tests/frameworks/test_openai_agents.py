"""Agents of the OpenAI Agents SDK with a `MnemeshSession` whose turns can be recalled."""

from __future__ import annotations

import asyncio
import uuid
from types import SimpleNamespace

import pytest
from agents import Agent, RunConfig, Runner
from agents.memory import OpenAIResponsesCompactionSession
from agents.testing import ScriptedModel, assistant_message

from mnemesh import with_context, without_user
from mnemesh.adapters.openai_agents import MnemeshSession

FINDING = "Lumo delivers cells in two weeks"


def scripted(answer="Noted"):
    return ScriptedModel([[assistant_message(answer)]])


def prompt_for(question, client, answer="Noted", session=None):
    model = scripted(answer)
    session = session or MnemeshSession(uuid.uuid4().hex, client, recall=True)
    context = client.context(question, session=session.session_id, own_turns=False)

    def add_context(call):
        call.model_data.input = with_context(call.model_data.input, context.text)
        return call.model_data

    agent = Agent(name="buyer", model=model)
    config = RunConfig(call_model_input_filter=add_context)
    asyncio.run(Runner.run(agent, question, session=session, run_config=config))
    return str(model.last_call.input)


def test_a_context_stays_out_of_the_history(team):
    ann = team.researcher.for_user("ann")
    prompt_for("I am allergic to walnuts", ann)
    session = MnemeshSession("friday", ann, recall=True)
    assert "walnuts" in prompt_for("Suggest a dessert", ann, session=session)
    assert "walnuts" not in str(asyncio.run(session.get_items()))


@pytest.mark.parametrize("kind", ["blocking", "async"])
def test_a_finding_reaches_a_prompt_on_another_node_until_its_agent_is_erased(team, kind):
    client = team.researcher if kind == "blocking" else team.async_researcher()
    session = MnemeshSession("research", client, recall=True)
    prompt_for("Find a supplier", team.researcher, FINDING, session)
    team.await_copy(FINDING)
    assert FINDING in prompt_for("When do the cells arrive?", team.planner)
    team.erase_researcher()
    assert FINDING not in prompt_for("When do the cells arrive?", team.planner)


def test_users_stay_apart_and_private_and_are_erased(team):
    ann = team.researcher.for_user("ann")
    session = MnemeshSession("monday", team.researcher, user_id="ann", recall=True)
    question = "What am I allergic to?"
    prompt_for("I am allergic to walnuts", ann, session=session)
    assert "walnuts" in prompt_for(question, ann)
    assert "walnuts" not in prompt_for(question, team.researcher.for_user("ben"))
    with without_user():
        assert "walnuts" not in prompt_for(question, team.researcher)
    assert "walnuts" not in prompt_for(question, team.colleague.for_user("ann"))
    team.erase_user("ann")
    assert "walnuts" not in prompt_for(question, ann, session=session)


def test_a_users_data_is_shared_on_request_and_erased_on_every_node(team):
    ann = team.researcher.for_user("ann")
    session = MnemeshSession("monday", ann, recall=True, visibility="global")
    prompt_for("I am allergic to walnuts", ann, session=session)
    team.await_copy("walnuts", "ann")
    team.erase_user("ann")
    assert team.texts(team.planner, "ann") == []


def test_each_message_of_a_chat_is_stored_once(team):
    session = MnemeshSession("monday", team.researcher, recall=True)
    prompt_for("Any supplier?", team.researcher, "One", session)
    prompt = prompt_for("Which supplier?", team.researcher, "Two", session)
    assert prompt.count("Any supplier?") == 1
    assert team.texts(team.researcher) == ["Any supplier?", "One", "Two", "Which supplier?"]


def test_a_compaction_forgets_nothing_but_clearing_the_chat_does(team):
    async def compact(*, input, **options):
        kept = [each for each in input if each.get("role") == "user"]
        return SimpleNamespace(output=[*kept, {"type": "compaction", "encrypted_content": "x"}])

    ann = team.researcher.for_user("ann")
    session = OpenAIResponsesCompactionSession(
        "chat",
        MnemeshSession("chat", ann, recall=True),
        compaction_mode="input",
        client=SimpleNamespace(responses=SimpleNamespace(compact=compact)),
    )

    async def chat():
        for n in range(12):
            answer = f"Answer {n}" if n else "The code is QX-0"
            agent = Agent(name="buyer", model=scripted(answer))
            await Runner.run(agent, f"Question {n}", session=session)
        await session.run_compaction({"force": True})
        return await session.get_items()

    assert "QX-" not in str(asyncio.run(chat()))
    assert len(team.texts(ann)) == 24
    assert "QX-0" in ann.context("What was the code?", 2_000, session="chat").text
    asyncio.run(session.clear_session())
    assert ann.list().memories == ()


def test_the_example_of_the_manual_runs(run_example):
    model = scripted()
    run_example("openai-agents", model)
    assert FINDING in str(model.last_call.input)
