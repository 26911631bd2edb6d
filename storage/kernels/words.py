# cython: cdivision=True, auto_pickle=False
"""Scores rows by BM25, as if the rows that the viewer does not see did not exist.

A posting says that a row has a term. Each kind of `Postings` finds them in another layout, and
`Matches` adds them up by row:

    score  = sum(weight of the term * impact) / SCALE
    impact = SCALE * times * (K1 + 1) / (times + K1 * (1 - B + B * words / average words))

`times` is how often the row's text has the term. The fewer rows have a term, the more it weighs.
"""

import cython
import numpy as np
from cython.cimports.cpython.buffer import PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cython.cimports.cpython.list import PyList_GET_ITEM
from cython.cimports.libc.math import rint
from cython.cimports.libc.stdint import uint16_t
from cython.cimports.libcpp.algorithm import lower_bound
from cython.cimports.storage.kernels.loops import prefetch
from cython.cimports.storage.kernels.tables import (
    address,
    as_array,
    checked_rows,
    is_visible,
    passes,
    prefetch_row,
    sort_key,
)

from storage.hot.settings import MAX_CEILING
from storage.text.terms import EXACT_WEIGHT, cached_key
from storage.words import bm25

ROW_MASK = cython.declare(int64_t, MAX_CEILING - 1)
K1 = cython.declare(cython.float, bm25.K1)
B = cython.declare(cython.float, bm25.B)
SCALE = cython.declare(cython.float, bm25.SCALE)
WEIGHT_PER_OCCURRENCE = cython.declare(cython.float, EXACT_WEIGHT)
PACKED_BYTES = cython.declare(cython.Py_ssize_t, 5)  # of a term in a record: its key and weight
PREFETCH_ROWS = cython.declare(int64_t, 24)  # between a row's prefetch and its use
PREFETCHED_LINES = cython.declare(cython.int, 12)  # of 64 bytes; the terms of a usual turn
# With at most this many rows for each posting, tallies are found by row instead of by hash.
DENSE_ROWS_PER_POSTING = cython.declare(cython.size_t, 32)
SIEVE_MASK = cython.declare(uint32_t, 8191)


@cython.cfunc
@cython.exceptval(check=False)
def _impact(weight: cython.float, words: cython.float, average: cython.float) -> cython.float:
    """`bm25.impacts` for one posting."""
    times: cython.float = weight / WEIGHT_PER_OCCURRENCE
    length: cython.float = K1 * (1 - B + B * words / max(average, 1))
    return max(rint(times * (K1 + 1) / (times + length) * SCALE), 1)


class Postings:
    """Where the terms of some rows are found."""

    def collect(self, matches, part, first):
        """Add the postings of the visible rows of a part, whose first row has this place."""
        raise TypeError("only a subclass has postings")


@cython.cclass
class Lists(Postings):
    """An inverted index: term `keys[t]` occurs in `documents[offsets[t] : offsets[t + 1]]`.

    The keys ascend, and a document is a row number.
    """

    arrays: object
    terms: cython.Py_ssize_t
    size: cython.Py_ssize_t
    keys: cython.pointer[cython.const[int64_t]]
    offsets: cython.pointer[cython.const[int64_t]]
    documents: cython.p_const_int
    impacts: cython.p_const_uchar

    def __init__(self, keys, offsets, documents, impacts):
        self.arrays = keys, offsets, documents, impacts
        self.terms = len(keys)
        self.size = len(documents)
        self.keys = cython.cast(cython.pointer[cython.const[int64_t]], address(keys, 8, 0))
        self.offsets = cython.cast(
            cython.pointer[cython.const[int64_t]], address(offsets, 8, self.terms + 1)
        )
        self.documents = cython.cast(cython.p_const_int, address(documents, 4, 0))
        self.impacts = cython.cast(cython.p_const_uchar, address(impacts, 1, self.size))

    @cython.cfunc
    def span(self, key: int64_t) -> tuple[int64_t, int64_t]:
        """Where the postings of a key begin and end. Of equal keys, the first counts."""
        at: cython.Py_ssize_t = lower_bound(self.keys, self.keys + self.terms, key) - self.keys
        if at == self.terms or self.keys[at] != key:
            return 0, 0
        start: int64_t = self.offsets[at]
        stop: int64_t = self.offsets[at + 1]
        if not 0 <= start <= stop <= self.size:
            raise IndexError("the postings are cut")
        return start, stop

    @cython.cfunc
    @cython.exceptval(-1, check=False)
    def collect(self, matches: Matches, part: Part, first: cython.int) -> cython.int:
        term: cython.size_t
        at: int64_t
        start: int64_t
        stop: int64_t
        for term in range(matches.keys.size()):
            start, stop = self.span(matches.keys[term])
            found = cython.address(matches.postings[term])
            # A mask leaves so few rows that loading the others ahead would be wasted.
            loads_ahead: cython.bint = part.rows == cython.NULL or part.mask == cython.NULL
            for at in range(start, stop):
                if loads_ahead and at + PREFETCH_ROWS < stop:
                    prefetch_row(part, self.documents[at + PREFETCH_ROWS] & ROW_MASK)
                row: cython.int = self.documents[at]
                if not 0 <= row < part.size:
                    if self.impacts[at]:  # an erased posting names no document
                        raise IndexError("no such document")
                elif is_visible(part, row) and self.impacts[at]:
                    found.push_back(Posting(first + row, self.impacts[at]))
        return 0

    def has_any(self, terms) -> bool:
        """Whether one of these terms has a list."""
        start: int64_t
        stop: int64_t
        for term in terms:
            start, stop = self.span(cached_key(term))
            if start < stop:
                return True
        return False

    def holders(self, key: int64_t):
        """The documents that have a key, as int32; None if there is none."""
        found = cython.declare(vector[cython.int])
        start: int64_t
        stop: int64_t
        at: int64_t
        start, stop = self.span(key)
        for at in range(start, stop):
            if self.impacts[at]:
                found.push_back(self.documents[at])
        return None if found.empty() else as_array(found)


