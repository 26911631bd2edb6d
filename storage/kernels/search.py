# cython: cdivision=True, auto_pickle=False
"""One call from a query's vector and words to ranked rows, whichever tables they are in.

`rank` reads from top to bottom as the steps of a search. Only the rules that need a text call back
into Python, through the query's `text_rules`.
"""

from time import perf_counter

import cython
from cython.cimports.libc.stdint import INT64_MIN, int64_t
from cython.cimports.libcpp.vector import vector
from cython.cimports.storage.kernels.loops import bit_count
from cython.cimports.storage.kernels.scores import PERIOD, Candidate, Period, Pool, Query
from cython.cimports.storage.kernels.tables import (
    BestFirst,
    Part,
    Scope,
    Turn,
    as_array,
    is_visible,
    passes,
    row_at,
    sort_key,
)
from cython.cimports.storage.kernels.vectors import Near
from cython.cimports.storage.kernels.words import Matches, Tally

from storage.kernels.scores import WINDOW_REACH
from storage.kernels.words import weigh_equally

# The seeds are the best candidates, whose neighbouring turns become candidates too.
SEEDS = cython.declare(cython.Py_ssize_t, 40)
SEED_BONUS = cython.declare(cython.double, 0.3)  # for the right speaker, and again for the period
# The rows of a period or speaker are compared with the query only if there are at most this many.
# Where there are more, the ordinary searches find enough of them.
MAX_COMPARED_ROWS = cython.declare(cython.size_t, 4_000)
# More matches become candidates if the best is a turn, since speaker and date decide among those.
MATCH_FACTOR_FOR_TURNS = cython.declare(cython.Py_ssize_t, 2)
MAX_LINKED_ROWS = cython.declare(cython.Py_ssize_t, 10)  # that the best candidate's names lead to
MAX_NAMED_SPEAKERS = cython.declare(cython.Py_ssize_t, 100)  # in one question


@cython.cclass
class Ranking:
    """The result of a search; see the stub for the fields."""

    hits = cython.declare(list, visibility="readonly")
    weights = cython.declare(list, visibility="readonly")
    seeds = cython.declare(list, visibility="readonly")
    may_fold = cython.declare(cython.bint, visibility="readonly")
    nearest_count = cython.declare(cython.Py_ssize_t, visibility="readonly")
    matched_count = cython.declare(cython.Py_ssize_t, visibility="readonly")
    cold_count = cython.declare(cython.Py_ssize_t, visibility="readonly")
    near_seconds = cython.declare(cython.double, visibility="readonly")
    word_seconds = cython.declare(cython.double, visibility="readonly")


def rank(scope: Scope, query: Query) -> Ranking:
    """The best rows by meaning, words, speaker, date and neighbours."""
    result: Ranking = Ranking()
    started: cython.double = perf_counter()
    near = cython.declare(vector[Near])
    query.probe.nearest(scope, query.candidate_count, near)
    result.near_seconds = perf_counter() - started

    pool: Pool = Pool(scope, query, Matches(scope, query.words, query.weigh, query.speaker_mask))
    for neighbour in near:
        pool.add(neighbour.place)
    result.nearest_count = near.size()
    result.matched_count = _add_word_matches(pool)
    result.word_seconds = perf_counter() - started - result.near_seconds
    result.cold_count = _count_cold(pool)

    if query.words:
        _add_periods(pool)
        _add_speakers(pool)
    pool.balance()
    result.seeds = []
    if query.words and (not query.is_plain or _has_turns(pool)):
        _keep_seeds(pool)
        result.seeds = _add_neighbours(pool)
    _follow_names(pool)
    if result.seeds:
        pool.find_context()
    return _finish_ranking(pool, result)


def rank_given(scope: Scope, query: Query) -> Ranking:
    """Score all rows of one part as `rank` would. They are hits that several nodes have found."""
    pool: Pool = Pool(scope, query, Matches(scope, query.words, query.weigh, query.speaker_mask))
    row: cython.int
    for row in range(cython.cast(Part, scope.parts[0]).size):
        pool.add(row)
    pool.balance()
    _follow_names(pool)
    pool.use_sent_context()
    return _finish_ranking(pool, Ranking())


@cython.cfunc
def _finish_ranking(pool: Pool, result: Ranking) -> Ranking:
    pool.score()
    result.hits = pool.hits()
    result.may_fold = pool.may_fold()
    result.weights = pool.matches.weights
    return result


