"""Reduces a chat message, in the form of any common model API, to its speaker and text.

Reads OpenAI's Chat Completions and Responses, Anthropic's Messages, Gemini's contents and
LangChain's messages, as mappings or as the SDKs' pydantic objects. The client and the node's HTTP
API share it. Errors never contain the text.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

TOOL: Final = "tool"
MAX_DEPTH: Final = 8
"""Levels of parts within parts; a tool result with a document has three."""
MAX_UNIX_S: Final = 1 << 34
_ROLES_BY_TYPE: Final = {"human": "user", "ai": "assistant", "system": "system", "tool": TOOL}
_TOOL_OUTPUTS: Final = ("_output", "_result", "mcp_call")
"""Suffixes of the types of items and parts that carry what a tool returned."""
_TEXT_FIELDS: Final = ("text", "value", "refusal", "transcript", "stdout", "stderr")
_NESTED_FIELDS: Final = ("content", "parts", "output", "source", "audio", "resource")
_UNSPOKEN: Final = frozenset(("reasoning", "thinking", "redacted_thinking"))
_MEDIA: Final = re.compile("image|audio|video|file|document|screenshot|resource|^search_result$")
_MEDIA_FIELDS: Final = (
    *("source", "data", "base64", "resource", "image_url", "input_audio"),
    *("file", "file_id", "file_data", "file_url"),
)
_UNSTORABLE: Final = re.compile("[\x00\ud800-\udfff]")


def plain_message(given: object) -> dict[str, Any]:
    """The `role`, `content`, `name` and `created_at` of a message, with `content` as one text.

    Tool calls, reasoning and media have no text. A tool's output has the role `tool`, wherever the
    API puts it. NUL and unpaired surrogates, which PostgreSQL cannot store, become U+FFFD.

    Raises ValueError, with a message that continues the name of the message.
    """
    message = _plain(given)
    if not isinstance(message, Mapping):
        raise ValueError("must be an object with role and content")
    role = _role(message)
    is_item = message.get("role") is None and message.get("type") not in _ROLES_BY_TYPE
    content = _plain(message.get("output" if is_item and role == TOOL else "content"))
    if role in (TOOL, "function") and message.get("role") != "user":
        texts = _output_texts(content, 0)
    elif isinstance(content, str | Sequence | Mapping | None):
        texts = _texts({**message, "content": content}, 0)
    else:
        raise ValueError("must have text or a list of parts as its content")
    return {
        "role": role,
        "content": _UNSTORABLE.sub("\ufffd", "\n\n".join(filter(str.strip, texts))),
        "name": message.get("name"),
        "created_at": _moment(message.get("created_at")),
    }


def _plain(given: Any) -> Any:
    return given.model_dump(exclude_none=True) if hasattr(given, "model_dump") else given


def _role(message: Mapping[str, Any]) -> Any:
    role, kind = message.get("role"), message.get("type")
    if not isinstance(kind, str | None):
        raise ValueError("must have text as its type")
    if role == "user":
        parts = message.get("content", message.get("parts"))
        if isinstance(parts, list | tuple) and parts and all(map(_is_output, map(_plain, parts))):
            return TOOL
    if role is not None:
        return role
    if not kind or kind == "message":
        raise ValueError("must have a role")
    return _ROLES_BY_TYPE.get(kind, TOOL if _is_output(message) else "assistant")


def _is_output(part: object) -> bool:
    return isinstance(part, Mapping) and (
        str(part.get("type")).endswith(_TOOL_OUTPUTS) or _function_response(part) is not None
    )


def _function_response(part: Mapping[str, Any]) -> Any:
    """What a tool returned, in Gemini's form."""
    found = part.get("function_response") or part.get("functionResponse")
    return found.get("response") if isinstance(found, Mapping) else None


def _texts(part: Any, depth: int) -> Iterator[str]:
    if depth > 2 * MAX_DEPTH:  # a level is a list and an object
        raise ValueError(f"has parts nested more than {MAX_DEPTH} levels deep")
    part = _plain(part)
    if isinstance(part, str):
        yield part
    elif isinstance(part, list | tuple):
        for each in part:
            yield from _texts(each, depth + 1)
    elif isinstance(part, Mapping):
        yield from _part_texts(part, depth)


def _part_texts(part: Mapping[str, Any], depth: int) -> Iterator[str]:
    kind = str(part.get("type"))
    if kind in _UNSPOKEN or part.get("thought") is True:
        return
    if (response := _function_response(part)) is not None:
        yield from _output_texts(response, depth + 1)
    if kind == "text" and isinstance(part.get("data"), str):  # the source of a text document
        yield part["data"]
    for name in (*_NESTED_FIELDS, *_TEXT_FIELDS):
        value = part.get(name)
        if name in ("source", "audio") and isinstance(value, str):
            continue  # a URL, or encoded sound
        read = _output_texts if name == "content" and _is_output(part) else _texts
        yield from read(value, depth + 1)


def _output_texts(output: Any, depth: int) -> Iterator[str]:
    """The texts of a tool's output: of its content parts, or else its JSON."""
    parts = [*map(_plain, output)] if isinstance(output, list | tuple) else [output]
    if output is None or isinstance(output, str) or all(map(_is_part, parts)):
        yield from _texts(parts, depth)
        return
    try:
        yield json.dumps(output, ensure_ascii=False, default=str)
    except (TypeError, ValueError, RecursionError):
        raise ValueError("has a tool output that is not JSON-serialisable") from None


def _is_part(value: object) -> bool:
    """Whether this is a content part rather than a tool's own data."""
    if not isinstance(value, Mapping):
        return False
    kind = str(value.get("type"))
    has_text = kind.endswith("text") and "text" in value
    has_media = bool(_MEDIA.search(kind)) and not value.keys().isdisjoint(_MEDIA_FIELDS)
    return has_text or has_media or {"stdout", "outcome"} <= value.keys()


def _moment(given: Any) -> Any:
    """A time; OpenAI gives Unix seconds."""
    is_number = isinstance(given, int | float) and not isinstance(given, bool)
    return datetime.fromtimestamp(given, UTC) if is_number and 0 <= given < MAX_UNIX_S else given