@cython.cclass
class Labelled(Lists):
    """The lists of a `Segment`, whose documents are indexes into `labels` and `lengths`.

    A posting has the weight of its term in place of an impact, which depends on `average`.
    """

    of_documents: object
    document_count: cython.Py_ssize_t
    labels: cython.pointer[cython.const[int64_t]]
    lengths: cython.p_const_float
    average = cython.declare(cython.float, visibility="public")

    def __init__(self, keys, offsets, documents, weights, labels, lengths):
        Lists.__init__(self, keys, offsets, documents, weights)
        self.of_documents = labels, lengths
        self.document_count = len(labels)
        self.labels = cython.cast(cython.pointer[cython.const[int64_t]], address(labels, 8, 0))
        self.lengths = cython.cast(cython.p_const_float, address(lengths, 4, len(labels)))

    @cython.cfunc
    @cython.exceptval(-1, check=False)
    def collect(self, matches: Matches, part: Part, first: cython.int) -> cython.int:
        labels = cython.declare(Labels)  # of each posting
        term: cython.size_t
        at: int64_t
        start: int64_t
        stop: int64_t
        for term in range(matches.keys.size()):
            start, stop = self.span(matches.keys[term])
            found = cython.address(matches.postings[term])
            # Each pass is simple enough for the processor to wait for many rows at once.
            labels.resize(stop - start)
            for at in range(start, stop):
                document: int64_t = self.documents[at]
                if 0 <= document < self.document_count:
                    labels[at - start] = self.labels[document]
                elif self.impacts[at]:  # an erased posting names no document
                    raise IndexError("no such document")
            found.reserve(found.size() + stop - start)
            for at in range(start, stop):
                if at + PREFETCH_ROWS < stop:
                    prefetch_row(part, labels[at - start + PREFETCH_ROWS] & ROW_MASK)
                row: int64_t = _row_of(part, labels[at - start])
                weight: cython.float = self.impacts[at]  # 0 once erased
                if weight and row >= 0 and is_visible(part, row):
                    impact = _impact(weight, self.lengths[self.documents[at]], self.average)
                    found.push_back(Posting(first + row, impact))
        return 0


@cython.cfunc
@cython.inline
@cython.exceptval(check=False)
def _row_of(part: Part, label: int64_t) -> int64_t:
    """The row of a resident; -1 once it has left the graph."""
    row: int64_t = label & ROW_MASK
    is_live: cython.bint = row < part.size and part.table.labels != cython.NULL
    return row if is_live and part.table.labels[row] == label else -1


