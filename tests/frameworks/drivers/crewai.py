"""A crew with one task."""

from __future__ import annotations

import json

from crewai import Agent, BaseLLM, Crew, Task
from crewai.tools import tool

from drivers import REASONING
from mnemesh.adapters.crewai import MnemeshMemory

HOLDS_STATE = False
RUN_METHOD = (Crew, "kickoff")


def agent_of(part, role, said):
    if part.helper:
        name = "delegate_work_to_coworker"
        given = {"task": said, "context": "", "coworker": "helper"}
    else:
        name, given = "look_up", {}

    class Scripted(BaseLLM):  # a class of its own, since CrewAI copies the fields of its models
        def call(self, messages, *args, **kwargs):
            if part.hear("\n".join(each["content"] for each in messages)):
                return f"Thought: {REASONING}\nAction: {name}\nAction Input: {json.dumps(given)}"
            return f"Thought: {REASONING}\nFinal Answer: {part.answer}"

    @tool("look_up")
    def look_up() -> str:
        """Look it up."""
        return part.tool_output

    return Agent(
        role=role,
        goal="Help",
        backstory="Careful",
        llm=Scripted(model="scripted"),
        memory=MnemeshMemory(part.client, user_id=part.user_id, **part.options),
        tools=[look_up] if part.tool_output else [],
        allow_delegation=bool(part.helper),
    )


def run(part, said, stream=False):
    agent = agent_of(part, "clerk", said)
    helpers = [agent_of(part.helper, "helper", said)] if part.helper else []
    task = Task(description=said, expected_output="An answer", agent=agent)
    output = Crew(agents=[agent, *helpers], tasks=[task], stream=stream).kickoff()
    if stream:
        list(output)
        return output.result.raw
    return output.raw
