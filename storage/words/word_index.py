"""An inverted index in memory: BM25 over stems and exact forms.

Its documents are the general residents of the hot graph, the HNSW index in RAM, where each has an
integer label; for those of users see `user_words.py`.

New documents go to a buffer and are searchable at once. `merge` turns full
buffers into segments and joins segments of similar size, as a log-structured merge tree does
(O'Neil et al., 1996). Removing a memory from the graph needs no update here: labels are never
reused, so stale ones are recognised.
"""

from __future__ import annotations

import copy
import math
import threading
from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import chain, islice
from operator import add
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.foreground import pause
from storage.hot.lookup import ResidentLookup
from storage.model import ID_BYTES
from storage.words import segment, terms
from storage.words.best import bar, best_documents, descending, equal_pairs, held_by, summed
from storage.words.saved_words import SavedWords
from storage.words.segment import MAX_WEIGHT, SCALE, IndexPart, Postings, Segment
from storage.words.user_words import UserWords

BUFFER_ROWS: Final = 2_048
"""Documents of a full buffer."""
BUFFER_POSTINGS: Final = 1 << 18
"""Postings of a full buffer. One takes up to 250 bytes there, and 30 in a segment."""
_WEIGHT_BITS: Final = MAX_WEIGHT.bit_length()  # low bits of a buffered posting; above: document
_NO_POSTINGS: Final = array("q")
FANOUT: Final = 4
"""A segment with fewer than this many times the documents of all smaller ones is merged with
them."""
FULL_SEGMENT: Final = 1 << 17
"""Documents at which a segment is no longer merged with others. A merge copies all postings of its
segments, and erasing a memory scans all postings of its segment."""
MOST_DEAD: Final = 0.25
"""Share of stale documents, those no longer resident, above which a segment is rewritten."""
LONG_DOCUMENT: Final = 1 << 11
"""Terms above which a document bypasses the buffer and becomes a segment of its own; that takes an
eighth of the memory and is done without the lock."""
COMMON_ROWS: Final = 100
"""A word in at most this many documents is never treated as common."""
COMMON_SHARE: Final = 0.35
"""A word in a larger share of the documents is common: it is ignored if a rarer one matches.
In a store about one subject, words in a third of the texts still carry meaning."""
EXACT: Final = 0.5
"""Relative weight of the exact form of a query word whose stem differs from it."""
LANGUAGE_SHARE: Final = 0.01
"""Minimum share of the documents in a language for its stems to be searched."""

SAMPLE: Final = 1_024
"""Postings of a term that are sampled to estimate how many the querying agent may see."""

FILTER_SIZE: Final = 1 << 13

Labels = NDArray[np.int64]
Allowed = Callable[[Labels], NDArray[np.bool_]]
"""Which labels the querying agent may see."""
_Searched = IndexPart | UserWords


class Document(NamedTuple):
    """A resident: its label in the hot graph, its id and its text."""

    label: int
    memory_id: bytes
    text: str


class Counts(NamedTuple):
    """The documents outside the index that count for the weights of a search."""

    rows: Sequence[int]
    """The document frequency of each term of each word."""
    total: int
    mean_words: float = 0.0
    """The mean length by which a user's documents among them were weighed; 0 without any."""


class _Matched(NamedTuple):
    """The postings of a search in one part, by term."""

    labels: Labels
    """Of the part's documents."""
    documents: NDArray[np.intp]
    addends: NDArray[np.float32]
    ends: NDArray[np.intp]
    """Where the postings of each term end."""


class _Found(NamedTuple):
    """The best documents of a search in one part."""

    labels: Labels
    scores: NDArray[np.float32]
    documents: NDArray[np.intp]
    matched: Callable[[], _Matched]
    """Most searches never need the addends, so those of segments are read on demand."""
    held_by: Callable[[NDArray[np.intp]], NDArray[np.bool_]]
    """See `Lists.held_by`."""


