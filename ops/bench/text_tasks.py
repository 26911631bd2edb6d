"""Tasks for text search: texts, and questions of which each has one right answer among them.

The tasks: find a docstring by its first sentence; find it by some of its words, half of them
inflected; find a conversation turn by a question, which often uses words of the adjacent turns.
"""

from __future__ import annotations

import math
import random
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from ops.tooling.conversations import make_conversations
from ops.tooling.corpus import load_default

QUESTIONS: Final = 500
LONGEST: Final = 600  # maximum characters of a text
PAIRS: Final = 20
"""Pairs of speakers, whose turns are 3,360 texts."""
TOP: Final = 10  # hits per question
_SENTENCE: Final = re.compile(r"(?<=[.!?])\s+")
_WORD: Final = re.compile(r"[a-z][a-z']+")
_ENDING: Final = re.compile(r"(?:ing|ed|es|s|e)$")
_ENDINGS: Final = ("", "s", "ed", "ing")

Ranks = list[int | None]
"""The rank of each answer, from 1; None for one that is not among the hits."""


@dataclass(frozen=True, slots=True)
class TextTask:
    """Texts, and questions as (index of the answering text, question)."""

    name: str
    texts: Sequence[str]
    asked: Sequence[tuple[int, str]]
    order: Sequence[tuple[str, int]] = ()
    """Sequence and position of each text, where they have an order."""


def docstrings(size: int, questions: int = QUESTIONS) -> TextTask:
    """The task of finding the rest of a docstring by its first sentence."""
    found: dict[str, str] = {}
    for document in load_default():
        first, rest = divided(document.text)
        if rest:
            found.setdefault(rest, first)
    texts = list(found)[:size]
    asked = [(n, found[text]) for n, text in enumerate(texts)]
    return TextTask("docstrings", texts, _sample_evenly(asked, questions))


def divided(text: str) -> tuple[str, str]:
    """The first sentence and the rest, which is empty where one of them is too short."""
    first, *rest = _SENTENCE.split(" ".join(text.split()), maxsplit=1)
    if rest and len(rest[0]) >= 40 and len(first) >= 15:
        return first, rest[0][:LONGEST].strip()
    return first, ""


def changed_words(texts: Sequence[str]) -> TextTask:
    """The task of finding texts by some of their words, half of them with another suffix."""
    return TextTask(
        "changed words", texts, _sample_evenly([(n, changed(t)) for n, t in enumerate(texts)])
    )


def conversations() -> TextTask:
    """The task of finding conversation turns by a question about them."""
    turns, questions = make_conversations(PAIRS)
    return TextTask(
        "conversations",
        [f"{turn.speaker}: {turn.text}" for turn in turns],
        _sample_evenly([(question.evidence, question.text) for question in questions]),
        [(turn.talk, turn.position) for turn in turns],
    )


def changed(text: str) -> str:
    """A third of the first words of a text, half of them with another suffix."""
    rng = random.Random(text)
    first = _WORD.findall(text.lower())[:45]
    words = [word for word in first if rng.random() < 0.35] or first
    return " ".join(
        f"{_ENDING.sub('', word)}{rng.choice(_ENDINGS)}"
        if len(word) > 4 and rng.random() < 0.5
        else word
        for word in words[:12]
    )


def rank_of(wanted: object, hits: Sequence[object]) -> int | None:
    """The rank of a text, or its index, among the hits, from 1; None if it is absent."""
    return hits.index(wanted) + 1 if wanted in hits else None


def ndcg(ranks: Ranks) -> float:
    """nDCG at 10, with one relevant document for each query."""
    return sum(1 / math.log2(rank + 1) for rank in ranks if rank) / len(ranks)


def within(ranks: Ranks, top: int) -> float:
    """Share of the queries whose document is among the first `top`."""
    return sum(rank is not None and rank <= top for rank in ranks) / len(ranks)


def _sample_evenly(
    questions: list[tuple[int, str]], most: int = QUESTIONS
) -> list[tuple[int, str]]:
    return questions[:: max(1, len(questions) // most)][:most]
