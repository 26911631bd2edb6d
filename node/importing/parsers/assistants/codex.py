"""Codex: `~/.codex/sessions/YEAR/MONTH/DAY/rollout-*.jsonl`, one event per line.

Early versions wrote the items without a wrapper, after a first line with the session's id and time.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from mnemesh.assistants.speakers import codex_message, codex_prompter
from node.importing.parsers.assistants.coding_turns import CodingTurns
from node.importing.parsers.piece import Piece, ReadResult, SourceFile

_EVENTS: Final = ("session_meta", "response_item", "event_msg", "turn_context")


def fits(line: dict[str, Any]) -> bool:
    """Whether a line is an event of a session."""
    is_event = line.get("type") in _EVENTS and isinstance(line.get("payload"), dict)
    return is_event or line == {"record_type": "state"} or _is_early_header(line)


def _is_early_header(line: dict[str, Any]) -> bool:
    return line.keys() - {"git"} == {"id", "timestamp", "instructions"}


class Transcript:
    """Reads the lines of one file."""

    def __init__(self, file: SourceFile) -> None:
        self._turns = CodingTurns(file)
        self._session: dict[str, Any] = {}

    def read(self, line: dict[str, Any], at: str) -> Iterator[ReadResult]:
        """The message of a line, if it has one."""
        payload = line.get("payload")
        item = payload if isinstance(payload, dict) else line
        if not self._session and (line.get("type") == "session_meta" or _is_early_header(line)):
            self._session = item
        if line.get("type") in ("session_meta", "turn_context"):
            git = item.get("git")
            self._turns.enter(item.get("cwd"), isinstance(git, dict) and git.get("repository_url"))
        message = codex_message(line, codex_prompter(self._session))
        if message is None and item.get("role") in ("user", "assistant"):
            self._turns.pass_over(item["role"], item)
        elif item.get("type") == "agent_message":  # the display's copy proves there was an answer
            self._turns.pass_over("assistant", item)
        time = line.get("timestamp") or self._session.get("timestamp")
        found = self._turns.turn(message, time, at)
        if isinstance(found, Piece) and self._session.get("id"):
            found = replace(found, conversation=f"codex:{self._session['id']}")
        if found is not None:
            yield found