class TermScores(NamedTuple):
    """What each term of a search adds to the score of any resident."""

    terms: int = 0
    counted: NDArray[np.intp] = np.empty(0, np.intp)
    """The terms with a weight."""
    parts: Sequence[_Found] = ()

    def held_by(self, labels: Labels) -> NDArray[np.bool_]:
        """Which terms each of a few hits of the search has, of shape (n, terms)."""
        held = np.zeros((len(labels), self.terms), np.bool_)
        for part in self.parts:
            rows, places = equal_pairs(labels, part.labels)
            if len(rows):
                held[rows[:, None], self.counted] = part.held_by(part.documents[places])
        return held

    def of(self, labels: Labels) -> NDArray[np.float32]:
        """The addends for these distinct labels, of shape (n, terms)."""
        scores = np.zeros((len(labels), self.terms), np.float32)
        if not len(labels):
            return scores
        order = labels.argsort()
        ordered = labels[order]
        is_near = np.zeros(FILTER_SIZE, np.bool_)  # saves a binary search for most postings
        is_near[labels & (FILTER_SIZE - 1)] = True
        for each in self.parts:
            part = each.matched()
            theirs = part.labels.take(part.documents, mode="clip")
            near = is_near[theirs & (FILTER_SIZE - 1)].nonzero()[0]
            theirs = theirs[near]
            rows = np.minimum(ordered.searchsorted(theirs), len(labels) - 1)
            is_same = ordered[rows] == theirs
            found = near[is_same]
            columns = self.counted[part.ends.searchsorted(found, side="right")]
            np.add.at(scores, (order[rows[is_same]], columns), part.addends[found])
        return scores


class WordHits(NamedTuple):
    """Labels by descending score, both of shape (n,), and the weight of each term of the query."""

    labels: Labels
    scores: NDArray[np.float32]
    weights: dict[str, float]
    rows: list[int]
    """The document frequency of each term of each word."""
    by_term: TermScores


class Buffer:
    """Up to BUFFER_ROWS new documents. Not thread-safe: guarded by the index's lock."""

    def __init__(self, average: float) -> None:
        self.size = 0
        self.average = average
        """Mean number of words of a document."""
        self.labels = np.zeros(BUFFER_ROWS, np.int64)
        self._words = np.zeros(BUFFER_ROWS + 1, np.float32)
        self._postings: defaultdict[int, array[int]] = defaultdict(partial(array, "q"))
        self._count = 0
        self._keys: list[list[int]] = []
        self._documents: dict[bytes, list[int]] = {}

    @property
    def is_full(self) -> bool:
        """Whether the next document belongs in another buffer."""
        return self.size == BUFFER_ROWS or self._count >= BUFFER_POSTINGS

    def add(self, label: int, memory_id: bytes, weights: Mapping[str, int], words: int) -> None:
        """Add a document by its weighted term frequencies and its length in words."""
        document = self.size
        keys = [terms.cached_key(term) for term in weights]
        for key, weight in zip(keys, weights.values(), strict=True):
            self._postings[key].append(document << _WEIGHT_BITS | min(weight, MAX_WEIGHT))
        self._count += len(keys)
        self._keys.append(keys)
        self._documents.setdefault(memory_id, []).append(document)
        self.labels[document] = label
        self._words[document] = words
        self.size += 1

    def counts(self, keys: NDArray[np.int64]) -> NDArray[np.int64]:
        """How many postings each term has."""
        return np.array([len(self._postings.get(key, ())) for key in keys.tolist()], np.int64)

    def find(self, keys: NDArray[np.int64], most: int | None = None) -> Postings:
        """All postings of these terms."""
        found = [self._postings.get(key, _NO_POSTINGS) for key in keys.tolist()]
        counts = [len(each) for each in found]
        return Postings(counts, *self._read(np.frombuffer(b"".join(found), np.int64)))

    def erase(self, ids: Collection[bytes]) -> int:
        """Erase all postings of these memories; returns the number of documents."""
        erased = {
            document for memory_id in self.holds(ids) for document in self._documents.pop(memory_id)
        }
        for key in {key for document in erased for key in self._keys[document]}:
            postings = self._postings.pop(key)
            left = array("q", [one for one in postings if one >> _WEIGHT_BITS not in erased])
            if left:
                self._postings[key] = left
        for document in erased:
            self._keys[document] = []
            self.labels[document] = 0
        return len(erased)

    def holds(self, ids: Collection[bytes]) -> set[bytes]:
        """Those of these memories that are documents here."""
        return {memory_id for memory_id in ids if memory_id in self._documents}

    def memory_ids(self) -> list[bytes]:
        """The memory id of each document, zeros for an erased one."""
        ids = [bytes(ID_BYTES)] * self.size
        for memory_id, documents in self._documents.items():
            for document in documents:
                ids[document] = memory_id
        return ids

    def as_segment(self) -> Segment:
        """The same documents as a segment."""
        keys = np.fromiter(self._postings, np.int64, len(self._postings))
        return segment.segment_of_postings(
            keys, self.find(keys), self.labels[: self.size].copy(), self.memory_ids()
        )

    def _read(self, postings: NDArray[np.int64]) -> tuple[NDArray[np.intp], NDArray[np.uint8]]:
        """The document and impact (quantised BM25 weight without IDF) of each posting."""
        documents = postings >> _WEIGHT_BITS
        weights = (postings & MAX_WEIGHT).astype(np.float32)
        return documents, segment.impacts(weights, self._words[documents], self.average)


