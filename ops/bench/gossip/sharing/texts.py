"""Distinct paragraphs of about 450 characters, cut from chat messages."""

from __future__ import annotations

import itertools
import random
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from ops.bench.chat.chats import read_histories
from ops.tooling.chat_texts import ChatTexts
from storage.content import normalize

MIN_CHARS: Final = 350
"""A paragraph ends with the first line that takes it past this length."""
MAX_CHARS: Final = 1_500
COMPARED_CHARS: Final = 300
"""Paragraphs that begin alike count as one, because a node would not store a duplicate."""


class Texts(NamedTuple):
    """The paragraphs of a run, and how many of them were generated."""

    paragraphs: list[str]
    generated: int


def choose_texts(count: int, folder: Path | None) -> Texts:
    """Paragraphs from LongMemEval in the folder, topped up with generated ones.

    Every run gets the same order, in which the two kinds are mixed evenly.
    """
    histories = read_histories(folder) if folder else []
    messages = (turn.text for history in histories for turn in history)
    real = list(distinct_paragraphs(messages))
    missing = max(0, count - len(real))
    generated = itertools.islice(distinct_paragraphs(_generated_replies()), missing)
    paragraphs = [*real, *generated]
    random.Random(1).shuffle(paragraphs)
    return Texts(paragraphs[:count], missing)


def distinct_paragraphs(messages: Iterable[str]) -> Iterator[str]:
    """The paragraphs of these messages without repeats, ignoring case and punctuation."""
    seen: set[str] = set()
    for message in messages:
        for paragraph in _paragraphs(message):
            beginning = re.sub(r"\W", "", paragraph[:COMPARED_CHARS].lower())
            if beginning not in seen:
                seen.add(beginning)
                yield paragraph


def _paragraphs(message: str) -> Iterator[str]:
    words: list[str] = []
    for line in message.splitlines():
        words += line.split()
        paragraph = " ".join(words)
        if len(paragraph) > MIN_CHARS:
            yield normalize(paragraph[:MAX_CHARS]).storage  # as a node will return it
            words = []


def _generated_replies() -> Iterator[str]:
    texts = ChatTexts(seed=1)
    while True:
        _, reply = texts.exchange()
        yield reply
