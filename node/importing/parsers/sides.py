"""Notices a chat of which only one side was read, as when an export keeps its answers elsewhere."""

from __future__ import annotations

from collections import Counter
from enum import Enum, auto
from typing import Final

from storage.text.question import ASSISTANTS, ROLES, USERS

_SIDES: Final = USERS | ASSISTANTS
_NO_SIDE: Final = ROLES - _SIDES
_SUSPICIOUS_BLANKS: Final = 2
"""One blank answer is one that failed or was stopped."""


class Content(Enum):
    """What a message holds."""

    TEXT = auto()
    UNREAD_TEXT = auto()  # in a place where its reader does not look
    OTHER = auto()  # such as a notice, an attachment or a tool call
    BLANK = auto()


class Sides:
    """The speakers of one chat, and what their messages hold."""

    def __init__(self) -> None:
        self._with_text: set[str] = set()
        self._with_unread_text: set[str] = set()
        self._blanks = Counter[str]()

    def add(self, who: str | None, content: Content) -> None:
        """Count a message; `who` is None if not even its speaker could be read."""
        speaker = (who or "").casefold()
        if speaker == "tool":  # it works for the assistant
            self.add("assistant", Content.OTHER)
        if speaker in _NO_SIDE:
            return
        if content is Content.TEXT:
            self._with_text.add(speaker)
        elif content is Content.UNREAD_TEXT:
            self._with_unread_text.add(speaker)
        elif content is Content.BLANK:
            self._blanks[speaker] += 1
        else:  # an image or a tool call often comes with a blank message
            self._blanks[speaker] -= 1

    def warning(self) -> str | None:
        """The note to make if all text is from one speaker, and that of another was lost.

        Among people, anyone may stay silent, so only unread text shows a loss. A user and an
        assistant take turns, so blank messages show it too.
        """
        blank = {side for side in _SIDES if self._blanks[side] >= _SUSPICIOUS_BLANKS}
        lost = (self._with_unread_text | blank) - self._with_text
        if len(self._with_text) != 1 or not lost:
            return None
        if self._with_text <= USERS:
            missing = "the assistant"
        elif self._with_text <= ASSISTANTS:
            missing = "the user"
        elif any(lost):
            missing = "all speakers but one"
        else:
            return None
        return f"a whole side of a chat is missing: no text was found for {missing}"
