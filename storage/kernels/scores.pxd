from libc.stdint cimport int64_t, uint32_t, uint64_t
from libcpp.vector cimport vector

from storage.kernels.tables cimport BestFirst, Part, Scope, Table
from storage.kernels.vectors cimport Probe
from storage.kernels.words cimport Matches, Tally


# The signals of the weighted mean, in the order of SUMMED.
cdef enum:
    MEANING, WORDS, NEIGHBOURS, SESSION, SUBSTANCE, OPENING, REPLY, EXACT
    SPEAKER, PERIOD, MENTION, WHEN, SIGNALS


cdef struct Period:
    int64_t start
    int64_t end


cdef struct Candidate:
    int place
    int part
    int row
    int position
    int64_t label
    int64_t created
    int64_t speaker
    int64_t sequence  # 0 for a note
    uint64_t traits
    uint64_t wording
    uint64_t held  # a bit for each word of the question
    float cosine
    float bm25
    float link  # the share of the best score that it gains
    float context[4]  # neighbours, session, reply, exact
    double values[SIGNALS]
    double shares[SIGNALS]
    double gain
    double score


cdef class Query:
    cdef Probe probe
    cdef object words, weigh, reader
    cdef Py_ssize_t topic, wanted, pool, limit, depth
    cdef uint64_t names, marked, codes, personal, timely, wording
    cdef bint keeps_alpha, asks_when, is_plain, follows_names, is_yearly
    cdef vector[int64_t] speakers
    cdef vector[Period] periods
    cdef double alpha, link
    cdef double weights[SIGNALS]

    cdef bint is_by(self, int64_t speaker) noexcept
    cdef double fit(self, int64_t created) noexcept


cdef class Pool:
    cdef Scope scope
    cdef Query query
    cdef Matches matches
    cdef vector[Candidate] candidates
    cdef double alpha, scale, best_bm25, full, least, most
    cdef bint keeps_alpha, has_context

    cdef int add(self, int place) except -1
    cdef int keep_best(self, Py_ssize_t count) except -1
    cdef double words_of(self, Candidate* each) noexcept
    cdef double own_match(self, Candidate* each) noexcept
    cdef double coverage(self, Candidate* each) noexcept
    cdef double whole_among(self, uint64_t origins) except -1
    cdef int balance(self) except -1
    cdef uint64_t rare_keys(self) noexcept
    cdef int find_context(self) except -1
    cdef int take_context(self) except -1
    cdef int score(self) except -1
    cdef int refine(self) except -1
    cdef int add_up(self) except -1
    cdef list hits(self)
    cdef bint may_fold(self) noexcept
