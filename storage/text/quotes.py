"""Quotes a part of a message with enough words around it to be understood. No IO.

Rules cannot tell a joke or a relayed message from a fact, but a language model can if it sees the
frame. In the same way, "Yes, shellfish." means nothing without the question before it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from storage.text.sentences import Span, sentence_breaks

MAX_WHOLE_CHARS: Final = 300
"""Characters up to which a message is quoted whole."""
MARGIN: Final = 150
"""Characters that are quoted at most on either side of a part."""
MAX_ANSWER_CHARS: Final = 120
"""Characters up to which a turn is read as the answer to the question before it."""
AFTER_QUESTION: Final = 60
"""Characters that may follow the question that ends a turn, as in "Any allergies? Let me know."."""
GAP: Final = "…"

_QUESTION_MARK: Final = re.compile(r"[?？؟](?![\w=])")


def closing_question(text: str) -> Span | None:
    """The question with which a turn ends."""
    marks = [*_QUESTION_MARK.finditer(text, max(len(text) - AFTER_QUESTION, 0))]
    if not marks:
        return None
    mark = marks[-1].start()
    first = max(mark - MAX_WHOLE_CHARS, 0)
    breaks = sentence_breaks(text, first, mark)
    return Span(breaks[-1].end if breaks else first, mark + 1)


def is_short(text: str) -> bool:
    """Whether a turn is so short that it may only answer the question before it."""
    return len(text) <= MAX_ANSWER_CHARS


def in_frame(text: str, parts: Iterable[Span]) -> str:
    """A short text whole; of a longer one, the sentences of these parts and those around them."""
    if len(text) <= MAX_WHOLE_CHARS:
        return text
    widened: list[Span] = []
    for start, end in (_widened(text, each) for each in sorted(parts)):
        if widened and start <= widened[-1].end:
            start = widened.pop().start
        widened.append(Span(start, end))
    pieces = [text[start:end].strip() for start, end in widened]
    before = [""] if text[: widened[0].start].strip() else []
    after = [""] if text[widened[-1].end :].strip() else []
    return f" {GAP} ".join([*before, *pieces, *after]).strip()


def _widened(text: str, part: Span) -> Span:
    first = max(part.start - MARGIN, 0)
    last = min(part.end + MARGIN, len(text))
    starts = [each.end for each in sentence_breaks(text, first, part.start)]
    ends = [each.end for each in sentence_breaks(text, part.end, last)]
    if len(starts) > 1:
        first = starts[-2]
    elif first:  # the margin ends inside a sentence, and must not end inside a word
        first = text.find(" ", first, part.start) + 1 or first
    if len(ends) > 1:
        last = ends[1]
    elif last < len(text):
        last = max(text.rfind(" ", part.end, last), part.end)
    return Span(first, last)
