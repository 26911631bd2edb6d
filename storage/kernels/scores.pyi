from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from storage.kernels.tables import Part

SUMMED: Final[tuple[str, ...]]
RARE: Final[int]
REACH: Final[int]
CROWD: Final[int]

class _Reader(Protocol):
    def anchor(self, newest_ms: int) -> Sequence[tuple[int, int]] | None: ...
    def names_period(self, part: Part, row: int) -> bool: ...
    def names_in(self, part: Part, row: int, coverage: float) -> Sequence[tuple[str, ...]]: ...
    def weigh_names(self, counts: list[int], total: int) -> Sequence[float]: ...

class Query:
    def __init__(
        self,
        *,
        vector: NDArray[np.float32],  # zeros to search by words alone
        words: Sequence[tuple[str, ...]],
        aside: int,  # the number of words at the end that are no part of the topic
        names: int,  # a bit for each word that names a speaker
        marked: int,  # for each that is written like a name or an identifier
        codes: int,  # for each code from a long query
        wording: int,  # the signature of its words
        speakers: Sequence[int],  # their labels
        periods: Sequence[tuple[int, int]],
        language: int,  # an index of LANGUAGES
        keeps_alpha: bool,  # whether words count in full, however little of them is found
        asks_when: bool,
        is_plain: bool,
        is_yearly: bool,
        follows_names: bool,
        wanted: int,  # candidates by vector, and by words
        pool: int,  # matches by words whose cosines are compared
        limit: int,  # hits of the answer
        depth: int,  # hits to return
        alpha: float,
        weights: Mapping[str, float],
        weigh: Callable[[list[int], int], Sequence[float]],
        reader: _Reader,
    ) -> None: ...
