# cython: cdivision=True, auto_pickle=False
"""The rows that one search reads: tables, the parts of them that a viewer sees, and their order.

The hot graph, each cold segment and any few rows from elsewhere are all a `Table` with the columns
of `storage/row_table.py`. A `Scope` numbers the rows of its parts consecutively, and that number is
a row's place. If the first part has 100 rows, row 5 of the second part has the place 105.

Arrays may come from a damaged file, so every row number that is read from one is checked.
"""

import cython
import numpy as np
from cython.cimports.cpython.buffer import (
    PyBUF_C_CONTIGUOUS,
    PyBuffer_Release,
    PyObject_GetBuffer,
)
from cython.cimports.libc.stdint import INT32_MAX, INT64_MAX, INT64_MIN
from cython.cimports.libc.string import memcpy
from cython.cimports.libcpp.algorithm import binary_search, nth_element, partial_sort, sort

SIEVE_MASK = cython.declare(int64_t, 1023)
ID_BYTES = cython.declare(cython.Py_ssize_t, 16)
# A heap sorts faster than a partition if there are more keys than this for each wanted one.
HEAP_RATIO = cython.declare(cython.size_t, 50)


def address(array, item_bytes, count):
    """Point to a NumPy array of at least `count` items, which the caller keeps; NULL for None."""
    if array is None:
        return cython.NULL
    view = cython.declare(Py_buffer)
    PyObject_GetBuffer(array, cython.address(view), PyBUF_C_CONTIGUOUS)
    fits: cython.bint = view.itemsize == item_bytes and view.len >= item_bytes * count
    start: cython.p_const_void = view.buf
    PyBuffer_Release(cython.address(view))
    if not fits:
        raise IndexError("an array has another type, or too few items")
    return start


class Table:
    """Columns by name, each with a value for `size` rows.

    Vectors are `codes` with `scales`, which `signs` and `centre` may speed up, or else known
    `cosines`. A row whose entry in `labels` is 0 is free. Hits of other nodes have `contexts`, and
    in `origins` a bit for each node that sent them.
    """

    def __init__(self, arrays):
        self.arrays = arrays = dict(arrays)
        size: cython.Py_ssize_t = len(arrays["classes"])
        self.size = size
        column = arrays.get
        self.classes = cython.cast(cython.p_const_int, address(arrays["classes"], 4, size))
        self.positions = cython.cast(cython.p_const_int, address(arrays["positions"], 4, size))
        self.labels = _integers(column("labels"), size)
        self.created = _integers(arrays["created"], size)
        self.expires = _integers(arrays["expires"], size)
        self.speakers = _integers(arrays["speakers"], size)
        self.sequences = _integers(arrays["sequences"], size)
        self.traits = _bits(arrays["traits"], size)
        self.wordings = _bits(arrays["wordings"], size)
        self.origins = _bits(column("origins"), size)
        self.contexts = _floats(column("contexts"), 4 * size)
        self.cosines = _floats(column("cosines"), size)
        if "cosines" in arrays:
            return
        self.width = arrays["codes"].shape[1]
        self.codes = cython.cast(
            cython.p_const_schar, address(arrays["codes"], 1, size * self.width)
        )
        self.scales = _floats(arrays["scales"], size)
        if column("signs") is not None:
            self.sign_words = (self.width + 63) // 64
            self.signs = _bits(arrays["signs"], self.sign_words * size)
            self.centre = _floats(arrays["centre"], self.width)

    @property
    def has_signs(self):
        return self.signs != cython.NULL


@cython.cfunc
def _integers(array, count: cython.Py_ssize_t) -> cython.pointer[cython.const[int64_t]]:
    return cython.cast(cython.pointer[cython.const[int64_t]], address(array, 8, count))


@cython.cfunc
def _bits(array, count: cython.Py_ssize_t) -> cython.pointer[cython.const[uint64_t]]:
    return cython.cast(cython.pointer[cython.const[uint64_t]], address(array, 8, count))


@cython.cfunc
def _floats(array, count: cython.Py_ssize_t) -> cython.p_const_float:
    return cython.cast(cython.p_const_float, address(array, 4, count))


