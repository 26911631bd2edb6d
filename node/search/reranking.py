"""The optional last stage of a recall: a cross-encoder reads the question with each good hit."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import numpy as np
import trio

from node.embed.embedder import EmbeddingFailed
from node.embed.reranker import Reranker
from node.search.context import SearchContext
from node.search.hits import RecallHit
from node.search.ranking.signals import reranker_share
from storage.model import NO_DETAILS
from storage.row_table import is_ordered

MAX_LOGIT: Final = 12.0
"""Models trained on MS MARCO give logits from -12 to 12. Answers that lack the question's words are
near the lower end, so a square root spreads that end."""


async def rerank(
    context: SearchContext, reranker: Reranker, query: str, hits: Sequence[RecallHit]
) -> tuple[Sequence[RecallHit], tuple[str, ...]]:
    """The hits with the model's judgement mixed into their scores, and entries for `degraded`.

    If the model is late or fails, the hits are returned as they are. Its order alone would be worse
    than the mix, since it knows nothing of speakers, dates and neighbours.
    """
    candidates = hits[: reranker.candidates]
    try:
        with trio.fail_after(reranker.deadline_s):
            logits = await reranker.score(query, [_passage(hit) for hit in candidates])
    except trio.TooSlowError:
        return hits, ("reranker: deadline",)
    except EmbeddingFailed as error:
        return hits, (f"reranker: {error.code}",)
    model_scores = np.zeros(len(hits))
    model_scores[: len(candidates)] = np.sqrt(
        np.clip((logits + MAX_LOGIT) / (2 * MAX_LOGIT), 0.0, 1.0)
    )
    share_of_turns = sum(is_ordered(hit.memory) for hit in candidates) / len(candidates)
    share = reranker_share(context.settings.weights, share_of_turns)
    mixed = [
        replace(
            hit,
            score=(1 - share) * hit.score + added,
            signals={name: (1 - share) * part for name, part in hit.signals.items()}
            | {"reranker": added},
        )
        for hit, added in zip(hits, (share * model_scores).tolist(), strict=True)
    ]
    return sorted(mixed, key=lambda hit: -hit.score), ()


def _passage(hit: RecallHit) -> str:
    who = (hit.memory.details or NO_DETAILS).who
    return f"{who}: {hit.memory.content}" if who else hit.memory.content
