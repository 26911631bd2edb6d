"""Turns a scored list into the answer of a recall. No IO.

Answers move before stored questions, and current statements before outdated ones. Weak hits are
dropped, a crowd of records counts less, and a hit that rewords a better one is folded into it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import compress
from typing import NamedTuple

from node.search.hits import RecallHit, Source
from node.search.ranking import crowding
from node.search.ranking.echoes import behind_answers
from node.search.ranking.folding import folds
from node.search.ranking.recency import raised_scores
from node.search.settings import SearchSettings
from storage.row_table import is_ordered
from storage.text.question import Question
from storage.text.scripts import is_keyword_match, is_unread
from storage.text.terms import text_terms


class FinalHits(NamedTuple):
    """The hits of an answer."""

    hits: list[RecallHit]
    has_room: bool
    """Whether a longer scored list could fill the places that folding or a crowd has freed."""


def final_hits(
    hits: Sequence[RecallHit],
    question: Question,
    settings: SearchSettings,
    limit: int,
    *,
    fold: bool = True,
) -> FinalHits:
    """Choose and order at most `limit` of these hits, which are sorted by descending score."""
    is_cut_off = len(hits) >= limit and hits[-1].score >= settings.min_score
    if is_unread(question.topic, settings.unread_scripts):
        hits = _keyword_matches(hits, question)
    hits = answers_first(hits, question)
    hits = current_first(hits, question, settings)
    hits = [hit for hit in hits if hit.score >= settings.min_score]
    crowd = crowding.crowding_records(hits)
    if len(crowd) < len(hits):
        hits = _with_scores(hits, {at: crowding.FACTOR * hits[at].score for at in crowd})
    has_room = False
    if fold and question.words:
        folded_into, has_room = folds(hits, question, limit)
        if folded_into:
            # Rewordings of an outdated statement may have hidden its update from the comparison.
            hits = current_first(_folded(hits, folded_into), question, settings)
    return FinalHits(list(hits[:limit]), (has_room or bool(crowd)) and is_cut_off)


def _keyword_matches(hits: Sequence[RecallHit], question: Question) -> list[RecallHit]:
    """For scripts that the model cannot embed, keep keyword matches and their conversations.

    Coverage is scaled by that of the best match, so that words which no text has do not lower it.
    """
    words = [forms[0] for forms in question.words]
    texts = [hit.memory.content if hit.words else "" for hit in hits]
    are_matches = [
        hit.source is Source.GRAPH or is_keyword_match(words, held)
        for hit, held in zip(hits, _words_held(texts, question), strict=True)
    ]
    matches = list(compress(hits, are_matches))
    best_coverage = max((hit.coverage for hit in matches), default=0.0) or 1.0
    conversations = {_conversation_of(hit) for hit in matches} - {None}
    return [
        replace(hit, is_unread=True, coverage=min(hit.coverage / best_coverage, 1.0))
        for hit, is_match in zip(hits, are_matches, strict=True)
        if is_match or _conversation_of(hit) in conversations
    ]


def _conversation_of(hit: RecallHit) -> str | None:
    details = hit.memory.details
    return details.sequence if details and is_ordered(hit.memory) else None


def _words_held(texts: Iterable[str], question: Question) -> list[list[bool]]:
    """Which words of a question each text has."""
    terms = [text_terms(text).weights.keys() for text in texts]
    return [[not each.isdisjoint(forms) for forms in question.words] for each in terms]


def _folded(hits: Sequence[RecallHit], folded_into: dict[int, int]) -> list[RecallHit]:
    kept = dict(enumerate(hits))
    for at in sorted(folded_into, reverse=True):  # a hit folds into an earlier one
        hit = kept.pop(at)
        better = kept[folded_into[at]]
        ids = (hit.memory.id, *hit.rewordings, *better.rewordings)
        kept[folded_into[at]] = replace(better, rewordings=ids)
    return list(kept.values())


def current_first(
    hits: Sequence[RecallHit], question: Question, settings: SearchSettings
) -> Sequence[RecallHit]:
    """Add the signal `recency` to hits that are sorted by score, and sort them again."""
    weight = settings.weights["recency"]
    raised = raised_scores(hits, question, settings.relevance_floor) if weight else {}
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
    """Lower the scores of repeated questions and outdated replies, and sort the hits again."""
    return _with_scores(hits, behind_answers(hits, question))


def _with_scores(hits: Sequence[RecallHit], lowered: Mapping[int, float]) -> Sequence[RecallHit]:
    """Give some hits, by their indexes, lower scores, and sort all hits again."""
    if not lowered:
        return hits
    changed = list(hits)
    for at, score in lowered.items():
        hit = hits[at]
        factor = max(score, 0.0) / (hit.score or 1.0)
        signals = {name: factor * share for name, share in hit.signals.items()}
        changed[at] = replace(hit, score=factor * hit.score, signals=signals)
    return sorted(changed, key=lambda hit: -hit.score)
