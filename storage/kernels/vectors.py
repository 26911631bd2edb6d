# cython: cdivision=True, auto_pickle=False
"""Finds the rows nearest to a vector: a short list by sign bits, then cosines by int8 codes.

One bit per component says whether it is above the centre of the rows. The Hamming distance between
two such codes estimates their angle (Charikar, "Similarity estimation techniques from rounding
algorithms", STOC 2002) well enough to pick a short list. Only the components in which the query is
far from the centre are counted. The others are mostly noise: on real text, leaving them out finds
as many neighbours with half the short list. The kernels of faiss and SimSIMD cannot do that.

The neighbours from an HNSW graph join the short list, because the two fail in opposite ways. The
graph misses outliers, to which it keeps few links. Sign bits cannot tell similar texts apart.
"""

import cython
import numpy as np
from cython.cimports.libc.math import fabs, lrint, sqrt
from cython.cimports.libc.stdint import INT16_MAX, INT32_MAX, uint8_t
from cython.cimports.libcpp.algorithm import nth_element
from cython.cimports.storage.kernels.loops import distances, next_within, prefetch, products
from cython.cimports.storage.kernels.tables import (
    address,
    checked_rows,
    passes,
    prefetch_row,
    row_at,
    sort_key,
)

COUNTED_SHARE = cython.declare(cython.double, 5 / 8.0)  # of the components, in a Hamming distance
MIN_LISTED_ROWS = cython.declare(cython.Py_ssize_t, 400)
LISTED_PER_HIT = cython.declare(cython.Py_ssize_t, 4)
LISTED_BY_ROOT = cython.declare(cython.double, 1.4)  # times the square root of the rows
# The largest distance in a short list is estimated from a sample of about this many of its rows.
SAMPLED_ROWS = cython.declare(cython.Py_ssize_t, 48)
# A short list grows by this factor if too few of its rows may be hits.
LIST_GROWTH = cython.declare(cython.Py_ssize_t, 4)
PREFETCH_ROWS = cython.declare(cython.Py_ssize_t, 12)  # between a prefetch and its use
ALMOST_SAME_COSINE = cython.declare(cython.double, 0.98)
# A smaller squared length of a centred vector is lost in the rounding of the codes.
MIN_SQUARED_LENGTH = cython.declare(cython.double, 1e-3)
ROUNDING_ERROR = cython.declare(cython.double, 1e-5)


