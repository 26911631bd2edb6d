"""Real texts with the bundled model's vectors, questions about them, and the exact answers.

Synthetic clusters flatter every index: on real text HNSW and IVF find far fewer of the neighbours.
"""

from __future__ import annotations

import hashlib
import platform
import random
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np
import trio

from node.embed.embedder import BundledEmbedder, load_bundled
from ops.bench.synthetic import Vectors
from ops.tooling.corpus import real_texts

TOP: Final = 10
ASKED: Final = 1_000
DROPPED: Final = 0.4
"""Share of the words of a text that its question leaves out."""
TIE: Final = 0.001
"""Cosines that differ by less count as equal; the database keeps vectors in half precision."""
BLOCK: Final = 4_000


class Question(NamedTuple):
    """Some words of a text that is not stored, and their vector."""

    text: str
    vector: Vectors


class RealCorpus:
    """`size` distinct texts. If there are too few lines, the rest are pairs of lines."""

    def __init__(self, size: int, path: Path | None) -> None:
        lines, rng = real_texts(path), random.Random(1)
        digest = hashlib.sha256("\n".join(lines).encode()).hexdigest()[:12]
        name = path.name if path else f"the manual of Python {platform.python_version()}"
        self.source = f"{name} ({len(lines):,} usable lines, digest {digest})"
        held_back = min(ASKED, len(lines) // 5)
        asked, lines = lines[:held_back], lines[held_back:]
        texts = dict.fromkeys(lines[:size])
        self.real = len(texts)
        if size > len(lines) ** 2 // 2:
            raise SystemExit(f"{len(lines):,} lines are too few for {size:,} memories")
        while len(texts) < size:
            texts[" ".join(rng.sample(lines, 2))] = None
        self.texts = list(texts)
        rng.shuffle(self.texts)  # so that every part has the same share of the longer pairs
        self.vectors = embedded(self.texts)
        self._places = {text: place for place, text in enumerate(self.texts)}
        shortened = [
            " ".join(word for word in text.split() if rng.random() >= DROPPED) or text
            for text in asked
        ]
        self.questions = list(map(Question, shortened, embedded(shortened)))

    @property
    def note(self) -> str:
        """What the corpus is, for a report."""
        pairs = len(self.texts) - self.real
        return (
            f"{self.real:,} real lines{f' and {pairs:,} pairs of them' if pairs else ''} "
            f"from {self.source}. "
            f"Questions are other lines without {DROPPED:.0%} of their words."
        )

    def place_of(self, text: str) -> int:
        """The number of a stored text; -1 for another one."""
        return self._places.get(text, -1)

    def tenth_cosines(self, size: int, questions: Sequence[Question]) -> Vectors:
        """For each question, the cosine of its tenth nearest among the first `size` texts."""
        asked = np.array([each.vector for each in questions])
        best = np.full((len(asked), TOP), -1, np.float32)
        for start in range(0, size, BLOCK):
            cosines = asked @ self.vectors[start : min(start + BLOCK, size)].T
            best = np.partition(np.hstack([best, cosines]), -TOP, axis=1)[:, -TOP:]
        tenth: Vectors = best.min(axis=1)
        return tenth

    def recall(
        self, found: Iterable[Iterable[int]], questions: Sequence[Question], tenth: Vectors
    ) -> float:
        """Recall@10 of the places found for each question, given its `tenth_cosines`."""
        right = 0
        for places, question, least in zip(found, questions, tenth, strict=True):
            cosines = self.vectors[[at for at in places if at >= 0][:TOP]] @ question.vector
            right += int((cosines >= least - TIE).sum())
        return right / (TOP * len(questions))


def embedded(texts: Sequence[str], embedder: BundledEmbedder | None = None) -> Vectors:
    """Unit vectors of any number of texts, by default from a new instance of the model."""
    embedder = embedder or load_bundled(batch_size=2_000)
    vectors = np.empty((len(texts), embedder.dimension), np.float32)
    for start in range(0, len(texts), BLOCK):
        vectors[start : start + BLOCK] = trio.run(embedder.embed, texts[start : start + BLOCK])
    return vectors
