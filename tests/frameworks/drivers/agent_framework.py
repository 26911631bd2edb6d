"""An agent with the context provider."""

from __future__ import annotations

import asyncio

from agent_framework import (
    Agent,
    BaseChatClient,
    ChatResponse,
    ChatResponseUpdate,
    Content,
    FunctionInvocationLayer,
    Message,
    ResponseStream,
)

from drivers import REASONING
from mnemesh.adapters.agent_framework import MnemeshContextProvider

HOLDS_STATE = False
RUN_METHOD = (Agent, "run")


def agent_of(part, said):
    class Scripted(FunctionInvocationLayer, BaseChatClient):
        def _inner_get_response(self, *, messages, stream, options, **kwargs):
            given = [each for message in messages for each in message.contents]
            texts = [each.text or str(each.result or "") for each in given]
            if part.hear("\n".join([options.get("instructions") or "", *texts])):
                call = {"call_id": "1", "name": "look_up", "arguments": {"task": said}}
                contents = [Content.from_function_call(**call)]
            else:
                pieces = part.pieces() if stream else [part.answer]
                reasoning = Content.from_text_reasoning(text=REASONING)
                contents = [reasoning, *map(Content.from_text, pieces)]

            async def whole():
                return ChatResponse(messages=[Message("assistant", contents)])

            async def updates():
                for each in contents:
                    yield ChatResponseUpdate(role="assistant", contents=[each])

            if stream:
                return ResponseStream(updates(), finalizer=ChatResponse.from_updates)
            return whole()

    def look_up(task: str) -> str:
        return part.tool_output

    tool = agent_of(part.helper, said).as_tool(name="look_up") if part.helper else look_up
    provider = MnemeshContextProvider(part.client, **part.options)
    return Agent(client=Scripted(), name="clerk", tools=[tool], context_providers=[provider])


def run(part, said, stream=False):
    agent = agent_of(part, said)
    session = agent.create_session()
    if part.user_id:
        session.state["user_id"] = part.user_id

    async def answer():
        if stream:
            updates = agent.run(said, session=session, stream=True)
            return "".join([update.text async for update in updates])
        return (await agent.run(said, session=session)).text

    return asyncio.run(answer())
