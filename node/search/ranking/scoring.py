"""The score of a candidate: a weighted mean of the signals in SIGNALS.

A note, a memory outside a sequence, is its own context. For a question with no speaker or date its
score is therefore `alpha * cosine + (1 - alpha) * words`.

The weights were fitted by a listwise softmax on the data of `ops/dev bench quality`, which also
shows what each signal adds.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, timedelta, tzinfo
from functools import cache
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from node.search.ranking.context import Floats, is_ordered
from node.search.ranking.dates import FOREVER, Mention, Period, find_periods, has_time_word
from node.search.ranking.languages import Language, phrases
from node.search.ranking.question import ASSISTANTS, USERS, Question
from storage.hot.timeline import name_words
from storage.model import EPOCH, NO_DETAILS, Resident
from storage.words.terms import text_cache


class Signal(NamedTuple):
    """One reason to rank a memory higher."""

    weight: float
    meaning: str


SIGNALS: Final = {
    "meaning": Signal(3.0, "the cosine of memory and question, times alpha"),
    "words": Signal(3.0, "BM25 divided by that of the best candidate, times 1 - alpha"),
    "neighbours": Signal(0.8, "how well it and two turns on either side match, taken together"),
    "session": Signal(2.7, "how well its conversation or document matches"),
    "substance": Signal(
        4.9, "`neighbours`, if it is a statement and not a short reply or question"
    ),
    "opening": Signal(2.9, "`neighbours`, if it stands near the start of its sequence"),
    "reply": Signal(2.5, "it follows a question or turn that matches"),
    "exact": Signal(7.0, "it has the question's rare names and identifiers"),
    "speaker": Signal(2.7, "it was said by, or is a note about, the person that is named"),
    "period": Signal(2.9, "it dates from the period that is named, or refers to it"),
    "mention": Signal(1.5, 'it is a note from that period, or names a date in it ("last Friday")'),
    "when": Signal(1.7, "the question asks when, and its text has a time word"),
    "link": Signal(0.2, "it has rare names of the best match; a share of that one's score"),
    "reranker": Signal(5.7, "the judgement of the cross-encoder, if one is configured"),
    "recency": Signal(1.0, "what it takes to put the current statement before an outdated one"),
}
WEIGHTS: Final[Mapping[str, float]] = {name: each.weight for name, each in SIGNALS.items()}
SUMMED: Final = tuple(SIGNALS)[:-3]
"""The signals of the weighted mean. The last three are added to it."""
_SEQUENCE, _ASKED = slice(2, 8), slice(8, 12)
_USUAL_BONUS: Final = 0.25
"""The part of `opening` and `reply` that counts toward a full score, since few turns have them.
It puts turns and notes on one scale."""
_KNEE: Final = 0.9
"""Above it, the scores of turns are compressed so that they stay below 1."""

SHORTLIST: Final = 32
"""Candidates whose texts are read, at least."""
READ_CHARACTERS: Final = 1_000
FULL_STATEMENT: Final = 140  # characters
DAY_MS: Final = 86_400_000
FADE_DAYS: Final = (2, 7)
"""How quickly `period` fades before and after the period: people report events afterwards."""


class Pool(NamedTuple):
    """Candidates; the arrays have one row for each."""

    memories: Sequence[Resident]
    cosines: Floats
    words: Floats
    """BM25 divided by the best."""
    context: Floats | None = None
    """See `context_signals`; the rows of notes are ignored. None if all are notes."""
    scale: float = 1.0
    """See `Balance`."""
    links: Floats | None = None
    """The share of the best score that each gains by the signal `link`."""
    turns: slice | list[int] | None = None
    """The rows of those in a sequence, if they are known already."""


class Scored(NamedTuple):
    """A candidate by its index, with its score and each signal's share of it."""

    place: int
    score: float
    signals: dict[str, float]


class Shortlist(NamedTuple):
    """The indexes of the candidates whose texts decide, with their signals so far."""

    places: NDArray[np.intp]
    values: NDArray[np.float64]
    weights: NDArray[np.float64]
    is_turn: NDArray[np.bool_]
    links: Floats | None


def score(
    pool: Pool, question: Question, alpha: float, limit: int, weights: Mapping[str, float] = WEIGHTS
) -> list[Scored]:
    """The best `limit` candidates by descending score, from 0 to 1; see `best_and_dated`."""
    if pool.context is None and question.is_plain:
        return _best_notes(pool, *note_weights(alpha, weights), limit)
    return finish(pool.memories, shortlist(pool, question, alpha, limit, weights), question, limit)


