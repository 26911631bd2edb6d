"""A user's words stay theirs in every way in which an agent of Agent Framework calls another."""

from __future__ import annotations

import asyncio
import contextvars
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import agent_framework
import pytest
from agent_framework import (
    Agent,
    AgentSession,
    BaseChatClient,
    ChatMiddlewareLayer,
    ChatResponse,
    ChatResponseUpdate,
    Content,
    FunctionInvocationLayer,
    Message,
    ResponseStream,
    WorkflowBuilder,
)
from agent_framework.orchestrations import (
    ConcurrentBuilder,
    GroupChatBuilder,
    HandoffBuilder,
    SequentialBuilder,
)

import mnemesh
from mnemesh.adapters.agent_framework import MnemeshContextProvider


class Scripted(FunctionInvocationLayer, ChatMiddlewareLayer, BaseChatClient):
    """Passes a new message on to all of its tools, and otherwise repeats what the user said."""

    def __init__(self, prompts, *, delegates=True):
        super().__init__()
        self.prompts = prompts
        self.delegates = delegates

    def _inner_get_response(self, *, messages, stream, options, **kwargs):
        self.prompts.append(f"{options.get('instructions')} {[each.text for each in messages]}")
        said = " ".join(each.text for each in messages if each.role == "user")
        contents = [Content.from_text(f"Noted: {said}")]
        if self.delegates and options.get("tools") and messages[-1].role == "user":
            contents = [
                Content.from_function_call(
                    call_id=f"call-{number}",
                    name=tool.name,
                    arguments={} if "handoff" in tool.name else {"task": said},
                )
                for number, tool in enumerate(options["tools"])
            ]

        async def whole():
            await asyncio.sleep(0.01)
            return ChatResponse(messages=[Message("assistant", contents)])

        async def updates():
            await asyncio.sleep(0.01)
            yield ChatResponseUpdate(role="assistant", contents=contents)

        return ResponseStream(updates(), finalizer=ChatResponse.from_updates) if stream else whole()


def agent_of(client, name, prompts, *, delegates=True, **options):
    providers = [] if client is None else [MnemeshContextProvider(client)]
    model = Scripted(prompts, delegates=delegates)
    return Agent(client=model, name=name, context_providers=providers, **options)


def session_of(user_id):
    session = AgentSession()
    session.state["user_id"] = user_id
    return session


def outer_agent(way, team, prompts):
    """An agent that passes each message on to the planner."""
    planner = agent_of(team.planner, "planner", prompts)
    colleague = agent_of(team.colleague, "colleague", prompts)

    def front(*tools):
        return agent_of(team.researcher, "front", prompts, tools=[*tools])

    async def awaited(task: str) -> str:
        return (await planner.run(task)).text

    def in_thread(task: str) -> str:
        with ThreadPoolExecutor() as threads:  # version 1.0 calls a tool in its event loop
            return threads.submit(
                contextvars.copy_context().run, asyncio.run, awaited(task)
            ).result()

    async def in_tasks(task: str) -> str:
        return str(await asyncio.gather(colleague.run(task), awaited(task)))

    def handoff():
        options = {"require_per_service_call_history_persistence": True}
        first = agent_of(team.researcher, "front", prompts, **options)
        second = agent_of(team.planner, "planner", prompts, delegates=False, **options)
        return HandoffBuilder(participants=[first, second]).with_start_agent(first).build()

    def group_chat():
        return GroupChatBuilder(
            participants=[colleague, planner], selection_func=lambda state: "planner", max_rounds=1
        ).build()

    def graph():
        first = front()
        return WorkflowBuilder(start_executor=first).add_edge(first, planner).build()

    async def function(task):
        return await awaited(task)

    return {
        "as_tool": lambda: front(planner.as_tool()),
        "parallel tools": lambda: front(planner.as_tool(), colleague.as_tool()),
        "two levels": lambda: front(
            agent_of(team.colleague, "middle", prompts, tools=[planner.as_tool()]).as_tool()
        ),
        "async tool": lambda: front(awaited),
        "sync tool": lambda: front(in_thread),
        "tasks": lambda: front(in_tasks),
        "router without memory": lambda: agent_of(
            None, "front", prompts, tools=[planner.as_tool()]
        ),
        "workflow as a tool": lambda: front(graph().as_agent(name="graph").as_tool()),
        "graph": lambda: graph().as_agent(),
        "function": lambda: agent_framework.workflow(function).build().as_agent(),
        "sequential": lambda: SequentialBuilder(participants=[front(), planner]).build().as_agent(),
        "concurrent": lambda: ConcurrentBuilder(participants=[front(), planner]).build().as_agent(),
        "handoff": lambda: handoff().as_agent(),
        "group chat": lambda: group_chat().as_agent(),
    }[way]()


WAYS = [
    *("as_tool", "parallel tools", "two levels", "async tool", "sync tool", "tasks"),
    *("router without memory", "workflow as a tool", "graph"),
    *(["function"] if hasattr(agent_framework, "workflow") else []),  # 1.0 has none
    *("sequential", "concurrent", "handoff", "group chat"),
]


