"""Open WebUI and Qwen Chat: a list of records, each with a conversation under `chat`.

The exports of one chat, of a user's chats and of all users' chats have the same form. In the oldest
form, the conversation is the record itself. `history` is the tree of all edits and answers, and
`messages` is a copy of one branch, which may be missing or out of date.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from node.importing.parsers.content import text_of
from node.importing.parsers.conversation import Extracted, branch, list_if_any, turns
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile

SEVERAL_USERS: Final = "guessed: these are the chats of several users, so each keeps its user_id"
_SPEAKERS: Final = ("user", "assistant")
_SHARED_COPY: Final = "shared-"
"""Starts the `user_id` of the copy that is made when a chat is shared as a link."""
_HIDDEN_BLOCK: Final = re.compile(
    r'^<details\s+type="(?:reasoning|tool_calls|code_interpreter)".*?(?:</details>\s*|\Z)'
    r"|\A\s*<(think|thinking)>.*?(?:</\1>\s*|\Z)",
    re.DOTALL | re.MULTILINE,
)
"""Reasoning or a tool call within an answer. An answer that was stopped leaves it unclosed."""


def fits(record: Any) -> bool:
    """Whether a JSON value is a record of this export."""
    chat = record.get("chat", record) if isinstance(record, dict) else None
    if not isinstance(chat, dict):
        return False
    return bool(_tree(chat)) or (chat is not record and isinstance(chat.get("messages"), list))


def has_several_users(records: Iterable[Any]) -> bool:
    """Whether the records are an administrator's export of the chats of different people."""
    owners = {_owner(record) for record in records if fits(record)}
    return sum(1 for owner in owners if owner and not owner.startswith(_SHARED_COPY)) > 1


def _owner(record: Mapping[str, Any]) -> str:
    return str(record.get("user_id") or "")


def records_in(value: Any) -> list[Any]:
    """The records of a JSON value; empty if it is in another format."""
    if isinstance(value, dict) and not fits(value):
        value = value.get("data")  # Qwen Chat wraps the export of all chats
    return list_if_any(value, fits)


def _read(record: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The user and assistant messages on the branch that the chat shows."""
    if _owner(record).startswith(_SHARED_COPY):
        file.note("left out: the copies of chats that were shared as links")
        return
    user_id = None
    if file.has_several_users:
        user_id = _owner(record)
        if not user_id:
            raise ValueError("the chat has no user_id, although the file has several users")
        file.note(SEVERAL_USERS)
    chat = record.get("chat", record)
    title = record.get("title") or chat.get("title")
    time = record.get("created_at") or chat.get("timestamp")
    messages = []
    for message in _current_branch(chat, file):
        time = message.get("timestamp") or time
        fields = {
            "id": message.get("id"),
            "who": message.get("role"),
            "text": _visible_text(message, file),
            "time": time,
            "user_id": user_id,
            "files": message.get("files"),  # so that the report says that they are left out
        }
        has_hidden_block = _HIDDEN_BLOCK.search(text_of(message.get("content")))
        messages.append(Extracted(fields, None if has_hidden_block else message))
    yield from turns(messages, file, _conversation_name(record, title), title)


def _conversation_name(record: Mapping[str, Any], title: object) -> str | None:
    if "chat" not in record and "messages" in record:
        return None  # earlier releases imported this form as a part of its file, under those ids
    chat_id = str(record.get("id") or "")
    if not chat_id or chat_id.startswith("local"):  # a temporary chat has no id of its own
        return f"#{title or ''}"
    return f"open-webui:{chat_id}"


def _tree(chat: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """The messages of all branches by their ids."""
    history = chat.get("history")
    messages = history.get("messages") if isinstance(history, dict) else None
    if not isinstance(messages, dict):
        return {}
    return {
        message_id: message
        for message_id, message in messages.items()
        if isinstance(message, dict) and "role" in message
    }


def _current_branch(chat: Mapping[str, Any], file: SourceFile) -> list[Any]:
    tree = _tree(chat)
    if not tree:
        return list(chat.get("messages") or ())
    parents = {message_id: message.get("parentId") for message_id, message in tree.items()}
    last = chat["history"].get("currentId")
    if last not in tree:
        file.note("guessed: the newest branch of a chat is the current one")
        answered = set(parents.values())
        leaves = [message_id for message_id in reversed(tree) if message_id not in answered]
        last = max(leaves or tree, key=lambda message_id: tree[message_id].get("timestamp") or 0)
    return [tree[message_id] for message_id in branch(parents, last, file)]


def _visible_text(message: Mapping[str, Any], file: SourceFile) -> str:
    """What the user or the assistant said; empty for a system prompt or the result of a tool."""
    if message.get("role") not in _SPEAKERS:
        return ""
    text = text_of(message.get("content"))
    if message["role"] == "user":
        return text
    text, hidden_count = _HIDDEN_BLOCK.subn("", text)
    if not text.strip():  # newer versions and Qwen Chat keep an answer as a list of items
        items = message.get("output") or message.get("content_list") or []
        said = [text_of(item, between="") for item in items if _is_said(item)]
        hidden_count += len(items) - len(said)
        text = "\n\n".join(said)
    file.note("left out: images, reasoning and tool calls within messages", count=hidden_count)
    return text.strip()


def _is_said(item: Mapping[str, Any]) -> bool:
    return item.get("type") == "message" or item.get("phase") == "answer"


READER: Final = ExportParser(records_in, _read, is_personal=True)
