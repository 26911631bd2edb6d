"""Graphs of LangGraph with a shared `MnemeshStore`."""

from __future__ import annotations

import asyncio

import pytest
from langchain_core.language_models.fake_chat_models import FakeListChatModel
from langgraph.graph import START, StateGraph
from langgraph.runtime import Runtime
from typing_extensions import TypedDict

from mnemesh import without_user
from mnemesh.adapters.langgraph import MnemeshStore

FINDING = "Lumo delivers cells in two weeks"


class State(TypedDict, total=False):
    question: str
    prompt: str


def graph_of(store, answer="Noted"):
    """A graph that puts the store's best items into its prompt, and then stores the answer."""
    model = FakeListChatModel(responses=[answer])

    def work(state: State, runtime: Runtime):
        question = state["question"]
        known = runtime.store.search(("findings",), query=question)
        prompt = "\n".join([*(item.value["text"] for item in known), question])
        runtime.store.put(("findings",), question, {"text": model.invoke(prompt).content})
        return {"prompt": prompt}

    return StateGraph(State).add_node(work).add_edge(START, "work").compile(store=store)


def prompt_for(question, store, answer="Noted"):
    return graph_of(store, answer).invoke({"question": question})["prompt"]


@pytest.mark.parametrize("kind", ["invoke", "ainvoke"])
def test_a_finding_reaches_a_prompt_on_another_node_until_its_agent_is_erased(team, kind):
    graph = graph_of(MnemeshStore(team.researcher, shared=True), FINDING)
    if kind == "invoke":
        graph.invoke({"question": "Find a supplier"})
    else:
        asyncio.run(graph.ainvoke({"question": "Find a supplier"}))
    team.await_copy(FINDING)
    planner = MnemeshStore(team.planner, shared=True)
    assert FINDING in prompt_for("When do the cells arrive?", planner)
    team.erase_researcher()
    assert FINDING not in prompt_for("When do the cells arrive?", planner)


def test_users_stay_apart_and_private_and_are_erased(team):
    ann, ben = (MnemeshStore(team.researcher, user_id=name) for name in ("ann", "ben"))
    colleague = MnemeshStore(team.colleague, user_id="ann", shared=True)
    question = "What am I allergic to?"
    prompt_for("Note my allergy", ann, "Allergic to walnuts")
    assert "walnuts" in prompt_for(question, ann)
    for other in (ben, colleague, MnemeshStore(team.researcher, shared=True)):
        with without_user():  # a store with a user keeps her
            assert "walnuts" not in prompt_for(question, other)
    team.erase_user("ann")
    assert "walnuts" not in prompt_for(question, ann)


def test_a_users_data_is_shared_on_request_and_erased_on_every_node(team):
    options = {"user_id": "ann", "shared": True, "visibility": "global"}
    prompt_for("Note my allergy", MnemeshStore(team.researcher, **options), "Allergic to walnuts")
    team.await_copy("walnuts", "ann")
    planner = MnemeshStore(team.planner, **options)
    assert "walnuts" in prompt_for("What am I allergic to?", planner)
    team.erase_user("ann")
    assert "walnuts" not in prompt_for("What am I allergic to?", planner)


@pytest.mark.parametrize("guide", ["langgraph", "langchain"])
def test_the_example_of_the_manual_runs(run_example, guide):
    run_example(guide)
