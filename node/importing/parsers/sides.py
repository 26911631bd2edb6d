"""Notices a chat of which only one side was read, as when an export keeps its answers elsewhere."""

from __future__ import annotations

from node.importing.parsers.piece import SourceFile
from storage.text.question import ASSISTANTS, ROLES, USERS

_NO_SIDE = ROLES - USERS - ASSISTANTS


class Sides:
    """The speakers of one chat, with and without text."""

    def __init__(self) -> None:
        self._with_text: set[str] = set()
        self._without_text: set[str] = set()

    def add(self, who: str | None, *, has_text: bool) -> None:
        """Count a message; `who` is None if not even its speaker could be read."""
        speaker = (who or "").casefold()
        if speaker not in _NO_SIDE:
            (self._with_text if has_text else self._without_text).add(speaker)

    def report(self, file: SourceFile) -> None:
        """Make a note if all text is from one speaker, although the chat has other messages."""
        others = self._without_text - self._with_text
        if len(self._with_text) != 1 or not others:
            return
        if self._with_text <= USERS:
            missing = "the assistant"
        elif self._with_text <= ASSISTANTS:
            missing = "the user"
        elif any(others):
            missing = "all speakers but one"
        else:
            return
        file.note(f"a whole side of a chat is missing: no text was found for {missing}")
