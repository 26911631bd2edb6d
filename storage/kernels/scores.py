# cython: cdivision=True, auto_pickle=False
"""Scores the candidates of a search. `node/search/ranking/signals.py` describes each signal.

A candidate's own match mixes its cosine with its BM25 score, divided by the best BM25 score. That
division would give full marks to a text that shares one accidental word with the question. So words
count only as far as the best matches cover the question, by the rarity of its words:

    match_weight = query.alpha + (1 - query.alpha) * best_coverage
    alpha        = query.alpha / match_weight
    own_match    = alpha * cosine + (1 - alpha) * bm25 / best_bm25

With `query.alpha` at 0.7, the cosine has the weight 0.7 if some text has all words, and nearly 1 if
only one common word is found. The score is a weighted mean of that match and the other signals:

    score = sqrt(match_weight) * sum(weight * value) / sum(weight)

Signals that the question does not call for, such as `period` without a date, are left out of both
sums. Bonuses that few turns get count less in the divisor; see `Pool.add_up_signals`. A note, which
is a memory outside a conversation or document, has no neighbours, and its own match stands in for
their signals. For a question without speaker or date, it scores `sqrt(match_weight) * own_match`.
"""

import cython
from cython.cimports.libc.math import exp, sqrt
from cython.cimports.libc.string import memset
from cython.cimports.storage.kernels.loops import bit_count
from cython.cimports.storage.kernels.tables import sort_key

from storage.text import traits

SUMMED = (
    *("meaning", "words", "neighbours", "session", "substance", "opening", "reply", "exact"),
    *("speaker", "period", "mention", "when"),
)
MAX_RARE_ROWS = 5
"""A word in at most this many memories is rare."""
WINDOW_REACH = 2
"""How many positions before and after a memory its window extends."""
MIN_CROWD = 4
"""If at least this many hits seem to repeat one fact, some of them make room for other hits."""

ASKS = cython.declare(uint64_t, traits.ASKS)
MAY_NAME_DATE = cython.declare(uint64_t, traits.MAY_NAME_DATE)
LENGTH = cython.declare(uint64_t, traits.LENGTH)
RARE_IDF = cython.declare(cython.double, 5.3)  # a word in one of 200 memories is rare, too
# The best coverage is sought among this many of the best matches by words.
BEST_MATCHES = cython.declare(cython.int, 10)
# For a question with a period, at least this many texts are read for the dates that they name.
MIN_READ_FOR_DATES = cython.declare(cython.int, 32)
# From this length on, a turn counts fully as a statement in `substance`.
FULL_STATEMENT_CHARS = cython.declare(cython.double, 140)
DAY_MS = cython.declare(cython.double, 86_400_000)
# How quickly `period` fades before and after the period: people report events afterwards.
DAYS_BEFORE = cython.declare(cython.double, 2)
DAYS_AFTER = cython.declare(cython.double, 7)
# The weight in `reply` of the turn before the previous one, which usually has the same speaker.
TWO_BACK_WEIGHT = cython.declare(cython.double, 0.55)
# The weights in `neighbours` of the two turns before a turn, the turn itself, and the two after it.
WINDOW_WEIGHTS = cython.declare(cython.double[5], [0.8, 0.9, 1.0, 0.8, 0.7])
# The part of `opening` and `reply` that counts toward a full score, since few turns have them. It
# puts turns and notes on one scale.
USUAL_BONUS_SHARE = cython.declare(cython.double, 0.25)
# Above this score, those of turns are compressed so that they stay below 1.
KNEE = cython.declare(cython.double, 0.9)


