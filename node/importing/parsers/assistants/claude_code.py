"""Claude Code: `~/.claude/projects/PROJECT/SESSION.jsonl`, one event per line."""

from __future__ import annotations

from typing import Any, Final

from node.importing.parsers.assistants.coding_turns import CodingTurns
from node.importing.parsers.piece import SourceFile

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


class Transcript(CodingTurns):
    """Reads the lines of one file."""

    def __init__(self, file: SourceFile) -> None:
        super().__init__(file, "claude-code")

    def read(self, line: dict[str, Any], at: str) -> None:
        """Take the next line."""
        self.enter(line.get("cwd"))
        role = line.get("type")
        body = line.get("message")
        original = body if isinstance(body, dict) else line
        self.take(line, at, line.get("sessionId"), line.get("timestamp"), role, original)
