"""A user's words stay theirs in every way in which a graph of LangGraph calls another."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext

import pytest
from langchain.agents import create_agent
from langchain_core.language_models.fake_chat_models import GenericFakeChatModel
from langchain_core.messages import AIMessage
from langchain_core.tools import tool
from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.runtime import Runtime
from langgraph.types import Command, Send
from typing_extensions import TypedDict

import mnemesh
from mnemesh.adapters.langchain import MnemeshRetriever
from mnemesh.adapters.langgraph import MnemeshStore


class State(TypedDict):
    text: str


class Scripted(GenericFakeChatModel):
    def bind_tools(self, tools, **options):
        return self


def graph_of(node, store=None):
    return StateGraph(State).add_node("work", node).add_edge(START, "work").compile(store=store)


def outer_graph(way, store, of_planner, prompts, text):
    """A graph with this store that passes the text on to the planner, who has its own store."""

    def plan(state: State):
        known = of_planner.search(("notes",), query=state["text"])
        prompts.append(f"{[each.value for each in known]} {state['text']}")
        of_planner.put(("notes",), "last", {"text": state["text"]})

    async def aplan(state: State):
        known = await of_planner.asearch(("notes",), query=state["text"])
        prompts.append(f"{[each.value for each in known]} {state['text']}")
        await of_planner.aput(("notes",), "last", {"text": state["text"]})

    planner = graph_of(plan, of_planner)

    @tool
    def ask(text: str) -> str:
        """Ask the planner."""
        return str(planner.invoke({"text": text}))

    def with_tool():
        calls = [{"name": "ask", "args": {"text": text}, "id": each} for each in "ab"]
        model = Scripted(
            messages=iter([AIMessage("Asking", tool_calls=calls), AIMessage("Noted")]),
            disable_streaming=True,
        )
        return create_agent(model, [ask], store=store)

    def in_parallel():
        builder = StateGraph(State).add_node(plan)
        builder.add_conditional_edges(START, lambda state: [Send("plan", state)] * 2)
        return builder.compile(store=store)

    def handing_off():
        first = graph_of(lambda state: Command(goto="planner", graph=Command.PARENT))
        builder = StateGraph(State).add_node("first", first).add_node("planner", planner)
        return builder.add_edge(START, "first").compile(store=store)

    def of_tasks():
        return entrypoint(store=store)(lambda state: task(plan)(state).result())

    return {
        "node": lambda: graph_of(plan, store),
        "async node": lambda: graph_of(aplan, store),
        "subgraph": lambda: graph_of(planner, store),
        "graph in a node": lambda: graph_of(lambda state: planner.invoke(state), store),
        "parallel nodes": in_parallel,
        "handoff": handing_off,
        "tools": with_tool,
        "tasks": of_tasks,
    }[way]()


WAYS = ["node", "subgraph", "graph in a node", "parallel nodes", "handoff", "tools"]


def given(text):
    return {"text": text, "messages": [("user", text)]}


@pytest.mark.parametrize("way", [*WAYS, "tasks"])
def test_the_stores_that_a_run_calls_inherit_the_user_of_its_store(team, visitors, way):
    of_planner = MnemeshStore(team.planner)

    def run(user_id, text):
        store = MnemeshStore(team.researcher, user_id=user_id)
        outer_graph(way, store, of_planner, visitors.prompts, text).invoke(given(text))

    visitors.serve(run)


@pytest.mark.parametrize("way", [*WAYS, "async node"])
def test_they_inherit_it_in_an_async_run_too(team, visitors, way):
    of_planner = MnemeshStore(team.planner)

    async def run(user_id, text):
        store = MnemeshStore(team.researcher.for_user(user_id))
        graph = outer_graph(way, store, of_planner, visitors.prompts, text)
        assert [event async for event in graph.astream_events(given(text))]

    visitors.serve_async(run)


@pytest.mark.parametrize("way", [*WAYS, "async node"])
def test_all_stores_inside_a_conversation_act_for_its_user(team, visitors, way):
    store, of_planner = MnemeshStore(team.researcher), MnemeshStore(team.planner)

    async def run(user_id, text):
        with mnemesh.conversation("ticket", user_id=user_id):
            await outer_graph(way, store, of_planner, visitors.prompts, text).ainvoke(given(text))

    visitors.serve_async(run)


def test_a_subgraph_keeps_its_user_although_it_gets_the_store_of_its_parent(team, visitors):
    def note(state: State, runtime: Runtime):
        runtime.store.put(("notes",), "last", {"text": state["text"]})

    def run(user_id, text):
        inner = graph_of(note, MnemeshStore(team.planner, user_id=user_id))
        graph_of(inner, MnemeshStore(team.planner)).invoke({"text": text})

    visitors.serve(run)


def test_a_retriever_inherits_the_user(team):
    for name in ("ann", "ben"):
        team.colleague.remember(f"The medicine of {name}", user_id=name)
    retriever = MnemeshRetriever(client=team.colleague)

    def look_up(state: State):
        return {"text": str([each.page_content for each in retriever.invoke(state["text"])])}

    graph = graph_of(look_up, MnemeshStore(team.researcher, user_id="ann"))
    assert graph.invoke({"text": "medicine"})["text"] == "['The medicine of ann']"


@pytest.mark.parametrize("ending", ["answer", "error", "cancellation", "abandoned"])
def test_the_inheritance_ends_with_the_run(team, ending):
    async def work(state: State):
        if ending == "error":
            raise RuntimeError("the model is down")
        await asyncio.sleep(3600 if ending == "cancellation" else 0)

    graph = graph_of(work, MnemeshStore(team.researcher, user_id="ann"))
    errors = {"error": RuntimeError, "cancellation": TimeoutError}

    async def both_in_one_task():
        events = graph.astream({"text": "Hello"}, stream_mode="values")
        with pytest.raises(errors[ending]) if ending in errors else nullcontext():
            async with asyncio.timeout(2 if ending == "cancellation" else None):
                async for _ in events:
                    if ending == "abandoned":
                        break
        await MnemeshStore(team.planner).aput(("notes",), "all", {"text": "For the whole team"})
        await events.aclose()

    asyncio.run(both_in_one_task())
    assert team.planner.get_item(("notes",), "all") is not None
