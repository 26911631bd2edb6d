from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from storage.kernels.tables import Part

SUMMED: Final[tuple[str, ...]]
MAX_RARE_ROWS: Final[int]
WINDOW_REACH: Final[int]
MIN_CROWD: Final[int]

class _TextRules(Protocol):
    def anchor(self, newest_ms: int) -> Sequence[tuple[int, int]] | None: ...
    def names_period(self, part: Part, row: int) -> bool: ...
    def names_in(self, part: Part, row: int, coverage: float) -> Sequence[tuple[str, ...]]: ...
    def weigh_names(self, counts: list[int], total: int) -> Sequence[float]: ...

class Query:
    def __init__(
        self,
        *,
        vector: NDArray[np.float32],
        words: Sequence[tuple[str, ...]],
        background_words: int,
        speaker_mask: int,
        marked_mask: int,
        identifier_mask: int,
        wording: int,
        speakers: Sequence[int],
        periods: Sequence[tuple[int, int]],
        language: int,
        keeps_alpha: bool,
        asks_when: bool,
        is_plain: bool,
        is_yearly: bool,
        follows_names: bool,
        candidate_count: int,
        word_pool_size: int,
        limit: int,
        depth: int,
        alpha: float,
        weights: Mapping[str, float],
        weigh: Callable[[list[int], int], Sequence[float]],
        text_rules: _TextRules,
    ) -> None: ...