class WordIndex:
    """The words of the residents of one hot graph. Thread-safe."""

    def __init__(self, residents: ResidentLookup) -> None:
        self._residents = residents
        self._lock = threading.Lock()
        self._merging = threading.Lock()
        self._buffer = Buffer(0.0)
        self._parts: tuple[IndexPart, ...] = ()
        self._erased: list[frozenset[bytes]] | None = None
        """The ids erased since the running merge began; None while no merge runs."""
        self._words = self._documents = 0
        self._languages: Counter[str] = Counter()

    def __len__(self) -> int:
        """The number of documents, including those whose memory left the graph."""
        return self._buffer.size + sum(part.size for part in self._parts)

    @property
    def stale_share(self) -> float:
        """About the share of the documents whose memory has left the graph."""
        return 1 - self._residents.general / max(len(self), 1)

    @property
    def languages(self) -> list[str]:
        """The languages of at least a hundredth of the texts."""
        with self._lock:
            least = LANGUAGE_SHARE * self._languages.total()
            return [name for name, count in self._languages.items() if count >= least]

    def add(self, documents: Iterable[Document], mean_words: float = 0.0) -> None:
        """Add residents; a search that starts afterwards finds them.

        BM25 weighs their length against `mean_words`, or else the mean of all documents so far.
        A worker thread calls `erase_gone` afterwards, since they may have left the graph meanwhile.
        """
        for label, memory_id, text in documents:
            found = terms.text_terms(text)
            with self._lock:
                self._words += found.words
                self._documents += 1
                self._languages[found.language] += 1
                average = mean_words or self._words / self._documents
                if len(found.weights) <= LONG_DOCUMENT:
                    if self._buffer.is_full:
                        self._parts += (self._buffer,)
                        self._buffer = Buffer(0.0)
                    self._buffer.average = average
                    self._buffer.add(label, memory_id, found.weights, found.words)
                    continue
            made = segment.segment_of(label, memory_id, found, average)
            with self._lock:
                self._parts += (made,)

    def count_languages(self, languages: Sequence[str]) -> None:
        """Count the languages of residents that are not documents here: those of users."""
        with self._lock:
            self._languages.update(languages)

    def search(
        self,
        words: Sequence[tuple[str, ...]],
        count: int,
        total: int,
        allowed: Allowed | None = None,
        given: NDArray[np.float32] | None = None,
        among: Allowed | None = None,
        own: UserWords | None = None,
        frequencies: range | None = None,
        others: Counts | None = None,
        counted_only: Allowed | None = None,
    ) -> WordHits:
        """The `count` best documents for the words of `query_words`; some may have left the graph.

        `allowed` selects the labels that the querying agent may see (None: all), `total` is their
        number; only those count for the document frequencies. `given` overrides the computed
        weights of the terms. `among` selects the hits instead, without changing any weight. `own`
        has further documents, which `total` includes and `allowed` need not check. With
        `frequencies`, only terms in so many documents count. `others` are added to the document
        frequencies, for which `counted_only` selects the labels if `allowed` does not.
        """
        every = [term for word in words for term in word]
        keys = np.array([terms.cached_key(term) for term in every], np.int64)
        with self._lock:
            indexed = (*self._parts, self._buffer) if own is None or own.size < total else ()
            searched: list[tuple[_Searched, Allowed | None]]
            searched = [(part, allowed) for part in indexed if part.size]
            if own is not None and own.size:
                searched.append((own, None))
            by_part = np.zeros((len(searched), len(keys)), np.int64)
            for at, (part, check) in enumerate(searched):
                by_part[at] = _count(part, keys, check or (None if part is own else counted_only))
            rows = by_part.sum(axis=0).tolist()
            if others is not None:
                rows, total = [*map(add, rows, others.rows)], total + others.total
            weights = term_weights(words, rows, total) if given is None else given
            if frequencies is not None:
                weights *= [each in frequencies for each in rows]
            counted = weights.nonzero()[0]
            asked = keys[counted], weights[counted] / np.float32(SCALE)
            found, least = [], 0.0
            for (part, check), has_any in zip(searched, (by_part @ weights).tolist(), strict=True):
                # With a selection the counts are estimates.
                if has_any or ((check or counted_only) and len(counted)):
                    found.append(_best(part, *asked, among or check, count, least))
                    least = max(least, bar(found[-1].scores, count))
        labels = np.concatenate([np.empty(0, np.int64), *(each.labels for each in found)])
        scores = np.concatenate([np.empty(0, np.float32), *(each.scores for each in found)])
        by_label = labels.argsort()
        labels, scores = labels[by_label], scores[by_label]
        if (is_repeated := labels[1:] == labels[:-1]).any():  # indexed twice, by a restore
            is_first = np.append(True, ~is_repeated)
            labels, scores = labels[is_first], scores[is_first]
        order = descending(scores, count)
        by_term = dict(zip(every, weights.tolist(), strict=True))
        addends = TermScores(len(every), counted, found)
        return WordHits(labels[order], scores[order], by_term, rows, addends)

    def score(self, text: str, weights: Mapping[str, float]) -> float:
        """The score of a text that is not in the index, with the weights of a search."""
        return sum(self.term_scores(text, weights).values())

    def term_scores(self, text: str, weights: Mapping[str, float]) -> dict[str, float]:
        """`score` by term, for the terms that the text has."""
        found = terms.text_terms(text)
        shared = [term for term in weights if term in found.weights]
        if not shared:
            return {}
        average = self._words / max(self._documents, 1)
        made = segment.impacts(
            np.array([found.weights[term] for term in shared], np.float32),
            np.full(len(shared), found.words, np.float32),
            average or found.words,
        )
        weighted = np.array([weights[term] for term in shared], np.float32) * made
        return dict(zip(shared, (weighted / SCALE).tolist(), strict=True))

    @contextmanager
    def unchanged(self) -> Iterator[None]:
        """Keep other threads from changing the index, for a fork."""
        with self._lock:
            yield

    def saved(self, residents: Labels, *, in_place: bool = True) -> SavedWords:
        """The documents with these labels. `in_place` erases the others: for a forked child."""
        segments = [part.as_segment() for part in (*self._parts, self._buffer) if part.size]
        if not in_place:
            segments = copy.deepcopy(segments)
        known = np.sort(np.append(residents, 0))  # 0: erased already
        for each in segments:
            found = known.take(np.searchsorted(known, each.labels), mode="clip")
            each.erase_documents(np.flatnonzero(found != each.labels))
        return SavedWords(segments, self._words, self._documents, self._languages)

    def restore(self, saved: SavedWords) -> None:
        """Fill this empty index, before any other thread uses it."""
        self._parts = tuple(saved.segments)
        self._words, self._documents = saved.words, saved.documents
        self._languages = Counter(saved.languages)

    def labels(self) -> Labels:
        """The label of each document, 0 for an erased one."""
        with self._lock:
            parts = [each.labels[: each.size] for each in (*self._parts, self._buffer)]
        return np.concatenate(parts)

    def erase_gone(self, ids: Sequence[bytes]) -> None:
        """`erase` those of these memories that are not resident."""
        labels = self._residents.labels(ids)
        if gone := [one for one, label in zip(ids, labels, strict=True) if not label]:
            self.erase(gone)

    def erase(self, ids: Collection[bytes]) -> int:
        """Erase every posting of these memories, resident or not; returns the number of documents.

        The lock is held for one part at a time. A segment from a concurrent merge is covered, too.
        """
        chosen = frozenset(ids)
        terms.clear_caches()
        done: set[IndexPart] = set()
        erased = 0
        while True:
            pause()  # a background thread gives way to searches
            with self._lock:
                part = next((one for one in (*self._parts, self._buffer) if one not in done), None)
                if part is None:
                    return erased
                if self._erased is not None and chosen not in self._erased:
                    self._erased.append(chosen)
                erased += part.erase(chosen)
            done.add(part)

    def holds(self, ids: Collection[bytes]) -> set[bytes]:
        """Those of these memories that have postings."""
        chosen, found = frozenset(ids), set()
        with self._lock:
            parts = (*self._parts, self._buffer)
        for part in parts:
            pause()
            with self._lock:
                found |= part.holds(chosen)
        return found

    def ids(self) -> Iterator[bytes]:
        """The memory id of each document, independently of `holds`."""
        with self._lock:
            parts = (*self._parts, self._buffer)
        return chain.from_iterable(map(self._memory_ids, parts))

    def _memory_ids(self, part: IndexPart) -> list[bytes]:
        with self._lock:
            return part.memory_ids()

    def merge(self) -> bool:
        """Do one merge that is due; False when none is. For a worker thread."""
        with self._merging:
            with self._lock:
                parts, self._erased = self._parts, []
            try:
                chosen = self._due(parts)
                if not chosen:
                    return False
                made = self._merged(chosen)
                with self._lock:
                    for ids in self._erased:
                        made.erase(ids)
                    left = [part for part in self._parts if part not in chosen]
                    self._parts = (*left, made) if made.size else tuple(left)
                return True
            finally:
                self._erased = None

    def _due(self, parts: Sequence[IndexPart]) -> list[IndexPart]:
        """Full buffers, else segments by FANOUT, else one with many stale documents."""
        buffers: list[IndexPart] = [part for part in parts if isinstance(part, Buffer)]
        if buffers:
            return buffers[: 2 * FANOUT]
        by_size = sorted(parts, key=lambda part: part.size)
        chosen = smaller = 0
        for at, part in enumerate(by_size):
            if at and part.size < min(FANOUT * smaller, FULL_SEGMENT):
                chosen = at + 1
            smaller += part.size
        if chosen:
            return by_size[:chosen]
        few_left = len(self) - self._residents.general <= MOST_DEAD * len(self)
        for part in by_size:
            if few_left and part.size > BUFFER_ROWS:
                break  # checking all labels of a large segment takes too long
            if part.size - self._residents.are_live(part.labels).sum() > MOST_DEAD * part.size:
                return [part]
        return []

    def _merged(self, parts: Sequence[IndexPart]) -> Segment:
        segments: list[Segment] = []
        for part in parts:
            with self._lock:
                segments.append(part.as_segment())
        return segment.merge(segments, [self._residents.are_live(each.labels) for each in segments])


