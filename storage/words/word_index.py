"""An inverted index in memory: BM25 over stems and exact forms.

Its documents are the general residents of the hot graph, the HNSW index in RAM, where each has an
integer label; for those of users see `user_words.py`.

New documents go to a buffer and are searchable at once. `merge` turns full
buffers into segments and joins segments of similar size, as a log-structured merge tree does
(O'Neil et al., 1996). Removing a memory from the graph needs no update here: labels are never
reused, so stale ones are recognised.

The node has its own index because PostgreSQL's needs a heap read per match, and tantivy keeps
deleted postings until a merge.
"""

from __future__ import annotations

import threading
from array import array
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import chain
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.foreground import pause
from storage.hot.lookup import ResidentLookup
from storage.kernels import words as kernel
from storage.model import ID_BYTES
from storage.text import terms
from storage.words import segment
from storage.words.bm25 import MAX_WEIGHT
from storage.words.saved_words import SavedWords
from storage.words.segment import IndexPart, Postings, Segment

BUFFER_ROWS: Final = 2_048
"""Documents of a full buffer."""
BUFFER_POSTINGS: Final = 1 << 18
"""Postings of a full buffer. One takes up to 250 bytes there, and 30 in a segment."""
_WEIGHT_BITS: Final = MAX_WEIGHT.bit_length()  # low bits of a buffered posting; above: document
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
LANGUAGE_SHARE: Final = 0.01
"""Minimum share of the documents in a language for its stems to be searched."""


Labels = NDArray[np.int64]


class Document(NamedTuple):
    """A resident: its label in the hot graph, its id and its text."""

    label: int
    memory_id: bytes
    text: str
    is_current: bool = True


class Buffer:
    """Up to BUFFER_ROWS new documents. Not thread-safe: guarded by the index's lock."""

    def __init__(self) -> None:
        self.size = 0
        self.labels = np.zeros(BUFFER_ROWS, np.int64)
        self._words = np.zeros(BUFFER_ROWS + 1, np.float32)
        self._postings: defaultdict[int, array[int]] = defaultdict(partial(array, "q"))
        self._count = 0
        self._keys: list[array[int]] = []
        self._documents: dict[bytes, list[int]] = {}
        self.postings = kernel.Buffered(self._postings, self.labels, self._words)

    @property
    def is_full(self) -> bool:
        """Whether the next document belongs in another buffer."""
        return self.size == BUFFER_ROWS or self._count >= BUFFER_POSTINGS

    def add(self, label: int, memory_id: bytes, found: terms.TextTerms) -> None:
        """Add a document by its terms."""
        document = self.size
        keys = found.keys
        postings = self._postings
        shifted = document << _WEIGHT_BITS
        for key, weight in zip(keys, found.key_weights, strict=True):
            # A call of `min` would be a third of this loop.
            postings[key].append(shifted | (weight if weight < MAX_WEIGHT else MAX_WEIGHT))
        self._count += len(keys)
        self._keys.append(keys)
        self._documents.setdefault(memory_id, []).append(document)
        self.labels[document] = label
        self._words[document] = found.words
        self.size += 1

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
            self._keys[document] = array("q")
            self.labels[document] = 0
            self._words[document] = 0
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
        packed = np.frombuffer(b"".join(self._postings.values()), np.int64)
        documents = packed >> _WEIGHT_BITS
        weights = (packed & MAX_WEIGHT).astype(np.uint8)
        postings = Postings([*map(len, self._postings.values())], documents, weights)
        labels = self.labels[: self.size].copy()
        lengths = self._words[: self.size].copy()
        return segment.segment_of_postings(keys, postings, labels, lengths, self.memory_ids())


class WordIndex:
    """The words of the residents of one hot graph. Thread-safe."""

    def __init__(self, residents: ResidentLookup) -> None:
        self._residents = residents
        self._lock = threading.Lock()
        self._merging = threading.Lock()
        self._buffer = Buffer()
        self._parts: tuple[IndexPart, ...] = ()
        self._erased: list[frozenset[bytes]] | None = None
        """The ids erased since the running merge began; None while no merge runs."""
        self._words = self._documents = 0
        self._languages: Counter[str] = Counter()

    def __len__(self) -> int:
        """The number of documents, including those whose memory left the graph."""
        return self._buffer.size + sum(part.size for part in self._parts)

    @property
    def languages(self) -> list[str]:
        """The languages of at least a hundredth of the texts."""
        with self._lock:
            least = LANGUAGE_SHARE * self._languages.total()
            return [name for name, count in self._languages.items() if count >= least]

    def add(self, documents: Iterable[Document]) -> None:
        """Add residents; a search that starts afterwards finds them.

        A worker thread calls `erase_gone` afterwards, since they may have left the graph meanwhile.
        """
        for label, memory_id, text, is_current in documents:
            found = terms.text_terms(text)
            with self._lock:
                if is_current:
                    self._words += found.words
                    self._documents += 1
                self._languages[found.language] += 1
                if len(found.keys) <= LONG_DOCUMENT:
                    if self._buffer.is_full:
                        self._parts += (self._buffer,)
                        self._buffer = Buffer()
                    self._buffer.add(label, memory_id, found)
                    continue
            made = segment.segment_of(label, memory_id, found)
            with self._lock:
                self._parts += (made,)

    def count_languages(self, languages: Sequence[str]) -> None:
        """Count the languages of residents that are not documents here: those of users."""
        with self._lock:
            self._languages.update(languages)

    @property
    def mean_words(self) -> float:
        """The mean length of the documents that were current when they came; 0 without any."""
        return self._words / max(self._documents, 1)

    def postings(self, mean_words: float = 0.0) -> Sequence[kernel.Postings]:
        """What a search reads; it needs no lock. Some documents may have left the graph.

        BM25 weighs their length against `mean_words`, or else against their own mean.
        """
        with self._lock:
            postings = [part.postings for part in (*self._parts, self._buffer)]
            average = mean_words or self.mean_words
        for each in postings:
            each.average = average
        return postings

    @contextmanager
    def unchanged(self) -> Iterator[None]:
        """Keep other threads from changing the index, for a fork."""
        with self._lock:
            yield

    def saved(self, residents: Labels, *, in_place: bool = True) -> SavedWords:
        """The documents with these labels. `in_place` erases the others: for a forked child."""
        segments = [part.as_segment() for part in (*self._parts, self._buffer) if part.size]
        if not in_place:
            segments = [each.copy() for each in segments]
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
        chosen = frozenset(ids)
        found = set()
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
                parts = self._parts
                self._erased = []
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
