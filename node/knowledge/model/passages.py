"""Cuts memories into the passages that the language model reads. Pure functions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from mnemesh.scrub import scrub
from node.knowledge.labels import shared_labels
from node.knowledge.sourced_facts import speaker_of
from storage.model import Memory

MAX_CHARACTERS: Final = 4_000
"""The maximum total length of the texts in one request."""


class Passage(NamedTuple):
    """A memory's text, or as much of it as fits a request."""

    memory: Memory
    text: str
    end: int | None
    """Where the next passage of the memory begins; None for the last."""

    @property
    def line(self) -> str:
        """The passage as the model reads it, such as "2026-03-01 user: I like tea"."""
        date = f"{self.memory.created_at:%Y-%m-%d}"
        speaker = speaker_of(self.memory) or self.memory.who
        label = f"{date} {speaker}" if speaker else date
        return f"{label}: {self.text}"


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
