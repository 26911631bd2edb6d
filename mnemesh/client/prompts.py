"""Puts a context into a conversation, so that the model's provider accepts and caches it.

The context goes into the user's last message, which leaves all earlier messages as a prompt cache
has them. The next request lacks that context, and Claude refuses a thinking block once anything
before it has changed. So earlier thinking is left out, which Claude allows.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from mnemesh.client.exceptions import InvalidArgument

CACHE_MARK: Final = "cache_control"
_THINKING_FIELDS: Final = ("thinking_blocks", "reasoning_details")
"""Where LiteLLM and OpenRouter keep Claude's thinking in a message of Chat Completions."""
_THINKING_PARTS: Final = ("thinking", "redacted_thinking")
_RESULT_FIELDS: Final = frozenset(("toolResult", "function_response", "functionResponse"))
CLAUDE: Final = re.compile(r"claude|opus|sonnet|haiku|arn:aws[\w-]*:bedrock", re.IGNORECASE)


def with_context(messages: Sequence[Any], context: str) -> list[Any]:
    """The messages to send to a model, with a context in the user's last one.

    Claude's thinking before that message is left out. Give every step of a tool loop the same
    context. `messages` stay unchanged, so keep those as your history.
    """
    prompts = (at for at in reversed(range(len(messages))) if _is_prompt(messages[at]))
    at = next(prompts, None)
    if at is None:
        raise InvalidArgument("messages: none has the role user")
    prompt = with_text(_fields(messages[at]), context)
    return [*without_thinking(messages[:at]), prompt, *messages[at + 1 :]]


def binds_thinking(model: str) -> bool:
    """Whether the model is Claude. Some others refuse a tool loop that lacks their thinking."""
    return CLAUDE.search(model) is not None


def _is_prompt(message: Any) -> bool:
    fields = _fields(message)
    parts = map(_fields, fields.get("parts") or _parts_of(fields))
    is_result = any(x.get("type") == "tool_result" or x.keys() & _RESULT_FIELDS for x in parts)
    return fields.get("role") == "user" and not is_result


def with_text(prompt: Mapping[str, Any], text: str, part_type: str | None = None) -> dict[str, Any]:
    """A user's message with a further text, since some models refuse two in a row from the user.

    The text comes first, unless the message marks the end of what a cache should keep.
    """
    field = "parts" if "parts" in prompt else "content"
    own = prompt.get(field)
    if not isinstance(own, str | list | tuple):
        raise InvalidArgument("messages: the user's last one has no content")
    message = dict(prompt)
    if not text:
        return message
    if isinstance(own, str) and CACHE_MARK not in prompt:
        return message | {field: f"{text}\n\n{own}"}
    if CACHE_MARK in prompt:
        own = marked_parts(own, message.pop(CACHE_MARK))
    added = _text_part(text, part_type or _type_of_texts(own))
    is_cached = any(CACHE_MARK in each or "cachePoint" in each for each in map(_fields, own))
    return message | {field: [*own, added] if is_cached else [added, *own]}


def marked_parts(content: str | Sequence[Any], mark: object) -> list[Any]:
    """The parts of a message's content, the last with this mark for a prompt cache."""
    parts: Sequence[Any] = [_text_part(content, "text")] if isinstance(content, str) else content
    *others, last = parts
    return [*others, {**_fields(last), CACHE_MARK: mark}]


def has_thinking(message: Any) -> bool:
    """Whether a message has a block of thinking that its provider has signed."""
    fields = _fields(message)
    if fields.get("type") == "reasoning":  # the OpenAI Agents SDK notes which model wrote an item
        return binds_thinking(str((fields.get("provider_data") or {}).get("model")))
    holders = (fields, fields.get("provider_specific_fields") or {})
    has_field = any(each.get(name) for each in holders for name in _THINKING_FIELDS)
    return has_field or any(map(_is_thinking, _parts_of(fields)))


def without_thinking(messages: Iterable[Any]) -> list[Any]:
    """The messages without such blocks. One that had nothing else is left out."""
    kept = []
    for message in messages:
        if not has_thinking(message):
            kept.append(message)
            continue
        fields = _without_thinking_fields(_fields(message))
        if of_provider := fields.get("provider_specific_fields"):
            fields["provider_specific_fields"] = _without_thinking_fields(of_provider)
        if parts := _parts_of(fields):
            fields["content"] = [each for each in parts if not _is_thinking(each)]
        has_more = fields.get("content") or fields.get("tool_calls")
        if has_more and fields.get("type") != "reasoning":
            kept.append(fields)
    return kept


def _without_thinking_fields(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if name not in _THINKING_FIELDS}


def _is_thinking(part: Any) -> bool:
    fields = _fields(part)
    return fields.get("type") in _THINKING_PARTS or "reasoningContent" in fields  # Bedrock


def _parts_of(message: Mapping[str, Any]) -> Sequence[Any]:
    content = message.get("content")
    return content if isinstance(content, list | tuple) else ()


def _type_of_texts(parts: Sequence[Any]) -> str | None:
    """The type of a text beside these parts. Those of Gemini and Bedrock have none."""
    types = {_fields(each).get("type") for each in parts}
    if types == {None}:
        return None
    return "text" if types.isdisjoint(("input_text", "input_image", "input_file")) else "input_text"


def _text_part(text: str, kind: str | None) -> dict[str, str]:
    return {"text": text} if kind is None else {"type": kind, "text": text}


def _fields(given: Any) -> Mapping[str, Any]:
    """The fields of a mapping or of an SDK's object; a plain text has none."""
    if isinstance(given, Mapping):
        return given
    return given.model_dump(exclude_none=True) if hasattr(given, "model_dump") else {}
