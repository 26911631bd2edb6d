from libc.stdint cimport int16_t, uint16_t, uint64_t
from libcpp.vector cimport vector

from storage.kernels.loops cimport Recycled
from storage.kernels.tables cimport BestFirst, Part, Scope, Table


ctypedef vector[int]& Rows
ctypedef vector[uint16_t, Recycled[uint16_t]] Counts
ctypedef Counts& Distances


cdef struct Near:
    int place
    float cosine


cdef class Probe:
    cdef object array
    cdef const float* unit
    cdef Py_ssize_t dimension
    cdef vector[int16_t] steps
    cdef float step

    cdef int compare(self, Table table, const int* rows, size_t count, float* found) except -1
    cdef bint equals(self, Table table, Py_ssize_t row) noexcept
    cdef int nearest(self, Scope scope, Py_ssize_t wanted, vector[Near]& found) except -1
    cdef bint short_list(
        self, Scope scope, Part part, Py_ssize_t wanted, vector[int]& rows
    ) except -1
    cdef int hamming_distances(self, Part part, Distances found) except -1
