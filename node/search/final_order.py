"""The steps from a scored list to the answer: answers before questions, current statements before
outdated ones, rewordings folded, and weak hits dropped. No IO."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import compress
from typing import NamedTuple

from node.search.hits import RecallHit, Source
from node.search.ranking.echoes import behind_answers
from node.search.ranking.folding import folds
from node.search.ranking.recency import by_time
from node.search.settings import SearchSettings
from storage.row_table import is_ordered
from storage.text.question import Question
from storage.text.scripts import is_unread, is_vouched
from storage.text.terms import text_terms


class FinalHits(NamedTuple):
    """The hits of an answer."""

    hits: list[RecallHit]
    has_room: bool
    """Whether folding freed places that a longer scored list could fill."""


def final_hits(
    hits: Sequence[RecallHit],
    question: Question,
    settings: SearchSettings,
    limit: int,
    *,
    fold: bool = True,
) -> FinalHits:
    """The best `limit` of hits by descending score."""
    is_cut_off = len(hits) >= limit and hits[-1].score >= settings.min_score
    if is_unread(question.topic, settings.unread_scripts):
        hits = _vouched(hits, question)
    hits = current_first(answers_first(hits, question), question, settings)
    hits = [hit for hit in hits if hit.score >= settings.min_score]
    into, has_room = folds(hits, question, limit) if fold and question.words else ({}, False)
    if into:
        # Rewordings of an outdated statement may have hidden its update from the comparison.
        hits = current_first(_folded(hits, into), question, settings)
    return FinalHits([*hits[:limit]], has_room and is_cut_off)


def _vouched(hits: Sequence[RecallHit], question: Question) -> list[RecallHit]:
    """The hits that words vouch for, and the other turns of their conversations.

    Only words can match here, so those that no text has do not count against a hit's coverage.
    """
    words = [forms[0] for forms in question.words]
    held = _words_held((hit.memory.content if hit.words else "" for hit in hits), question)
    vouched = [
        hit.source is Source.GRAPH or is_vouched(words, each)
        for hit, each in zip(hits, held, strict=True)
    ]
    best = max((hit.coverage for hit in compress(hits, vouched)), default=0.0) or 1.0

    def sequence(hit: RecallHit) -> str | None:
        return (
            hit.memory.details.sequence if hit.memory.details and is_ordered(hit.memory) else None
        )

    sequences = {sequence(hit) for hit, is_so in zip(hits, vouched, strict=True) if is_so} - {None}
    return [
        replace(hit, is_unread=True, coverage=min(hit.coverage / best, 1.0))
        for hit, is_so in zip(hits, vouched, strict=True)
        if is_so or sequence(hit) in sequences
    ]


def _words_held(texts: Iterable[str], question: Question) -> list[list[bool]]:
    """Which words of a question each text has."""
    terms = [text_terms(text).weights.keys() for text in texts]
    return [[not each.isdisjoint(forms) for forms in question.words] for each in terms]


def _folded(hits: Sequence[RecallHit], into: dict[int, int]) -> list[RecallHit]:
    kept = dict(enumerate(hits))
    for at in sorted(into, reverse=True):  # a hit folds into an earlier one
        hit = kept.pop(at)
        better = kept[into[at]]
        ids = (hit.memory.id, *hit.rewordings, *better.rewordings)
        kept[into[at]] = replace(better, rewordings=ids)
    return [*kept.values()]


def current_first(
    hits: Sequence[RecallHit], question: Question, settings: SearchSettings
) -> Sequence[RecallHit]:
    """The hits, which are by descending score, with the signal `recency` added."""
    weight = settings.weights["recency"]
    raised = by_time(hits, question, settings.relevance_floor) if weight else {}
    if not raised:
        return hits
    changed = list(hits)
    for at, score in raised.items():
        hit = hits[at]
        added = weight * (score - hit.score)
        signals = {**hit.signals, "recency": hit.signals.get("recency", 0.0) + added}
        changed[at] = replace(hit, score=min(hit.score + added, 1.0), signals=signals)
    return sorted(changed, key=lambda hit: -hit.score)


def answers_first(hits: Sequence[RecallHit], question: Question) -> Sequence[RecallHit]:
    """The hits, which are by descending score, with repetitions of the question moved down."""
    lowered = behind_answers(hits, question)
    if not lowered:
        return hits
    changed = list(hits)
    for at, score in lowered.items():
        hit = hits[at]
        factor = max(score, 0.0) / (hit.score or 1.0)
        signals = {name: factor * share for name, share in hit.signals.items()}
        changed[at] = replace(hit, score=factor * hit.score, signals=signals)
    return sorted(changed, key=lambda hit: -hit.score)
