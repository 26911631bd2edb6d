"""Claude Code: `~/.claude/projects/PROJECT/SESSION.jsonl`, one event per line.

Only what the user and the assistant said is read. Tool calls and their results are large, and often
contain files and secrets. The working directory is not stored.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from node.cli.readers.content import text_of
from node.cli.readers.conversation import turn
from node.cli.readers.piece import Piece, ReadResult, SourceFile

LEFT_OUT: Final = "left out: tool calls, reasoning and other events that are not conversation"
_MARKERS: Final = ("sessionId", "leafUuid", "isSnapshotUpdate", "parentUuid")
_EVENTS: Final = frozenset(
    {
        *("user", "assistant", "summary", "system", "progress", "attachment", "custom-title"),
        *("file-history-snapshot", "queue-operation", "permission-mode"),
    }
)
_INSERTED: Final = re.compile(
    r"<(system-reminder|local-command-[a-z]+|command-message|bash-std(?:out|err)|ide_[a-z_]+"
    r"|task-notification)>.*?(?:</\1>|\Z)|\A\[Request interrupted by user[^\]]*\]",
    re.DOTALL,
)
"""Text that the program adds to the user's messages."""
_COMMAND: Final = re.compile(r"</?command-(?:name|args)>")


def fits(line: dict[str, Any]) -> bool:
    """Whether a line is an event of a transcript."""
    kind = str(line.get("type"))
    if kind in ("user", "assistant"):
        return isinstance(line.get("message"), dict) and ("uuid" in line or "sessionId" in line)
    return kind in _EVENTS and any(name in line for name in _MARKERS)


class Transcript:
    """Reads the lines of one file."""

    def __init__(self, file: SourceFile) -> None:
        self._file = file

    def read(self, line: dict[str, Any], at: str) -> Iterator[ReadResult]:
        """The message of a line, if it has one."""
        message, role = line.get("message"), line.get("type")
        is_inserted = any(map(line.get, ("isMeta", "isCompactSummary", "isApiErrorMessage")))
        text = given = ""
        if role in ("user", "assistant") and isinstance(message, dict) and not is_inserted:
            text = given = text_of(message.get("content"))
        if role == "user":
            text = _COMMAND.sub("", _INSERTED.sub("", text))
        if text != given or not text.strip():
            self._file.note(LEFT_OUT, at)
        if not text.strip():
            return
        # In a subagent's thread, the prompts come from the assistant.
        who = "assistant" if line.get("isSidechain") else role
        said = {"who": who, "text": text.strip(), "time": line.get("timestamp")}
        found = turn(said, at, self._file)
        if isinstance(found, Piece):
            session, key = line.get("sessionId"), line.get("uuid")
            agent = f"/{line['agentId']}" if line.get("agentId") else ""
            conversation = f"claude-code:{session}{agent}" if session else None
            found = replace(found, conversation=conversation, key=str(key) if key else None)
        yield found
