"""A LangGraph agent with its store on a node: `python -m ops.examples.langgraph_store`.

Its tool finds what other agents of the project remembered, also on other nodes. The answers are
kept in the store, so that a repeated question needs no model call. The model is a scripted fake.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

from langchain_core.language_models import BaseChatModel
from langchain_core.language_models.fake_chat_models import GenericFakeChatModel
from langchain_core.messages import AIMessage, ToolCall
from langchain_core.tools import tool
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.store.base import BaseStore

from mnemesh.adapters.langgraph import MnemeshStore
from mnemesh.client import BlockingClient, conversation

QUESTION = "When does the ferry to Bergen leave?"
ANSWERS = ("answers",)


def build(model: BaseChatModel, client: BlockingClient, store: BaseStore) -> Any:
    """An agent that looks into its store, then asks the mesh."""

    @tool
    def recall(question: str) -> str:
        """What the agents of this project know about a question."""
        return "\n".join(hit.content for hit in client.recall(question, limit=3, reach="mesh").hits)

    def known(state: MessagesState, *, store: BaseStore) -> MessagesState:
        found = store.search(ANSWERS, query=str(state["messages"][-1].content), limit=1)
        sure = [each for each in found if (each.score or 0) > 0.95]
        return {"messages": [AIMessage(each.value["answer"]) for each in sure]}

    def ask(state: MessagesState, *, store: BaseStore) -> MessagesState:
        answer = model.invoke(state["messages"])
        if not answer.tool_calls:
            question = str(state["messages"][0].content)
            value = {"question": question, "answer": answer.content}
            store.put(ANSWERS, answer.id or question, value, index=["question"])
        return {"messages": [answer]}

    builder = StateGraph(MessagesState)
    builder.add_node("known", known)
    builder.add_node("ask", ask)
    builder.add_node("tools", ToolNode([recall]))
    builder.add_edge(START, "known")
    builder.add_conditional_edges(
        "known", lambda state: END if isinstance(state["messages"][-1], AIMessage) else "ask"
    )
    builder.add_conditional_edges("ask", tools_condition)
    builder.add_edge("tools", "ask")
    return builder.compile(store=store)


def script() -> BaseChatModel:
    """A fake model that calls the tool and then answers; usable for one question."""
    call = ToolCall(name="recall", args={"question": QUESTION}, id="1")
    messages = [AIMessage("", tool_calls=[call]), AIMessage("At seven, from the old quay.")]
    return GenericFakeChatModel(messages=iter(messages))


def main(workspace: str | Path | None = None, agent: str | None = None) -> list[str]:
    """Ask twice for Ann; returns the texts of all messages. The store has the second answer."""
    with (
        BlockingClient(workspace, agent=agent) as client,
        MnemeshStore(workspace, agent=agent) as store,
        conversation(user_id="ann"),
    ):
        graph = build(script(), client, store)
        states = [graph.invoke({"messages": [("user", QUESTION)]}) for _ in range(2)]
    return [message.content for state in states for message in state["messages"]]


if __name__ == "__main__":
    print("\n".join(main(*sys.argv[1:])))
