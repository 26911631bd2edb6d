"""An agent with a session whose turns can be recalled, and a context as its instructions."""

from __future__ import annotations

import asyncio
import json
import uuid

from agents import Agent, Runner, function_tool
from agents.run import AgentRunner
from agents.testing import ModelStep, ScriptedModel, assistant_message, function_call

from mnemesh.adapters.openai_agents import MnemeshSession

HOLDS_STATE = True
RUN_METHOD = (AgentRunner, "run")


def agent_and_session(part, said):
    def respond(call):
        if part.hear(f"{call.system_instructions}\n{call.input}"):
            return [function_call("look_up", json.dumps({"input": said}), call_id="1")]
        return [assistant_message(part.answer)]

    @function_tool
    def look_up(input: str) -> str:
        return part.tool_output

    if part.helper:
        helper, its_session = agent_and_session(part.helper, said)
        look_up = helper.as_tool("look_up", "", session=its_session)
    client = part.client.for_user(part.user_id) if part.user_id else part.client
    session = MnemeshSession(uuid.uuid4().hex, client, recall=True, **part.options)
    context = part.ask_context(said, session=session.session_id, own_turns=False)
    model = ScriptedModel([ModelStep.respond(respond) for _ in range(2)])
    return Agent(name="clerk", model=model, instructions=context, tools=[look_up]), session


def run(part, said, stream=False):
    agent, session = agent_and_session(part, said)

    async def answer():
        if not stream:
            return await Runner.run(agent, said, session=session)
        result = Runner.run_streamed(agent, said, session=session)
        assert [event async for event in result.stream_events()]
        return result

    return asyncio.run(answer()).final_output
