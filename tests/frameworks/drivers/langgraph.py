"""A graph with a context in its prompt, which keeps the user's last request in its store."""

from __future__ import annotations

import uuid
from contextlib import nullcontext

from langchain.agents import create_agent
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, SystemMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langchain_core.tools import tool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.pregel import Pregel
from langgraph.runtime import Runtime

import mnemesh
from mnemesh.adapters.langgraph import MnemeshStore

HOLDS_STATE = True
RUN_METHOD = (Pregel, "stream")


def graph_of(part, said):
    class Scripted(BaseChatModel):
        _llm_type = "scripted"

        def bind_tools(self, tools, **options):
            return self

        def _generate(self, messages, *args, **kwargs):
            reply = AIMessage(part.answer)
            if part.hear("\n".join(each.text for each in messages)):
                reply = AIMessage("", tool_calls=[{"name": "look_up", "args": {}, "id": "1"}])
            return ChatResult(generations=[ChatGeneration(message=reply)])

    @tool
    def look_up() -> str:
        """Look it up."""
        return part.tool_output or run(part.helper, said)

    def recall(state: MessagesState, runtime: Runtime):
        last = runtime.store.get(("requests",), "last")
        known = f"{part.ask_context(said)}\nThe last request: {last and last.value}"
        return {"messages": [SystemMessage(known)]}

    def keep(state: MessagesState, runtime: Runtime):
        runtime.store.put(("requests",), "last", {"text": said})
        exchange = [state["messages"][0], state["messages"][-1]]
        part.client.append_turns(uuid.uuid4().hex, exchange, only_new=True, **part.options)

    steps = [recall, ("agent", create_agent(Scripted(), [look_up])), keep]
    builder = StateGraph(MessagesState).add_sequence(steps).add_edge(START, "recall")
    return builder.compile(store=MnemeshStore(part.client, user_id=part.user_id, **part.options))


def run(part, said, stream=False):
    graph = graph_of(part, said)
    given = {"messages": [("user", said)]}
    with mnemesh.conversation(user_id=part.user_id) if part.user_id else nullcontext():
        if stream:
            return [*graph.stream(given, stream_mode="values")][-1]["messages"][-1].text
        return graph.invoke(given)["messages"][-1].text
