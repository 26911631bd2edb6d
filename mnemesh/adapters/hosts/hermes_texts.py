"""Tells a person's words from the texts that Hermes puts into the user's place."""

from __future__ import annotations

import re
from typing import Final

_NOTE: Final = re.compile(
    r"""\[(?:
        Replying\ to[^:\n]*:\ ".*?"
      | (?:The\ user\ (?:sent|attached)|Triggering\ message\ id|Note:\ model\ was).*?
      | (?:Voice\ input|voice\ message\ could\ not|USER\ INITIATED\ SKILLS\ RELOAD).*?
      | System\ note:\ (?:A\ new\ message|The\ previous\ turn).*?
    )\](?:\n\n|\s*\Z)
    | \[(?:Voice\ input[^\]]*|\d+\ images?)\]\s*""",
    re.DOTALL | re.VERBOSE,
)
"""What Hermes writes before a person's message, such as a quotation or a picture's description."""
_OF_HERMES: Final = re.compile(
    r"\[(?:ASYNC DELEGATION|IMPORTANT: |Background process |Continuing toward |System(?: note)?: "
    r"|SYSTEM: |Session was just handed off|CONTEXT COMPACTION|kanban\]|Content of "
    r"|/\w+\] The user |The user shared a location)"
    r"|\(The user sent a message with no text content\)"
)
"""The beginning of a report, a reminder, or a skill or file whose end cannot be told."""
_REACTION: Final = re.compile(r"^reaction:(?:added|removed):\S+$", re.MULTILINE)
_AFTER_OTHERS_MESSAGES: Final = "\n\n[New message]\n"
_BEFORE_FILES: Final = re.compile(r"\n\n--- (?:Attached Context|Context Warnings) ---\n")


def own_words(message: str) -> str:
    """What the person has said in a message; empty if nothing in it is certainly theirs."""
    text = message
    while note := _NOTE.match(text):
        text = text[note.end() :]
    if _OF_HERMES.match(text) or is_reaction(text):
        return ""
    text = _BEFORE_FILES.split(text, maxsplit=1)[0]
    return text.rpartition(_AFTER_OTHERS_MESSAGES)[2].strip()


def is_reaction(message: str) -> bool:
    """Whether a message reports an emoji on Feishu, which comes as a "dm" even from a group."""
    return _REACTION.search(message) is not None


def is_compacted(history: list[str]) -> bool:
    """Whether Hermes has replaced earlier turns of a conversation with a summary."""
    return any("[CONTEXT COMPACTION" in text for text in history)
