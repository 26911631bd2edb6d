"""The turns of a coding assistant's transcript, stored as the hook would have stored them.

So they are filtered and private, and belong to the repository in which the session began.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from mnemesh.assistants.repository import OFF, off_marker, remote_name, repository
from mnemesh.assistants.speakers import Message
from mnemesh.credentials import REDACTED
from node.importing.parsers.conversation import turn
from node.importing.parsers.piece import Fault, Piece, SourceFile
from node.importing.parsers.sides import Content
from node.importing.parsers.textless import content_of
from storage.filters import REPOSITORY

LEFT_OUT: Final = "left out: tool calls, reasoning, private text and other events"
TURNED_OFF: Final = f"left out: turns in a folder with the file {OFF}"


class CodingTurns:
    """Makes the pieces of one file."""

    def __init__(self, file: SourceFile) -> None:
        self._file = file
        self._first: str | None = None
        self._folder: str | None = None
        self._repository: str | None = None
        self._is_off = False

    def enter(self, folder: object, remote: object = None) -> None:
        """Set the folder of the following turns; `remote` is used if the folder is gone."""
        if not isinstance(folder, str) or "\0" in folder or folder in ("", self._folder):
            return
        self._folder, self._first = folder, self._first or folder
        if self._repository is None:
            is_gone = isinstance(remote, str) and not Path(folder).exists()
            known = remote_name(str(remote)) if is_gone else None
            self._repository = known or repository(folder)
        self._is_off = bool(off_marker(folder) or off_marker(self._first))

    def pass_over(self, who: str, original: dict[str, Any]) -> None:
        """Count a message that gave no text. Plain text in it was left out on purpose."""
        content = original.get("content")
        parts = content if isinstance(content, list) else [content]
        texts = (part.get("text") if isinstance(part, dict) else part for part in parts)
        has_plain_text = any(isinstance(text, str) and text.strip() for text in texts)
        self._file.sides.add(who, Content.OTHER if has_plain_text else content_of(original))

    def turn(self, message: Message | None, time: object, at: str) -> Piece | Fault | None:
        """The piece for the message of a line; None if there is nothing to store."""
        if message is not None:
            self._file.sides.add(message.who, Content.TEXT if message.text else Content.OTHER)
        if message is None or not message.text or self._is_off:
            self._file.note(TURNED_OFF if message and self._is_off else LEFT_OUT, at)
            return None
        self._file.note(f"replaced by {REDACTED}: credentials", at, message.text.count(REDACTED))
        found = turn({"who": message.who, "text": message.text, "time": time}, at, self._file)
        if isinstance(found, Fault):
            return found
        metadata = {**found.fields.get("metadata", {}), "role": message.who}
        if self._repository is not None:
            metadata[REPOSITORY] = self._repository
        own = {"visibility": "global" if self._file.share else "private", "metadata": metadata}
        return replace(found, fields={**found.fields, **own})
