"""A user's words stay theirs in every way in which an agent of CrewAI calls another."""

from __future__ import annotations

import asyncio
import json
from contextlib import nullcontext

import pytest
from crewai import Agent, BaseLLM, Crew, Process, Task
from crewai.flow.flow import Flow, start
from crewai.tools import tool

import mnemesh
from mnemesh.adapters.crewai import MnemeshMemory

prompts = []  # CrewAI copies its models


class Scripted(BaseLLM):
    """`model` is an action to take first, or `answer`."""

    def call(self, messages, *args, **kwargs):
        prompts.append(str(messages))
        if self.model == "fail":
            raise RuntimeError("the model is down")
        has_acted = any(each["role"] == "assistant" for each in messages)
        if self.model == "answer" or has_acted:
            return "Thought: I know.\nFinal Answer: Noted"
        return f"Thought: I ask.\n{self.model}"

    async def acall(self, messages, *args, **kwargs):
        return self.call(messages)


@pytest.fixture(autouse=True)
def _own_storage(tmp_path, monkeypatch, visitors):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    prompts.clear()
    visitors.prompts = prompts


def agent_of(role, memory, script="answer", **options):
    llm = Scripted(model=script)
    return Agent(role=role, goal="Help", backstory="Careful", llm=llm, memory=memory, **options)


def task_of(text, agent, **options):
    return Task(description=text, expected_output="A sentence", agent=agent, **options)


def action(name, **given):
    return f"Action: {name}\nAction Input: {json.dumps(given)}"


def start_work(way, team, memory, text):
    """Start work with this memory, which passes the text on to the planner."""
    planner = agent_of("planner", MnemeshMemory(team.planner))

    def planning():
        return Crew(agents=[planner], tasks=[task_of(text, planner)])

    @tool("ask")
    def ask(request: str) -> str:
        """Ask the planner."""
        return planning().kickoff().raw

    def with_tool(**options):
        return agent_of("front", memory, action("ask", request=text), tools=[ask], **options)

    def delegating(script):
        front = agent_of("front", memory, script, allow_delegation=True)
        return Crew(agents=[front, planner], tasks=[task_of(text, front)])

    def in_turn(of_agent=None, of_crew=False, *, at_once=False, **options):
        front = agent_of("front", of_agent)
        tasks = [task_of(text, planner, async_execution=at_once), task_of(text, front)]
        return Crew(agents=[front, planner], tasks=tasks, memory=of_crew, **options)

    def managed():
        manager = agent_of("manager", memory, delegation, allow_delegation=True)
        options = {"process": Process.hierarchical, "manager_agent": manager}
        return Crew(agents=[planner], tasks=[task_of(text, None)], **options)

    class Steps(Flow):
        @start()
        def plan(self):
            return planning().kickoff()

    delegation = action("delegate_work_to_coworker", task=text, context="", coworker="planner")
    question = action("ask_question_to_coworker", question=text, context="", coworker="planner")
    return {
        "delegation": lambda: delegating(delegation).kickoff(),
        "question": lambda: delegating(question).kickoff(),
        "manager": lambda: managed().kickoff(),
        "tool": lambda: with_tool().kickoff(text),
        "tool, awaited": lambda: asyncio.run(with_tool().kickoff_async(text)),
        "time limit": lambda: task_of(text, with_tool(max_execution_time=60)).execute_sync(),
        "memory of the crew": lambda: in_turn(of_crew=memory).kickoff(),
        "memory of another task's agent": lambda: in_turn(memory).kickoff(),
        "scope": lambda: in_turn(memory.scope("/front")).kickoff(),
        "async task": lambda: in_turn(memory, at_once=True).kickoff(),
        "akickoff": lambda: asyncio.run(in_turn(memory, at_once=True).akickoff()),
        "kickoff_async": lambda: asyncio.run(in_turn(memory).kickoff_async()),
        "for each": lambda: in_turn(memory).kickoff_for_each([{}]),
        "stream": lambda: [*in_turn(memory, stream=True).kickoff()],
        "flow": lambda: Steps(memory=memory).kickoff(),
    }[way]()


WAYS = [
    *("delegation", "question", "manager", "tool", "tool, awaited", "time limit"),
    *("memory of the crew", "memory of another task's agent", "scope", "async task"),
    *("akickoff", "kickoff_async", "for each", "stream", "flow"),
]


@pytest.mark.parametrize("way", WAYS)
def test_the_agents_that_a_run_calls_inherit_the_user_of_its_memory(team, visitors, way):
    def run(user_id, text):
        start_work(way, team, MnemeshMemory(team.researcher, user_id=user_id), text)

    visitors.serve(run)


@pytest.mark.parametrize("way", WAYS)
def test_all_agents_inside_a_conversation_act_for_its_user(team, visitors, way):
    memory = MnemeshMemory(team.researcher)

    def run(user_id, text):
        with mnemesh.conversation("ticket", user_id=user_id):
            start_work(way, team, memory, text)

    visitors.serve(run)


@pytest.mark.parametrize("script", ["answer", "fail"])
def test_the_inheritance_ends_with_the_run(team, script):
    front = agent_of("front", MnemeshMemory(team.researcher, user_id="ann"), script)
    with pytest.raises(RuntimeError) if script == "fail" else nullcontext():
        Crew(agents=[front], tasks=[task_of("Hello", front)]).kickoff()
    MnemeshMemory(team.planner).remember("For the whole team")
    assert team.texts(team.planner) == ["For the whole team"]


def test_the_inheritance_ends_with_a_cancelled_run(team):
    class Stalling(Flow):
        @start()
        async def wait(self):
            await asyncio.sleep(3600)

    async def both_in_one_task():
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(2):
                await Stalling(memory=MnemeshMemory(team.researcher, user_id="ann")).kickoff_async()
        MnemeshMemory(team.planner).remember("For the whole team")

    asyncio.run(both_in_one_task())
    assert team.texts(team.planner) == ["For the whole team"]


def test_agents_of_two_users_in_one_crew_keep_their_own(team):
    first = agent_of("first", MnemeshMemory(team.researcher, user_id="ann"))
    second = agent_of("second", MnemeshMemory(team.researcher, user_id="ben"))
    Crew(agents=[first, second], tasks=[task_of("Hers", first), task_of("His", second)]).kickoff()
    assert team.texts(team.researcher, "ann") == ["Hers", "Noted"]
    assert team.texts(team.researcher, "ben") == ["His", "Noted"]