def _best(
    part: _Searched,
    keys: NDArray[np.int64],
    weights: NDArray[np.float32],
    allowed: Allowed | None,
    count: int,
    least: float,
) -> _Found:
    """The `count` best documents of a part.

    They are in descending order unless they are fewer. Those below `least` may be left out.
    """
    if allowed is None and isinstance(part, Segment):
        lists = part.lists(keys)
        documents, scores = best_documents(part.size, lists, weights, count, least)
        read = partial(_matched, part, keys, weights, None)
        return _Found(part.labels.take(documents), scores, documents, read, lists.held_by)
    matched = _matched(part, keys, weights, allowed)
    documents, scores = summed(part.size, matched.documents, matched.addends)
    if len(scores) >= count:
        best = descending(scores, count)
        documents, scores = documents[best], scores[best]
    held = partial(held_by, documents=matched.documents, ends=matched.ends)
    return _Found(part.labels.take(documents), scores, documents, lambda: matched, held)


def _matched(
    part: _Searched, keys: NDArray[np.int64], weights: NDArray[np.float32], allowed: Allowed | None
) -> _Matched:
    """The weighted postings of these terms in a part."""
    counts, documents, impacts = part.find(keys)
    addends, ends = weights.repeat(counts), np.cumsum(counts)
    addends *= impacts
    if allowed is not None:
        passed = allowed(part.labels.take(documents, mode="clip")).nonzero()[0]
        documents, addends, ends = documents[passed], addends[passed], passed.searchsorted(ends)
    return _Matched(part.labels, documents, addends, ends)


