"""Claude Code: `~/.claude/projects/PROJECT/SESSION.jsonl`, one event per line."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from mnemesh.assistants.speakers import claude_code_message
from node.importing.parsers.assistants.coding_turns import CodingTurns
from node.importing.parsers.piece import Piece, ReadResult, SourceFile

_MARKERS: Final = ("sessionId", "leafUuid", "isSnapshotUpdate", "parentUuid")
_EVENTS: Final = frozenset(
    {
        *("summary", "system", "progress", "attachment", "custom-title"),
        *("file-history-snapshot", "queue-operation", "permission-mode"),
    }
)


def fits(line: dict[str, Any]) -> bool:
    """Whether a line is an event of a transcript."""
    kind = str(line.get("type"))
    if kind in ("user", "assistant"):
        return isinstance(line.get("message"), dict) and ("uuid" in line or "sessionId" in line)
    return kind in _EVENTS and any(name in line for name in _MARKERS)


class Transcript:
    """Reads the lines of one file."""

    def __init__(self, file: SourceFile) -> None:
        self._turns = CodingTurns(file)

    def read(self, line: dict[str, Any], at: str) -> Iterator[ReadResult]:
        """The message of a line, if it has one."""
        self._turns.enter(line.get("cwd"))
        message = claude_code_message(line)
        if message is None and line.get("type") in ("user", "assistant"):
            body = line.get("message")
            self._turns.pass_over(line["type"], body if isinstance(body, dict) else line)
        found = self._turns.turn(message, line.get("timestamp"), at)
        if isinstance(found, Piece):
            session = line.get("sessionId")
            key = line.get("uuid")
            agent = f"/{line['agentId']}" if line.get("agentId") else ""
            conversation = f"claude-code:{session}{agent}" if session else None
            found = replace(found, conversation=conversation, key=str(key) if key else None)
        if found is not None:
            yield found
