"""Messenger and Instagram: `message_1.json`, newest first, its UTF-8 misdecoded as Latin-1."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from node.importing.parsers.conversation import Extracted, list_if_any, turns
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile


def _conversations(value: Any) -> list[Any]:
    return list_if_any(
        value,
        lambda conversation: {"participants", "messages", "thread_path"} <= conversation.keys(),
    )


def _read(conversation: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The messages of a thread, the oldest first."""
    yield from turns(
        map(_extracted, reversed(conversation["messages"])),
        file,
        f"meta:{conversation['thread_path']}",
        _repaired(conversation.get("title")),
    )


def _extracted(message: dict[str, Any]) -> Extracted:
    fields = {
        "who": _repaired(message.get("sender_name")),
        "text": _repaired(message.get("content")),
        "time": message.get("timestamp_ms"),
    }
    return Extracted(fields, message)


def _repaired(text: Any) -> Any:
    try:
        return text.encode("latin-1").decode("utf-8") if isinstance(text, str) else None
    except UnicodeError:
        return text


READER: Final = ExportParser(_conversations, _read, is_personal=True)
