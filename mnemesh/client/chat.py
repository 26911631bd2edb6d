"""Reduces a chat message, in the form of any common model API, to its speakers and their texts.

Reads the messages of OpenAI (Chat Completions and Responses), Anthropic, Gemini, Bedrock, Vercel's
AI SDK, LangChain and LlamaIndex, as mappings or as the SDKs' pydantic objects. The client and the
node's HTTP API share it. Errors never contain the text.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from enum import Enum
from itertools import groupby
from typing import Any, Final, NamedTuple, TypeGuard

from mnemesh.reasoning import may_have_reasoning, without_reasoning
from mnemesh.scrub import may_have_embedded, without_embedded

TOOL: Final = "tool"
DOCUMENT: Final = "document"
MAX_DEPTH: Final = 8
"""Levels of parts within parts; a tool result with a document has three."""
MAX_UNIX_S: Final = 1 << 34
MAX_TEXT_BYTES: Final = 1 << 20
"""No node stores a longer text."""
MAX_OUTPUT_BYTES: Final = 256 << 10
"""The longest tool output or document in a session. A history sends them again with every call."""
SHORTENED_BYTES: Final = 32 << 10
"""What is kept of a text beyond those limits."""
SHORTENED: Final = "\n[shortened by mnemesh]"
MAX_HISTORY_TEXTS: Final = 2_000
MAX_HISTORY_CHARS: Final = 500_000
"""The limits of a context's `history`."""

_MAX_BYTES_PER_CHAR: Final = 4
_PLAIN_FIELDS: Final = frozenset(("role", "content", "name", "created_at"))
_USUAL_ROLES: Final = frozenset(("user", "assistant", "system", TOOL))
_ASSISTANTS: Final = ("assistant", "ai", "model")
_ROLES_BY_TYPE: Final = {
    "human": "user",
    "ai": "assistant",
    "system": "system",
    "tool": TOOL,
    "function": TOOL,
}
_TOOL_OUTPUTS: Final = ("_output", "_result", "-result", "mcp_call")
"""Suffixes of the types of items and parts that carry what a tool returned."""
_WRAPPED_OUTPUTS: Final = {
    "function_response": "response",  # Gemini
    "functionResponse": "response",
    "code_execution_result": "output",
    "codeExecutionResult": "output",
    "toolResult": "content",  # Bedrock
    "toolInvocation": "result",  # version 4 of Vercel's AI SDK
}
"""Fields that make a part the output of a tool, each with the field inside that has the output."""
_DOCUMENTS: Final = frozenset(("document", "file", "input_file", "text-plain", "resource"))
_BODY_FIELDS: Final = ("parts", "blocks", "content")
"""A message with several of these has the same text in each, and the first says the most."""
_TEXT_FIELDS: Final = ("text", "value", "refusal", "transcript", "stdout", "stderr")
_NESTED_FIELDS: Final = (
    *("content", "parts", "output", "source", "audio", "resource", "document"),
    *("guardContent", "citationsContent"),  # Bedrock
)
_CALL_FIELDS: Final = ("tool_calls", "toolCalls", "function_call")
_NOT_SAID: Final = re.compile(
    "role|name|model|status|object|phase|sdk_.*|reasoning.*|thinking|annotations|images"
    "|.*(id|_at|type|reason|signature|metadata|kwargs|options|usage|control)|createdAt",
    re.IGNORECASE,
)
"""The names of fields that are known to hold something else than the words of a message."""
_UNSPOKEN: Final = frozenset(("reasoning", "thinking", "redacted_thinking", "compaction"))
_MEDIA: Final = re.compile(
    "image|audio|video|file|media|document|screenshot|resource|^search_result$"
)
_MEDIA_FIELDS: Final = (
    *("source", "data", "base64", "resource", "image_url", "input_audio"),
    *("file", "file_id", "file_data", "file_url"),
)
_UNSTORABLE: Final = re.compile("[\x00\ud800-\udfff]")


