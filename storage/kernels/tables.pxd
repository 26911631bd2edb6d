from libc.stdint cimport int8_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.string cimport memcpy
from libcpp.unordered_map cimport unordered_map
from libcpp.vector cimport vector

from storage.kernels.loops cimport Recycled, prefetch


cdef const void* address(object array, Py_ssize_t item_bytes, Py_ssize_t count) except? NULL
cdef const int* checked_rows(object array, Py_ssize_t size) except? NULL
cdef object as_array(vector[int]& values)


cdef struct Turn:
    int64_t sequence
    int position


cdef class Table:
    cdef readonly dict arrays
    cdef readonly Py_ssize_t size
    cdef Py_ssize_t width, sign_words
    cdef const int8_t* codes
    cdef const float* scales
    cdef const float* cosines
    cdef const uint64_t* signs
    cdef const float* centre
    cdef const int64_t* labels
    cdef const int* classes
    cdef const int64_t* created
    cdef const int64_t* expires
    cdef const int64_t* speakers
    cdef const int64_t* sequences
    cdef const int* positions
    cdef const uint64_t* traits
    cdef const uint64_t* wordings
    cdef const float* contexts
    cdef const uint64_t* origins


cdef class Part:
    cdef object arrays
    cdef readonly Table table
    cdef readonly object words, records, ids
    cdef readonly Py_ssize_t size, visible
    cdef readonly bint is_personal, is_exact
    cdef Py_ssize_t class_count, count, near_count
    cdef const int8_t* seen
    cdef const uint8_t* mask
    cdef const uint8_t* chosen
    cdef const int* rows
    cdef const int* near
    cdef const char* id_bytes


cdef class Scope:
    cdef readonly list parts
    cdef vector[int] first_places
    cdef readonly Py_ssize_t visible
    cdef Py_ssize_t size
    cdef int64_t now, since, until
    cdef bint has_period
    cdef Turn hidden
    cdef object accept, exact
    cdef unordered_map[int, bint] verdicts

    cdef Py_ssize_t part_index_of(self, int place) noexcept
    cdef bint accepts(self, int place) except -1
    cdef int collect_neighbours(
        self, vector[Turn]& turns, int reach, bint in_shared_parts, vector[int]& places
    ) except -1


cdef class BestFirst:
    cdef vector[uint64_t, Recycled[uint64_t]] keys
    cdef size_t at, ordered, step
    cdef int place
    cdef float score

    cdef bint advance(self) noexcept


cdef inline bint is_visible(Part part, Py_ssize_t row) noexcept:
    """Whether the viewer may see a row, expired or not."""
    if part.mask != NULL and not part.mask[row]:
        return False
    if part.table.labels != NULL and not part.table.labels[row]:
        return False
    cdef uint32_t number = part.table.classes[row]
    return number < part.class_count and part.seen[number]


cdef inline void prefetch_row(Part part, Py_ssize_t row) noexcept:
    """Have the processor load what `is_visible` reads."""
    if row < part.size:
        prefetch(part.table.classes + row)
        if part.table.labels != NULL:
            prefetch(part.table.labels + row)


cdef inline bint passes(Scope scope, Part part, Py_ssize_t row) noexcept:
    """Whether a row may be a hit, as far as its columns tell."""
    if (part.chosen != NULL and not part.chosen[row]) or not is_visible(part, row):
        return False
    if scope.hidden.sequence and part.table.sequences[row] == scope.hidden.sequence:
        if part.table.positions[row] >= scope.hidden.position:
            return False
    return part.table.expires[row] > scope.now and (
        not scope.has_period or scope.since <= part.table.created[row] <= scope.until
    )


cdef inline Py_ssize_t row_at(Part part, Py_ssize_t at) noexcept:
    return at if part.rows == NULL else part.rows[at]


cdef inline uint64_t sort_key(float score, int place) noexcept:
    """An integer that sorts by descending score, and then by place."""
    cdef uint32_t bits
    memcpy(&bits, &score, sizeof(bits))
    # Inverting the magnitude of a positive float makes higher scores sort first.
    bits ^= 0 if bits >> 31 else 0x7FFFFFFF
    return <uint64_t>bits << 32 | <uint32_t>place
