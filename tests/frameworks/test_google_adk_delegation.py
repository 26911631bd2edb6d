"""A user's words stay theirs in every way in which an agent of Google's ADK calls another."""

from __future__ import annotations

import asyncio
import uuid
from contextlib import nullcontext
from typing import Any

import pytest
from google import adk
from google.adk import Agent, Runner
from google.adk.agents import BaseAgent, LoopAgent, ParallelAgent, SequentialAgent
from google.adk.models import BaseLlm, LlmResponse
from google.adk.sessions import InMemorySessionService
from google.adk.tools import AgentTool, preload_memory
from google.genai.types import Content, Part

import mnemesh
from mnemesh.adapters.google_adk import MnemeshMemoryService


class Scripted(BaseLlm):
    """Makes its calls when it gets a new message, and then answers."""

    prompts: Any
    calls: Any = ()

    async def generate_content_async(self, llm_request, stream=False):
        self.prompts.append(f"{llm_request.config.system_instruction} {llm_request.contents}")
        await asyncio.sleep(0.01)
        parts = [Part.from_function_call(name=name, args=given) for name, given in self.calls]
        self.calls = ()
        yield LlmResponse(content=Content(role="model", parts=parts or [Part(text="Noted")]))


async def save(callback_context):
    await callback_context.add_session_to_memory()


def agent_of(name, prompts, *, calls=(), tools=(), **options):
    model = Scripted(model="scripted", prompts=prompts, calls=calls)
    tools = [preload_memory, *tools]
    return Agent(name=name, model=model, tools=tools, after_agent_callback=save, **options)


def runner_of(agent, client):
    root = {"agent": agent} if isinstance(agent, BaseAgent) else {"node": agent}
    return Runner(
        app_name="clinic",
        session_service=InMemorySessionService(),
        memory_service=MnemeshMemoryService(client, team_user="team"),
        auto_create_session=True,
        **root,
    )


def arguments(user_id, text):
    message = Content(role="user", parts=[Part(text=text)])
    return {"user_id": user_id, "session_id": uuid.uuid4().hex, "new_message": message}


async def run_runner(runner, user_id, text):
    return [event async for event in runner.run_async(**arguments(user_id, text))]


def outer_agent(way, team, prompts, text):
    """An agent that passes this text on to the planner, who has its own runner and memory."""
    planner = runner_of(agent_of("planner", prompts), team.planner)

    async def awaited(request: str) -> str:
        return str(len(await run_runner(planner, "team", request)))

    def in_thread(request: str) -> str:
        return str(len([*planner.run(**arguments("team", request))]))

    async def in_task(request: str) -> str:
        return await asyncio.create_task(awaited(request))

    def calling(name, *tools):
        names = [getattr(each, "name", None) or each.__name__ for each in tools]
        calls = [(each, {"request": text}) for each in names]
        return agent_of(name, prompts, calls=calls, tools=tools)

    def pair():
        return [agent_of("first", prompts), calling("second", awaited)]

    transfer = [("transfer_to_agent", {"agent_name": "second"})]
    return {
        "async tool": lambda: calling("front", awaited),
        "sync tool": lambda: calling("front", in_thread),
        "task": lambda: calling("front", in_task),
        "parallel tools": lambda: calling("front", awaited, AgentTool(agent_of("other", prompts))),
        "AgentTool": lambda: calling("front", AgentTool(calling("middle", awaited))),
        "transfer": lambda: agent_of("front", prompts, calls=transfer, sub_agents=pair()),
        "sequential": lambda: SequentialAgent(name="all", sub_agents=pair()),
        "parallel": lambda: ParallelAgent(name="all", sub_agents=pair()),
        "loop": lambda: LoopAgent(name="all", sub_agents=pair(), max_iterations=1),
        "workflow": lambda: adk.Workflow(name="all", edges=[("START", *pair())]),
    }[way]()


WAYS = [
    *("async tool", "sync tool", "task", "parallel tools", "AgentTool"),
    *("transfer", "sequential", "parallel", "loop"),
    *(["workflow"] if hasattr(adk, "Workflow") else []),  # version 1 has none
]


@pytest.mark.parametrize("way", WAYS)
def test_the_agents_that_a_run_calls_inherit_its_user(team, visitors, way):
    async def run(user_id, text):
        agent = outer_agent(way, team, visitors.prompts, text)
        await run_runner(runner_of(agent, team.researcher), user_id, text)

    visitors.serve_async(run)


@pytest.mark.parametrize("way", WAYS)
def test_all_agents_inside_a_conversation_act_for_its_user(team, visitors, way):
    def run(user_id, text):
        runner = runner_of(outer_agent(way, team, visitors.prompts, text), team.researcher)
        with mnemesh.conversation("ticket", user_id=user_id):
            assert [*runner.run(**arguments("team", text))]

    visitors.serve(run)


@pytest.mark.parametrize("ending", ["answer", "error", "cancellation", "abandoned"])
def test_the_inheritance_ends_with_the_run(team, ending):
    async def work() -> str:
        if ending == "error":
            raise RuntimeError("the tool is down")
        await asyncio.sleep(3600 if ending == "cancellation" else 0)
        return "done"

    front = runner_of(agent_of("front", [], calls=[("work", {})], tools=[work]), team.researcher)
    errors = {"error": RuntimeError, "cancellation": TimeoutError}

    async def both_in_one_task():
        events = front.run_async(**arguments("ann", "Hello"))
        with pytest.raises(errors[ending]) if ending in errors else nullcontext():
            async with asyncio.timeout(2 if ending == "cancellation" else None):
                async for _ in events:
                    if ending == "abandoned":
                        break
        planner = runner_of(agent_of("planner", []), team.planner)
        await run_runner(planner, "team", "For the whole team")
        await events.aclose()

    asyncio.run(both_in_one_task())
    assert "For the whole team" in team.texts(team.planner)


def test_a_blocking_run_without_a_user_is_refused(team):
    runner = runner_of(agent_of("front", []), team.careful("researcher"))
    with pytest.raises(mnemesh.UserRequired):
        list(runner.run(**arguments("team", "Hello")))


def test_a_session_keeps_its_own_id_inside_a_conversation(team):
    runner = runner_of(agent_of("front", []), team.researcher)
    with mnemesh.conversation("ticket-7", user_id="ann"):
        asyncio.run(run_runner(runner, "ann", "One"))
        asyncio.run(run_runner(runner, "team", "Two"))
        with pytest.raises(mnemesh.InvalidArgument, match="inside a conversation"):
            asyncio.run(run_runner(runner, "ben", "Three"))
    assert len(team.researcher.api.list_sessions(user_id="ann").sessions) == 2
    assert team.texts(team.researcher, "ann") == ["Noted", "Noted", "One", "Two"]
