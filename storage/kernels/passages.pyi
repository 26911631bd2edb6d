from collections.abc import Iterable
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

_Integers: TypeAlias = NDArray[np.int32]

UNSPACED_LETTER: Final[int]

def readable_parts(text: str) -> list[tuple[int, int]]: ...

class Passages:
    def __init__(
        self,
        texts: Iterable[str],
        letters: NDArray[np.uint32],
        most_bytes: int,
        forms: Iterable[tuple[str, int, bool]],
        keyword_count: int,
    ) -> None: ...
    def columns(
        self,
    ) -> tuple[_Integers, _Integers, _Integers, _Integers, _Integers, _Integers]: ...
    def keyword_counts(self) -> _Integers: ...
    def learn_text(self, text: str) -> None: ...
    def learn(self, passage: int) -> None: ...
    def novelty(self, passage: int) -> float: ...
    def novelties(self) -> NDArray[np.float64]: ...
