"""Estimates which members have a replica of a memory. No IO.

A node replicates the memories near its interests, the vectors that it publishes in its profile
(`gossip/cores/profile.py`). So one member may answer a query for several others.
"""

from __future__ import annotations

import operator
from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from gossip.cores.digest_index import SIGN_SCALE
from gossip.cores.profile import Profile
from gossip.settings import PPM

RAMP: Final = 0.2
"""Range of estimated cosines around the threshold in which the probability rises from 0 to 1."""


class ReplicaEstimator:
    """The interests of members as one matrix."""

    def __init__(self, profiles: Sequence[Profile | None], dimension: int) -> None:
        self._profiles = profiles
        self._dimension = dimension
        # Per interest: its member, its int8 vector, and the least cosine that matches it:
        # the member's threshold (tau) less the bias, which is negative for a minor interest.
        found = [
            (place, entry.q, (profile.tau_ppm - entry.bias_ppm) / PPM)
            for place, profile in enumerate(profiles)
            if profile is not None
            for entry in profile.entries
            if len(entry.q) == dimension
        ]
        directions = np.frombuffer(b"".join(q for _, q, _ in found), np.int8)
        rows = directions.reshape(len(found), dimension).astype(np.float32)
        self._rows = rows / np.linalg.norm(rows, axis=1, keepdims=True)
        self._least = np.array([least for _, _, least in found], np.float32)
        owners = np.array([place for place, _, _ in found], np.int64)
        self._owners, self._firsts = np.unique(owners, return_index=True)

    def is_built_from(self, profiles: Sequence[Profile | None], dimension: int) -> bool:
        """Whether the matrix was built from these profiles."""
        return (
            dimension == self._dimension
            and len(profiles) == len(self._profiles)
            and all(map(operator.is_, profiles, self._profiles))
        )

    def probabilities(self, signs: NDArray[np.float32]) -> NDArray[np.float32]:
        """The probability that each member replicates each memory, shape (members, n).

        `signs` are those of the memories' vectors, 1 and -1, shape (n, dimension).
        """
        cosines = self._rows @ signs.T * np.float32(SIGN_SCALE / np.sqrt(self._dimension))
        likely = np.clip(0.5 + (cosines - self._least[:, None]) / np.float32(RAMP), 0, 1)
        found = np.zeros((len(self._profiles), len(signs)), np.float32)
        if len(self._owners):
            found[self._owners] = np.maximum.reduceat(likely, self._firsts)
        return found
