"""A segment of the cold index: the codes and postings of some memories, in flat arrays.

A code is a vector in int8, and a posting says that a row has a term. Rows with the same agent,
project and flags share an access class, so that a viewer's rights are checked once for all of them.

The arrays are in memory or in a mapped file. They are built once, and afterwards only removal
changes them, in two steps. `hide` marks rows, which excludes them from searches. `wipe` overwrites
everything of the marked rows; it finds their postings through a forward index, so it takes time in
proportion to the rows removed.

Each row has its own checksum, which `hide` replaces by a mark. A crash during a removal therefore
leaves a valid segment, and `check` finishes the job.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from storage import row_table
from storage.kernels.tables import Table
from storage.kernels.words import Forward, Lists
from storage.vectors import signs

Rows = NDArray[np.intp]
Keys = NDArray[np.int64]
Layout = dict[str, tuple[str, tuple[int, ...]]]
"""The type and shape of each array."""

LOWEST_KEY: Final = np.iinfo(np.int64).min
HIDDEN_CHECKSUM: Final = np.uint64(0xDEADDEADDEADDEAE)
"""The checksum of a removed row. Real ones are odd, and a zeroed page has neither."""
BLOCK_BYTES: Final = 480 << 10
"""Size of the temporary arrays of a step; larger ones need fresh pages from the system."""
COLUMNS: Final = (*row_table.COLUMNS, "scales")
"""The arrays with one value of each memory, which merges copy and removals zero."""
_MIX: Final = 0x9E3779B97F4A7C15


class Damaged(Exception):
    """A file of the cold index is not as it was written."""


class Sizes(NamedTuple):
    """The lengths of a segment's arrays. Class 0, term 0 and posting 0 are placeholders."""

    dimension: int
    rows: int
    classes: int
    terms: int
    postings: int

    def layout(self) -> Layout:
        """The arrays of a segment of these sizes."""
        words = signs.words_of(self.dimension)
        rows = self.rows
        return {
            "centre": ("<f4", (signs.WORD * words,)),
            "owners": ("<i8", (self.classes, 3)),
            "keys": ("<i8", (rows,)),
            "ids": ("<u8", (rows, 2)),
            "checks": ("<u8", (rows,)),
            "classes": ("<i4", (rows,)),
            **{name: (row_table.ROW[name].str, (rows,)) for name in row_table.COLUMNS},
            "scales": ("<f4", (rows,)),
            "signs": ("<u8", (words, rows)),
            "codes": ("i1", (rows, signs.WORD * words)),
            "starts": ("<i8", (rows + 1,)),
            "places": ("<i4", (self.postings,)),
            "terms": ("<i8", (self.terms,)),
            "offsets": ("<i8", (self.terms + 1,)),
            "documents": ("<i4", (self.postings,)),
            "impacts": ("u1", (self.postings,)),
        }


def key_of_id(raw: bytes) -> int:
    """The key of a memory, agent or project in the index; the SQL function `id_key`."""
    return int.from_bytes(sha256(raw).digest()[:8], "big", signed=True)


def keys_of_ids(ids: Any) -> Keys:
    """`key_of_id` of each id of an iterable."""
    digests = b"".join([sha256(raw).digest()[:8] for raw in ids])
    return np.frombuffer(digests, ">i8").astype("<i8")


@dataclass(slots=True)
class Marks:
    """Which rows of a segment are not resident; see `cold_marks.py`."""

    is_cold: NDArray[np.bool_] = field(default_factory=lambda: np.zeros(0, np.bool_))
    known: int = 0
    """The number of leading rows that have been looked up."""
    epoch: int = 0


