"""Compares the cold index with the rows, for `audit graph`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import numpy as np
import trio
from numpy.typing import NDArray

from node.index.cold_tier import PAGE_CHARACTERS, PAGE_ROWS
from node.index.context import IndexContext
from storage import row_table
from storage.cold.entries import Entry, TextTotals, segment_of
from storage.cold.index import ColdIndex
from storage.cold.segment import Damaged, Segment, keys_of_ids
from storage.model import MemoryId
from storage.rows.search import cold_rows

MISSING: Final = "row_without_cold_entry"
OUTDATED: Final = "cold_entry_outdated"  # its words, labels, vector, columns or access class differ
SURPLUS: Final = "cold_entry_without_row"
KINDS: Final = (MISSING, OUTDATED, SURPLUS)

Found = dict[str, set[MemoryId]]


async def compare(context: IndexContext) -> Found:
    """The memories that differ, by kind; none while the index is being built."""
    cold = context.cold
    db = context.db
    found: Found = defaultdict(set)
    stored: list[NDArray[np.int64]] = [np.empty(0, np.int64)]
    after = b""
    try:
        while ids := await db.read_committed(cold_rows.ids_after, after, PAGE_ROWS):
            read_count, entries = await db.read_committed(
                cold_rows.entries, ids, cold.index.model, PAGE_CHARACTERS
            )
            if not await cold.catch_up():
                return {}
            await trio.to_thread.run_sync(_compare_page, cold.index, entries, found)
            stored.append(keys_of_ids(each.id for each in entries))
            after = ids[read_count - 1]
        if not await cold.catch_up():
            return {}
        surplus = await trio.to_thread.run_sync(_ids_except, cold.index, np.concatenate(stored))
    except Damaged as error:
        cold.report_damage(error)
        return {}
    found[SURPLUS].update(surplus)
    return found


def _compare_page(index: ColdIndex, entries: Sequence[Entry], found: Found) -> None:
    """Index the entries once more, and compare the result with the rows of the segments."""
    if not entries:
        return
    expected = segment_of(entries, index.dimension, TextTotals())
    is_missing = np.ones(expected.size, np.bool_)
    for segment in index.readable():
        places, rows = segment.find(expected.keys)
        is_missing[places] = False
        if len(rows):
            differs = (_fingerprints(expected, places) != _fingerprints(segment, rows)).any(axis=1)
            differs |= (expected.codes[places] != segment.codes[rows]).any(axis=1)
            found[OUTDATED].update(expected.memory_ids(places[differs]))
    found[MISSING].update(expected.memory_ids(np.flatnonzero(is_missing)))


def _fingerprints(segment: Segment, rows: NDArray[np.intp]) -> NDArray[np.int64]:
    """For each row its access class, its columns, and a sum of its words and labels."""
    at, lengths = segment.forward(rows)
    terms = segment.terms[segment.offsets.searchsorted(segment.places[at], side="right") - 1]
    sums = np.add.reduceat(terms, lengths.cumsum() - lengths)  # every row has its owner's label
    owners = segment.owners[segment.classes[rows]]
    columns = [getattr(segment, name)[rows].astype(np.int64) for name in row_table.COLUMNS]
    return np.column_stack((owners, *columns, sums))


def _ids_except(index: ColdIndex, keys: NDArray[np.int64]) -> list[MemoryId]:
    """The memories in the index that have none of these keys."""
    return [
        memory_id
        for segment in index.readable()
        for memory_id in segment.memory_ids(
            np.flatnonzero((segment.classes > 0) & ~np.isin(segment.keys, keys))
        )
    ]
