from libc.stdint cimport int64_t, uint32_t, uint64_t
from libcpp.vector cimport vector

from storage.kernels.tables cimport BestFirst, Part, Scope, Table
from storage.kernels.vectors cimport Probe
from storage.kernels.words cimport Matches, Tally


# The signals of the weighted mean, in the order of SUMMED.
cdef enum:
    MEANING, WORDS, NEIGHBOURS, SESSION, SUBSTANCE, OPENING, REPLY, EXACT
    SPEAKER, PERIOD, MENTION, WHEN, SIGNALS


# The signals that a turn gets from its conversation, in the order in which nodes send them.
cdef enum:
    OF_NEIGHBOURS, OF_SESSION, OF_REPLY, OF_EXACT, CONTEXT_SIGNALS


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
    float context[CONTEXT_SIGNALS]
    double values[SIGNALS]  # each from 0 to 1
    double shares[SIGNALS]  # with `link_gain`, they add up to the score
    double link_gain
    double score


cdef class Query:
    cdef Probe probe
    cdef object words, weigh, text_rules
    cdef Py_ssize_t topic_words, candidate_count, word_pool_size, limit, depth
    cdef uint64_t speaker_mask, marked_mask, identifier_mask, wording
    cdef uint64_t first_person_trait, time_word_trait
    cdef bint keeps_alpha, asks_when, is_plain, follows_names, is_yearly
    cdef vector[int64_t] speakers
    cdef vector[Period] periods
    cdef double alpha, link_weight
    cdef double weights[SIGNALS]

    cdef bint asks_about(self, int64_t speaker) noexcept
    cdef double period_fit(self, int64_t created) noexcept


cdef class Pool:
    cdef Scope scope
    cdef Query query
    cdef Matches matches
    cdef vector[Candidate] candidates
    cdef double alpha, scale  # see `balance`
    cdef double best_bm25
    cdef double total_rarity  # of all words of the topic
    cdef double found_rarity  # of those words that some row has
    cdef double min_rarity  # of the most common one among those
    cdef bint keeps_alpha, has_context

    cdef int add(self, int place) except -1
    cdef int keep_best(self, Py_ssize_t count) except -1
    cdef double word_score(self, Candidate* candidate) noexcept
    cdef double own_match(self, Candidate* candidate) noexcept
    cdef double coverage(self, Candidate* candidate) noexcept
    cdef double weight_of_match(self, uint64_t origins) except -1
    cdef int balance(self) except -1
    cdef uint64_t rare_word_mask(self) noexcept
    cdef int find_context(self) except -1
    cdef int use_sent_context(self) except -1
    cdef int score(self) except -1
    cdef int rescore_exactly(self) except -1
    cdef int add_up_signals(self) except -1
    cdef list hits(self)
    cdef bint may_fold(self) noexcept
