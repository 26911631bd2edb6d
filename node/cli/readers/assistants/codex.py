"""Codex: `~/.codex/sessions/YEAR/MONTH/DAY/rollout-*.jsonl`, one event per line.

Messages are read from `response_item` events; `event_msg` events repeat them for the display. Early
versions wrote the items without a wrapper, after a first line with the session's id and time.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from node.cli.readers.assistants.claude_code import LEFT_OUT
from node.cli.readers.content import text_of
from node.cli.readers.conversation import turn
from node.cli.readers.piece import Piece, ReadResult, SourceFile

_EVENTS: Final = ("session_meta", "response_item", "event_msg", "turn_context")
_INSERTED: Final = re.compile(
    r"\s*(?:<(?:environment_context|user_instructions|user_shell_command|turn_aborted|skill"
    r"|subagent_notification|/?image)\b|# AGENTS\.md instructions)"
)
"""The start of a part that the program sends in the user's name."""


def fits(line: dict[str, Any]) -> bool:
    """Whether a line is an event of a session."""
    is_event = line.get("type") in _EVENTS and isinstance(line.get("payload"), dict)
    return is_event or line == {"record_type": "state"} or _is_early_header(line)


def _is_early_header(line: dict[str, Any]) -> bool:
    return line.keys() - {"git"} == {"id", "timestamp", "instructions"}


class Transcript:
    """Reads the lines of one file."""

    def __init__(self, file: SourceFile) -> None:
        self._file = file
        self._session: dict[str, Any] = {}

    def read(self, line: dict[str, Any], at: str) -> Iterator[ReadResult]:
        """The message of a line, if it has one."""
        payload = line.get("payload")
        item = payload if isinstance(payload, dict) else line
        if not self._session and (line.get("type") == "session_meta" or _is_early_header(line)):
            self._session = item
        role, content = item.get("role"), item.get("content")
        is_said = line.get("type") in ("response_item", "message") and role in ("user", "assistant")
        parts = [*map(text_of, content if isinstance(content, list) else [content])]
        texts = [
            text
            for text in parts
            if is_said and text.strip() and not (role == "user" and _INSERTED.match(text))
        ]
        if not texts or len(texts) < len(parts):
            self._file.note(LEFT_OUT, at)
        if not texts:
            return
        time = line.get("timestamp") or self._session.get("timestamp")
        found = turn({"who": role, "text": "\n\n".join(texts), "time": time}, at, self._file)
        if isinstance(found, Piece) and self._session.get("id"):
            found = replace(found, conversation=f"codex:{self._session['id']}")
        yield found
