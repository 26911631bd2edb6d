from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

class Table:
    arrays: dict[str, NDArray[Any]]
    size: int
    has_signs: bool
    def __init__(self, arrays: Mapping[str, NDArray[Any] | None]) -> None: ...

class Part:
    table: Table
    size: int
    visible: int
    is_personal: bool
    records: Any
    """The record of each row; None for a part of the cold index."""
    ids: Any
    """For a part of the cold index, the memory id of each row; else None."""
    def __init__(
        self,
        table: Table,
        size: int,
        seen: NDArray[np.int8] | NDArray[np.bool_],
        visible: int,
        words: Sequence[object] = (),
        *,
        rows: NDArray[np.int32] | None = None,
        mask: NDArray[np.bool_] | None = None,
        chosen: NDArray[np.bool_] | None = None,
        near: NDArray[np.int32] | None = None,
        records: Sequence[object] | None = None,
        ids: NDArray[np.uint64] | None = None,
        is_personal: bool = False,
        is_exact: bool = False,
    ) -> None: ...

class Scope:
    parts: list[Part]
    visible: int
    def __init__(
        self,
        parts: Iterable[Part],
        now: int,
        since: int | None = None,
        until: int | None = None,
        accept: Callable[[Part, int], bool] | None = None,
        exact: Callable[[list[int], NDArray[np.float32]], dict[int, float]] | None = None,
        hidden: tuple[int, int] | None = None,
    ) -> None: ...
    def around(
        self,
        sequences: NDArray[np.int64],
        positions: NDArray[np.int32],
        reach: int,
        *,
        in_shared_parts: bool = True,
    ) -> NDArray[np.int32]: ...
    def with_traits(self, traits: int, *, in_shared_parts: bool = True) -> NDArray[np.int32]: ...
    def places_of(self, table: Table, rows: Sequence[int]) -> NDArray[np.int32]: ...
    def copy_column(
        self, name: str, places: NDArray[np.int32], into: NDArray[Any]
    ) -> NDArray[Any]: ...
    def memories_at(self, places: NDArray[np.int32]) -> list[Any]: ...

def matching_rows(
    table: Table,
    size: int,
    rows: NDArray[np.int32] | None,
    conditions: Sequence[tuple[str, int, Sequence[tuple[int, int]]]],
) -> NDArray[np.int32]: ...
def count_seen(seen: NDArray[np.int8], counts: list[int]) -> int: ...
