"""Finds the parts of a context that the model has already, as messages or in earlier contexts.

The texts are compared, because a host tells a plugin neither of a restart nor of every message that
it drops from its history.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from mnemesh.types import ContextPart

GAP: Final = "…"
"""Stands for the words that a quotation leaves out."""
DISTINCT_CHARS: Final = 40
"""A shorter text, such as "the blue one", can occur inside another by chance."""


def keys_of_known_parts(
    parts: Sequence[ContextPart], history: Sequence[str], given: Collection[str] = ()
) -> list[str]:
    """The keys to `exclude`, for the texts of the conversation that the model gets.

    `given` has the keys of parts and the ids of turns that it gets besides those texts.
    """
    known = _History(history)
    new = [part for part in parts if not known.has(part) and not _is_among(part, given)]
    # "Yes" may be in the history as the answer to another question.
    needs_short_answers = any(part.content.rstrip().endswith("?") for part in new)
    return [
        part.key
        for part in parts
        if part.key and part not in new and not (needs_short_answers and _is_short(part.content))
    ]


class _History:
    def __init__(self, texts: Sequence[str]) -> None:
        self._lines = {_squeezed(line) for text in texts for line in (text, *text.splitlines())}
        self._all = " ".join(map(_squeezed, texts))

    def has(self, part: ContextPart) -> bool:
        text = _squeezed(part.content)
        labelled = f"{part.label}: {text}"
        if part.outdated or part.conflicts_with:  # known only together with its mark
            return f"] {labelled}" in self._all or f"] {text}" in self._all
        if _is_short(text):
            return not self._lines.isdisjoint((text, f"- {text}", f"- {labelled}"))
        return all(piece.strip() in self._all for piece in text.split(GAP))


def _is_among(part: ContextPart, given: Collection[str]) -> bool:
    has_mark = part.outdated or part.conflicts_with  # which the turn itself lacks
    return part.key in given or (part.id in given and not has_mark)


def _is_short(text: str) -> bool:
    return len(text) < DISTINCT_CHARS


def _squeezed(text: str) -> str:
    """The text with single spaces, since a context indents the further lines of an entry."""
    return " ".join(text.split())
