"""Names for the arrays in which a context holds what the indexes know about memories. No IO."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage import row_table
from storage.kernels.tables import Scope
from storage.model import MemoryId, Resident

Floats: TypeAlias = NDArray[np.float32]
Places: TypeAlias = NDArray[np.intp]
Mask: TypeAlias = NDArray[np.bool_]
ScopePlaces: TypeAlias = NDArray[np.int32]
Rows: TypeAlias = Mapping[str, NDArray[Any]]
"""Columns of `storage/row_table.py`, by name."""


NONE: Final = -1
"""The index of a row that does not exist."""


def places_in(values: NDArray[Any]) -> Places:
    """The indexes of the values that are set; `np.flatnonzero` takes five times as long."""
    places: Places = values.nonzero()[0]
    return places


def id_of(memory: Resident | MemoryId) -> MemoryId:
    """The id of a memory. One whose text is only in PostgreSQL is known by its id alone."""
    return memory if isinstance(memory, bytes) else memory.id


def column_at(scope: Scope, name: str, places: ScopePlaces) -> NDArray[Any]:
    """A copy of a column's values at these places."""
    return scope.copy_column(name, places, np.empty(len(places), row_table.ROW[name]))


def highest[Indexes: (Places, ScopePlaces)](
    places: Indexes, values: NDArray[Any], count: int
) -> Indexes:
    """Those `count` places that have the highest values, in any order."""
    return places if len(places) <= count else places[values.argpartition(-count)[-count:]]


def previous_turns(sequences: NDArray[np.int64], positions: NDArray[np.int32]) -> Places:
    """For each row, the index of the row with the turn before it, or NONE."""
    # A sequence label is a hash, so only neighbouring turns have consecutive keys.
    keys = sequences + positions
    turns = places_in(sequences)
    turns = turns[keys[turns].argsort(kind="stable")]
    earlier = turns[:-1]
    later = turns[1:]
    are_next = keys[earlier] + 1 == keys[later]
    previous = np.full(len(keys), NONE, np.intp)
    previous[later[are_next]] = earlier[are_next]
    return previous
