"""Telegram: `result.json` of one chat or of all; a text may be a list of styled spans."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from node.importing.parsers.content import text_of
from node.importing.parsers.conversation import Extracted, list_if_any, turns
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile


def _conversations(value: Any) -> list[Any]:
    if not isinstance(value, dict):
        return []
    parts = [value.get("chats"), value.get("left_chats")]
    every = [chat for part in parts if isinstance(part, dict) for chat in part.get("list") or ()]
    return list_if_any(every or value, lambda chat: {"type", "id", "messages"} <= chat.keys())


def _read(conversation: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The messages of a chat, without system messages such as joins."""
    yield from turns(
        map(_extracted, conversation["messages"]),
        file,
        f"telegram:{conversation['id']}",
        conversation.get("name"),
    )


def _extracted(message: Any) -> Extracted:
    if not isinstance(message, dict) or message.get("type", "message") != "message":
        return Extracted({})
    fields = {
        "id": message.get("id"),
        "who": message.get("from") or message.get("from_id"),
        "text": _text(message),
        "time": message.get("date_unixtime") or message.get("date"),
    }
    return Extracted(fields, message)


def _text(message: dict[str, Any]) -> str:
    """A message's text with its link URLs; for a poll, the question and the answers."""
    spans = message.get("text")
    if isinstance(spans, list):
        spans = [
            [span, f" ({span['href']})"] if isinstance(span, dict) and span.get("href") else span
            for span in spans
        ]
    poll = message.get("poll")
    if spans or not isinstance(poll, dict):
        return text_of(spans, between="")
    return "\n- ".join([str(poll.get("question")), *map(text_of, poll.get("answers") or ())])


READER: Final = ExportParser(_conversations, _read, is_personal=True)
