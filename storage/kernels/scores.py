# cython: cdivision=True, auto_pickle=False
"""The score of a candidate: a weighted mean of the signals in `node/search/ranking/signals.py`.

A note, a memory outside a sequence, is its own context. For a question with no speaker or date its
score is therefore `alpha * cosine + (1 - alpha) * words`.

BM25 scores are divided by the best one, so the best match always gets the full word score, even if
it shares one accidental word with the question. Coverage is the absolute measure: the share of the
question's words that a text has, weighted by rarity. Words count only as far as a best match covers
the question, and the cosine gets the rest.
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
RARE = 5
"""A word in at most this many memories is rare."""
REACH = 2
"""How many positions before and after a memory its window extends."""
CROWD = 4
"""So many hits that seem to repeat one fact give way to others."""

ASKS = cython.declare(uint64_t, traits.ASKS)
MAY_NAME_DATE = cython.declare(uint64_t, traits.MAY_NAME_DATE)
LENGTH = cython.declare(uint64_t, traits.LENGTH)
RARE_IDF = cython.declare(cython.double, 5.3)  # a word in one of 200 memories is rare, too
BEST_MATCHES = cython.declare(cython.int, 10)  # which decide how far a question is covered
SHORTLIST = cython.declare(cython.int, 32)  # candidates whose dates are read, at least
FULL_STATEMENT = cython.declare(cython.double, 140)  # characters
DAY_MS = cython.declare(cython.double, 86_400_000)
# How quickly `period` fades before and after the period: people report events afterwards.
DAYS_BEFORE = cython.declare(cython.double, 2)
DAYS_AFTER = cython.declare(cython.double, 7)
# The weight in `reply` of the turn before the previous one, which usually has the same speaker.
TWO_BACK = cython.declare(cython.double, 0.55)
FADING = cython.declare(cython.double[5], [0.8, 0.9, 1.0, 0.8, 0.7])  # within a window
# The part of `opening` and `reply` that counts toward a full score, since few turns have them. It
# puts turns and notes on one scale.
USUAL_BONUS = cython.declare(cython.double, 0.25)
KNEE = cython.declare(
    cython.double, 0.9
)  # above it, scores of turns are compressed to stay below 1


class Query:
    """A question as numbers; see the stub for the fields."""

    def __init__(
        self,
        *,
        vector,
        words,
        aside,
        names,
        marked,
        codes,
        wording,
        speakers,
        periods,
        language,
        keeps_alpha,
        asks_when,
        is_plain,
        is_yearly,
        follows_names,
        wanted,
        pool,
        limit,
        depth,
        alpha,
        weights,
        weigh,
        reader,
    ):
        self.probe = Probe(vector)
        self.words = words
        self.weigh = weigh
        self.reader = reader
        self.topic = min(len(words) - aside, 64)
        self.names = names
        self.marked = marked
        self.codes = codes
        self.wording = wording
        self.personal = traits.PERSONAL << language
        self.timely = traits.TIMELY << language
        self.keeps_alpha = keeps_alpha
        self.asks_when = asks_when
        self.is_plain = is_plain
        self.is_yearly = is_yearly
        self.follows_names = follows_names
        self.wanted = wanted
        self.pool = pool
        self.limit = limit
        self.depth = depth
        self.alpha = alpha
        self.link = weights["link"]
        self.speakers = speakers
        for start, end in periods:
            self.periods.push_back(Period(start, end))
        signal: cython.int
        for signal in range(SIGNALS):
            self.weights[signal] = weights[SUMMED[signal]]

    def is_by(self, speaker):
        """Whether the question asks for what this speaker said."""
        at: cython.size_t
        for at in range(self.speakers.size()):
            if self.speakers[at] == speaker:
                return True
        return False

    def fit(self, created):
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
            is_rare: cython.bint = 0 < rows <= RARE
            self.keeps_alpha |= is_rare and query.codes >> word & 1
            if word >= query.topic:
                continue
            self.full += rarity
            if rows and rarity:
                self.least = min(self.least or rarity, rarity)
                self.most = self.most + rarity
                # A rare name or identifier counts in full, however long the question around it is.
                self.keeps_alpha |= (is_rare or rarity >= RARE_IDF) and query.marked >> word & 1
        self.full = self.full or 1.0

    def add(self, place):
        """Add a row unless it is a candidate already; returns its index."""
        at: cython.size_t
        for at in range(self.candidates.size()):
            if self.candidates[at].place == place:
                return at
        new = cython.declare(Candidate)
        memset(cython.address(new), 0, cython.sizeof(new))
        new.place = place
        new.part = self.scope.number_of(place)
        new.row = row = place - self.scope.firsts[new.part]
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
                new.held &= ~self.query.names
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

    def words_of(self, each):
        """The word score, from 0 to 1. BM25 prefers short texts even to the query's own."""
        if not self.best_bm25:
            return 0
        return 1 if each.cosine == 1 else each.bm25 / self.best_bm25

    def own_match(self, each):
        return self.alpha * each.cosine + (1 - self.alpha) * self.words_of(each)

    def coverage(self, each):
        """Estimated from BM25. Neither repetition nor length takes it beyond what words allow."""
        return min(max(each.bm25, self.least), self.most) / self.full if each.bm25 else 0

    def whole_among(self, origins):
        """What meaning and words weigh together, for the hits of these nodes, or else for all."""
        if self.keeps_alpha:
            return 1
        best: BestFirst = BestFirst(BEST_MATCHES)
        at: cython.size_t
        for at in range(self.candidates.size()):
            each = cython.address(self.candidates[at])
            table: Table = cython.cast(Part, self.scope.parts[each.part]).table
            if each.bm25 > 0 and (not origins or table.origins[each.row] & origins):
                best.keys.push_back(sort_key(each.bm25, at))
        cover: cython.double = 0
        word: cython.Py_ssize_t
        while best.at < cython.cast(cython.size_t, BEST_MATCHES) and best.advance():
            held: cython.double = 0
            for word in range(self.query.topic):
                if self.candidates[best.place].held >> word & 1:
                    held += self.matches.rarities[word]
            cover = max(cover, held / self.full)
        return self.query.alpha + (1 - self.query.alpha) * cover

    def balance(self):
        """Set the weight of the cosine, and a factor on all scores.

        The factor takes back about half of what the cosine gained, so that `min_score` still drops
        unrelated texts but lets a match by meaning alone pass.
        """
        whole: cython.double = self.whole_among(0)
        self.alpha = self.query.alpha / whole if self.query.probe.dimension else 0
        self.scale = sqrt(whole)
        return 0

    def rare_keys(self):
        """A bit for each rare word that is marked as a name or code, or is the whole question."""
        query: Query = self.query
        keys: uint64_t = 0
        word: cython.Py_ssize_t
        for word in range(query.topic):
            if 0 < self.matches.frequencies[word] <= RARE:
                keys |= cython.cast(uint64_t, query.topic == 1 or query.marked >> word & 1) << word
        return keys

    def find_context(self):
        """Set what its conversation or document says about each turn.

        The turn that answers a question often lacks its words: "we named him Rufus" follows "what
        is your dog called?". A window or session matches as well as the best of its turns does for
        each word, and for the meaning.
        """
        query: Query = self.query
        keys: uint64_t = self.rare_keys()
        word: cython.Py_ssize_t
        reach: cython.int = REACH
        by_offset = cython.declare(uint64_t[5])
        at: cython.size_t
        other: cython.size_t
        offset: cython.int
        for at in range(self.candidates.size()):
            each = cython.address(self.candidates[at])
            if not each.sequence:
                continue
            memset(by_offset, 0, cython.sizeof(by_offset))
            in_window: cython.double = 0
            in_session: cython.double = 0
            held: uint64_t = 0
            reply: cython.double = 0
            for other in range(self.candidates.size()):
                turn = cython.address(self.candidates[other])
                if turn.sequence != each.sequence:
                    continue
                in_session = max(in_session, turn.cosine)
                held = held | turn.held
                offset = turn.position - each.position
                if not -reach <= offset <= reach or (not offset and other != at):
                    continue
                in_window = max(in_window, FADING[offset + reach] * turn.cosine)
                by_offset[offset + reach] |= turn.held
                if offset == -2 or (offset == -1 and turn.traits & ASKS):
                    reply += self.own_match(turn) * (TWO_BACK if offset == -2 else 1)
            in_window = self.alpha * in_window
            in_session = self.alpha * in_session
            for word in range(query.topic):
                if held >> word & 1:
                    share = (1 - self.alpha) * self.matches.rarities[word] / self.full
                    nearest: cython.double = 0
                    for offset in range(2 * reach + 1):
                        if by_offset[offset] >> word & 1:
                            nearest = max(nearest, FADING[offset])
                    in_window = in_window + nearest * share
                    in_session = in_session + share
            each.context[0] = in_window
            each.context[1] = in_session
            each.context[2] = min(reply / (1 + TWO_BACK), 1)
            each.context[3] = bit_count(each.held & keys) / max(1.0 * bit_count(keys), 1.0)
            self.has_context = True
        return 0

    def take_context(self):
        """Set the context of turns that nodes have sent; one without any is its own context.

        A node computes it with the alpha for its own best word match. Where that is worse than the
        best of all, its cosines counted too much, and the context is reduced accordingly. Likewise,
        a word may be rare at each node although many of the hits have it.
        """
        keys: uint64_t = self.rare_keys()
        at: cython.size_t
        signal: cython.int
        for at in range(self.candidates.size()):
            each = cython.address(self.candidates[at])
            table: Table = cython.cast(Part, self.scope.parts[each.part]).table
            if not each.sequence or table.contexts == cython.NULL or table.origins == cython.NULL:
                continue
            self.has_context = True
            sent = table.contexts + 4 * each.row
            if sent[0] < 0:
                each.context[0] = each.context[1] = self.own_match(each)
                continue
            origins: uint64_t = table.origins[each.row]
            factor = self.whole_among(origins & -origins) / (self.scale * self.scale)
            for signal in range(3):
                each.context[signal] = sent[signal] * factor
            each.context[3] = sent[3] if each.held & keys else 0
        return 0

    def score(self):
        """Keep the best `depth` candidates by descending score, from 0 to 1."""
        query: Query = self.query
        at: cython.size_t
        for at in range(self.candidates.size()):
            each = cython.address(self.candidates[at])
            _set_values(each, query, self.words_of(each), self.has_context)
        self.add_up()
        if not query.periods.empty():
            self.keep_best(max(SHORTLIST, query.depth + query.depth // 2))
            for at in range(self.candidates.size()):
                each = cython.address(self.candidates[at])
                # A note is about its own day; in a conversation, that day is when it was told.
                if (not each.sequence and each.values[PERIOD] == 1) or (
                    each.traits & MAY_NAME_DATE
                    and query.reader.names_period(self.scope.parts[each.part], each.row)
                ):
                    each.values[PERIOD] = each.values[MENTION] = 1
            self.add_up()
        self.keep_best(query.depth)
        return self.refine() if self.scope.exact is not None and query.probe.dimension else 0

    def refine(self):
        """Score the residents again by their exact cosines."""
        labels = []
        at: cython.size_t
        for at in range(self.candidates.size()):
            if self.candidates[at].label and self.candidates[at].cosine < 1:
                labels.append(self.candidates[at].label)
        cosines: dict = self.scope.exact(labels, self.query.probe.array)
        for at in range(self.candidates.size()):
            each = cython.address(self.candidates[at])
            exact: cython.float = cosines.get(each.label, each.cosine)
            each.values[MEANING] = each.cosine = max(exact, 0)
        self.add_up()
        return self.keep_best(self.query.depth)

    def add_up(self):
        """Set each signal's share of each score."""
        query: Query = self.query
        weights = cython.declare(cython.double[SIGNALS])
        signal: cython.int
        for signal in range(SIGNALS):
            weights[signal] = query.weights[signal]
        weights[MEANING] *= self.alpha
        weights[WORDS] *= 1 - self.alpha
        weights[SPEAKER] *= not query.speakers.empty()
        weights[PERIOD] *= not query.periods.empty()
        weights[MENTION] *= not query.periods.empty()
        weights[WHEN] *= query.asks_when
        own: cython.double = max(weights[MEANING] + weights[WORDS], 1e-9)
        full = own + weights[NEIGHBOURS] + weights[SESSION] + weights[SUBSTANCE]
        full += USUAL_BONUS * (weights[OPENING] + weights[REPLY])
        asked = weights[SPEAKER] + weights[PERIOD] + weights[MENTION] + weights[WHEN]
        unit: cython.double = (full + asked) / self.scale
        best: cython.double = 0
        at: cython.size_t
        for at in range(self.candidates.size()):
            each = cython.address(self.candidates[at])
            is_turn: cython.bint = self.has_context and each.sequence != 0
            each.score = 0
            for signal in range(SIGNALS):
                each.shares[signal] = each.values[signal] * weights[signal] / unit
                if signal <= WORDS and not is_turn:  # its match by itself stands in for its context
                    each.shares[signal] *= full / own
                each.score += each.shares[signal]
            if is_turn and each.score > KNEE:
                above: cython.double = (each.score - KNEE) / (1 - KNEE)
                compressed: cython.double = KNEE + (1 - KNEE) * above / (1 + above)
                for signal in range(SIGNALS):
                    each.shares[signal] *= compressed / each.score
                each.score = compressed
            best = max(best, each.score)
        for at in range(self.candidates.size()):  # a link lifts none to the score of the best
            each = cython.address(self.candidates[at])
            each.gain = min(best * each.link, KNEE * (best - each.score))
            each.score += each.gain
        return 0

    def hits(self):
        """The candidates as the tuples that the stub of `search` describes."""
        found = []
        names: tuple = SUMMED
        at: cython.size_t
        signal: cython.int
        for at in range(self.candidates.size()):
            each = cython.address(self.candidates[at])
            part: Part = self.scope.parts[each.part]
            if part.table.labels != cython.NULL and part.table.labels[each.row] != each.label:
                continue  # it has left the graph during the search
            signals = {}
            for signal in range(SIGNALS):
                if each.shares[signal]:
                    signals[names[signal]] = each.shares[signal]
            if each.gain:
                signals["link"] = each.gain
            context = ()
            if self.has_context and each.sequence:
                context = (each.context[0], each.context[1], each.context[2], each.context[3])
            scores = min(each.score, 1.0), each.cosine, self.words_of(each), self.coverage(each)
            found.append((part, each.row, scores, signals, context))
        return found

    def may_fold(self):
        """Whether two hits may say the same, or a crowd may repeat one fact; see `rewordings`."""
        size: cython.Py_ssize_t = self.candidates.size()
        crowd: cython.int = CROWD if size >= self.query.limit else size + 1
        at: cython.Py_ssize_t
        other: cython.Py_ssize_t
        for at in range(size):
            own: uint64_t = self.candidates[at].wording & ~self.query.wording
            members: cython.int = 1
            for other in range(at + 1, size):
                if self.candidates[at].wording == self.candidates[other].wording:
                    return True
                theirs: uint64_t = self.candidates[other].wording & ~self.query.wording
                members += not (own and theirs) or (
                    5 * bit_count(own & theirs) >= bit_count(own) + bit_count(theirs)
                )
            if members >= crowd:
                return True
        return False


@cython.cfunc
def _set_values(
    each: cython.pointer[Candidate], query: Query, words: cython.double, has_context: cython.bint
) -> cython.void:
    """Set the value of each signal, from 0 to 1, except for the dates that its text names."""
    values = each.values
    values[MEANING] = each.cosine
    values[WORDS] = words
    if has_context and each.sequence:
        is_personal: cython.bint = (each.traits & query.personal) != 0
        only_asks: cython.bint = not is_personal and (each.traits & ASKS) != 0
        length: cython.double = min((each.traits & LENGTH) / FULL_STATEMENT, 1.0)
        values[NEIGHBOURS] = each.context[0]
        values[SESSION] = each.context[1]
        values[REPLY] = each.context[2]
        values[EXACT] = each.context[3]
        substance: cython.double = 0.425 * (length + (not only_asks)) + 0.15 * is_personal
        values[SUBSTANCE] = values[NEIGHBOURS] * substance
        values[OPENING] = values[NEIGHBOURS] / (1 + each.position / 2.0)
    values[SPEAKER] = query.is_by(each.speaker) or (each.held & query.names) != 0
    values[PERIOD] = query.fit(each.created)
    if query.asks_when and each.traits & query.timely:  # it says nothing in an unrelated text
        values[WHEN] = min(2 * max(values[MEANING], words, values[NEIGHBOURS]), 1.0)