class Segment:
    """Rows in the order of their keys. Searches need no lock; changes must not run concurrently."""

    def __init__(self, sizes: Sizes, arrays: Mapping[str, NDArray[Any]] | None = None) -> None:
        if arrays is None:
            arrays = {name: np.zeros(shape, kind) for name, (kind, shape) in sizes.layout().items()}
        self.sizes = sizes
        self.size = sizes.rows
        self.centre: NDArray[np.float32] = arrays["centre"]
        self.owners: Keys = arrays["owners"]
        """The agent's key, the project's key and the flags of each access class."""
        self.keys: Keys = arrays["keys"]
        self.ids: NDArray[np.uint64] = arrays["ids"]
        self.checks: NDArray[np.uint64] = arrays["checks"]
        self.classes: NDArray[np.int32] = arrays["classes"]
        """0 for a removed row."""
        self.created: NDArray[np.int64] = arrays["created"]
        self.expires: NDArray[np.int64] = arrays["expires"]
        self.scales: NDArray[np.float32] = arrays["scales"]
        """A vector is its int8 code times its scale; 0 for a row without a vector."""
        self.speakers: Keys = arrays["speakers"]
        self.sequences: Keys = arrays["sequences"]
        self.positions: NDArray[np.int32] = arrays["positions"]
        self.traits: NDArray[np.uint64] = arrays["traits"]
        self.wordings: NDArray[np.uint64] = arrays["wordings"]
        self.kinds: NDArray[np.uint64] = arrays["kinds"]
        self.authors: NDArray[np.uint64] = arrays["authors"]
        self.tags: NDArray[np.uint64] = arrays["tags"]
        self.sources: NDArray[np.uint64] = arrays["sources"]
        self.signs: NDArray[np.uint64] = arrays["signs"]
        self.codes: NDArray[np.int8] = arrays["codes"]
        self.starts: NDArray[np.int64] = arrays["starts"]
        self.places: NDArray[np.int32] = arrays["places"]
        """The forward index: row r has the postings at places[starts[r] : starts[r + 1]]."""
        self.terms: Keys = arrays["terms"]
        self.offsets: NDArray[np.int64] = arrays["offsets"]
        self.documents: NDArray[np.int32] = arrays["documents"]
        """The rows with term t are documents[offsets[t] : offsets[t + 1]]."""
        self.impacts: NDArray[np.uint8] = arrays["impacts"]
        """The quantised BM25 weight of each posting; 0 for a wiped one."""
        self.counts = np.zeros(sizes.classes, np.int64)
        """Rows by class."""
        self.unwiped: list[Rows] = []
        """Rows that are hidden, and whose bytes remain."""
        self.views: dict[Hashable, Any] = {}
        """What recent viewers see of it; see `parts.py`."""
        self.marks = Marks()
        has_signs = self.size > 2 * signs.CENTRE_ROWS and sizes.dimension >= signs.MIN_DIMENSION
        self.table = Table({**arrays, "signs": self.signs if has_signs else None})
        self.by_term = Lists(self.terms, self.offsets, self.documents, self.impacts)
        self.by_row = Forward(self.by_term, self.starts, self.places)

    @property
    def live(self) -> int:
        """The number of rows that were not removed."""
        return self.size - int(self.counts[0])

    def find(self, keys: Keys) -> tuple[Rows, Rows]:
        """The positions of those keys that have a live row, and these rows."""
        rows = np.minimum(self.keys.searchsorted(keys), self.size - 1)
        found = np.flatnonzero((self.keys[rows] == keys) & (self.classes[rows] > 0))
        return found, rows[found]

    def rows_with_terms(self, lowest: int, highest: int) -> NDArray[np.int32]:
        """The row of each posting of the terms in this inclusive range."""
        first = self.terms.searchsorted(lowest)
        end = self.terms.searchsorted(highest, "right")
        postings = slice(self.offsets[first], self.offsets[end])
        return self.documents[postings][self.impacts[postings] > 0]

    def memory_ids(self, rows: Rows) -> list[bytes]:
        """The memory id of each row."""
        ids: list[bytes] = np.frombuffer(self.ids[rows].tobytes(), "V16").tolist()
        return ids

    def forward(self, rows: Rows) -> tuple[Rows, NDArray[np.int64]]:
        """The indexes in `places` of these rows' postings, and the number for each row."""
        starts = self.starts[rows]
        lengths = self.starts[rows + 1] - starts
        ends = lengths.cumsum()
        at = np.repeat(starts - ends + lengths, lengths)
        at += np.arange(len(at))
        return at, lengths

    def vectors(self, rows: slice) -> NDArray[np.float32]:
        """The approximate vectors of these rows."""
        vectors: NDArray[np.float32] = self.codes[rows] * self.scales[rows, np.newaxis]
        return vectors

    def put_postings(
        self,
        terms: Keys,
        counts: NDArray[np.intp],
        by_term: Rows,
        lengths: ArrayLike,
        impacts: NDArray[np.uint8],
    ) -> None:
        """Fill both indexes from postings in the order of the rows, which have `lengths` each.

        `by_term` sorts them by term, and `counts` has their number for each ascending term.
        """
        lengths = np.asarray(lengths)
        self.starts[:] = np.append(1, lengths).cumsum()
        self.places[1:][by_term] = np.arange(1, self.sizes.postings)
        self.terms[0] = LOWEST_KEY
        self.terms[1:] = terms
        self.offsets[1:] = np.append(1, counts).cumsum()
        self.documents[1:] = np.repeat(np.arange(self.size), lengths)[by_term]
        self.impacts[1:] = impacts[by_term]

    def seal(self) -> None:
        """Compute what follows from the other arrays: sign bits and counts."""
        step = -(-self.size // signs.CENTRE_ROWS)
        # The centre outlasts an erasure, and that of a few rows would reveal their vectors.
        if self.size > 2 * signs.CENTRE_ROWS:
            self.centre[:] = signs.centre_of(self.vectors(slice(None, None, step)))
            for part in blocks(self.size, 4 * len(self.centre)):
                self.signs[:, part] = signs.encode(self.vectors(part), self.centre)
        self.counts = np.bincount(self.classes, minlength=self.sizes.classes)

    def write_checks(self) -> None:
        """Set the checksums of a sealed segment."""
        self.checks[:] = self._checksums(self._posting_sums())

    def hide(self, rows: Rows) -> None:
        """Exclude distinct live rows from searches."""
        self.checks[rows] = HIDDEN_CHECKSUM
        np.subtract.at(self.counts, self.classes[rows], 1)
        self.counts[0] += len(rows)
        self.classes[rows] = 0
        self.unwiped.append(rows)
        self.views = {}

    def wipe(self) -> None:
        """Overwrite the hidden rows. Their keys go last, so a row without its key is wiped."""
        if not self.unwiped:
            return
        rows = np.sort(np.concatenate(self.unwiped))
        for part in blocks(len(rows), 128):
            at, _ = self.forward(rows[part])
            places = self.places[at]
            self.impacts[places] = 0
            self.documents[places] = 0
            term_of_posting = self.offsets.searchsorted(places, "right") - 1
            terms, _ = np.unique(term_of_posting, return_counts=True)
            _blank_keys(self.terms, self._unused_terms(terms[terms > 0]))
            self.places[at] = 0
        self.signs[:, rows] = 0
        for name in ("codes", *COLUMNS):
            getattr(self, name)[rows] = 0
        emptied_classes = np.flatnonzero((self.counts == 0) & self.owners.any(axis=1))
        self.owners[emptied_classes] = 0
        self.ids[rows] = 0
        _blank_keys(self.keys, rows)
        self.unwiped = []

    def check(self) -> None:
        """Verify every row, and finish removals that a crash interrupted. Raises Damaged."""
        try:
            is_hidden = self.checks == HIDDEN_CHECKSUM
            sums = self._posting_sums()
            if ((self._checksums(sums) != self.checks) & ~is_hidden).any():
                raise Damaged("a row differs from its checksum")
            hidden = np.flatnonzero(is_hidden)
            self.classes[hidden[self.classes[hidden] != 0]] = 0
            self.counts = np.bincount(self.classes, minlength=self.sizes.classes)
            is_left = self._has_bytes_left(hidden, sums)
            self.unwiped = [hidden[is_left]] if is_left.any() else []
            if self.unwiped:
                self.wipe()
                if self._posting_sums()[hidden].any():
                    raise Damaged("a removed row has postings")
            is_used = np.maximum.reduceat(self.impacts, self.offsets[:-1]) > 0
            is_blank = np.diff(self.terms) == 0
            _blank_keys(self.terms, np.flatnonzero(~is_used[1:] & ~is_blank) + 1)
        except (IndexError, ValueError) as error:
            raise Damaged("the arrays do not fit together") from error
        if (self.keys[1:] < self.keys[:-1]).any() or (self.terms[1:] < self.terms[:-1]).any():
            raise Damaged("the keys are not in order")

    def _has_bytes_left(self, hidden: Rows, posting_sums: NDArray[np.uint64]) -> NDArray[np.bool_]:
        """Which of the hidden rows were not wiped completely."""
        previous_keys = np.where(hidden > 0, self.keys[hidden - 1], LOWEST_KEY)
        is_left: NDArray[np.bool_] = self.keys[hidden] != previous_keys
        is_left |= posting_sums[hidden] != 0
        is_left |= self.ids[hidden].any(axis=1)
        is_left |= self.signs[:, hidden].any(axis=0)
        for name in COLUMNS:
            is_left |= getattr(self, name)[hidden] != 0
        for part in blocks(len(hidden), self.codes.shape[1]):
            is_left[part] |= self.codes[hidden[part]].any(axis=1)
        return is_left

    def _unused_terms(self, terms: Rows) -> Rows:
        """Those of these terms that have no posting left."""
        starts = self.offsets[terms]
        stops = self.offsets[terms + 1]
        is_unused = (self.impacts[starts] == 0) & (self.impacts[stops - 1] == 0)
        for at in np.flatnonzero(is_unused & (stops - starts > 2)).tolist():
            is_unused[at] = not self.impacts[starts[at] : stops[at]].max()
        unused: Rows = terms[is_unused]
        return unused

    def _posting_sums(self) -> NDArray[np.uint64]:
        """A hash of each row's postings, in both indexes; 0 for a row without any."""
        offsets = self.offsets
        starts = self.starts
        for bounds in (offsets, starts):
            if bounds[0] < 0 or bounds[-1] != len(self.impacts) or (np.diff(bounds) < 0).any():
                raise Damaged("the postings are cut")
        sums = np.zeros(self.size, np.uint64)
        for part in blocks(len(self.impacts), 8):
            values = self.terms.view(np.uint64)[_spans_containing(offsets, part)]
            values += np.arange(part.start, part.stop, dtype=np.uint64)
            values *= self.impacts[part]
            np.add.at(sums, self.documents[part], values)
        for part in blocks(len(self.places) - 1, 8):
            real = slice(part.start + 1, part.stop + 1)
            np.add.at(
                sums, _spans_containing(starts, real), self.places[real].astype(np.uint64) << 20
            )
        return sums

    def _checksums(self, posting_sums: NDArray[np.uint64]) -> NDArray[np.uint64]:
        sums = posting_sums + _hashed(self.centre.view(np.uint64)[np.newaxis, :])
        owners = _hashed(self.owners.view(np.uint64)).take(self.classes, mode="clip")
        values: tuple[NDArray[Any], ...] = (
            self.keys,
            self.classes,
            *(getattr(self, name) for name in COLUMNS),
        )
        columns = (
            *(each.view(f"u{each.itemsize}") for each in values),
            *self.ids.T,
            *self.signs,
            owners,
            _hashed(self.codes.view(np.uint64)),
        )
        for column in columns:
            sums *= np.uint64(_MIX)
            sums ^= sums >> 32
            sums += column
        sums ^= sums << 1
        sums |= np.uint64(1)
        return sums


def blocks(count: int, item_bytes: int) -> Iterator[slice]:
    """Slices that cover `count` items, each of at most BLOCK_BYTES."""
    step = max(BLOCK_BYTES // item_bytes, 1)
    return (slice(start, min(start + step, count)) for start in range(0, count, step))


def _spans_containing(bounds: NDArray[np.int64], part: slice) -> Rows:
    """For each position in `part`, the index of the span between `bounds` that contains it."""
    first, last = bounds.searchsorted([part.start, part.stop - 1], "right") - 1
    lengths = np.diff(bounds[first : last + 2].clip(part.start, part.stop))
    return np.repeat(np.arange(first, last + 1), lengths)


def _hashed(words: NDArray[np.uint64]) -> NDArray[np.uint64]:
    """A hash of each row of a matrix."""
    factors = (2 * np.arange(words.shape[1], dtype=np.uint64) + 1) * np.uint64(_MIX)
    hashes: NDArray[np.uint64] = np.einsum("ij,j->i", words, factors)
    return hashes


def _blank_keys(keys: Keys, places: Rows) -> None:
    """Erase sorted keys, at ascending places, by overwriting each with its predecessor.

    Erasing 5 from [2, 5, 5, 9] gives [2, 2, 2, 9]; the second 5 is what an earlier erasure left.
    The keys stay sorted, and a binary search finds the first of equal keys, which is the real one.
    """
    ends = keys.searchsorted(keys[places], "right")
    for place, end in zip(places.tolist(), ends.tolist(), strict=True):
        keys[place:end] = keys[place - 1] if place else LOWEST_KEY