class Part(NamedTuple):
    """A text in a message. `speaker` is None for the words of the message's own author."""

    speaker: str | None
    text: str


def is_plain(given: object) -> TypeGuard[dict[str, Any]]:
    """Whether a message is a dict with a usual `role` and a `content` that needs no conversion.

    It may also have `name` and `created_at`, which are not checked. Most messages are like this,
    and a chat sends all of them again with each new one.
    """
    if type(given) is not dict or not _PLAIN_FIELDS.issuperset(given):
        return False
    role = given.get("role")
    text = given.get("content")
    if type(role) is not str or role not in _USUAL_ROLES or type(text) is not str:
        return False
    if may_have_reasoning(text) or may_have_embedded(text):
        return False
    return bool(text.strip()) and _is_storable(text)


def plain_messages(given: object) -> list[dict[str, Any]]:
    """A message as one or more, each with `role`, `name`, `created_at` and one text as `content`.

    A tool's output has the role `tool` and an attached text the role `document`, wherever the API
    puts them. Tool calls, reasoning and media have no text, nor has a data URL. NUL and unpaired
    surrogates, which PostgreSQL cannot store, become U+FFFD.

    Raises ValueError, with a message that continues the name of the message.
    """
    if is_plain(given):
        return [{"name": None, **given, "created_at": _moment(given.get("created_at"))}]
    message = _unwrapped(_plain(given))
    role = _role(message)
    parts = [part for part in _parts_of_message(message, role) if part.text.strip()]
    if not parts:
        _check_has_no_text(message)
    found = []
    for speaker, run in groupby(parts or [Part(None, "")], key=lambda part: part.speaker):
        text = "\n\n".join(without_embedded(part.text) for part in run)
        if speaker is None and role in _ASSISTANTS:
            text = without_reasoning(text)
        found.append(
            {
                "role": speaker or role,
                "content": text if _is_storable(text) else _UNSTORABLE.sub("\ufffd", text),
                "name": None if speaker else message.get("name"),
                "created_at": _moment(message.get("created_at")),
            }
        )
    return found


def prompt_text(content: object) -> str:
    """What the user says in a message's content; else the text of its other parts.

    Raises ValueError as `plain_messages` does.
    """
    messages = plain_messages({"role": "user", "content": content})
    own = [each for each in messages if each["role"] == "user"]
    return shortened("\n\n".join(each["content"] for each in own or messages), "user")


def latest_texts(history: Sequence[str]) -> list[str]:
    """The newest texts of a conversation that fit into a context's `history`."""
    kept: list[str] = []
    chars_left = MAX_HISTORY_CHARS
    for text in reversed(history[-MAX_HISTORY_TEXTS:]):
        if len(text) <= chars_left:
            kept.append(text if _is_storable(text) else _UNSTORABLE.sub("\ufffd", text))
            chars_left -= len(text)
    return kept[::-1]


def shortened(text: str, role: str, max_bytes: int = MAX_TEXT_BYTES) -> str:
    """The text, or its beginning with the note SHORTENED if it is too long for a turn."""
    if role in (TOOL, DOCUMENT):
        max_bytes = min(max_bytes, MAX_OUTPUT_BYTES)
    if len(text) * _MAX_BYTES_PER_CHAR <= max_bytes:
        return text
    encoded = text.encode()
    if len(encoded) <= max_bytes:
        return text
    kept_bytes = max(min(max_bytes, SHORTENED_BYTES) - len(SHORTENED), 0)
    return encoded[:kept_bytes].decode(errors="ignore") + SHORTENED


def is_shortened(text: str) -> bool:
    """Whether a text is a result of `shortened`."""
    return text.endswith(SHORTENED)


def _is_storable(text: str) -> bool:
    """Whether a text has no match of _UNSTORABLE; many times faster than a search for it."""
    if not text.isascii():
        try:
            text.encode()
        except UnicodeEncodeError:
            return False
    return "\x00" not in text


