"""What each passage of the library is worth for a question. No IO.

A passage is worth its match, by meaning and by words. The file and headings above it count among
its words, as do a record's author and a type that the question names. Then:

- A memory of a small source counts more, or thirty notes would drown among 2,000 commits.
- A good note brings its thread: the notes that share its rare words or its meaning. Long notes have
  no threads, since what two of them share says little about the passage that matches.
- What held in a period that the question names counts more.
- A short passage goes first, slightly.

The weights were chosen from a coarse grid on the data of `bench quality`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import Floats, Mask
from node.contexts.hits import RatedHits, least_relevance
from node.contexts.library.rows import Found, Item, meaning_and_words
from node.contexts.library.shelves import DOCUMENTS, NOTES, is_long
from node.embed.calibration import MEANING_SHARE
from node.search.ranking.periods import DAY_MS
from storage.file_names import file_of
from storage.model import NO_DETAILS, Resident
from storage.sections import text_of
from storage.text.dates import Period
from storage.text.passage_pool import PassagePool
from storage.text.passages import keywords_of
from storage.text.standing import EXAMINED
from storage.text.terms import text_terms

PASSAGE_BYTES: Final = 400
WHOLE_TEXT_WEIGHT: Final = 0.4
"""The share of a passage's word score that comes from all of its memory."""
RECALL_WEIGHT: Final = 0.6
"""A hit is worth at least this much of its share, since a recall also knows speakers and links."""
SMALL_SOURCE_POWER: Final = 0.15
THREAD_WEIGHT: Final = 1.2
SHARED_WORDS_WEIGHT: Final = 4.0
NEARNESS_WEIGHT: Final = 0.5
SAME_TIME_BONUS: Final = 0.5
SAME_TIME_MS: Final = 45 * DAY_MS
"""The time in which that bonus falls to about a third."""
MAX_LINK: Final = 0.9
MIN_LINK: Final = 0.3
"""From this strength, a link alone makes a note relevant."""
PERIOD_FACTOR: Final = 1.5
EARLIER_FACTOR: Final = 0.9
"""For a wording that has been replaced."""
SHORT_FIRST_POWER: Final = 0.15
OVERHEAD_TOKENS: Final = 50


class Values:
    """The passages of some items. Its arrays have a value for each passage of `pool`."""

    def __init__(
        self, found: Found, hits: RatedHits, periods: Sequence[Period], floor: float
    ) -> None:
        """`floor` is the least relevance for the embedding model."""
        self._found = found
        self._items = items = found.items
        keywords = keywords_of(found.words, [1.0] * len(found.words))
        self._forms = [each.forms for each in keywords]
        self.bodies = [_body(each.memory) for each in items]
        """The texts without their headings."""
        self.pool = PassagePool(self.bodies, self._forms, PASSAGE_BYTES)
        of_items = self.pool.texts

        cosines = np.array([each.cosine for each in items], np.float32)[of_items]
        words, self.coverage = self._word_scores()
        matches = meaning_and_words(cosines, words)
        relevance = MEANING_SHARE * cosines + (1 - MEANING_SHARE) * self.coverage
        self.best_relevance = float(relevance.max(initial=0.0))
        """How well the best passage matches, on the scale of a hit's relevance."""
        rated = [hits.get(each.memory.id) for each in items]
        shares = np.array([each.share if each else 0.0 for each in rated], np.float32)
        is_best = matches >= self._best_of_item(matches)[of_items]
        matches = np.maximum(matches, RECALL_WEIGHT * shares[of_items] * is_best)
        matches *= np.array([_factor(each, periods) for each in items], np.float32)[of_items]

        links, gains = self._threads(self._best_of_item(matches))
        is_wanted = np.array([bool(each and each.is_relevant) for each in rated], np.bool_)
        is_wanted |= np.array([each.has_named_type for each in items], np.bool_)
        of_hits = (each.hit.relevance for each in hits.values())
        least = least_relevance([self.best_relevance, *of_hits], floor)
        self.matches_itself: Mask = is_wanted[of_items] | (relevance >= least)
        is_relevant = self.matches_itself | (links[of_items] >= MIN_LINK)
        brevity = (self.pool.tokens + OVERHEAD_TOKENS) ** -SHORT_FIRST_POWER
        best_match = (matches * brevity).max(initial=0.0) or 1.0
        self.worth: NDArray[np.floating] = (
            (matches + gains[of_items]) * brevity * is_relevant / best_match
        )
        """1 for the best match, which a thread may exceed; 0 for a passage that is not relevant."""

    def _word_scores(self) -> tuple[Floats, Floats]:
        """The BM25 score of each passage by the best one, and its share of the question's words."""
        pool = self.pool
        titles = PassagePool([*map(_title, self._items, self.bodies)], self._forms)
        counts = pool.keyword_counts() + titles.counts_by_text()[pool.texts]
        rarities = np.array(self._found.rarities)
        scores = pool.scores(counts, rarities)
        scores /= scores.max(initial=0.0) or 1.0
        of_whole = np.array([each.words for each in self._items])[pool.texts]
        scores = (1 - WHOLE_TEXT_WEIGHT) * scores + WHOLE_TEXT_WEIGHT * of_whole
        coverage = np.einsum("ij,j->i", counts > 0, rarities) / (rarities.sum() or 1.0)
        return scores.astype(np.float32), coverage.astype(np.float32)

    def _best_of_item(self, values: Floats) -> Floats:
        best = np.zeros(len(self._items), np.float32)
        np.maximum.at(best, self.pool.texts, values)
        return best

    def _threads(self, matches: Floats) -> tuple[Floats, Floats]:
        """For each item, its strongest link to a seed that is relevant, and what it gains by one.

        A seed passes on the more, the closer it is to the best match of all.
        """
        items = self._items
        links = np.zeros(len(items), np.float32)
        gains = np.zeros(len(items), np.float32)
        indexes = [at for at, x in enumerate(items) if x.source == NOTES and not is_long(x.memory)]
        notes = [items[at] for at in indexes]
        index_of = {each.memory.id: at for at, each in enumerate(notes)}
        if len(notes) < 2:
            return links, gains
        shared_words = _SharedWords([each.memory.content for each in notes])
        times = np.array([each.memory.stated_ms for each in notes])
        nearness = np.array([each.nearness for each in notes]).clip(min=0)
        for number, seed_id in enumerate(self._found.seeds):
            if (seed := index_of.get(seed_id)) is None:
                continue
            link = SHARED_WORDS_WEIGHT * shared_words.with_text(seed)
            link += NEARNESS_WEIGHT * nearness[:, number]
            link *= 1 + SAME_TIME_BONUS * np.exp(-abs(times - times[seed]) / SAME_TIME_MS)
            link = link.clip(max=MAX_LINK)
            link[seed] = 0
            match = matches.item(indexes[seed])
            strength = match / (matches.max() or 1.0)
            links[indexes] = np.maximum(links[indexes], link * strength)
            gains[indexes] = np.maximum(gains[indexes], THREAD_WEIGHT * link * match * strength)
        return links, gains


