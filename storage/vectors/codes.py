"""Compresses vectors to one byte for each component. A vector is its code times its scale."""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

MAX_CODE: Final = 127


def quantised(vectors: NDArray[np.float32]) -> tuple[NDArray[np.int8], NDArray[np.float32]]:
    """The int8 code and the scale of each row of a matrix. A zero vector has the scale 0."""
    scales = np.abs(vectors).max(axis=1) / np.float32(MAX_CODE)
    steps = np.where(scales > 0, scales, np.float32(1))
    codes = np.rint(vectors / steps[:, np.newaxis]).astype(np.int8)
    return codes, scales
