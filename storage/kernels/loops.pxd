from libc.stdint cimport int8_t, int16_t, uint16_t, uint64_t


cdef extern from "loops.h" nogil:
    void products(
        const int8_t* codes, size_t width, const int* rows, size_t count,
        const int16_t* query, size_t dimension, float* found,
    )
    void distances(
        const uint64_t* signs, size_t stride, size_t words, const int* rows, size_t count,
        const uint64_t* bits, const uint64_t* mask, uint16_t* found,
    )
    size_t next_within(const uint16_t* found, size_t at, size_t count, int16_t bound)
    int bit_count "__builtin_popcountll" (uint64_t bits)
    void prefetch "__builtin_prefetch" (const void* address)


cdef extern from "recycled.h":
    cppclass Recycled[T]:
        pass
