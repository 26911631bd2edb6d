"""Codex: `~/.codex/sessions/YEAR/MONTH/DAY/rollout-*.jsonl`, one event per line.

Early versions wrote the items without a wrapper, after a first line with the session's id and time.
"""

from __future__ import annotations

from typing import Any, Final

from node.importing.parsers.assistants.coding_turns import CodingTurns
from node.importing.parsers.piece import SourceFile

_EVENTS: Final = ("session_meta", "response_item", "event_msg", "turn_context")


def fits(line: dict[str, Any]) -> bool:
    """Whether a line is an event of a session."""
    is_event = line.get("type") in _EVENTS and isinstance(line.get("payload"), dict)
    return is_event or line == {"record_type": "state"} or _is_early_header(line)


def _is_early_header(line: dict[str, Any]) -> bool:
    return line.keys() - {"git"} == {"id", "timestamp", "instructions"}


class Transcript(CodingTurns):
    """Reads the lines of one file."""

    def __init__(self, file: SourceFile) -> None:
        super().__init__(file, "codex")
        self._session: dict[str, Any] = {}

    def read(self, line: dict[str, Any], at: str) -> None:
        """Take the next line."""
        payload = line.get("payload")
        item = payload if isinstance(payload, dict) else line
        if not self._session and (line.get("type") == "session_meta" or _is_early_header(line)):
            self._session = item
        if line.get("type") in ("session_meta", "turn_context"):
            git = item.get("git")
            self.enter(item.get("cwd"), isinstance(git, dict) and git.get("repository_url"))
        # The display's copy of a message proves that there was an answer.
        role = "assistant" if item.get("type") == "agent_message" else item.get("role")
        time = line.get("timestamp") or self._session.get("timestamp")
        self.take(line, at, self._session.get("id"), time, role, item)
