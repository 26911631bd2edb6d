"""Synthetic embeddings, the same in every run.

Like real ones they form clusters of very different size, and vary within a cluster in 32
dimensions.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

DIMENSION: Final = 256  # of the bundled model
SUBJECTS: Final = 300  # clusters
SPREAD: Final = 32
"""Dimensions in which the vectors of a cluster vary."""
SEED: Final = 11

Vectors: TypeAlias = NDArray[np.float32]


def corpus(count: int, dimension: int) -> Vectors:
    """Unit vectors of shape (count, dimension), rounded to half precision."""
    rng = np.random.default_rng(SEED)
    subjects = rng.standard_normal((SUBJECTS, dimension))
    spread = rng.standard_normal((SPREAD, dimension)) / np.sqrt(SPREAD)
    sizes = 1 / np.arange(1, SUBJECTS + 1)  # Zipf's law: the n-th cluster is 1/n of the largest
    owner = rng.choice(SUBJECTS, size=count, p=sizes / sizes.sum())
    rows = subjects[owner] + 1.5 * rng.standard_normal((count, SPREAD)) @ spread
    rows += 0.1 * rng.standard_normal((count, dimension))
    return unit(unit(rows.astype(np.float32)).astype(np.float16).astype(np.float32))


def questions(vectors: Vectors, count: int) -> Vectors:
    """Query vectors between two vectors of the corpus, with noise."""
    rng = np.random.default_rng(SEED + 1)
    picked = rng.choice(len(vectors), size=(count, 2))
    noise = 0.02 * rng.standard_normal((count, vectors.shape[1]))
    return unit((vectors[picked[:, 0]] + 0.4 * vectors[picked[:, 1]] + noise).astype(np.float32))


def content(place: int) -> str:
    """The text of a memory, distinct for each `place`."""
    return f"note {place}: what was decided about subject {place % 997} on day {place % 365}"


def unit(rows: Vectors) -> Vectors:
    """Rows of length 1."""
    lengths = np.linalg.norm(rows, axis=1, keepdims=True)
    return np.ascontiguousarray(rows / lengths, dtype=np.float32)