@cython.cclass
class Forward(Postings):
    """The postings of a few rows in `Lists`. Row r has those at places[starts[r] : starts[r+1]]."""

    arrays: object
    lists: Lists
    size: cython.Py_ssize_t
    starts: cython.pointer[cython.const[int64_t]]
    places: cython.p_const_int

    def __init__(self, lists: Lists, starts, places):
        self.arrays = (starts, places)
        self.lists = lists
        self.size = len(starts) - 1
        self.starts = cython.cast(cython.pointer[cython.const[int64_t]], address(starts, 8, 0))
        self.places = cython.cast(cython.p_const_int, address(places, 4, lists.size))

    @cython.cfunc
    @cython.exceptval(-1, check=False)
    def collect(self, matches: Matches, part: Part, first: cython.int) -> cython.int:
        if part.rows == cython.NULL or part.size > self.size:
            raise IndexError("the part does not fit its postings")
        term: cython.size_t
        number: cython.Py_ssize_t
        at: int64_t
        start: int64_t
        stop: int64_t
        starts = cython.declare(vector[int64_t])
        stops = cython.declare(vector[int64_t])
        wanted: int64_t = 0
        for term in range(matches.keys.size()):
            start, stop = self.lists.span(matches.keys[term])
            starts.push_back(start)
            stops.push_back(stop)
            wanted += stop - start
        if not wanted:
            return 0

        # The sieve divides all postings into blocks, and marks those that have a wanted one.
        block_bits: cython.int = 0
        while self.lists.size >> block_bits > SIEVE_MASK:
            block_bits += 1
        sieve = cython.declare(vector[uint8_t])
        sieve.resize(SIEVE_MASK + 1)
        for term in range(starts.size()):
            if starts[term] < stops[term]:
                for at in range(starts[term] >> block_bits, (stops[term] >> block_bits) + 1):
                    sieve[at] = True
        for number in range(part.count):
            row: cython.Py_ssize_t = part.rows[number]
            if not 0 <= self.starts[row] <= self.starts[row + 1] <= self.lists.size:
                raise IndexError("the postings are cut")
            if not is_visible(part, row):
                continue
            for at in range(self.starts[row], self.starts[row + 1]):
                posting: int64_t = self.places[at]
                if not sieve[posting >> block_bits & SIEVE_MASK]:
                    continue
                for term in range(starts.size()):
                    if starts[term] <= posting < stops[term]:
                        impact: cython.float = self.lists.impacts[posting]
                        matches.postings[term].push_back(Posting(first + row, impact))
        return 0