def _plain(given: Any) -> Any:
    return given.model_dump(exclude_none=True) if hasattr(given, "model_dump") else given


def _unwrapped(message: object) -> Mapping[str, Any]:
    """A message without the envelopes in which LangChain serialises it."""
    if not isinstance(message, Mapping):
        raise ValueError("must be an object with role and content")
    if "role" in message:
        return message
    data = message.get("data")
    if isinstance(data, Mapping) and "content" in data:
        return {**data, "type": message.get("type")}
    fields = message.get("kwargs")
    class_path = message.get("id")
    if isinstance(fields, Mapping) and isinstance(class_path, list) and class_path:
        return {**fields, "type": class_path[-1]}
    return message


def _role_by_type(kind: str) -> str | None:
    """The role for a type of LangChain, such as `human` or `HumanMessageChunk`."""
    return _ROLES_BY_TYPE.get(kind.removesuffix("Chunk").removesuffix("Message").lower())


def _role(message: Mapping[str, Any]) -> Any:
    role = message.get("role")
    kind = message.get("type")
    if not isinstance(kind, str | None):
        raise ValueError("must have text as its type")
    if role is not None:
        return role.value if isinstance(role, Enum) else role
    if not kind or kind == "message":
        raise ValueError("must have a role")
    if kind == "user":
        return kind
    return _role_by_type(kind) or (TOOL if _is_output(message) else "assistant")


def _is_item(message: Mapping[str, Any]) -> bool:
    """Whether it is an item of OpenAI's Responses, such as a tool call, and not a message."""
    kind = message.get("type")
    return message.get("role") is None and kind != "user" and not _role_by_type(str(kind))


def _parts_of_message(message: Mapping[str, Any], role: Any) -> Iterator[Part]:
    body = _plain(message.get("parts") or message.get("blocks") or message.get("content"))
    if role in (TOOL, "function"):
        output = _output_of(message) if _is_item(message) else body
        return (Part(None, text) for text in _output_texts(output, 0))
    if not isinstance(body, str | Sequence | Mapping | None):
        raise ValueError("must have text or a list of parts as its content")
    fields = {name: value for name, value in message.items() if name not in _BODY_FIELDS}
    if body and fields.get("text") == body:
        del fields["text"]
    return _parts(fields | {"content": body}, 0)


def _check_has_no_text(message: Mapping[str, Any]) -> None:
    """Raise ValueError if a message without readable text may have one under an unknown name."""
    if _is_item(message) or any(message.get(name) for name in _CALL_FIELDS):
        return
    is_users = message.get("role") == "user"
    bodies = [message.get(name) for name in _BODY_FIELDS]
    if not any(bodies) and (is_users or all(body is None for body in bodies)):
        _refuse_unknown_fields(message, (str, list, Mapping))


def _refuse_unknown_fields(fields: Mapping[str, Any], kinds: tuple[type, ...]) -> None:
    for name, value in fields.items():
        is_known = name in (*_TEXT_FIELDS, *_NESTED_FIELDS) or _NOT_SAID.fullmatch(str(name))
        if isinstance(value, kinds) and value and not is_known:
            shown = f"the unknown field {name}" if _is_short_name(name) else "an unknown field"
            raise ValueError(f"has no text, but {shown}; put the text into content")


def _is_short_name(name: object) -> bool:
    return re.fullmatch("[A-Za-z_]{1,32}", str(name)) is not None


def _kind(part: Mapping[str, Any]) -> str:
    return str(part.get("type") or part.get("block_type") or "")


def _is_output(part: Mapping[str, Any]) -> bool:
    kind = _kind(part)
    is_of_vercel = kind.startswith("tool-") or kind == "dynamic-tool"
    is_wrapped = any(part.get(name) for name in _WRAPPED_OUTPUTS)
    return kind.endswith(_TOOL_OUTPUTS) or is_of_vercel or is_wrapped


