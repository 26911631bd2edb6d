from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libcpp.vector cimport vector

from storage.kernels.loops cimport Recycled
from storage.kernels.tables cimport BestFirst, Part, Scope


cdef struct Posting:
    int place
    float impact


cdef struct Tally:
    int place
    int last_term
    float score
    float of_names  # the part of the score from the names of speakers
    uint64_t held  # a bit for each of the first 64 words


ctypedef vector[Posting, Recycled[Posting]] Found
ctypedef vector[int64_t, Recycled[int64_t]] Labels


cdef class Matches:
    cdef Scope scope
    cdef vector[int64_t] keys
    cdef vector[Found] postings
    cdef vector[Tally, Recycled[Tally]] tallies
    cdef vector[int, Recycled[int]] slots
    cdef int shift
    cdef bint is_dense
    cdef readonly list counts, weights
    cdef vector[Py_ssize_t] frequencies
    cdef vector[float] rarities

    cdef int add_up(self, object words, uint64_t names) except -1
    cdef Tally* tally_of(self, int place, bint create) noexcept
    cdef int best(self, Py_ssize_t count, Py_ssize_t enough, vector[Tally]& found) except -1


cdef class Postings:
    cdef int collect(self, Matches matches, Part part, int first) except -1