@cython.cfunc
def _add_word_matches(pool: Pool) -> cython.Py_ssize_t:
    """Add the best rows by words; returns their number.

    Hundreds of texts with the same word have nearly the same BM25 score, so a third of the places
    go to those of a larger pool that also have a high cosine.
    """
    scope: Scope = pool.scope
    query: Query = pool.query
    found = cython.declare(vector[Tally])
    pool.matches.best(query.word_pool_size, query.candidate_count, found)
    if found.empty():
        return 0
    size: cython.Py_ssize_t = found.size()
    first: cython.int = pool.add(found[0].place)
    count: cython.Py_ssize_t = query.candidate_count
    if pool.candidates[first].sequence:
        count *= MATCH_FACTOR_FOR_TURNS
    by_words_alone: cython.Py_ssize_t = size if size <= count else 2 * count // 3
    at: cython.Py_ssize_t
    for at in range(by_words_alone):
        pool.add(found[at].place)
    if by_words_alone == size:
        return size

    best: BestFirst = BestFirst(count - by_words_alone)
    rows = cython.declare(vector[cython.int])
    scores = cython.declare(vector[cython.float])
    part_index: cython.Py_ssize_t
    for part_index in range(len(scope.parts)):
        rows.clear()
        scores.clear()
        for at in range(by_words_alone, size):
            if scope.part_index_of(found[at].place) == part_index:
                rows.push_back(found[at].place - scope.first_places[part_index])
                scores.push_back((1 - query.alpha) * found[at].score / found[0].score)
        _offer_with_cosines(pool, part_index, rows, scores, query.alpha, best)
    while cython.cast(cython.Py_ssize_t, best.at) < count - by_words_alone and best.advance():
        pool.add(best.place)
    return by_words_alone + best.at


@cython.cfunc
def _offer_with_cosines(
    pool: Pool,
    part_index: cython.Py_ssize_t,
    rows: vector[cython.int],
    scores: vector[cython.float],
    weight: cython.double,
    best: BestFirst,
) -> cython.int:
    """Add rows of a part to the output `best`, by `score + weight * cosine`. `scores` may be
    empty."""
    cosines = cython.declare(vector[cython.float])
    cosines.resize(rows.size())
    scores.resize(rows.size())
    part: Part = pool.scope.parts[part_index]
    pool.query.probe.compare(part.table, rows.data(), rows.size(), cosines.data())
    at: cython.size_t
    for at in range(rows.size()):
        score: cython.float = scores[at] + weight * max(cosines[at], 0)
        best.keys.push_back(sort_key(score, pool.scope.first_places[part_index] + rows[at]))
    return 0


@cython.cfunc
def _count_cold(pool: Pool) -> cython.Py_ssize_t:
    count: cython.Py_ssize_t = 0
    at: cython.size_t
    for at in range(pool.candidates.size()):
        part: Part = pool.scope.parts[pool.candidates[at].part]
        count += part.ids is not None
    return count


@cython.cfunc
def _add_periods(pool: Pool) -> cython.int:
    """Add the nearest rows of each named period. "In July" is the last July with memories."""
    query: Query = pool.query
    at: cython.size_t
    for at in range(query.periods.size()):
        _add_nearest(pool, cython.address(query.periods[at]))
    if not query.is_yearly or query.periods.empty() or pool.candidates.empty():
        return 0
    newest: int64_t = INT64_MIN
    for at in range(pool.candidates.size()):
        newest = max(newest, pool.candidates[at].created)
    periods = query.text_rules.anchor(newest)
    if periods is not None:
        query.periods.clear()
        for start, end in periods:
            query.periods.push_back(Period(start, end))
            _add_nearest(pool, cython.address(query.periods.back()))
    return 0


@cython.cfunc
def _add_speakers(pool: Pool) -> cython.int:
    """Add the nearest rows of the named speakers, unless enough of them are candidates."""
    of_speakers: cython.Py_ssize_t = 0
    at: cython.size_t
    for at in range(pool.candidates.size()):
        of_speakers += pool.query.asks_about(pool.candidates[at].speaker)
    if of_speakers < pool.query.limit and not pool.query.speakers.empty():
        _add_nearest(pool, cython.NULL)
    return 0


@cython.cfunc
def _add_nearest(pool: Pool, period: cython.pointer[Period]) -> cython.int:
    """Add the nearest rows of a period, or without one those of the named speakers."""
    scope: Scope = pool.scope
    best: BestFirst = BestFirst(SEEDS)
    rows = cython.declare(vector[cython.int])
    part_index: cython.Py_ssize_t
    at: cython.Py_ssize_t
    for part_index in range(len(scope.parts)):
        part: Part = scope.parts[part_index]
        rows.clear()
        for at in range(part.count):
            row: cython.Py_ssize_t = row_at(part, at)
            if period != cython.NULL:
                if not period.start <= part.table.created[row] < period.end:
                    continue
            elif not (part.table.speakers[row] and pool.query.asks_about(part.table.speakers[row])):
                continue
            if passes(scope, part, row):
                rows.push_back(row)
                if best.keys.size() + rows.size() > MAX_COMPARED_ROWS:
                    return 0
        _offer_with_cosines(pool, part_index, rows, [], 1, best)
    added: cython.Py_ssize_t = 0
    while added < SEEDS and best.advance():
        if scope.accepts(best.place):
            pool.add(best.place)
            added += 1
    return 0