async def run_agent(agent, text, *, stream=False, **options):
    if stream:
        return [update async for update in agent.run(text, stream=True, **options)]
    return await agent.run(text, **options)


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("way", WAYS)
def test_the_agents_that_a_run_calls_inherit_the_user_of_its_session(team, visitors, way, stream):
    async def run(user_id, text):
        agent = outer_agent(way, team, visitors.prompts)
        await run_agent(agent, text, stream=stream, session=session_of(user_id))

    visitors.serve_async(run)


@pytest.mark.parametrize("way", WAYS)
def test_all_agents_inside_a_conversation_act_for_its_user(team, visitors, way):
    async def run(user_id, text):
        with mnemesh.conversation("ticket", user_id=user_id):
            await outer_agent(way, team, visitors.prompts).run(text)

    visitors.serve_async(run)


def test_a_workflow_that_is_no_agent_gets_its_user_from_a_conversation(team, visitors):
    async def run(user_id, text):
        with mnemesh.conversation(user_id=user_id):
            await outer_agent("sequential", team, visitors.prompts).workflow.run(text)

    visitors.serve_async(run)


def test_the_user_of_a_provider_is_inherited_too(team, visitors):
    planner = agent_of(team.planner, "planner", visitors.prompts)

    async def run(user_id, text):
        client = team.researcher.for_user(user_id)
        await agent_of(client, "front", visitors.prompts, tools=[planner.as_tool()]).run(text)

    visitors.serve_async(run)


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("ending", ["answer", "error", "cancellation"])
def test_the_inheritance_ends_with_the_run(team, ending, stream):
    class Failing(Scripted):
        def _inner_get_response(self, **given):
            raise RuntimeError("the model is down")

    async def slow(task: str) -> str:
        await asyncio.sleep(3600 if ending == "cancellation" else 0)
        return "done"

    model = Failing([]) if ending == "error" else Scripted([])
    providers = [MnemeshContextProvider(team.researcher)]
    front = Agent(client=model, tools=[slow], context_providers=providers)
    errors = {"error": RuntimeError, "cancellation": TimeoutError}

    async def both_in_one_task():
        with pytest.raises(errors[ending]) if ending in errors else nullcontext():
            async with asyncio.timeout(2 if ending == "cancellation" else None):
                await run_agent(front, "Hello", stream=stream, session=session_of("ann"))
        await agent_of(team.planner, "planner", []).run("For the whole team")

    asyncio.run(both_in_one_task())
    assert "For the whole team" in team.texts(team.planner)


def test_turns_are_stored_under_the_key_of_the_conversation(team):
    with mnemesh.conversation("ticket-7", user_id="ann"):
        asyncio.run(run_agent(outer_agent("as_tool", team, []), "Hello"))
    for client in (team.researcher, team.planner):
        (session,) = client.api.list_sessions(user_id="ann").sessions
        assert session.session == "ticket-7"


def create_first_provider_in_a_tool(client, kind):
    async def awaited(task: str) -> str:
        return (await agent_of(client, "planner", []).run(task)).text

    async def in_task(task: str) -> str:
        return await asyncio.create_task(awaited(task))

    router = agent_of(None, "front", [], tools=[{"awaited": awaited, "in task": in_task}[kind]])
    asyncio.run(run_agent(router, "I take insulin", session=session_of("ann")))
    asyncio.run(run_agent(router, "I keep bees", session=session_of("ben")))
    with mnemesh.without_user():
        asyncio.run(run_agent(router, "For everyone"))


@pytest.mark.parametrize(("kind", "is_stored"), [("awaited", True), ("in task", False)])
def test_a_run_that_began_before_the_first_provider_makes_nothing_general(team, kind, is_stored):
    team.in_new_process(create_first_provider_in_a_tool, kind)
    assert team.texts(team.researcher) == ["For everyone", "Noted: For everyone"]
    assert ("I take insulin" in team.texts(team.researcher, "ann")) is is_stored
    assert "I keep bees" in team.texts(team.researcher, "ben")


def test_a_session_of_another_user_is_refused_inside_a_conversation(team):
    agent = agent_of(team.researcher, "front", [])
    with mnemesh.conversation(user_id="ann"), pytest.raises(mnemesh.InvalidArgument):
        asyncio.run(run_agent(agent, "Hello", session=session_of("ben")))


@pytest.mark.parametrize("state", [{}, {"user_id": None}])
def test_a_stream_that_ends_after_its_conversation_stays_the_users(team, state):
    agent = agent_of(team.researcher, "front", [])
    session = agent.create_session()
    session.state.update(state)

    async def begin_inside_and_end_outside():
        with mnemesh.conversation(user_id="ann"):
            stream = agent.run("I take lithium", stream=True, session=session)
            await anext(stream)
        await stream.get_final_response()

    asyncio.run(begin_inside_and_end_outside())
    assert "I take lithium" not in team.texts(team.researcher)
    assert "I take lithium" in team.texts(team.researcher.for_user("ann"))
