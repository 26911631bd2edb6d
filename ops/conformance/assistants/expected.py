"""What should become of each text of a scenario, which notes that as it uses the text."""

from __future__ import annotations

import msgspec

from ops.conformance.assistants.memory import Turn


class Said(msgspec.Struct, frozen=True):
    """A text that exactly one turn must hold.

    Unless it `is_whole`, that turn may hold more, such as the question that the text answers.
    """

    speaker: str
    text: str
    is_whole: bool = False


class Expected:
    """The methods return their text."""

    def __init__(self) -> None:
        self.said: list[Said] = []
        self.unwanted: list[str] = []
        self.tolerated: list[str] = []
        self.forgotten_turns: list[Turn] = []
        """Those whose ids were passed to `forget`."""

    def prompt(self, text: str, speaker: str = "user") -> str:
        self.said.append(Said(speaker, text, is_whole=True))
        return text

    def typed(self, text: str) -> str:
        """What the person types into a dialog, or after a command."""
        self.said.append(Said("user", text))
        return text

    def answer(self, text: str) -> str:
        self.said.append(Said("assistant", text))
        return text

    def never(self, text: str) -> str:
        self.unwanted.append(text)
        return text

    def either(self, text: str) -> str:
        """What may be stored or not, such as an option that the person has only chosen."""
        self.tolerated.append(text)
        return text