@cython.cfunc
def _has_turns(pool: Pool) -> cython.bint:
    at: cython.size_t
    for at in range(pool.candidates.size()):
        if pool.candidates[at].sequence:
            return True
    return False


@cython.cfunc
def _keep_seeds(pool: Pool) -> cython.int:
    """Keep the best candidates by their own match, speaker and date, in that order."""
    query: Query = pool.query
    at: cython.size_t
    for at in range(pool.candidates.size()):
        candidate: cython.pointer[Candidate] = cython.address(pool.candidates[at])
        candidate.values[PERIOD] = query.period_fit(candidate.created)
        candidate.score = pool.own_match(candidate)
        candidate.score += SEED_BONUS * (
            query.asks_about(candidate.speaker) + candidate.values[PERIOD]
        )
    return pool.keep_best(max(SEEDS, query.limit))


@cython.cfunc
def _add_neighbours(pool: Pool) -> list:
    """Add the rows next to the candidates in their sequences; returns those candidates."""
    seeds = []
    turns = cython.declare(vector[Turn])
    in_shared_parts: cython.bint = False
    at: cython.size_t
    for at in range(pool.candidates.size()):
        candidate: cython.pointer[Candidate] = cython.address(pool.candidates[at])
        if candidate.sequence:
            part: Part = pool.scope.parts[candidate.part]
            seeds.append((part, candidate.row))
            turns.push_back(Turn(candidate.sequence, candidate.position))
            in_shared_parts |= not part.is_personal
    places = cython.declare(vector[cython.int])
    pool.scope.collect_neighbours(turns, WINDOW_REACH, in_shared_parts, places)
    for place in places:
        pool.add(place)
    return seeds


@cython.cfunc
def _follow_names(pool: Pool) -> cython.int:
    """Add the rows that share rare names with the best candidate; see `ranking/links.py`."""
    query: Query = pool.query
    if not (query.follows_names and query.link_weight and pool.best_bm25):
        return 0
    best: cython.pointer[Candidate] = cython.address(pool.candidates[0])
    at: cython.size_t
    are_sorted: cython.bint = best.score != 0  # only `_keep_seeds` has set scores by now
    if not are_sorted:
        for at in range(pool.candidates.size()):
            if pool.own_match(cython.address(pool.candidates[at])) > pool.own_match(best):
                best = cython.address(pool.candidates[at])
    if best.speaker and best.sequence:  # the neighbours of a turn serve the same purpose
        return 0
    leader: cython.int = best.place
    names = query.text_rules.names_in(pool.scope.parts[best.part], best.row, pool.coverage(best))
    if not names:
        return 0
    found = cython.declare(vector[Tally])
    matches: Matches = Matches(pool.scope, names, query.text_rules.weigh_names)
    matches.best(MAX_LINKED_ROWS + 1, MAX_LINKED_ROWS + 1, found)
    highest: cython.double = 0
    linked: cython.Py_ssize_t = 0
    for at in range(found.size()):
        if found[at].place != leader and linked < MAX_LINKED_ROWS:
            highest = highest or found[at].score
            index: cython.int = pool.add(found[at].place)
            pool.candidates[index].link = query.link_weight * found[at].score / highest
            linked += 1
    return 0


def named_speakers(scope: Scope, terms, known: set):
    """The place of one row of each speaker with any of the `speaker_terms`, unless it is `known`.

    Those with the most of the terms come first, so that "Ann Lee" is found among many Anns.
    """
    matches: Matches = Matches(scope, [(term,) for term in terms], weigh_equally)
    by_speaker = {}
    at: cython.size_t
    for at in range(matches.tallies.size()):
        place: cython.int = matches.tallies[at].place
        part_index: cython.Py_ssize_t = scope.part_index_of(place)
        part: Part = scope.parts[part_index]
        speaker = part.table.speakers[place - scope.first_places[part_index]]
        if speaker not in by_speaker and speaker not in known:
            by_speaker[speaker] = (-bit_count(matches.tallies[at].held), place)
    best = sorted(by_speaker.values())[:MAX_NAMED_SPEAKERS]
    places: vector[cython.int] = [its_place for _, its_place in best]
    return as_array(places)


def has_speaker(scope: Scope, labels: vector[int64_t]) -> bool:
    """Whether a visible row has one of these speakers."""
    part: Part
    at: cython.Py_ssize_t
    for part in scope.parts:
        for at in range(part.count):
            row: cython.Py_ssize_t = row_at(part, at)
            if part.table.speakers[row]:
                for label in labels:
                    if part.table.speakers[row] == label and is_visible(part, row):
                        return True
    return False
