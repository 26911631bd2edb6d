"""An agent with `preload_memory`, which adds its session after each run."""

from __future__ import annotations

import asyncio
import uuid

from google.adk import Agent, Runner
from google.adk.agents.run_config import RunConfig, StreamingMode
from google.adk.models import BaseLlm, LlmResponse
from google.adk.sessions import InMemorySessionService
from google.adk.tools import preload_memory
from google.genai.types import Content, Part

from drivers import REASONING
from mnemesh.adapters.google_adk import MnemeshMemoryService

HOLDS_STATE = False
RUN_METHOD = (Runner, "run_async")


def response(*parts, partial=False):
    return LlmResponse(content=Content(role="model", parts=[*parts]), partial=partial)


async def save(callback_context):
    await callback_context.add_session_to_memory()


async def answer(part, said, stream=False):
    class Scripted(BaseLlm):
        async def generate_content_async(self, llm_request, stream=False):
            given = [each for content in llm_request.contents for each in content.parts]
            texts = [each.text or str(each.function_response or "") for each in given]
            if part.hear("\n".join([str(llm_request.config.system_instruction), *texts])):
                yield response(Part.from_function_call(name="look_up", args={}))
                return
            for piece in part.pieces() if stream else ():
                yield response(Part(text=piece), partial=True)
            yield response(Part(text=REASONING, thought=True), Part(text=part.answer))

    async def look_up() -> str:
        return part.tool_output or await answer(part.helper, said)

    model = Scripted(model="scripted")
    tools = [preload_memory, look_up]
    runner = Runner(
        app_name="shop",
        agent=Agent(name="clerk", model=model, tools=tools, after_agent_callback=save),
        session_service=InMemorySessionService(),
        memory_service=MnemeshMemoryService(part.client, team_user="team", **part.options),
        auto_create_session=True,
    )
    events = runner.run_async(
        user_id=part.user_id or "team",
        session_id=uuid.uuid4().hex,
        new_message=Content(role="user", parts=[Part(text=said)]),
        run_config=RunConfig(streaming_mode=StreamingMode.SSE if stream else StreamingMode.NONE),
    )
    replies = [event.content async for event in events if event.content]
    return replies[-1].parts[-1].text


def run(part, said, stream=False):
    return asyncio.run(answer(part, said, stream))