class _SharedWords:
    """Compares texts by the terms that they share, each weighted by its rarity among them."""

    def __init__(self, texts: Sequence[str]) -> None:
        keys = [text_terms(each[:EXAMINED]).keys for each in texts]
        self._count = len(texts)
        self._text_of = np.repeat(np.arange(len(texts)), [*map(len, keys)])
        _, self._term_of, spreads = np.unique(
            np.frombuffer(b"".join(keys), np.int64), return_inverse=True, return_counts=True
        )
        self._squares = np.log(len(texts) / spreads) ** 2
        self._norms = np.sqrt(self._sums(self._squares)).clip(min=1e-6)

    def _sums(self, of_terms: NDArray[np.floating]) -> NDArray[np.floating]:
        weights = of_terms[self._term_of]
        return np.bincount(self._text_of, weights, self._count).astype(np.float64)

    def with_text(self, text: int) -> NDArray[np.floating]:
        """The cosine of each text to one of them."""
        own_terms = self._term_of[self._text_of == text]
        of_text = np.zeros_like(self._squares)
        of_text[own_terms] = self._squares[own_terms]
        found: NDArray[np.floating] = self._sums(of_text) / (self._norms * self._norms[text])
        return found


def _body(memory: Resident) -> str:
    return text_of(memory.content, (memory.details or NO_DETAILS).metadata)


def _title(item: Item, body: str) -> str:
    """What stands above a text in a context, and says what it is."""
    memory = item.memory
    details = memory.details or NO_DETAILS
    headings = memory.content.removesuffix(body)
    kind = memory.type if item.has_named_type else None
    names = (file_of(details.sequence, details.source_id), kind, details.who, headings)
    return " ".join(filter(None, names))


def _factor(item: Item, periods: Sequence[Period]) -> float:
    memory = item.memory
    until_ms = (memory.details or NO_DETAILS).superseded_ms
    factor = item.source_share**-SMALL_SOURCE_POWER
    if until_ms is not None:
        factor *= EARLIER_FACTOR
    # A document holds until it is replaced, whereas a record or a note tells of its own day.
    if item.source != DOCUMENTS:
        until_ms = memory.created_ms
    for each in periods:
        if memory.created_ms < each.end_ms and (until_ms is None or until_ms >= each.start_ms):
            return float(factor * PERIOD_FACTOR)
    return float(factor)