class Probe:
    """A unit vector, ready to be compared with codes. None matches nothing."""

    def __init__(self, unit):
        self.array = unit
        self.dimension = 0 if unit is None else len(unit)
        self.unit = cython.cast(cython.p_const_float, address(unit, 4, self.dimension))
        at: cython.Py_ssize_t
        peak: cython.double = 0
        for at in range(self.dimension):
            peak = max(peak, fabs(self.unit[at]))
        if not peak > 0:
            self.dimension = 0
            return
        # Round the components to int16, as finely as an inner product of 32 bits allows.
        self.step = peak / min(INT16_MAX - 1, INT32_MAX // (128 * self.dimension))
        self.steps.resize(self.dimension)
        for at in range(self.dimension):
            self.steps[at] = lrint(self.unit[at] / self.step)

    def compare(self, table, rows, count, found):
        """Write the cosines of `count` rows to the output `found`.

        They are within 0.01 of the true ones, and exactly 1 only for the query's own vector.
        """
        at: cython.size_t
        if table.cosines != cython.NULL or not self.dimension:
            for at in range(count):
                found[at] = table.cosines[rows[at]] if table.cosines != cython.NULL else 0
            return 0
        if self.dimension > table.width:
            raise IndexError("the codes have another dimension")
        products(table.codes, table.width, rows, count, self.steps.data(), self.dimension, found)
        for at in range(count):
            found[at] *= self.step * table.scales[rows[at]]
            if found[at] > ALMOST_SAME_COSINE:
                found[at] = 1 if self.equals(table, rows[at]) else min(found[at], 0.9998)
            elif not found[at] >= -1:  # or NaN, from a damaged file
                found[at] = -1
        return 0

    def equals(self, table, row):
        """Whether a row holds the code of this vector."""
        scale: cython.double = table.scales[row]
        at: cython.Py_ssize_t
        for at in range(self.dimension):
            component: cython.double = table.codes[row * table.width + at] * scale
            if fabs(component - self.unit[at]) > scale / 2 + ROUNDING_ERROR:
                return False
        return True

    def nearest(self, scope, wanted, found):
        """Fill the output `found` with the `wanted` nearest rows that may be hits, best first."""
        rows = cython.declare(vector[cython.int])
        cosines = cython.declare(vector[cython.float])
        listed: cython.Py_ssize_t = wanted
        part_index: cython.Py_ssize_t
        at: cython.size_t
        part: Part
        if not self.dimension or wanted <= 0:
            return 0
        while True:
            best: BestFirst = BestFirst(wanted)
            is_complete: cython.bint = True
            # The first round takes its hits from the top. Later ones need all rows that they trust.
            covered: cython.Py_ssize_t = listed if listed == wanted else 2 * listed
            for part_index in range(len(scope.parts)):
                part = scope.parts[part_index]
                if not self.short_list(scope, part, covered, rows):
                    is_complete = False
                    _add_graph_neighbours(scope, part, rows)
                cosines.resize(rows.size())
                self.compare(part.table, rows.data(), rows.size(), cosines.data())
                for at in range(rows.size()):
                    best.keys.push_back(
                        sort_key(cosines[at], scope.first_places[part_index] + rows[at])
                    )
            # Only the better part of a short list is sure to be the nearest of all rows.
            found.clear()
            trusted: cython.size_t = best.keys.size() if is_complete else 2 * listed
            while best.at < trusted and best.advance():
                if scope.accepts(best.place):
                    found.push_back(Near(best.place, best.score))
                    if cython.cast(cython.Py_ssize_t, found.size()) == wanted:
                        return 0
            if is_complete:
                return 0
            listed *= LIST_GROWTH

    def short_list(self, scope, part, wanted, rows):
        """Fill the output `rows` with passing rows that should include the `wanted` nearest.

        Returns True if these are all passing rows of the part.
        """
        size: cython.double = short_list_size(part.visible, scope.visible, wanted)
        rows.clear()
        if (
            part.is_exact
            or part.table.signs == cython.NULL
            or min(part.visible, part.count) <= size
        ):
            _keep_passing(scope, part, part.rows, part.count, rows)
            return True
        found = cython.declare(Counts)
        near = cython.declare(vector[cython.int])
        self.hamming_distances(part, found)
        looked_at: cython.double = size * max(part.count / (part.visible + 1.0), 1.0)
        while looked_at < part.count:
            bound: int16_t = _distance_bound(found, cython.cast(cython.Py_ssize_t, looked_at))
            at: cython.size_t = next_within(found.data(), 0, found.size(), bound)
            near.clear()
            while at < found.size():
                near.push_back(row_at(part, at))
                at = next_within(found.data(), at + 1, found.size(), bound)
            _keep_passing(scope, part, near.data(), near.size(), rows)
            if rows.size() >= 0.75 * size:
                return False
            looked_at *= min(1.25 * size / (rows.size() + 1), 4.0 * LIST_GROWTH)
            rows.clear()
        _keep_passing(scope, part, part.rows, part.count, rows)
        return True

    def hamming_distances(self, part, found):
        """Fill the output `found` with the number of sign bits in which each row differs."""
        table: Table = part.table
        if self.dimension > table.width:
            raise IndexError("the codes have another dimension")
        strengths = cython.declare(vector[cython.float])
        at: cython.Py_ssize_t
        for at in range(self.dimension):
            strengths.push_back(fabs(self.unit[at] - table.centre[at]))
        skipped: cython.Py_ssize_t = self.dimension - lrint(COUNTED_SHARE * self.dimension)
        nth_element(strengths.begin(), strengths.begin() + skipped, strengths.end())
        bits = cython.declare(vector[uint64_t])
        mask = cython.declare(vector[uint64_t])
        bits.resize(table.sign_words)
        mask.resize(table.sign_words)
        for at in range(self.dimension):  # in the order of `np.packbits`
            offset: cython.float = self.unit[at] - table.centre[at]
            bit: uint8_t = 0x80 >> (at & 7)
            cython.cast(cython.p_uchar, bits.data())[at >> 3] |= bit * (offset > 0)
            cython.cast(cython.p_uchar, mask.data())[at >> 3] |= bit * (
                fabs(offset) >= strengths[skipped]
            )
        found.assign(part.count, 0)
        with cython.nogil:
            distances(
                table.signs,
                table.size,
                table.sign_words,
                part.rows,
                part.count,
                bits.data(),
                mask.data(),
                found.data(),
            )
        return 0


@cython.ccall
def short_list_size(
    rows: cython.Py_ssize_t, total: cython.Py_ssize_t, wanted: cython.Py_ssize_t
) -> cython.double:
    """How many of a part's rows to compare by their codes, in a search of `total` rows."""
    size: cython.double = max(
        MIN_LISTED_ROWS, LISTED_PER_HIT * wanted, LISTED_BY_ROOT * sqrt(total)
    )
    return max(size * sqrt(rows / (total + 1.0)), 2.0 * wanted)


@cython.cfunc
def _keep_passing(
    scope: Scope,
    part: Part,
    among: cython.p_const_int,
    count: cython.Py_ssize_t,
    rows: Rows,
) -> cython.void:
    """Add to the output `rows` those that pass and have a vector, of `among` or the first
    `count`."""
    at: cython.Py_ssize_t
    for at in range(count):
        row: cython.Py_ssize_t = at if among == cython.NULL else among[at]
        if among != cython.NULL and at + PREFETCH_ROWS < count:
            prefetch_row(part, among[at + PREFETCH_ROWS])
            prefetch(part.table.expires + among[at + PREFETCH_ROWS])
            if part.table.scales != cython.NULL:
                prefetch(part.table.scales + among[at + PREFETCH_ROWS])
        if passes(scope, part, row) and (
            part.table.scales == cython.NULL or part.table.scales[row] > 0
        ):
            rows.push_back(row)


@cython.cfunc
def _add_graph_neighbours(scope: Scope, part: Part, rows: Rows) -> cython.void:
    """Add to the output `rows` those that the HNSW graph has found, unless they are there."""
    if not part.near_count:
        return
    is_listed = cython.declare(vector[uint8_t])
    is_listed.resize(part.size)
    at: cython.size_t
    for at in range(rows.size()):
        is_listed[rows[at]] = True
    passing = cython.declare(vector[cython.int])
    _keep_passing(scope, part, part.near, part.near_count, passing)
    for row in passing:
        if not is_listed[row]:
            rows.push_back(row)


@cython.cfunc
def _distance_bound(found: Distances, count: cython.Py_ssize_t) -> int16_t:
    """Estimate from a sample the distance within which about `count` rows lie."""
    step: cython.size_t = max(count // SAMPLED_ROWS, 1)
    counts = cython.declare(vector[cython.int])
    at: cython.size_t = 0
    while at < found.size():
        if found[at] >= counts.size():
            counts.resize(found[at] + 1)
        counts[found[at]] += step
        at += step
    for at in range(counts.size()):
        count -= counts[at]
        if count <= 0:
            return at
    return INT16_MAX


def nearest(scope: Scope, unit, wanted: cython.Py_ssize_t) -> list:
    """Part, row and cosine of the `wanted` nearest rows that may be hits, the nearest first."""
    found = cython.declare(vector[Near])
    probe: Probe = Probe(unit)
    probe.nearest(scope, wanted, found)
    hits = []
    for each in found:
        number: cython.Py_ssize_t = scope.part_index_of(each.place)
        hits.append((scope.parts[number], each.place - scope.first_places[number], each.cosine))
    return hits


def cosines(table: Table, rows, unit):
    """The cosines of these rows to a unit vector, within 0.01."""
    rows = np.ascontiguousarray(rows, np.int32)
    found = np.empty(len(rows), np.float32)
    checked: Part = Part(table, table.size, found[:0].view(np.int8), 0, rows=rows)
    probe: Probe = Probe(unit)
    probe.compare(
        table, checked.rows, checked.count, cython.cast(cython.p_float, address(found, 4, 0))
    )
    return found


@cython.final
@cython.cclass
class Centred:
    """Unit vectors, given as int8 `codes` with `scales`, after their mean is subtracted.

    The mean is taken as if there were `zeros` more vectors of length 0. No centred vector is
    built: (v - mean) . x is v . x - mean . x, and |v - mean|^2 is 1 - 2 v . mean + mean . mean.
    """

    arrays: object
    codes: cython.p_const_schar
    scales: cython.p_const_float
    count: cython.Py_ssize_t
    width: cython.Py_ssize_t
    rows: vector[cython.int]
    mean: object
    inverse_lengths: vector[cython.float]  # 0 for a row without a vector

    def __init__(self, codes, scales, zeros: cython.Py_ssize_t):
        self.arrays = codes, scales
        self.count, self.width = codes.shape
        self.codes = cython.cast(cython.p_const_schar, address(codes, 1, self.count * self.width))
        self.scales = cython.cast(cython.p_const_float, address(scales, 4, self.count))
        self.mean = np.zeros(self.width, np.float32)
        mean = cython.cast(cython.p_float, address(self.mean, 4, self.width))
        row: cython.Py_ssize_t
        at: cython.Py_ssize_t
        for row in range(self.count):
            self.rows.push_back(row)
            weight: cython.float = self.scales[row] / (self.count + zeros)
            code: cython.p_const_schar = self.codes + row * self.width
            for at in range(self.width):
                mean[at] += weight * code[at]

        with_mean = cython.declare(vector[cython.float])
        with_mean.resize(self.count)
        mean_square: cython.double = self.multiply(self.mean, with_mean.data())
        for row in range(self.count):
            square: cython.double = max(1 - 2 * with_mean[row] + mean_square, MIN_SQUARED_LENGTH)
            self.inverse_lengths.push_back(1 / sqrt(square) if self.scales[row] > 0 else 0)

    @cython.cfunc
    def multiply(self, other, found: cython.p_float) -> cython.double:
        """Write the product of `other` with each uncentred vector; returns that with the mean."""
        values = cython.cast(cython.p_const_float, address(other, 4, self.width))
        mean = cython.cast(cython.p_const_float, address(self.mean, 4, self.width))
        probe: Probe = Probe(other)
        steps = probe.steps.data()
        products(
            self.codes, self.width, self.rows.data(), self.count, steps, probe.dimension, found
        )
        at: cython.Py_ssize_t
        for at in range(self.count):
            found[at] *= probe.step * self.scales[at]
        with_mean: cython.double = 0
        for at in range(self.width):
            with_mean += values[at] * mean[at]
        return with_mean

    @cython.cfunc
    def project(self, unit, factor: cython.double):
        """`factor` times the length of the centred `unit` along each centred vector."""
        found = np.empty(self.count, np.float32)
        values = cython.cast(cython.p_float, address(found, 4, self.count))
        with_mean: cython.double = self.multiply(unit - self.mean, values)
        row: cython.Py_ssize_t
        for row in range(self.count):
            values[row] = factor * (values[row] - with_mean) * self.inverse_lengths[row]
        return found

    def cosines_to_row(self, row: cython.size_t):
        """The cosine of each centred vector to one of them."""
        codes, scales = self.arrays
        unit = codes[row] * scales[row]
        return self.project(unit, self.inverse_lengths[row])

    def cosines_between(self, rows, others):
        """A matrix with the cosines of a few centred vectors to a few others."""
        codes, scales = self.arrays
        both = np.concatenate([rows, others])
        centred = codes[both] * scales[both, np.newaxis] - self.mean
        count: cython.Py_ssize_t = len(both)
        factors = np.empty(count, np.float32)
        at: cython.Py_ssize_t
        for at, row in enumerate(both.tolist()):
            factors[at] = self.inverse_lengths[row]
        centred *= factors[:, np.newaxis]
        return centred[: len(rows)] @ centred[len(rows) :].T

    def standard_scores(self, unit):
        """By how many standard deviations each cosine to the centred `unit` exceeds the average."""
        found = self.project(unit, 1)
        values = cython.cast(cython.p_float, address(found, 4, self.count))
        average: cython.double = 0
        variance: cython.double = 0
        row: cython.Py_ssize_t
        for row in range(self.count):
            average += values[row]
        average /= self.count
        for row in range(self.count):
            variance += (values[row] - average) * (values[row] - average)
        deviation: cython.double = sqrt(variance / self.count) + 1e-9
        for row in range(self.count):
            values[row] = (values[row] - average) / deviation
        return found


def cosines_at(scope: Scope, places, unit):
    """`cosines` for places of a scope. It is fastest if those of each part are together."""
    count: cython.Py_ssize_t = len(places)
    wanted = checked_rows(places, scope.size)
    found = np.empty(count, np.float32)
    values = cython.cast(cython.p_float, address(found, 4, count))
    probe: Probe = Probe(unit)
    rows = cython.declare(vector[cython.int])
    at: cython.Py_ssize_t = 0
    while at < count:
        part_index: cython.Py_ssize_t = scope.part_index_of(wanted[at])
        rows.clear()
        while at < count and scope.part_index_of(wanted[at]) == part_index:
            rows.push_back(wanted[at] - scope.first_places[part_index])
            at += 1
        part: Part = scope.parts[part_index]
        probe.compare(part.table, rows.data(), rows.size(), values + at - rows.size())
    return found


def exact_cosines(matrix, rows: list, unit) -> list:
    """The cosines of some rows of a float32 matrix of unit vectors to another one."""
    size: cython.Py_ssize_t = matrix.shape[0]
    width: cython.Py_ssize_t = matrix.shape[1]
    values = cython.cast(cython.p_const_float, address(matrix, 4, size * width))
    other = cython.cast(cython.p_const_float, address(unit, 4, width))
    found = []
    row: cython.Py_ssize_t
    at: cython.Py_ssize_t
    for row in rows:
        if not 0 <= row < size:
            raise IndexError("no such row")
        total: cython.double = 0
        for at in range(width):
            total += cython.cast(cython.double, values[row * width + at]) * other[at]
        found.append(min(max(cython.cast(cython.float, total), -1.0), 1.0))
    return found


def mean_of_rows(matrix, rows: list):
    """The mean of some rows of a float32 matrix, as a unit vector; zeros if it has no length."""
    size: cython.Py_ssize_t = matrix.shape[0]
    width: cython.Py_ssize_t = matrix.shape[1]
    values = cython.cast(cython.p_const_float, address(matrix, 4, size * width))
    sums = cython.declare(vector[cython.double])
    sums.resize(width)
    row: cython.Py_ssize_t
    at: cython.Py_ssize_t
    wanted: vector[cython.Py_ssize_t] = rows
    number: cython.size_t
    for number in range(wanted.size()):
        row = wanted[number]
        if not 0 <= row < size:
            raise IndexError("no such row")
        if number + 2 < wanted.size():
            for at in range(0, width, 16):  # the floats of a cache line
                prefetch(values + wanted[number + 2] * width + at)
        for at in range(width):
            sums[at] += values[row * width + at]
    square: cython.double = 0
    for at in range(width):
        square += sums[at] * sums[at]
    found = np.zeros(width, np.float32)
    unit = cython.cast(cython.p_float, address(found, 4, width))
    factor: cython.double = 1 / sqrt(square) if square > 0 else 0
    for at in range(width):
        unit[at] = sums[at] * factor
    return found