class Query:
    """A question in the form that the kernels read. All arguments are inputs.

    What is asked:
        vector: The unit vector of the question, or zeros to search by words alone.
        words: For each word, the terms that match it, such as ("dogs", "dog").
        background_words: How many words at the end come from the text around the topic.
        speaker_mask: The words that name a speaker. In each mask, bit n stands for word n.
        marked_mask: The words that are written like a name or an identifier.
        identifier_mask: The identifiers that were picked from a long prompt.
        wording: The `traits.signature` of the words, for `Pool.may_fold`.
        speakers: The labels of the speakers that the question asks about.
        periods: The (start, end) of each named period, in milliseconds since 1970.
        language: The index of the question's language in `LANGUAGES`.

    Which rules apply:
        keeps_alpha: Words have their full weight, however few of them are found.
        asks_when: The question asks for a time, so texts with a time word gain.
        is_plain: It names no speaker or date, so notes rank by meaning and words alone.
        is_yearly: Its periods have no year, as in "in July", and may move to an earlier one.
        follows_names: Rare names in the best match lead to further candidates.

    How many rows each step takes:
        candidate_count: The nearest rows, and about as many matches by words.
        word_pool_size: The matches by words from which those candidates are chosen.
        depth: The hits to return.
        limit: The hits that the caller will keep of those.

    How rows are scored:
        alpha: The weight of the cosine if some text has all words, from 0 to 1.
        weights: The weight of each signal, by name.
        weigh: Computes the weights of the terms; see `Matches`.
        text_rules: The callbacks for the rules that need a text; see `QuestionReader`.
    """

    def __init__(
        self,
        *,
        vector,
        words,
        background_words,
        speaker_mask,
        marked_mask,
        identifier_mask,
        wording,
        speakers,
        periods,
        language,
        keeps_alpha,
        asks_when,
        is_plain,
        is_yearly,
        follows_names,
        candidate_count,
        word_pool_size,
        depth,
        limit,
        alpha,
        weights,
        weigh,
        text_rules,
    ):
        self.probe = Probe(vector)
        self.words = words
        self.topic_words = min(len(words) - background_words, 64)
        self.speaker_mask = speaker_mask
        self.marked_mask = marked_mask
        self.identifier_mask = identifier_mask
        self.wording = wording
        self.first_person_trait = traits.PERSONAL << language
        self.time_word_trait = traits.TIMELY << language
        self.keeps_alpha = keeps_alpha
        self.asks_when = asks_when
        self.is_plain = is_plain
        self.is_yearly = is_yearly
        self.follows_names = follows_names
        self.candidate_count = candidate_count
        self.word_pool_size = word_pool_size
        self.depth = depth
        self.limit = limit
        self.alpha = alpha
        self.link_weight = weights["link"]
        self.weigh = weigh
        self.text_rules = text_rules
        self.speakers = speakers
        for start, end in periods:
            self.periods.push_back(Period(start, end))
        signal: cython.int
        for signal in range(SIGNALS):
            self.weights[signal] = weights[SUMMED[signal]]

    def asks_about(self, speaker):
        """Whether the question asks for what this speaker said."""
        at: cython.size_t
        for at in range(self.speakers.size()):
            if self.speakers[at] == speaker:
                return True
        return False

    def period_fit(self, created):
        """1 for a time in a period of the question, less with its distance."""
        best: cython.double = 0
        at: cython.size_t
        for at in range(self.periods.size()):
            before: cython.double = (self.periods[at].start - 1.0 * created) / DAYS_BEFORE
            after: cython.double = (1.0 * created - self.periods[at].end) / DAYS_AFTER
            best = max(best, exp(-max(before, after, 0.0) / DAY_MS))
        return best


