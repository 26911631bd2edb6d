"""Puts a context before the user's message in the calls of one run; see `client/prompts.py`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from copy import copy
from typing import Any

from mnemesh.adapters.common import requires
from mnemesh.client.prompts import binds_thinking

with requires("agent-framework-core"):
    from agent_framework import (
        ChatContext,
        ChatMiddleware,
        ChatMiddlewareLayer,
        Message,
        SessionContext,
    )


def add_context(agent: Any, run: SessionContext, source_id: str, text: str) -> None:
    """Give the model a context, which may be empty, without adding it to any history."""
    client = getattr(agent, "client", None)  # a workflow has none
    if isinstance(client, ChatMiddlewareLayer) and not _service_keeps_history(agent, run):
        run.extend_middleware(source_id, _Insertion(source_id, text))
    elif text:
        run.extend_instructions(source_id, text)


def _service_keeps_history(agent: Any, run: SessionContext) -> bool:
    options = {**getattr(agent, "default_options", {}), **run.options}
    is_stored = options.get("store")
    if is_stored is None:
        is_stored = getattr(agent.client, "STORES_BY_DEFAULT", False)
    return bool(is_stored or run.service_session_id or options.get("conversation_id"))


class _Insertion(ChatMiddleware):
    """Changes each call of a tool loop alike, so that the thinking of this run stays valid."""

    def __init__(self, source_id: str, text: str) -> None:
        self._source_id = source_id
        self._text = text
        self._first_count: int | None = None

    async def process(self, context: ChatContext, call_next: Callable[[], Awaitable[None]]) -> None:
        messages = [*context.messages]
        if self._first_count is None:
            self._first_count = len(messages)
        earlier = range(min(self._first_count, len(messages)))
        prompts = [at for at in earlier if messages[at].role == "user" and messages[at].text]
        if binds_thinking(_model_of(context)):
            for at in earlier:
                messages[at] = _without_thinking(context, messages[at])
        if self._text:
            after_system = sum(each.role == "system" for each in messages[:1])
            # Without a source, a history that is saved at each call would take it for input.
            source = {"_attribution": {"source_id": self._source_id}}
            added = Message("user", [self._text], additional_properties=source)
            messages.insert(prompts[-1] if prompts else after_system, added)
        context.messages = [each for each in messages if each.contents]
        await call_next()


def _model_of(context: ChatContext) -> str:
    named = (context.options or {}).get("model") or getattr(context.client, "model", None)
    return f"{type(context.client).__name__} {named}"


def _without_thinking(context: ChatContext, message: Message) -> Message:
    contents = [each for each in message.contents if each.type != "text_reasoning"]
    if len(contents) == len(message.contents):
        return message
    changed = copy(message)
    changed.contents = contents
    if hasattr(context, "record_message_replacement"):  # for a compaction, in newer releases
        context.record_message_replacement(changed, message)
    return changed