def as_array(values):
    """A copy of a vector as an int32 array."""
    array = np.empty(values.size(), np.int32)
    if not values.empty():
        memcpy(cython.cast(cython.p_void, address(array, 4, 0)), values.data(), 4 * values.size())
    return array


def checked_rows(array, size):
    """The `address` of an int32 array, all of whose values must be from 0 to below `size`."""
    if array is None:
        return cython.NULL
    rows = cython.cast(cython.p_const_int, address(array, 4, 0))
    at: cython.Py_ssize_t
    for at in range(len(array)):
        if not 0 <= rows[at] < size:
            raise IndexError("no such row")
    return rows


class Part:
    """The rows of a table that one viewer sees.

    table, size: The table, and how many of its rows are in use.
    seen: For each access class, whether the viewer may see its rows.
    visible: About how many rows are visible. Only those count for the weights of words.
    words: The `Postings` of the rows.
    rows: If given, the only rows that are looked at. A personal part must have them.
    mask: If given, a row is visible only where it is set.
    chosen: If given, the rows that can pass the query's filters.
    near: The rows that the HNSW graph has found. They join the short list.
    records, ids: For the caller, the record of each row, or else the id of each cold row.
    is_personal: The rows are one user's.
    is_exact: All rows are compared by their codes, without a short list by sign bits.
    """

    def __init__(
        self,
        table: Table,
        size: cython.Py_ssize_t,
        seen,
        visible: cython.Py_ssize_t,
        words=(),
        *,
        rows=None,
        mask=None,
        chosen=None,
        near=None,
        records=None,
        ids=None,
        is_personal: cython.bint = False,
        is_exact: cython.bint = False,
    ):
        if not 0 <= size <= table.size or (is_personal and rows is None):
            raise IndexError("the part does not fit its table")
        self.arrays = seen, rows, mask, chosen, near  # keeps the pointers below valid
        self.table = table
        self.size = size
        self.visible = visible
        self.words = words
        self.records = records
        self.ids = ids
        self.id_bytes = cython.cast(cython.p_const_char, address(ids, 8, 2 * size))
        self.is_personal = is_personal
        self.is_exact = is_exact or is_personal
        self.class_count = len(seen)
        self.seen = cython.cast(cython.p_const_schar, address(seen, 1, 0))
        self.mask = cython.cast(cython.p_const_uchar, address(mask, 1, size))
        self.chosen = cython.cast(cython.p_const_uchar, address(chosen, 1, size))
        self.rows = checked_rows(rows, size)
        self.count = size if rows is None else len(rows)
        self.near = checked_rows(near, size)
        self.near_count = 0 if near is None else len(near)