class Pool:
    """The distinct candidates of one query."""

    def __init__(self, scope: Scope, query: Query, matches: Matches):
        self.scope = scope
        self.query = query
        self.matches = matches
        self.keeps_alpha = query.keeps_alpha or not (query.alpha and query.probe.dimension)
        word: cython.Py_ssize_t
        for word in range(min(matches.frequencies.size(), 64)):
            rarity: cython.double = matches.rarities[word]
            rows: cython.Py_ssize_t = matches.frequencies[word]
            is_rare: cython.bint = 0 < rows <= MAX_RARE_ROWS
            self.keeps_alpha |= is_rare and query.identifier_mask >> word & 1
            if word >= query.topic_words:
                continue
            self.total_rarity += rarity
            if rows and rarity:
                self.min_rarity = min(self.min_rarity or rarity, rarity)
                self.found_rarity = self.found_rarity + rarity
                # A rare name or identifier counts in full, however long the question around it is.
                self.keeps_alpha |= (
                    is_rare or rarity >= RARE_IDF
                ) and query.marked_mask >> word & 1
        self.total_rarity = self.total_rarity or 1.0

    def add(self, place):
        """Add a row unless it is a candidate already; returns its index."""
        at: cython.size_t
        for at in range(self.candidates.size()):
            if self.candidates[at].place == place:
                return at
        new = cython.declare(Candidate)
        memset(cython.address(new), 0, cython.sizeof(new))
        new.place = place
        new.part = self.scope.part_index_of(place)
        new.row = row = place - self.scope.first_places[new.part]
        table: Table = cython.cast(Part, self.scope.parts[new.part]).table
        new.label = 0 if table.labels == cython.NULL else table.labels[row]
        new.created = table.created[row]
        new.speaker = table.speakers[row]
        new.sequence = table.sequences[row]
        new.position = table.positions[row]
        new.traits = table.traits[row]
        new.wording = table.wordings[row]
        self.query.probe.compare(table, cython.address(new.row), 1, cython.address(new.cosine))
        new.cosine = max(new.cosine, 0)
        tally = self.matches.tally_of(place, False)
        if tally != cython.NULL:
            new.bm25 = tally.score
            new.held = tally.held
            # In what someone said, a name is mostly the listener's: "Thanks, Ann!"
            if new.speaker and new.sequence:
                new.held &= ~self.query.speaker_mask
                new.bm25 = tally.score - tally.of_names if new.held else 0
        self.best_bm25 = max(self.best_bm25, new.bm25)
        self.candidates.push_back(new)
        return self.candidates.size() - 1

    def keep_best(self, count):
        """Keep the `count` highest by `score`, in order, and the next two from the named period.

        The signal `recency` may move those two to the top.
        """
        best: BestFirst = BestFirst(self.candidates.size())
        at: cython.size_t
        for at in range(self.candidates.size()):
            best.keys.push_back(sort_key(self.candidates[at].score, at))
        kept = cython.declare(vector[Candidate])
        most: cython.size_t = count
        while kept.size() < most + 2 and best.advance():
            if kept.size() < most or self.candidates[best.place].values[PERIOD] == 1:
                kept.push_back(self.candidates[best.place])
        self.candidates.swap(kept)
        return 0

    def word_score(self, candidate):
        """BM25 as a share of the best. The query's own text gets 1, even if a shorter one beats
        it."""
        if not self.best_bm25:
            return 0
        return 1 if candidate.cosine == 1 else candidate.bm25 / self.best_bm25

    def own_match(self, candidate):
        return self.alpha * candidate.cosine + (1 - self.alpha) * self.word_score(candidate)

    def coverage(self, candidate):
        """Estimate from BM25 which share of the question's words a candidate has, by their rarity.

        The bounds keep repeated words and the length of a text from distorting the estimate.
        """
        if not candidate.bm25:
            return 0
        return min(max(candidate.bm25, self.min_rarity), self.found_rarity) / self.total_rarity

    def weight_of_match(self, origins):
        """The `match_weight` among the hits of the nodes in the mask `origins`; 0 is for all."""
        if self.keeps_alpha:
            return 1
        best: BestFirst = BestFirst(BEST_MATCHES)
        at: cython.size_t
        for at in range(self.candidates.size()):
            candidate = cython.address(self.candidates[at])
            table: Table = cython.cast(Part, self.scope.parts[candidate.part]).table
            if candidate.bm25 > 0 and (not origins or table.origins[candidate.row] & origins):
                best.keys.push_back(sort_key(candidate.bm25, at))
        best_coverage: cython.double = 0
        word: cython.Py_ssize_t
        while best.at < cython.cast(cython.size_t, BEST_MATCHES) and best.advance():
            held: cython.double = 0
            for word in range(self.query.topic_words):
                if self.candidates[best.place].held >> word & 1:
                    held += self.matches.rarities[word]
            best_coverage = max(best_coverage, held / self.total_rarity)
        return self.query.alpha + (1 - self.query.alpha) * best_coverage

    def balance(self):
        """Set the weight of the cosine, and a factor on all scores.

        The factor takes back about half of what the cosine gained, so that `min_score` still drops
        unrelated texts but lets a match by meaning alone pass.
        """
        match_weight: cython.double = self.weight_of_match(0)
        self.alpha = self.query.alpha / match_weight if self.query.probe.dimension else 0
        self.scale = sqrt(match_weight)
        return 0

    def rare_word_mask(self):
        """A bit for each rare word that is marked as a name or code, or is the whole question."""
        query: Query = self.query
        key_mask: uint64_t = 0
        word: cython.Py_ssize_t
        for word in range(query.topic_words):
            is_rare: cython.bint = 0 < self.matches.frequencies[word] <= MAX_RARE_ROWS
            if is_rare and (query.topic_words == 1 or query.marked_mask >> word & 1):
                key_mask |= cython.cast(uint64_t, 1) << word
        return key_mask

    def find_context(self):
        """Set what its conversation or document says about each turn.

        The turn that answers a question often lacks its words: "we named him Rufus" follows "what
        is your dog called?". A window or session matches as well as the best of its turns does for
        each word, and for the meaning.
        """
        query: Query = self.query
        key_mask: uint64_t = self.rare_word_mask()
        word: cython.Py_ssize_t
        reach: cython.int = WINDOW_REACH
        by_offset = cython.declare(uint64_t[5])
        at: cython.size_t
        other: cython.size_t
        offset: cython.int
        for at in range(self.candidates.size()):
            candidate = cython.address(self.candidates[at])
            if not candidate.sequence:
                continue
            memset(by_offset, 0, cython.sizeof(by_offset))
            in_window: cython.double = 0
            in_session: cython.double = 0
            held: uint64_t = 0
            reply: cython.double = 0
            for other in range(self.candidates.size()):
                turn = cython.address(self.candidates[other])
                if turn.sequence != candidate.sequence:
                    continue
                in_session = max(in_session, turn.cosine)
                held = held | turn.held
                offset = turn.position - candidate.position
                if not -reach <= offset <= reach or (not offset and other != at):
                    continue
                in_window = max(in_window, WINDOW_WEIGHTS[offset + reach] * turn.cosine)
                by_offset[offset + reach] |= turn.held
                if offset == -2 or (offset == -1 and turn.traits & ASKS):
                    reply += self.own_match(turn) * (TWO_BACK_WEIGHT if offset == -2 else 1)
            in_window = self.alpha * in_window
            in_session = self.alpha * in_session
            for word in range(query.topic_words):
                if held >> word & 1:
                    share = (1 - self.alpha) * self.matches.rarities[word] / self.total_rarity
                    nearest: cython.double = 0
                    for offset in range(2 * reach + 1):
                        if by_offset[offset] >> word & 1:
                            nearest = max(nearest, WINDOW_WEIGHTS[offset])
                    in_window = in_window + nearest * share
                    in_session = in_session + share
            candidate.context[OF_NEIGHBOURS] = in_window
            candidate.context[OF_SESSION] = in_session
            candidate.context[OF_REPLY] = min(reply / (1 + TWO_BACK_WEIGHT), 1)
            candidate.context[OF_EXACT] = bit_count(candidate.held & key_mask) / max(
                1.0 * bit_count(key_mask), 1.0
            )
            self.has_context = True
        return 0

    def use_sent_context(self):
        """Set the context of turns that nodes have sent; one without any is its own context.

        A node computes it with the alpha for its own best word match. Where that is worse than the
        best of all, its cosines counted too much, and the context is reduced accordingly. Likewise,
        a word may be rare at each node although many of the hits have it.
        """
        key_mask: uint64_t = self.rare_word_mask()
        at: cython.size_t
        signal: cython.int
        for at in range(self.candidates.size()):
            candidate = cython.address(self.candidates[at])
            table: Table = cython.cast(Part, self.scope.parts[candidate.part]).table
            if (
                not candidate.sequence
                or table.contexts == cython.NULL
                or table.origins == cython.NULL
            ):
                continue
            self.has_context = True
            sent = table.contexts + CONTEXT_SIGNALS * candidate.row
            if sent[OF_NEIGHBOURS] < 0:
                candidate.context[OF_NEIGHBOURS] = candidate.context[OF_SESSION] = self.own_match(
                    candidate
                )
                continue
            origins: uint64_t = table.origins[candidate.row]
            first_sender: uint64_t = origins & -origins  # the lowest bit
            factor = self.weight_of_match(first_sender) / (self.scale * self.scale)
            for signal in range(OF_EXACT):
                candidate.context[signal] = sent[signal] * factor
            candidate.context[OF_EXACT] = sent[OF_EXACT] if candidate.held & key_mask else 0
        return 0

    def score(self):
        """Keep the best `depth` candidates by descending score, from 0 to 1."""
        query: Query = self.query
        at: cython.size_t
        for at in range(self.candidates.size()):
            candidate = cython.address(self.candidates[at])
            _set_values(candidate, query, self.word_score(candidate), self.has_context)
        self.add_up_signals()
        if not query.periods.empty():
            self.keep_best(max(MIN_READ_FOR_DATES, query.depth + query.depth // 2))
            for at in range(self.candidates.size()):
                candidate = cython.address(self.candidates[at])
                # A note is about its own day; in a conversation, that day is when it was told.
                if (not candidate.sequence and candidate.values[PERIOD] == 1) or (
                    candidate.traits & MAY_NAME_DATE
                    and query.text_rules.names_period(
                        self.scope.parts[candidate.part], candidate.row
                    )
                ):
                    candidate.values[PERIOD] = candidate.values[MENTION] = 1
            self.add_up_signals()
        self.keep_best(query.depth)
        if self.scope.exact is not None and query.probe.dimension:
            self.rescore_exactly()
        return 0

    def rescore_exactly(self):
        """Score those residents again whose exact cosines the scope provides."""
        labels = []
        at: cython.size_t
        for at in range(self.candidates.size()):
            if self.candidates[at].label and self.candidates[at].cosine < 1:
                labels.append(self.candidates[at].label)
        cosines: dict = self.scope.exact(labels, self.query.probe.array)
        for at in range(self.candidates.size()):
            candidate = cython.address(self.candidates[at])
            exact: cython.float = cosines.get(candidate.label, candidate.cosine)
            candidate.values[MEANING] = candidate.cosine = max(exact, 0)
        self.add_up_signals()
        return self.keep_best(self.query.depth)

    def add_up_signals(self):
        """Compute the `shares` and the `score` of each candidate from its `values`."""
        query: Query = self.query
        weights = cython.declare(cython.double[SIGNALS])
        signal: cython.int
        for signal in range(SIGNALS):
            weights[signal] = query.weights[signal]
        weights[MEANING] *= self.alpha
        weights[WORDS] *= 1 - self.alpha
        if query.speakers.empty():
            weights[SPEAKER] = 0
        if query.periods.empty():
            weights[PERIOD] = 0
            weights[MENTION] = 0
        if not query.asks_when:
            weights[WHEN] = 0
        note_weight: cython.double = max(weights[MEANING] + weights[WORDS], 1e-9)
        turn_weight = note_weight + weights[NEIGHBOURS] + weights[SESSION] + weights[SUBSTANCE]
        turn_weight += USUAL_BONUS_SHARE * (weights[OPENING] + weights[REPLY])
        asked_weight = weights[SPEAKER] + weights[PERIOD] + weights[MENTION] + weights[WHEN]
        divisor: cython.double = (turn_weight + asked_weight) / self.scale
        best: cython.double = 0
        at: cython.size_t
        for at in range(self.candidates.size()):
            candidate = cython.address(self.candidates[at])
            is_turn: cython.bint = self.has_context and candidate.sequence != 0
            candidate.score = 0
            for signal in range(SIGNALS):
                candidate.shares[signal] = candidate.values[signal] * weights[signal] / divisor
                if signal <= WORDS and not is_turn:  # its match by itself stands in for its context
                    candidate.shares[signal] *= turn_weight / note_weight
                candidate.score += candidate.shares[signal]
            if is_turn and candidate.score > KNEE:
                above: cython.double = (candidate.score - KNEE) / (1 - KNEE)
                compressed: cython.double = KNEE + (1 - KNEE) * above / (1 + above)
                for signal in range(SIGNALS):
                    candidate.shares[signal] *= compressed / candidate.score
                candidate.score = compressed
            best = max(best, candidate.score)
        # A link never lifts a candidate as high as the best one.
        for at in range(self.candidates.size()):
            candidate = cython.address(self.candidates[at])
            candidate.link_gain = min(best * candidate.link, KNEE * (best - candidate.score))
            candidate.score += candidate.link_gain
        return 0

    def hits(self):
        """The candidates as the tuples that the stub of `search` describes."""
        found = []
        names: tuple = SUMMED
        at: cython.size_t
        signal: cython.int
        for at in range(self.candidates.size()):
            candidate = cython.address(self.candidates[at])
            part: Part = self.scope.parts[candidate.part]
            if (
                part.table.labels != cython.NULL
                and part.table.labels[candidate.row] != candidate.label
            ):
                continue  # it has left the graph during the search
            signals = {}
            for signal in range(SIGNALS):
                if candidate.shares[signal]:
                    signals[names[signal]] = candidate.shares[signal]
            if candidate.link_gain:
                signals["link"] = candidate.link_gain
            context = ()
            if self.has_context and candidate.sequence:
                context = (
                    candidate.context[OF_NEIGHBOURS],
                    candidate.context[OF_SESSION],
                    candidate.context[OF_REPLY],
                    candidate.context[OF_EXACT],
                )
            scores = (
                min(candidate.score, 1.0),
                candidate.cosine,
                self.word_score(candidate),
                self.coverage(candidate),
            )
            found.append((part, candidate.row, scores, signals, context))
        return found

    def may_fold(self):
        """Whether `ranking/folding.py` may find anything to fold, judging by the signatures.

        False lets the caller skip that step, which has to read the texts.
        """
        size: cython.Py_ssize_t = self.candidates.size()
        crowd: cython.int = MIN_CROWD if size >= self.query.limit else size + 1
        at: cython.Py_ssize_t
        other: cython.Py_ssize_t
        for at in range(size):
            own: uint64_t = self.candidates[at].wording & ~self.query.wording
            members: cython.int = 1
            for other in range(at + 1, size):
                if self.candidates[at].wording == self.candidates[other].wording:
                    return True
                theirs: uint64_t = self.candidates[other].wording & ~self.query.wording
                shared: cython.int = bit_count(own & theirs)
                if not (own and theirs) or 5 * shared >= bit_count(own) + bit_count(theirs):
                    members += 1
            if members >= crowd:
                return True
        return False


@cython.cfunc
def _set_values(
    candidate: cython.pointer[Candidate],
    query: Query,
    words: cython.double,
    has_context: cython.bint,
) -> cython.void:
    """Set the value of each signal, from 0 to 1, except for the dates that its text names."""
    values = candidate.values
    values[MEANING] = candidate.cosine
    values[WORDS] = words
    if has_context and candidate.sequence:
        is_personal: cython.bint = (candidate.traits & query.first_person_trait) != 0
        only_asks: cython.bint = not is_personal and (candidate.traits & ASKS) != 0
        length: cython.double = min((candidate.traits & LENGTH) / FULL_STATEMENT_CHARS, 1.0)
        values[NEIGHBOURS] = candidate.context[OF_NEIGHBOURS]
        values[SESSION] = candidate.context[OF_SESSION]
        values[REPLY] = candidate.context[OF_REPLY]
        values[EXACT] = candidate.context[OF_EXACT]
        substance: cython.double = 0.425 * (length + (not only_asks)) + 0.15 * is_personal
        values[SUBSTANCE] = values[NEIGHBOURS] * substance
        values[OPENING] = values[NEIGHBOURS] / (1 + candidate.position / 2.0)
    values[SPEAKER] = (
        query.asks_about(candidate.speaker) or (candidate.held & query.speaker_mask) != 0
    )
    values[PERIOD] = query.period_fit(candidate.created)
    if (
        query.asks_when and candidate.traits & query.time_word_trait
    ):  # it says nothing in an unrelated text
        values[WHEN] = min(2 * max(values[MEANING], words, values[NEIGHBOURS]), 1.0)
