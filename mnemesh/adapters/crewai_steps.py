"""Tells CrewAI's memory which step of a run is calling it.

CrewAI makes the same calls to fill a prompt as to search, and hands over a finished run as one text
with reasoning, system prompts and tools' outputs. It also hides the errors of those calls. Its
hooks do not enclose them, and the handlers of its events run later, in other threads. The private
methods that make the calls are therefore wrapped.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias

from mnemesh.adapters.common import spoken_text
from mnemesh.adapters.patches import Patch, Patches
from mnemesh.adapters.runs import Step, enclosing, is_inside_run, raising_hidden_errors
from mnemesh.client.conversations import setting

LITE_AGENT: Final = "crewai.lite_agent:LiteAgent"
"""CrewAI has deprecated this class, so its absence is no cause for a warning."""
NO_CONTEXT: Final = "a prompt gets hits in place of a context, and CrewAI hides their errors"
NOT_STORED: Final = "such runs are not stored, since their text may have reasoning in it"
CLAIMS_TO_SAVE: Final = "a model is not told if an outage keeps its memory tool from saving"
TRANSCRIPT: Final = re.compile(r"(Task|Input): (?>.*?\nAgent: ).*?\nResult: ", re.DOTALL)
"""The beginning of the text that CrewAI makes of a finished run."""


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


MemoryStep: TypeAlias = Prompting | Saving | SavingByTool | None
STEP: Final[ContextVar[MemoryStep]] = ContextVar("mnemesh_crewai_step", default=None)


def is_unannounced_run(text: str) -> bool:
    """Whether a text that arrives outside of `Saving` is a finished run and not the program's own.

    That takes two of three signs, because a new version of CrewAI may remove any one of them.
    """
    has_lost_wrapper = any(each.is_missing for each in _SAVES)
    signs = [has_lost_wrapper, is_inside_run(), TRANSCRIPT.match(text) is not None]
    return sum(signs) >= 2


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


def _prompting(request: str, memory: object) -> Prompting:
    return Prompting(request, scopes=len(getattr(memory, "scopes", ())) or 1)


def _prompting_task(agent: Any, /, task: Any, *_: Any, **__: Any) -> Prompting:
    return _prompting(task.description, agent.memory or getattr(agent.crew, "_memory", None))


def _prompting_chat(agent: Any, /, messages: Any, *_: Any, **__: Any) -> Prompting:
    return _prompting(_request_of(messages), agent.memory)


def _prompting_lite_chat(agent: Any, /, *_: Any, **__: Any) -> Prompting:
    return _prompting(_request_of(agent._messages), agent._memory)


def _saving_task(executor: Any, /, output: Any, *_: Any, **__: Any) -> Saving | None:
    if executor.task is None or executor.agent is None:  # a chat, which the agent stores
        return None
    result = output.output
    if not isinstance(result, str):  # a structured output
        result = result.model_dump_json() if hasattr(result, "model_dump_json") else str(result)
    return Saving(executor.task.description, result, executor.agent.role, is_chat=False)


def _saving_chat(agent: Any, /, messages: Any, output_text: str, *_: Any, **__: Any) -> Saving:
    return Saving(_request_of(messages), output_text, agent.role, is_chat=True)


def _saving_lite_chat(agent: Any, /, output_text: str, *_: Any, **__: Any) -> Saving:
    return _saving_chat(agent, agent._messages, output_text)


@contextmanager
def _inside(step: MemoryStep) -> Iterator[None]:
    # An error of a save is raised only after the run, or CrewAI would do the whole task again.
    raising = raising_hidden_errors() if isinstance(step, Prompting) else nullcontext
    with raising(), setting(STEP, step):
        yield


def _patch(target: str, find_step: Callable[..., MemoryStep], loss: str) -> Patch:
    def step_of(*args: Any, **kwargs: Any) -> Step:
        try:
            step = find_step(*args, **kwargs)
        except (AttributeError, TypeError) as error:  # a private name or an argument has changed
            STEP_PATCHES.warn(f"has changed {target} ({error})", loss)
            step = None
        return lambda: _inside(step)

    return Patch(target, enclosing(step_of), loss, is_optional=target.startswith(LITE_AGENT))


_EXECUTOR: Final = "crewai.agents.agent_builder.base_agent_executor:BaseAgentExecutor"
_SAVES: Final = (
    _patch(f"{_EXECUTOR}._save_to_memory", _saving_task, NOT_STORED),
    _patch("crewai:Agent._save_kickoff_to_memory", _saving_chat, NOT_STORED),
    _patch(f"{LITE_AGENT}._save_to_memory", _saving_lite_chat, NOT_STORED),
)
STEP_PATCHES: Final[Patches] = Patches(
    "crewai",
    [
        *_SAVES,
        _patch("crewai:Agent._retrieve_memory_context", _prompting_task, NO_CONTEXT),
        _patch("crewai:Agent._prepare_kickoff", _prompting_chat, NO_CONTEXT),
        _patch(f"{LITE_AGENT}._inject_memory_context", _prompting_lite_chat, NO_CONTEXT),
        _patch(
            "crewai.tools.memory_tools:RememberTool._run",
            lambda *_, **__: SavingByTool(),
            CLAIMS_TO_SAVE,
        ),
    ],
)
