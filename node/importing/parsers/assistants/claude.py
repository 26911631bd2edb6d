"""Claude: `conversations.json`, a tree of messages for each conversation."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from node.importing.parsers.assistants.claude_documents import read_documents
from node.importing.parsers.content import text_of
from node.importing.parsers.conversation import Extracted, branch, list_if_any, turns
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile


def _conversations(value: Any) -> list[Any]:
    return list_if_any(
        value, lambda conversation: isinstance(conversation.get("chat_messages"), list)
    )


def _read(conversation: Any, file: SourceFile) -> Iterator[ReadResult]:
    """The messages on the current branch, then the documents that Claude wrote in them."""
    messages = [each for each in conversation["chat_messages"] if isinstance(each, dict)]
    if messages and all(each.get("parent_message_uuid") for each in messages):
        by_id = {str(each.get("uuid")): each for each in messages}
        parents = {name: str(each["parent_message_uuid"]) for name, each in by_id.items()}
        last = str(conversation.get("current_leaf_message_uuid") or messages[-1].get("uuid"))
        messages = [by_id[name] for name in branch(parents, last, file)]
    uuid = conversation.get("uuid")
    sequence = None if uuid is None else f"claude:{uuid}"
    parts = (part for each in messages for part in _parts(each))
    yield from turns(parts, file, sequence, conversation.get("name"))
    yield from read_documents(messages, file, sequence)


def _parts(message: dict[str, Any]) -> Iterator[Extracted]:
    """Yield a message, then each attachment with text, headed by its file name."""
    said = {"who": message.get("sender"), "time": message.get("created_at")}
    text = message["content"] if text_of(message.get("content")) else message.get("text")
    yield Extracted(said | {"id": message.get("uuid"), "text": text}, message)
    for number, file in enumerate(message.get("attachments") or (), 1):
        text = file.get("extracted_content")
        if text:
            name = file.get("file_name")
            text = f"{name}\n\n{text}" if name else text
            yield Extracted(said | {"id": f"{message.get('uuid')}/{number}", "text": text})


READER: Final = ExportParser(_conversations, _read, is_personal=True)