def note_weights(alpha: float, weights: Mapping[str, float]) -> tuple[float, float]:
    """The weights of cosine and words in the score of a note for a plain question."""
    meaning, words = alpha * weights["meaning"], (1 - alpha) * weights["words"]
    own = max(meaning + words, 1e-9)
    return meaning / own, words / own


def shortlist(
    pool: Pool, question: Question, alpha: float, limit: int, weights: Mapping[str, float]
) -> Shortlist:
    """The first step of `score`, which reads no text."""
    weight = np.array([weights[name] for name in SUMMED])
    weight[:2] *= alpha, 1 - alpha
    own = max(weight[0] + weight[1], 1e-9)
    full = own + weight[2:5].sum() + _USUAL_BONUS * weight[5:7].sum()
    is_dated = bool(question.periods)
    weight[_ASKED] *= bool(question.speakers), is_dated, is_dated, question.asks_when
    unit = (full + weight[_ASKED].sum()) / pool.scale

    values = np.zeros((len(pool.memories), len(SUMMED)))
    values[:, 0], values[:, 1] = pool.cosines, pool.words
    is_turn = np.zeros(len(values), np.bool_)
    if pool.context is not None:
        is_turn[[*map(is_ordered, pool.memories)] if pool.turns is None else pool.turns] = True
        values[:, (2, 3, 6, 7)] = pool.context
        values[:, 4] = values[:, 2]
        values[~is_turn, _SEQUENCE] = 0.0
    values[:, 8], values[:, 9] = (
        said_by(pool.memories, question),
        in_period(pool.memories, question),
    )

    scale = np.ones_like(values)  # a note's match by itself stands in for its context
    scale[~is_turn, :2] = full / own
    totals = (values * scale) @ weight
    if pool.links is not None:
        totals += _gains(totals, pool.links)
    places = best_and_dated(totals, values[:, 9], max(SHORTLIST, limit + limit // 2))
    links = None if pool.links is None else pool.links[places]
    weights_of = scale[places] * (weight / unit)
    return Shortlist(places, values[places], weights_of, is_turn[places], links)


def finish(
    memories: Sequence[Resident], chosen: Shortlist, question: Question, limit: int
) -> list[Scored]:
    """The second step of `score`; it reads only the chosen ones of the pool's memories."""
    places, values, is_turn = chosen.places, chosen.values.copy(), chosen.is_turn
    _read_texts([memories[at] for at in places.tolist()], question, values)
    shares = values * chosen.weights
    totals = shares.sum(axis=1)
    if (high := is_turn & (totals > _KNEE)).any():
        above = (totals[high] - _KNEE) / (1 - _KNEE)
        shares[high] *= ((_KNEE + (1 - _KNEE) * above / (1 + above)) / totals[high])[:, None]
        totals = shares.sum(axis=1)
    names = SUMMED
    if chosen.links is not None:
        names, shares = (*names, "link"), np.c_[shares, _gains(totals, chosen.links)]
        totals = shares.sum(axis=1)
    best = best_and_dated(totals, values[:, 9], limit)
    return [
        Scored(place, min(total, 1.0), {k: v for k, v in zip(names, row, strict=True) if v})
        for place, total, row in zip(
            places[best].tolist(), totals[best].tolist(), shares[best].tolist(), strict=True
        )
    ]


def best_and_dated(
    scores: NDArray[np.floating], fits: NDArray[np.floating], count: int
) -> NDArray[np.intp]:
    """The indexes of the `count` best scores, then those of the next two from the named period.

    `fits` are the values of `in_period`. The signal `recency` may move those two to the top.
    """
    order = np.argsort(-scores, kind="stable")
    rest = order[count:]
    return np.concatenate((order[:count], rest[fits[rest] == 1][:2]))


def _best_notes(pool: Pool, by_meaning: float, by_words: float, limit: int) -> list[Scored]:
    """`score` where only the first two signals apply."""
    meaning, words = pool.scale * by_meaning * pool.cosines, pool.scale * by_words * pool.words
    totals = meaning + words
    gains = None if pool.links is None else _gains(totals, pool.links)
    best = np.argsort(-totals if gains is None else -totals - gains, kind="stable")[:limit]
    scored = [
        Scored(place, min(first + second, 1.0), {"meaning": first, "words": second})
        for place, first, second in zip(
            best.tolist(), meaning[best].tolist(), words[best].tolist(), strict=True
        )
    ]
    if gains is None:
        return scored
    return [
        Scored(each.place, each.score + gain, {**each.signals, "link": gain}) if gain else each
        for each, gain in zip(scored, gains[best].tolist(), strict=True)
    ]


def _gains(totals: NDArray[np.floating], links: Floats) -> NDArray[np.floating]:
    """What `link` adds to each score; it lifts none to that of the best."""
    best = totals.max()
    gains: NDArray[np.floating] = np.minimum(best * links, _KNEE * (best - totals))
    return gains


def reranker_share(weights: Mapping[str, float], turns: float) -> float:
    """The part of a score that a reranker decides, if this fraction of the hits are turns.

    It judges a text by itself better than meaning and words do, so among notes it has two thirds.
    It cannot see a turn's context, whose signals leave it a quarter.
    """
    others = weights["meaning"] + turns * sum(weights[name] for name in SUMMED[2:7])
    return weights["reranker"] / (others + weights["reranker"] or 1.0)


def is_spoken(memory: Resident) -> bool:
    """Whether a memory is a turn of a conversation."""
    details = memory.details
    return details is not None and details.who is not None and details.position is not None


def said_by(memories: Sequence[Resident], question: Question) -> Floats:
    """1 for each memory of a speaker that the question asks for.

    A memory without a speaker counts as the user's own.
    """
    speakers: frozenset[str | None] = question.speakers
    if not speakers:
        return np.zeros(len(memories), np.float32)
    if speakers in (USERS, ASSISTANTS):
        speakers |= {None}
    return np.array([(each.details or NO_DETAILS).who in speakers for each in memories], np.float32)


def in_period(memories: Sequence[Resident], question: Question) -> NDArray[np.float64]:
    """1 for each memory that dates from a period of the question, less with its distance."""
    fit = np.zeros(len(memories))
    if question.periods:
        times = np.array([each.created_ms for each in memories], np.float64)
        for start, end in question.periods:
            days = np.maximum((start - times) / FADE_DAYS[0], (times - end) / FADE_DAYS[1]) / DAY_MS
            fit = np.maximum(fit, np.exp(-np.maximum(days, 0.0)))
    return fit


def refers_to_period(memory: Resident, question: Question) -> bool:
    """Whether a memory's text names a date in a period of the question, or the same fixed date."""
    zone = UTC if question.now is None else question.now.tzinfo
    return any(
        found.literal in question.literals
        or any(_falls_in(found.period, period) for period in question.periods)
        for found in _dates_in(memory.content[:READ_CHARACTERS], memory.created_ms, zone)
    )


@text_cache
def _dates_in(text: str, created_ms: int, zone: tzinfo | None) -> Sequence[Mention]:
    written = EPOCH + timedelta(milliseconds=created_ms)
    return find_periods(text, written.astimezone(zone) if 1 < written.year < 9999 else written)


def _falls_in(named: Period, asked: Period) -> bool:
    """Whether periods overlap; "last year" says nothing about one of its days."""
    longest = max(4 * min(asked.end_ms - asked.start_ms, FOREVER // 8), 32 * DAY_MS)
    overlaps = named.start_ms < asked.end_ms and asked.start_ms < named.end_ms
    return overlaps and named.end_ms - named.start_ms <= longest


def _read_texts(
    memories: Sequence[Resident], question: Question, values: NDArray[np.float64]
) -> None:
    """Fill in the signals that depend on the wording of a memory."""
    substance, opening = [], []
    for at, memory in enumerate(memories):
        text, details = memory.content[:READ_CHARACTERS], memory.details or NO_DETAILS
        is_turn = is_ordered(memory)
        is_personal = is_turn and _is_personal(text, question.language)
        only_asks = not is_personal and "?" in text
        length = min(len(text) / FULL_STATEMENT, 1.0)
        substance.append(0.425 * (length + (not only_asks)) + 0.15 * is_personal)
        opening.append(1 / (1 + (details.position or 0) / 2))
        if question.names and not is_spoken(memory) and not values[at, 8]:
            values[at, 8] = not question.names.isdisjoint(name_words(text))
        # A note is about its own day; in a conversation, that day is mostly when it was told.
        is_of_period = not is_turn and values[at, 9] == 1
        if is_of_period or (question.periods and refers_to_period(memory, question)):
            values[at, 9:11] = 1.0
        if question.asks_when:
            values[at, 11] = _has_time_word(text, question.language)
    # A time word says nothing in a text that is about something else.
    values[:, 11] *= np.minimum(2 * values[:, :3].max(axis=1), 1.0)
    values[:, 5] = values[:, 4] * opening
    values[:, 4] *= substance


_has_time_word: Final = text_cache(has_time_word)


@text_cache
def _is_personal(text: str, language: Language) -> bool:
    return _first_person(language).search(text) is not None


@cache
def _first_person(language: Language) -> re.Pattern[str]:
    return re.compile(rf"\b(?:{'|'.join(phrases(language.first_person))})\b", re.IGNORECASE)