def _output_of(part: Mapping[str, Any]) -> Any:
    """What a tool returned; None for a call that has no result yet."""
    for name, field in _WRAPPED_OUTPUTS.items():
        if isinstance(wrapper := part.get(name), Mapping):
            return wrapper.get(field)
    values = (part.get(name) for name in ("output", "content", "result", "errorText", "stdout"))
    output = next((value for value in values if value is not None), None)
    if _kind(part) == "tool-result" and isinstance(output, Mapping) and "type" in output:
        return output.get("value", output)
    if _kind(part) == "web_search_tool_result" and isinstance(output, list):
        return [_without_ciphertext(_plain(each)) for each in output]
    return output


def _without_ciphertext(result: Any) -> Any:
    """A result of Anthropic's web search without the page, which only that API can read."""
    if not isinstance(result, Mapping):
        return result
    return {name: value for name, value in result.items() if name != "encrypted_content"}


def _parts(given: Any, depth: int) -> Iterator[Part]:
    if depth > 2 * MAX_DEPTH:  # a level is a list and an object
        raise ValueError(f"has parts nested more than {MAX_DEPTH} levels deep")
    given = _plain(given)
    if isinstance(given, str):
        yield Part(None, given)
    elif isinstance(given, list | tuple):
        for each in given:
            yield from _parts(each, depth + 1)
    elif isinstance(given, Mapping):
        yield from _parts_of_object(given, depth)


def _parts_of_object(part: Mapping[str, Any], depth: int) -> Iterator[Part]:
    kind = _kind(part)
    if kind in _UNSPOKEN or part.get("thought") is True:
        return
    if _is_output(part):
        yield from (Part(TOOL, text) for text in _output_texts(_output_of(part), depth + 1))
        return
    if kind == "text" and isinstance(part.get("data"), str):  # the source of a text document
        yield Part(None, part["data"])
        return
    names = [name for name in (*_NESTED_FIELDS, *_TEXT_FIELDS) if name in part]
    is_meant_as_text = depth <= 2 and (not kind or kind.endswith("text"))
    if not names and is_meant_as_text and part.keys().isdisjoint(_MEDIA_FIELDS):
        _refuse_unknown_fields(part, (str,))
    for name in names:
        if name in ("source", "audio") and isinstance(part[name], str):
            continue  # a URL, or encoded sound
        is_document = kind in _DOCUMENTS or name == DOCUMENT
        for inner in _parts(part[name], depth + 1):
            yield Part(DOCUMENT, inner.text) if is_document else inner


def _output_texts(output: Any, depth: int) -> Iterator[str]:
    """The texts of a tool's output: of its content parts, or else its JSON."""
    parts = [*map(_plain, output)] if isinstance(output, list | tuple) else [_plain(output)]
    if output is None or isinstance(output, str) or all(map(_is_part, parts)):
        yield from (part.text for part in _parts(parts, depth))
        return
    try:
        yield json.dumps(output, ensure_ascii=False, default=str)
    except (TypeError, ValueError, RecursionError):
        raise ValueError("has a tool output that is not JSON-serialisable") from None


def _is_part(value: object) -> bool:
    """Whether this is a content part rather than a tool's own data."""
    if not isinstance(value, Mapping):
        return False
    kind = _kind(value)
    has_text = "text" in value and (kind.endswith("text") or len(value) == 1)
    has_media = bool(_MEDIA.search(kind)) and not value.keys().isdisjoint(_MEDIA_FIELDS)
    is_result = kind.startswith("tool-") or any(name in value for name in _WRAPPED_OUTPUTS)
    is_fetched = kind == "web_fetch_result"
    return has_text or has_media or is_result or is_fetched or {"stdout", "outcome"} <= value.keys()


def _moment(given: Any) -> Any:
    """A time; OpenAI gives Unix seconds."""
    if given is None:
        return None
    is_number = isinstance(given, int | float) and not isinstance(given, bool)
    return datetime.fromtimestamp(given, UTC) if is_number and 0 <= given < MAX_UNIX_S else given
