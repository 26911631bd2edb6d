"""Tells CrewAI's memory which step of a run is calling it.

CrewAI makes the same calls to fill a prompt as to search, and hands over a finished run as one text
with reasoning, system prompts and tools' outputs. It also hides the errors of those calls. The
methods that make them are therefore wrapped. They are private, so the tests with CrewAI's newest
release show whether they still exist.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final

from mnemesh.adapters.common import requires, spoken_text
from mnemesh.adapters.runs import enclose, raising_caught_errors
from mnemesh.client.conversations import setting

with requires("crewai"):
    from crewai import Agent
    from crewai.agents.agent_builder.base_agent_executor import BaseAgentExecutor
    from crewai.lite_agent import LiteAgent
    from crewai.tools.memory_tools import RememberTool

RUN_METHODS: Final = ("execute_task", "aexecute_task", "kickoff", "kickoff_async")


@dataclass
class Prompting:
    """An agent fills its prompt. A slice of several `scopes` asks the memory once for each."""

    request: str
    scopes: int
    shown: list[str] = field(default_factory=list)
    """The keys of the entries that the prompt has so far."""


@dataclass
class Saving:
    """An agent stores a finished run: a chat, or else a task."""

    request: str
    result: str
    role: str
    is_chat: bool

    @property
    def note(self) -> str:
        """The run as one text."""
        result = spoken_text(self.result, "assistant").strip()
        return f"{spoken_text(self.request, 'user')}\nResult: {result}".strip()


class SavingByTool:
    """A model calls the tool that stores texts."""


STEP: Final[ContextVar[Prompting | Saving | SavingByTool | None]] = ContextVar(
    "mnemesh_crewai_step", default=None
)


def _request_of(messages: str | Sequence[Mapping[str, Any]]) -> str:
    """What the user has said since the last reply. Earlier messages are resent history."""
    if isinstance(messages, str):
        return messages
    request: list[str] = []
    is_answered = False
    for message in messages:
        if message.get("role") == "assistant" and not message.get("tool_calls"):
            is_answered = True
        elif message.get("role") == "user":
            request = [] if is_answered else request
            request.append(_text_of(message.get("content")))
            is_answered = False
    return "\n\n".join(filter(None, request))


def _text_of(content: object) -> str:
    if not isinstance(content, list):
        return "" if content is None else str(content)
    parts = [each for each in content if isinstance(each, Mapping) and each.get("type") == "text"]
    return "\n\n".join(str(each.get("text") or "") for each in parts)


@contextmanager
def _prompting(request: str, memory: object) -> Iterator[None]:
    scopes = len(getattr(memory, "scopes", ())) or 1
    with raising_caught_errors(), setting(STEP, Prompting(request, scopes)):
        yield


def _prompting_task(agent: Agent, task: Any, *_: Any, **__: Any) -> AbstractContextManager[None]:
    return _prompting(task.description, agent.memory or getattr(agent.crew, "_memory", None))


def _prompting_chat(
    agent: Agent, messages: Any, *_: Any, **__: Any
) -> AbstractContextManager[None]:
    return _prompting(_request_of(messages), agent.memory)


def _prompting_lite_chat(agent: LiteAgent) -> AbstractContextManager[None]:
    return _prompting(_request_of(agent._messages), agent._memory)


def _saving_task(executor: BaseAgentExecutor, output: Any) -> AbstractContextManager[None]:
    if executor.task is None or executor.agent is None:  # a chat, which the agent stores
        return setting(STEP, None)
    result = output.output
    if not isinstance(result, str):  # a structured output
        result = result.model_dump_json() if hasattr(result, "model_dump_json") else str(result)
    task = Saving(executor.task.description, result, executor.agent.role, is_chat=False)
    return setting(STEP, task)


def _saving_chat(agent: Agent, messages: Any, output_text: str) -> AbstractContextManager[None]:
    return setting(STEP, Saving(_request_of(messages), output_text, agent.role, is_chat=True))


def _saving_lite_chat(agent: LiteAgent, output_text: str) -> AbstractContextManager[None]:
    return _saving_chat(agent, agent._messages, output_text)


enclose(Agent, ["_retrieve_memory_context"], _prompting_task)
enclose(Agent, ["_prepare_kickoff"], _prompting_chat)
enclose(LiteAgent, ["_inject_memory_context"], _prompting_lite_chat)
enclose(BaseAgentExecutor, ["_save_to_memory"], _saving_task)
enclose(Agent, ["_save_kickoff_to_memory"], _saving_chat)
enclose(LiteAgent, ["_save_to_memory"], _saving_lite_chat)
enclose(RememberTool, ["_run"], lambda *_, **__: setting(STEP, SavingByTool()))
# An error of a save is raised only after the run, or CrewAI would do the whole task again.
for _kind in (Agent, LiteAgent):
    enclose(_kind, RUN_METHODS, lambda *_, **__: raising_caught_errors())
