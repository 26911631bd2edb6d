from array import array
from collections.abc import Callable, Mapping, Sequence

import numpy as np
from numpy.typing import NDArray

from storage.kernels.tables import Scope

class Postings: ...

class Lists(Postings):
    def __init__(
        self,
        keys: NDArray[np.int64],
        offsets: NDArray[np.int64],
        documents: NDArray[np.int32],
        impacts: NDArray[np.uint8],
    ) -> None: ...
    def has_any(self, terms: Sequence[str]) -> bool: ...
    def holders(self, key: int) -> NDArray[np.int32] | None: ...

class Labelled(Lists):
    average: float
    """The mean number of words of a document."""
    def __init__(
        self,
        keys: NDArray[np.int64],
        offsets: NDArray[np.int64],
        documents: NDArray[np.int32],
        weights: NDArray[np.uint8],
        labels: NDArray[np.int64],
        lengths: NDArray[np.float32],
    ) -> None: ...

class Forward(Postings):
    def __init__(
        self, lists: Lists, starts: NDArray[np.int64], places: NDArray[np.int32]
    ) -> None: ...

class Buffered(Postings):
    average: float
    """The mean number of words of a document."""
    def __init__(
        self,
        postings: Mapping[int, array[int]],
        labels: NDArray[np.int64],
        lengths: NDArray[np.float32],
    ) -> None: ...

class Packed(Postings):
    def __init__(self, terms: list[bytes | None], average: float = 0.0) -> None: ...

def weigh_equally(counts: list[int], total: int) -> list[float]: ...
def word_scores(
    scope: Scope,
    words: Sequence[Sequence[str]],
    weigh: Callable[[list[int], int], list[float]],
    places: NDArray[np.int32],
) -> tuple[NDArray[np.float32], list[float]]: ...
def word_bits(
    scope: Scope, words: Sequence[Sequence[str]], places: NDArray[np.int32]
) -> NDArray[np.uint64]: ...
def words_held(
    scope: Scope, words: Sequence[Sequence[str]], places: NDArray[np.int32]
) -> NDArray[np.bool_]: ...
