"""What the hook keeps about a session between its events, in a small file.

The hook keeps this, not the node, because only the hook knows whether a context arrived in time.
The file has no text, and losing it only makes a context repeat itself.
"""

from __future__ import annotations

import json
import os
import time
import zlib

from mnemesh.assistants.speakers import claude_code_message, cleaned, codex_message, is_narration

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

FOLDER = os.path.join(".daemon", "hooks")
KEPT_S = 30 * 86_400
"""How long after its last event a session can be resumed without repeating its contexts."""
MAX_SHOWN = 5_000
TAIL = 16 << 20
"""Bytes at the end of a transcript that are searched for the messages of a turn."""


class Progress:
    """The file of one session. `owner` has its `session`, `agent_id` and `user_id`."""

    def __init__(self, workspace: str, owner: dict[str, Any]) -> None:
        self._owner = owner
        self._folder = os.path.join(workspace, FOLDER)
        name = "".join(each for each in owner["session"][:64] if each.isascii() and each.isalnum())
        self._file = os.path.join(self._folder, f"{name}-{_checksum(json.dumps(owner)):08x}")
        try:
            with open(self._file, "rb") as file:
                saved = json.load(file)
        except (FileNotFoundError, ValueError):
            saved = {}
        self.shown: list[str] = saved.get("shown", [])
        """The keys of the entries that the model has received since the last compaction."""
        self.needs_opening: bool = saved.get("needs_opening", False)
        """Whether the context for the start of the session has yet to arrive."""
        self.is_answering: bool = saved.get("is_answering", False)
        """Whether there was a prompt whose answer has not ended."""
        self.is_compacted: bool = saved.get("is_compacted", False)
        """Whether there was a compaction since the last prompt."""
        self._read: int = saved.get("read", 0)
        self._unwritten: int | None = saved.get("unwritten")

    def save(self) -> None:
        """Replace the file."""
        saved = self._owner | {
            "shown": self.shown[-MAX_SHOWN:],
            "needs_opening": self.needs_opening,
            "is_answering": self.is_answering,
            "is_compacted": self.is_compacted,
            "read": self._read,
            "unwritten": self._unwritten,
        }
        for folder in (os.path.dirname(self._folder), self._folder):
            os.makedirs(folder, 0o700, exist_ok=True)
        fresh = f"{self._file}.{os.getpid()}"
        with open(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            file.write(json.dumps(saved).encode())
        os.rename(fresh, self._file)

    def delete_old(self) -> None:
        """Delete the files of sessions that ended long ago."""
        for entry in os.scandir(self._folder) if os.path.isdir(self._folder) else ():
            try:
                if entry.stat().st_mtime < time.time() - KEPT_S:
                    os.unlink(entry.path)
            except FileNotFoundError:  # another hook was first
                continue

    def new_answer(self, transcript: str | None, harness: str, last: str | None = None) -> str:
        """What the assistant has said since the user's prompt, and was not returned before.

        An event has only the `last` message of a turn, which is often just "Done."; the others are
        in the transcript. That file is written with a delay, so it may still lack the last one.
        """
        said = [*map(cleaned, self._new_messages(transcript, harness))][::-1]
        if said and _checksum(said[0]) == self._unwritten:
            del said[0]
        self._unwritten = None
        if (last := cleaned(last)) and not (said and last.endswith(said[-1])):
            said.append(last)
            self._unwritten = _checksum(last)
        kept = [text for text in said if text == last or not is_narration(text)]
        return "\n\n".join(filter(None, kept))

    def _new_messages(self, transcript: str | None, harness: str) -> Iterator[str]:
        """The assistant's messages, newest first."""
        if not transcript or not os.path.isfile(transcript):
            return
        with open(transcript, "rb") as file:
            size = os.fstat(file.fileno()).st_size
            start = file.seek(max(self._read if self._read <= size else 0, size - TAIL))
            lines = file.read().split(b"\n")
        self._read = start + sum(len(line) + 1 for line in lines[:-1])
        read = codex_message if harness == "codex" else claude_code_message
        for raw in reversed(lines):
            if b'"assistant"' not in raw and b'"user"' not in raw:
                continue
            try:
                line = json.loads(raw)
            except ValueError:  # the first line may be cut, and the last one unfinished
                continue
            message = read(line) if isinstance(line, dict) and not line.get("isSidechain") else None
            if message is not None and message.who == "assistant":
                yield message.text
            elif message is not None and not message.is_queued:
                return


def _checksum(text: str) -> int:
    return zlib.crc32(text.encode())
