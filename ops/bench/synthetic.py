"""Synthetic unit vectors, for where the texts do not matter."""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

DIMENSION: Final = 256  # of the bundled model
CLUSTERS: Final = 1_000
LATENT: Final = 24  # dimensions in which the clusters lie
NOISE: Final = 0.05  # standard deviation of each component

Vectors = NDArray[np.float32]


def clustered(count: int, seed: int) -> Vectors:
    """Vectors in half precision, as the tables store them; every seed has the same clusters."""
    shape, rng = np.random.default_rng(7), np.random.default_rng(seed)
    turn = shape.standard_normal((LATENT, DIMENSION), np.float32) / LATENT**0.5
    centres = shape.standard_normal((CLUSTERS, LATENT), np.float32)
    latent = centres[rng.integers(CLUSTERS, size=count)]
    latent += 0.5 * rng.standard_normal(latent.shape, np.float32)
    rows = latent @ turn + NOISE * rng.standard_normal((count, DIMENSION), np.float32)
    return unit(rows).astype(np.float16).astype(np.float32)


def unit(rows: Vectors) -> Vectors:
    """Rows of length 1."""
    lengths = np.linalg.norm(rows, axis=1, keepdims=True)
    return np.ascontiguousarray(rows / lengths, dtype=np.float32)
