"""Cuts memories into the passages that the language model reads. Pure functions."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final, NamedTuple

from mnemesh.scrub import scrub
from node.knowledge.labels import shared_labels
from node.knowledge.sourced_facts import THE_USER, speaker_of
from storage.model import Memory

MAX_CHARACTERS: Final = 4_000
"""The maximum total length of the texts in one request."""
CONTEXT: Final = "(context)"
_WEEKDAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")


class Passage(NamedTuple):
    """A memory's text, or as much of it as fits a request."""

    memory: Memory
    text: str
    end: int | None
    """Where the next passage of the memory begins; None for the last."""
    is_new: bool = True
    """False for a turn that only helps to understand the others."""
    colleague: str | None = None
    """The agent that has stored it, if that is another."""

    @property
    def line(self) -> str:
        """The passage with its day and speaker, such as "2026-03-01 Sunday Ann: I like tea"."""
        speaker = speaker_of(self.memory) or self.memory.who
        is_named = self.colleague in (None, speaker) or speaker == THE_USER
        names = (speaker, None if is_named else f"({self.colleague})")
        return f"{' '.join(filter(None, (day_label(self.memory.created_at), *names)))}: {self.text}"

    @property
    def shown(self) -> str:
        """The passage as the model reads it."""
        return self.line if self.is_new else f"{CONTEXT} {self.line}"


def day_label(moment: datetime) -> str:
    """A day with its weekday, without which a model cannot tell when "last Friday" was."""
    return f"{moment:%Y-%m-%d} {_WEEKDAYS[moment.weekday()]}"


def passage_of(memory: Memory, start: int = 0, size: int = MAX_CHARACTERS) -> Passage:
    """Up to `size` characters from `start`, ending with a sentence if possible.

    The text is scrubbed whole, since a cut could separate a `<private>` tag from what it hides.
    """
    return _cut(memory, scrub(memory.content), start, size)


def _cut(memory: Memory, text: str, start: int, size: int) -> Passage:
    if len(text) <= start + size:
        return Passage(memory, text[start:], None)
    part = text[start : start + size]
    cuts = (part.rfind(mark, size // 2) for mark in ("\n", ". ", " "))
    length = next((cut + 1 for cut in cuts if cut > 0), size)
    return Passage(memory, part[:length], start + length)


def in_batches(texts: Sequence[Memory]) -> list[list[Passage]]:
    """The passages of whole memories, grouped into requests."""
    batches: list[list[Passage]] = []
    room = 0
    for memory in texts:
        text = scrub(memory.content)
        start = 0
        while start < len(text):
            passage = _cut(memory, text, start, MAX_CHARACTERS)
            start = start + len(passage.text)
            room = room - len(passage.text)
            if room < 0 or shared_labels(batches[-1][0].memory) != shared_labels(memory):
                batches.append([])
                room = MAX_CHARACTERS - len(passage.text)
            batches[-1].append(passage)
    return batches