class Scope:
    """The parts of one search, and the conditions on their rows. Times are in milliseconds.

    now: Rows that expire by this time do not pass.
    since, until: Only rows that were created in this period pass.
    accept(part, row): Decides what the columns cannot. It is called at most once for a row, and
        only for rows that would otherwise become candidates.
    exact(labels, unit): Returns the exact cosines of residents by label, for the final hits.
    hidden: A sequence label and a position, from which on the turns of that sequence do not pass.
    """

    def __init__(self, parts, now, since=None, until=None, accept=None, exact=None, hidden=None):
        if hidden is not None:
            self.hidden = Turn(hidden[0], hidden[1])
        self.parts = list(parts)
        self.now = now
        self.accept = accept
        self.exact = exact
        self.since = INT64_MIN if since is None else since
        self.until = INT64_MAX if until is None else until
        self.has_period = since is not None or until is not None
        first: cython.Py_ssize_t = 0
        part: Part
        for part in self.parts:
            self.first_places.push_back(first)
            first += part.size
            self.visible += part.visible
        self.size = first
        if first > INT32_MAX:
            raise OverflowError("too many rows for one search")

    def part_index_of(self, place):
        """The index of the part that contains a place."""
        part_index: cython.Py_ssize_t = self.first_places.size() - 1
        while self.first_places[part_index] > place:
            part_index -= 1
        return part_index

    def accepts(self, place):
        """Whether a row that `passes` may be a hit."""
        if self.accept is None:
            return True
        if not self.verdicts.count(place):
            part_index: cython.Py_ssize_t = self.part_index_of(place)
            verdict: cython.bint = self.accept(
                self.parts[part_index], place - self.first_places[part_index]
            )
            self.verdicts[place] = verdict
        return self.verdicts[place]

    def collect_neighbours(self, turns, reach, in_shared_parts, places):
        """Add to the output `places` these turns, and the rows up to `reach` positions from them.

        Without `in_shared_parts`, the turns are a user's, and the large parts need not be read.
        """
        if turns.empty():
            return 0
        # A sequence label is a hash, so its sum with a position identifies a turn.
        wanted = cython.declare(vector[int64_t])
        # The sieve marks the low bits of the wanted labels, which rules out most rows in one step.
        sieve = cython.declare(vector[uint8_t])
        sieve.resize(SIEVE_MASK + 1)
        at: cython.Py_ssize_t
        offset: cython.int
        for at in range(turns.size()):
            sieve[turns[at].sequence & SIEVE_MASK] = True
            for offset in range(-reach, reach + 1):
                wanted.push_back(turns[at].sequence + turns[at].position + offset)
        sort(wanted.begin(), wanted.end())
        part_index: cython.Py_ssize_t
        for part_index in range(len(self.parts)):
            part: Part = self.parts[part_index]
            is_own: cython.bint = part.is_personal or part.table.cosines != cython.NULL
            if not (in_shared_parts or is_own):
                continue
            for at in range(part.count):
                row: cython.Py_ssize_t = row_at(part, at)
                sequence: int64_t = part.table.sequences[row]
                if not (sequence and sieve[sequence & SIEVE_MASK]):
                    continue
                key: int64_t = sequence + part.table.positions[row]
                if (
                    binary_search(wanted.begin(), wanted.end(), key)
                    and passes(self, part, row)
                    and self.accepts(self.first_places[part_index] + row)
                ):
                    places.push_back(self.first_places[part_index] + row)
        return 0

    def around(self, sequences, positions, reach: cython.int, *, in_shared_parts=True):
        """Return the result of `collect_neighbours` for turns that are given as two arrays."""
        count: cython.Py_ssize_t = len(sequences)
        labels = _integers(sequences, count)
        numbers = cython.cast(cython.p_const_int, address(positions, 4, count))
        turns = cython.declare(vector[Turn])
        at: cython.Py_ssize_t
        for at in range(count):
            if labels[at]:
                turns.push_back(Turn(labels[at], numbers[at]))
        places = cython.declare(vector[cython.int])
        self.collect_neighbours(turns, reach, in_shared_parts, places)
        return as_array(places)

    def with_traits(self, traits: uint64_t, *, in_shared_parts: cython.bint = True):
        """The places of the rows that pass and have any of these traits."""
        places = cython.declare(vector[cython.int])
        part_index: cython.Py_ssize_t
        at: cython.Py_ssize_t
        for part_index in range(len(self.parts)):
            part: Part = self.parts[part_index]
            if not (in_shared_parts or part.is_personal):
                continue
            for at in range(part.count):
                row: cython.Py_ssize_t = row_at(part, at)
                if part.table.traits[row] & traits and passes(self, part, row):
                    places.push_back(self.first_places[part_index] + row)
        return as_array(places)

    def places_of(self, table: Table, rows):
        """The places of those rows of a table that are visible, whether or not they pass."""
        places = cython.declare(vector[cython.int])
        part_index: cython.Py_ssize_t
        row: cython.Py_ssize_t
        for part_index in range(len(self.parts)):
            part: Part = self.parts[part_index]
            if part.table is table:
                for row in rows:
                    if 0 <= row < part.size and is_visible(part, row):
                        places.push_back(self.first_places[part_index] + row)
        return as_array(places)

    def copy_column(self, name, places, into):
        """Fill the array `into` with a column's value at each place, and return that array.

        Values that are wider than its rows, such as padded codes, are cut.
        """
        count: cython.Py_ssize_t = len(places)
        if not count:
            return into
        wanted = checked_rows(places, self.size)
        row_bytes: cython.Py_ssize_t = into.nbytes // count
        target = cython.cast(cython.p_char, address(into, into.itemsize, count))
        sources = cython.declare(vector[cython.size_t])
        strides = cython.declare(vector[cython.Py_ssize_t])
        part: Part
        for part in self.parts:
            column = part.table.arrays[name]
            strides.push_back(column.nbytes // max(part.table.size, 1))
            if part.size and strides.back() < row_bytes:
                raise IndexError("a column is too narrow")
            sources.push_back(cython.cast(cython.size_t, address(column, into.itemsize, 0)))
        at: cython.Py_ssize_t
        for at in range(count):
            part_index: cython.Py_ssize_t = self.part_index_of(wanted[at])
            row: cython.Py_ssize_t = wanted[at] - self.first_places[part_index]
            source = (
                cython.cast(cython.p_const_char, sources[part_index]) + row * strides[part_index]
            )
            if row_bytes == 8:  # with a constant size, the copy is one instruction
                memcpy(target + at * 8, source, 8)
            else:
                memcpy(target + at * row_bytes, source, row_bytes)
        return into

    def memories_at(self, places) -> list:
        """The record at each place; for a cold row, the memory's id."""
        wanted = checked_rows(places, self.size)
        found = []
        at: cython.Py_ssize_t
        for at in range(len(places)):
            part_index: cython.Py_ssize_t = self.part_index_of(wanted[at])
            row: cython.Py_ssize_t = wanted[at] - self.first_places[part_index]
            part: Part = self.parts[part_index]
            if part.records is None:
                found.append(part.id_bytes[ID_BYTES * row : ID_BYTES * (row + 1)])
            else:
                found.append(part.records[row])
        return found


class BestFirst:
    """Yields the `sort_key`s in `keys` by descending score, and sorts only as many as are taken."""

    def __init__(self, expected):
        self.step = max(expected, 1)

    def advance(self):
        """Set `place` and `score` to those of the next best; False when there is none."""
        if self.at == self.keys.size():
            return False
        if self.at == self.ordered:
            self.ordered = min(self.at + self.step, self.keys.size())
            self.step *= 2
            first = self.keys.begin()
            if HEAP_RATIO * (self.ordered - self.at) < self.keys.size() - self.at:
                partial_sort(first + self.at, first + self.ordered, self.keys.end())
            else:
                nth_element(first + self.at, first + self.ordered - 1, self.keys.end())
                sort(first + self.at, first + self.ordered)
        bits: uint32_t = self.keys[self.at] >> 32  # this reverses `sort_key`
        bits ^= 0 if bits >> 31 else 0x7FFFFFFF
        memcpy(cython.address(self.score), cython.address(bits), cython.sizeof(bits))
        self.place = cython.cast(cython.int, self.keys[self.at])
        self.at += 1
        return True


def matching_rows(table: Table, size: cython.Py_ssize_t, rows, conditions):
    """Those of `rows`, or of the first `size` rows, that meet all conditions, as int32.

    See `Condition` in `storage/filter_columns.py`. Without `rows` there must be a condition.
    """
    found = cython.declare(vector[cython.int])
    lows = cython.declare(vector[uint64_t])
    widths = cython.declare(vector[uint64_t])
    mask: uint64_t
    at: cython.Py_ssize_t
    number: cython.size_t
    for column, mask, ranges in conditions:
        values = _bits(table.arrays[column], size)
        among = checked_rows(rows, size)
        lows = [low for low, _ in ranges]
        widths = [high - low for low, high in ranges]
        found.clear()
        for at in range(size if rows is None else len(rows)):
            row: cython.Py_ssize_t = at if among == cython.NULL else among[at]
            for number in range(lows.size()):
                if (values[row] & mask) - lows[number] <= widths[number]:  # too low wraps around
                    found.push_back(row)
                    break
        rows = as_array(found)
    return rows


def count_seen(seen, counts: list) -> int:
    """The sum of the counts of those access classes that are seen."""
    values = cython.cast(cython.p_const_schar, address(seen, 1, len(counts)))
    total: cython.Py_ssize_t = 0
    number: cython.Py_ssize_t
    for number in range(len(counts)):
        if values[number]:
            total += cython.cast(cython.Py_ssize_t, counts[number])
    return total
