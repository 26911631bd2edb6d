"""JSON: application exports, detected by content, and lists of memories."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from node.cli.readers import message_list, meta, slack, telegram
from node.cli.readers.assistants import chatgpt, claude, gemini, grok
from node.cli.readers.piece import ExportReader, Fault, ReadResult, Skipped, SourceFile

EXPORTS: Final = (
    chatgpt.READER,
    claude.READER,
    gemini.READER,
    grok.READER,
    telegram.READER,
    slack.READER,
    meta.READER,  # Messenger and Instagram
    message_list.READER,
    message_list.RECORD_READER,
)


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The conversations and memories of a file, read by the first matching reader in EXPORTS."""
    text = file.read()
    try:
        value = json.loads(text)
    except json.JSONDecodeError as error:
        hint = "; --format jsonl reads one object a line" if error.msg == "Extra data" else ""
        yield Fault(f":{error.lineno}", f"is not JSON: {error.msg}{hint}")
        return
    except (ValueError, RecursionError) as error:
        yield Fault("", f"is not JSON: {error}")
        return
    for reader in EXPORTS:
        conversations = reader.conversations(value)
        if conversations:
            yield from _read_conversations(reader, conversations, file.path)
            return
    yield Skipped("is neither a chat export nor a list of memories")


def _read_conversations(
    reader: ExportReader, conversations: Sequence[Any], file: Path
) -> Iterator[ReadResult]:
    """The messages of all conversations; a damaged one does not stop the others."""
    for number, conversation in enumerate(conversations, 1):
        at = f"[{number}]" if len(conversations) > 1 else ""
        try:
            for found in reader.read(conversation, file):
                yield found if isinstance(found, Skipped) else replace(found, at=f"{at}{found.at}")
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            yield Fault(at, f"is damaged: {type(error).__name__} {error}")