@cython.cclass
class Buffered(Postings):
    """The postings of `word_index.Buffer`: by key, an array of document << 8 | weight."""

    arrays: object
    postings: object
    size: cython.Py_ssize_t
    labels: cython.pointer[cython.const[int64_t]]
    lengths: cython.p_const_float
    average = cython.declare(cython.float, visibility="public")

    def __init__(self, postings, labels, lengths):
        self.arrays = (labels, lengths)
        self.postings = postings
        self.size = len(labels)
        self.labels = cython.cast(cython.pointer[cython.const[int64_t]], address(labels, 8, 0))
        self.lengths = cython.cast(cython.p_const_float, address(lengths, 4, self.size))

    @cython.cfunc
    @cython.exceptval(-1, check=False)
    def collect(self, matches: Matches, part: Part, first: cython.int) -> cython.int:
        view = cython.declare(Py_buffer)
        term: cython.size_t
        at: cython.Py_ssize_t
        for term in range(matches.keys.size()):
            listed = self.postings.get(matches.keys[term])
            if listed is None:
                continue
            PyObject_GetBuffer(listed, cython.address(view), PyBUF_SIMPLE)
            for at in range(view.len // 8):
                posting: uint64_t = cython.cast(cython.pointer[uint64_t], view.buf)[at]
                document: cython.Py_ssize_t = posting >> 8
                row: int64_t = _row_of(part, self.labels[document]) if document < self.size else -1
                if row >= 0 and is_visible(part, row):
                    impact = _impact(posting & 255, self.lengths[document], self.average)
                    matches.postings[term].push_back(Posting(first + row, impact))
            PyBuffer_Release(cython.address(view))
        return 0


@cython.cclass
class Packed(Postings):
    """The terms of the rows that a part lists, as `user_words.packed_terms` has them by row.

    Without an `average`, a text's length is compared with that of the others in the part.
    """

    terms: list
    average: cython.float

    def __init__(self, terms: list, average: cython.float = 0):
        self.terms = terms
        self.average = average

    @cython.cfunc
    @cython.exceptval(-1, check=False)
    def collect(self, matches: Matches, part: Part, first: cython.int) -> cython.int:
        if part.rows == cython.NULL:
            raise IndexError("the part lists no rows")
        # A hash table of the wanted terms, which are counted from 1. Nearly all slots are empty.
        slots = cython.declare(vector[uint16_t])
        next_in_slot = cython.declare(vector[uint16_t])
        slots.resize(SIEVE_MASK + 1)
        term: cython.size_t
        for term in range(matches.keys.size()):
            next_in_slot.push_back(slots[matches.keys[term] & SIEVE_MASK])
            slots[matches.keys[term] & SIEVE_MASK] = term + 1
        first_in_slot: cython.pointer[uint16_t] = slots.data()
        slot_mask: uint32_t = SIEVE_MASK
        average: cython.float = self.average or self.mean_words(part)
        number: cython.Py_ssize_t
        _: cython.Py_ssize_t
        for number in range(part.count):
            self.prefetch_terms(part, number + 2, PREFETCHED_LINES)
            row: cython.Py_ssize_t = part.rows[number]
            packed: bytes = self.terms[row]
            if packed is None or not is_visible(part, row):
                continue
            entries: cython.p_const_uchar = packed
            entry: cython.p_const_uchar = entries
            for _ in range(len(packed) // PACKED_BYTES - 1):
                entry += PACKED_BYTES
                key: uint32_t = _key_at(entry)
                term = first_in_slot[key & slot_mask]
                while term:
                    if cython.cast(uint32_t, matches.keys[term - 1]) == key:
                        impact = _impact(entry[4], _key_at(entries), average)
                        matches.postings[term - 1].push_back(Posting(first + row, impact))
                    term = next_in_slot[term - 1]
        return 0

    @cython.cfunc
    @cython.exceptval(check=False)
    def prefetch_terms(
        self, part: Part, number: cython.Py_ssize_t, cache_lines: cython.int
    ) -> cython.void:
        """Have the processor load the terms of a part's row, which lie anywhere in the heap."""
        line: cython.int
        if number < part.count and part.rows[number] < len(self.terms):
            start = cython.cast(cython.p_char, PyList_GET_ITEM(self.terms, part.rows[number]))
            for line in range(cache_lines):
                prefetch(start + 64 * line)

    @cython.cfunc
    def mean_words(self, part: Part) -> cython.float:
        total: cython.double = 0
        count: cython.Py_ssize_t = 0
        number: cython.Py_ssize_t
        for number in range(part.count):
            self.prefetch_terms(part, number + PREFETCH_ROWS, 1)
            packed: bytes = self.terms[part.rows[number]]
            if packed and len(packed) >= PACKED_BYTES and is_visible(part, part.rows[number]):
                total += _key_at(packed)
                count += 1
        return total / max(count, 1)


@cython.cfunc
@cython.inline
@cython.exceptval(check=False)
def _key_at(entry: cython.p_const_uchar) -> uint32_t:
    low: uint32_t = entry[0] | entry[1] << 8 | entry[2] << 16
    return low | cython.cast(uint32_t, entry[3]) << 24


class Matches:
    """The rows with any of the words of `query_words`, and their scores.

    `names` has a bit for each word that names a speaker. `weigh(counts, total)` gives the weight of
    each term, from the number of visible rows that have it, and that of all visible rows.
    """

    def __init__(self, scope: Scope, words, weigh, names: uint64_t = 0):
        self.scope = scope
        for forms in words:
            for form in forms:
                self.keys.push_back(cached_key(form))
        self.postings.resize(self.keys.size())
        index: cython.Py_ssize_t
        part: Part
        source: Postings
        if words:
            for index in range(len(scope.parts)):
                part = scope.parts[index]
                for source in part.words:
                    source.collect(self, part, scope.first_places[index])
        self.counts = [self.postings[index].size() for index in range(self.keys.size())]
        self.weights = weigh(self.counts, scope.visible)
        self.add_up(words, names)

    def add_up(self, words, names):
        """Sum the postings into one tally for each row, and note the rarity of each word."""
        total: cython.size_t = 0
        term: cython.size_t
        for term in range(self.keys.size()):
            total += self.postings[term].size()
        # The hash table has 2 ** (32 - shift) slots: at least 16, and two for each posting.
        self.shift = 28
        while self.shift and (cython.cast(cython.size_t, 1) << (32 - self.shift)) < 2 * total:
            self.shift -= 1
        self.is_dense = DENSE_ROWS_PER_POSTING * total >= cython.cast(
            cython.size_t, self.scope.size
        )
        hashed: cython.size_t = cython.cast(cython.size_t, 1) << (32 - self.shift)
        self.slots.resize(self.scope.size if self.is_dense else hashed)
        self.tallies.reserve(total)
        word: cython.Py_ssize_t
        at: cython.size_t
        term = 0
        for word in range(len(words)):
            bit: uint64_t = cython.cast(uint64_t, 1) << word if word < 64 else 0
            self.frequencies.push_back(0)
            self.rarities.push_back(0)
            for _ in words[word]:
                weight: cython.float = self.weights[term]
                count: cython.Py_ssize_t = self.counts[term]
                self.frequencies[word] = max(self.frequencies[word], count)
                self.rarities[word] = max(self.rarities[word], weight)
                for at in range(self.postings[term].size()):
                    tally = self.tally_of(self.postings[term][at].place, True)
                    # A restored snapshot may have indexed a memory twice.
                    if tally.last_term != cython.cast(cython.int, term):
                        added: cython.float = weight / SCALE * self.postings[term][at].impact
                        tally.score += added
                        tally.of_names += added if names & bit else 0
                        tally.held |= bit
                        tally.last_term = term
                term += 1
        return 0

    def tally_of(self, place, create):
        """Find the tally of a row. If there is none, `create` one or return NULL."""
        # Fibonacci hashing with linear probing. A slot holds the index of a tally plus 1.
        at: cython.size_t = cython.cast(uint32_t, cython.cast(uint32_t, place) * 0x61C88647)
        at = place if self.is_dense else at >> self.shift
        while self.slots[at]:
            if self.tallies[self.slots[at] - 1].place == place:
                return cython.address(self.tallies[self.slots[at] - 1])
            at = (at + 1) & (self.slots.size() - 1)
        if not create:
            return cython.NULL
        self.tallies.push_back(Tally(place, -1, 0, 0, 0))
        self.slots[at] = self.tallies.size()
        return cython.address(self.tallies.back())

    def best(self, count, enough, found):
        """Add to the output `found` those of the `count` best rows that may be hits.

        If that leaves fewer than `enough`, the next best rows are added too.
        """
        scope: Scope = self.scope
        best: BestFirst = BestFirst(count)
        best.keys.resize(self.tallies.size())
        scored: cython.size_t = 0
        at: cython.size_t
        for at in range(self.tallies.size()):
            best.keys[scored] = sort_key(self.tallies[at].score, self.tallies[at].place)
            scored += self.tallies[at].score > 0
        best.keys.resize(scored)
        while (
            count > 0 or cython.cast(cython.Py_ssize_t, found.size()) < enough
        ) and best.advance():
            index: cython.Py_ssize_t = scope.part_index_of(best.place)
            row: cython.Py_ssize_t = best.place - scope.first_places[index]
            if passes(scope, scope.parts[index], row):
                count -= 1
                if scope.accepts(best.place):
                    found.push_back(self.tally_of(best.place, False)[0])
        return 0


def weigh_equally(counts, total):
    """The weights for `Matches` whose scores do not matter."""
    return [1.0] * len(counts)


def word_scores(scope: Scope, words, weigh, places):
    """The BM25 score of each place, and the rarity of each word. `weigh` is as for `Matches`."""
    matches: Matches = Matches(scope, words, weigh)
    wanted = checked_rows(places, scope.size)
    count: cython.Py_ssize_t = len(places)
    scores = np.zeros(count, np.float32)
    cells = cython.cast(cython.p_float, address(scores, 4, count))
    at: cython.Py_ssize_t
    for at in range(count):
        tally = matches.tally_of(wanted[at], False)
        if tally != cython.NULL:
            cells[at] = tally.score
    return scores, [matches.rarities[at] for at in range(matches.rarities.size())]


def word_bits(scope: Scope, words, places):
    """For each place, a bit for each of the first 64 words that its row has."""
    matches: Matches = Matches(scope, words, weigh_equally)
    wanted = checked_rows(places, scope.size)
    count: cython.Py_ssize_t = len(places)
    bits = np.zeros(count, np.uint64)
    cells = cython.cast(cython.pointer[uint64_t], address(bits, 8, count))
    at: cython.Py_ssize_t
    for at in range(count):
        tally = matches.tally_of(wanted[at], False)
        if tally != cython.NULL:
            cells[at] = tally.held
    return bits


def words_held(scope: Scope, words, places):
    """A matrix with a row for each of up to 64 words, which tells the places that have the word."""
    bits = word_bits(scope, words, places)
    count: cython.Py_ssize_t = len(places)
    of_places = cython.cast(cython.pointer[uint64_t], address(bits, 8, count))
    word_count: cython.Py_ssize_t = min(len(words), 64)
    held = np.zeros((word_count, count), np.bool_)
    cells = cython.cast(cython.p_uchar, address(held, 1, word_count * count))
    at: cython.Py_ssize_t
    word: cython.Py_ssize_t
    for word in range(word_count):
        for at in range(count):
            cells[word * count + at] = of_places[at] >> word & 1
    return held
