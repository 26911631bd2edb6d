"""ChatGPT and DeepSeek: `conversations.json`, a tree of edits and answers per conversation."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from node.importing.parsers.content import first_of, text_of
from node.importing.parsers.conversation import Extracted, branch, list_if_any, turns
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile

_SPEAKERS: Final = ("user", "assistant")
_FRAGMENTS: Final = {"REQUEST": "user", "RESPONSE": "assistant"}
"""Speaker for each fragment type of a DeepSeek message."""
_HIDDEN_TYPES: Final = frozenset(
    {"thoughts", "reasoning_recap", "user_editable_context", "model_editable_context"}
)


def _conversations(value: Any) -> list[Any]:
    return list_if_any(value, lambda conversation: isinstance(conversation.get("mapping"), dict))


def _read(conversation: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The user and assistant messages on the current branch."""
    nodes = {name: node for name, node in conversation["mapping"].items() if isinstance(node, dict)}
    parents = {name: node.get("parent") for name, node in nodes.items()}
    last = conversation.get("current_node")
    if last not in nodes:
        newest = sorted(nodes, key=lambda name: _time(nodes[name]))  # a stable sort
        last = newest[-1] if newest else None
    name = first_of(conversation, ("conversation_id", "id"))
    program = "deepseek" if "inserted_at" in conversation else "chatgpt"
    yield from turns(
        [_visible(nodes[name].get("message")) for name in branch(parents, last, file)],
        file,
        None if name is None else f"{program}:{name}",
        conversation.get("title"),
    )


def _time(node: Mapping[str, Any]) -> float:
    message = node.get("message")
    time = message.get("create_time") if isinstance(message, dict) else None
    return time if isinstance(time, int | float) else 0


def _visible(message: Any) -> Extracted:
    """The message's id, speaker, text and time; only the speaker for a hidden message."""
    if not isinstance(message, dict):
        return Extracted({})
    if isinstance(message.get("fragments"), list):
        return Extracted(_of_fragments(message), message)
    author = message.get("author")
    content = message.get("content")
    role = author.get("role") if isinstance(author, dict) else None
    metadata = message.get("metadata")
    is_hidden = isinstance(metadata, dict) and metadata.get("is_visually_hidden_from_conversation")
    if is_hidden or message.get("recipient") not in (None, "all"):
        return Extracted({"who": role})
    if role not in _SPEAKERS or not isinstance(content, dict):
        return Extracted({"who": role}, message)
    if content.get("content_type") in _HIDDEN_TYPES:
        return Extracted({"who": role})
    fields = {
        "id": message.get("id"),
        "who": role,
        "text": text_of(content),
        "time": message.get("create_time"),
    }
    return Extracted(fields, message)


def _of_fragments(message: Mapping[str, Any]) -> dict[str, Any]:
    parts = [part for part in message["fragments"] if isinstance(part, dict)]
    visible = [part for part in parts if part.get("type") in _FRAGMENTS]
    if not visible:
        return {}
    return {
        "who": _FRAGMENTS[visible[0]["type"]],
        "text": text_of([part.get("content") for part in visible]),
        "time": message.get("inserted_at"),
    }


READER: Final = ExportParser(_conversations, _read, is_personal=True)
