"""A user's words stay theirs in every way in which an agent of the OpenAI SDK calls another."""

from __future__ import annotations

import asyncio
import json
import uuid
from contextlib import nullcontext

import pytest
from agents import Agent, Runner, function_tool
from agents.extensions.memory import EncryptedSession
from agents.testing import ModelStep, ScriptedModel, assistant_message, function_call

import mnemesh
from mnemesh.adapters.openai_agents import MnemeshSession


def model_of(prompts, *answers):
    def step(answer):
        def respond(call):
            prompts.append(f"{call.system_instructions} {call.input}")
            return answer

        return ModelStep.respond(respond)

    return ScriptedModel([step(each) for each in (*answers, [assistant_message("Noted")])])


def call_of(name, text):
    return function_call(name, json.dumps({"input": text}), call_id=uuid.uuid4().hex)


def outer_agent(way, team, prompts, text):
    """An agent that passes this text on to the planner, whose session is the same for all users."""
    planner = Agent(name="planner", model=model_of(prompts))
    session = MnemeshSession("consulting", team.planner, recall=True)

    @function_tool(name_override="ask")
    async def awaited(input: str) -> str:
        return (await Runner.run(planner, input, session=session)).final_output

    @function_tool(name_override="ask")
    def in_thread(input: str) -> str:
        return Runner.run_sync(planner, input, session=session).final_output

    @function_tool(name_override="ask")
    async def in_task(input: str) -> str:
        task = asyncio.create_task(Runner.run(planner, input, session=session))
        return (await task).final_output

    def front(*tools):
        model = model_of(prompts, [call_of(each.name, text) for each in tools])
        return Agent(name="front", model=model, tools=[*tools])

    def handing_off():
        model = model_of(prompts, [function_call("transfer_to_front", "{}", call_id="handoff")])
        return Agent(name="triage", model=model, handoffs=[front(awaited)])

    colleague = Agent(name="colleague", model=model_of(prompts))
    of_colleague = MnemeshSession("consulting", team.colleague, recall=True)
    return {
        "as_tool": lambda: front(planner.as_tool("ask", "", session=session)),
        "streamed tool": lambda: front(
            planner.as_tool("ask", "", session=session, on_stream=lambda event: None)
        ),
        "parallel tools": lambda: front(
            awaited, colleague.as_tool("too", "", session=of_colleague)
        ),
        "two levels": lambda: front(front(awaited).as_tool("middle", "")),
        "async tool": lambda: front(awaited),
        "sync tool": lambda: front(in_thread),
        "task": lambda: front(in_task),
        "handoff": handing_off,
    }[way]()


WAYS = [
    *("as_tool", "streamed tool", "parallel tools", "two levels"),
    *("async tool", "sync tool", "task", "handoff"),
]


async def run_agent(agent, text, session, *, stream=False):
    if stream:
        result = Runner.run_streamed(agent, text, session=session)
        return [event async for event in result.stream_events()]
    return await Runner.run(agent, text, session=session)


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("way", WAYS)
def test_the_agents_that_a_run_calls_inherit_the_user_of_its_session(team, visitors, way, stream):
    async def run(user_id, text):
        session = MnemeshSession("chat", team.researcher, user_id=user_id, recall=True)
        agent = outer_agent(way, team, visitors.prompts, text)
        await run_agent(agent, text, session, stream=stream)

    visitors.serve_async(run)


@pytest.mark.parametrize("way", WAYS)
def test_all_agents_inside_a_conversation_act_for_its_user(team, visitors, way):
    session = MnemeshSession("chat", team.researcher, recall=True)

    async def run(user_id, text):
        with mnemesh.conversation("ticket", user_id=user_id):
            await run_agent(outer_agent(way, team, visitors.prompts, text), text, session)

    visitors.serve_async(run)


def test_a_blocking_run_passes_on_the_user_of_a_session_inside_another(team, visitors):
    def run(user_id, text):
        inner = MnemeshSession("chat", team.researcher.for_user(user_id))
        session = EncryptedSession("chat", inner, encryption_key="secret")
        Runner.run_sync(outer_agent("as_tool", team, visitors.prompts, text), text, session=session)

    visitors.serve(run)


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("ending", ["answer", "error", "cancellation"])
def test_the_inheritance_ends_with_the_run(team, ending, stream):
    @function_tool(failure_error_function=None)
    async def work(input: str) -> str:
        if ending == "error":
            raise RuntimeError("the tool is down")
        await asyncio.sleep(3600 if ending == "cancellation" else 0)
        return "done"

    front = Agent(name="front", model=model_of([], [call_of("work", "Hello")]), tools=[work])
    session = MnemeshSession("chat", team.researcher, user_id="ann")
    errors = {"error": Exception, "cancellation": TimeoutError}

    async def both_in_one_task():
        with pytest.raises(errors[ending]) if ending in errors else nullcontext():
            async with asyncio.timeout(2 if ending == "cancellation" else None):
                await run_agent(front, "Hello", session, stream=stream)
        general = MnemeshSession("general", team.planner, recall=True)
        await run_agent(Agent(name="planner", model=model_of([])), "For the whole team", general)

    asyncio.run(both_in_one_task())
    assert "For the whole team" in team.texts(team.planner)


def test_turns_go_under_the_key_of_the_conversation_and_are_cleared_with_their_session(team):
    first, second = (MnemeshSession(each, team.researcher, recall=True) for each in "ab")
    with mnemesh.conversation("ticket-7"):
        asyncio.run(run_agent(Agent(name="front", model=model_of([])), "One", first))
        asyncio.run(run_agent(Agent(name="front", model=model_of([])), "Two", second))
    turns = team.researcher.api.get_session("ticket-7").turns
    assert [each.content for each in turns] == ["One", "Noted", "Two", "Noted"]
    assert len(asyncio.run(first.get_items())) == 2
    asyncio.run(first.pop_item())
    asyncio.run(first.clear_session())
    assert team.texts(team.researcher) == ["Noted", "Two"]
