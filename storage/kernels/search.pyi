from typing import TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.kernels.scores import Query
from storage.kernels.tables import Part, Scope

Scored: TypeAlias = tuple[
    Part, int, tuple[float, float, float, float], dict[str, float], tuple[float, ...]
]
"""Part and row; score, cosine, word score and coverage; each signal's share; a turn's context."""

class Ranking:
    hits: list[Scored]
    """By descending score."""
    weights: list[float]
    """The weight of each term, in the order of the words."""
    seeds: list[tuple[Part, int]]
    """The candidates whose neighbours were looked for."""
    may_fold: bool
    """False if no hit can be a rewording of another."""
    nearest_count: int
    matched_count: int
    cold_count: int
    """The candidates by vector, those by words, and those of either kind that are cold."""
    near_seconds: float
    word_seconds: float

def rank(scope: Scope, query: Query) -> Ranking: ...
def rank_given(scope: Scope, query: Query) -> Ranking: ...
def named_speakers(scope: Scope, terms: list[str], known: set[int]) -> NDArray[np.int32]: ...
def has_speaker(scope: Scope, labels: list[int]) -> bool: ...
