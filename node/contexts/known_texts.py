"""Tells which entries of a context the model has already, as messages or in earlier contexts.

The texts are compared, because a host tells a plugin neither of a restart nor of every message that
it drops from its history. No IO.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from mnemesh.scrub import contexts_in, without_context
from node.contexts.packing import Entry
from storage.text.quotes import GAP

DISTINCT_CHARS: Final = 40
"""A shorter text, such as "the blue one", can occur inside another by chance."""


class KnownTexts:
    """Texts that the model gets beside a context."""

    def __init__(self, texts: Iterable[str]) -> None:
        texts = [*texts]
        self._lines = {_squeezed(line) for text in texts for line in (text, *text.splitlines())}
        self._all = " ".join(map(_squeezed, texts))

    @classmethod
    def of_messages(cls, history: Sequence[str]) -> KnownTexts:
        return cls(map(without_context, history))

    @classmethod
    def of_contexts(cls, history: Sequence[str]) -> KnownTexts:
        return cls(each for text in history for each in contexts_in(text))

    def lacks(self, entries: Sequence[Entry]) -> list[Entry]:
        """Those of the entries that are new, with the short answers that a new question needs."""
        if not self._all:
            return [*entries]
        new = {each for each in entries if not self._has(each)}
        # "Yes" may be in the history as the answer to another question.
        has_question = any(each.content.rstrip().endswith("?") for each in new)
        return [x for x in entries if x in new or (has_question and _is_short(x.content))]

    def _has(self, entry: Entry) -> bool:
        text = _squeezed(entry.content)
        labelled = f"{entry.label}: {text}"
        if entry.is_marked:  # known only together with its mark
            return f"] {labelled}" in self._all or f"] {text}" in self._all
        if _is_short(text):
            return not self._lines.isdisjoint((text, f"- {text}", f"- {labelled}"))
        return all(piece.strip() in self._all for piece in text.split(GAP))


def _is_short(text: str) -> bool:
    return len(text) < DISTINCT_CHARS


def _squeezed(text: str) -> str:
    """The text with single spaces, since a context indents the further lines of an entry."""
    return " ".join(text.split())