def _count(part: _Searched, keys: NDArray[np.int64], allowed: Allowed | None) -> NDArray[np.int64]:
    """The document frequency of each term; with `allowed`, estimated for long posting lists."""
    counts = part.counts(keys)
    if allowed is None:
        return counts
    looked_at, documents, _ = part.find(keys, SAMPLE)
    passed = allowed(part.labels.take(documents, mode="clip"))
    seen = np.bincount(np.arange(len(keys)).repeat(looked_at)[passed], minlength=len(keys))
    estimates: NDArray[np.int64] = -(-counts * seen // np.maximum(looked_at, 1))
    return estimates


def word_frequencies(words: Sequence[tuple[str, ...]], counts: Sequence[int]) -> list[int]:
    """The document frequency of each word: that of its most frequent term."""
    left = iter(counts)
    return [max(islice(left, len(word))) for word in words]


def term_weights(
    words: Sequence[tuple[str, ...]], counts: Sequence[int], total: int
) -> NDArray[np.float32]:
    """The weight of each term: its word's IDF, or 0 for a common word if a rarer one matches.

    `counts` has the document frequency of each term of each word, `total` is the number of
    documents.
    """
    frequencies = word_frequencies(words, counts)
    most = max(COMMON_ROWS, COMMON_SHARE * total)
    has_rare = any(0 < frequency <= most for frequency in frequencies)
    weights: list[float] = []
    for word, frequency in zip(words, frequencies, strict=True):
        rarity = idf(frequency, total) if frequency <= most or not has_rare else 0.0
        others = counts[len(weights) + 1 : len(weights) + len(word)]
        # A text has all spellings of a word with marks at once; together they count as one stem.
        spellings = 1 if word[0].isascii() else max(sum(map(bool, others)), 1)
        weights += [EXACT * rarity, *[rarity / spellings] * len(others)] if others else [rarity]
    return np.array(weights, np.float32)


def idf(frequency: int, total: int) -> float:
    """The inverse document frequency of BM25 (Robertson and Zaragoza, 2009)."""
    return math.log(1 + (max(total, frequency) - frequency + 0.5) / (frequency + 0.5))
