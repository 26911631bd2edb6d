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

LOGITS: Final = 12.0
"""The logits of models trained on MS MARCO lie between minus and plus this. Answers without the
question's words lie near the lower end, so a square root spreads that end."""


async def rerank(
    context: SearchContext, reranker: Reranker, query: str, hits: Sequence[RecallHit]
) -> tuple[Sequence[RecallHit], tuple[str, ...]]:
    """The hits with the model's judgement mixed into their scores, and entries for `degraded`.

    If the model is late or fails, the hits are returned as they are. Its order alone would be worse
    than the mix, since it knows nothing of speakers, dates and neighbours.
    """
    read = hits[: reranker.candidates]
    try:
        with trio.fail_after(reranker.deadline_s):
            logits = await reranker.score(query, [_passage(hit) for hit in read])
    except trio.TooSlowError:
        return hits, ("reranker: deadline",)
    except EmbeddingFailed as error:
        return hits, (f"reranker: {error.code}",)
    judged = np.zeros(len(hits))
    judged[: len(read)] = np.sqrt(np.clip((logits + LOGITS) / (2 * LOGITS), 0.0, 1.0))
    turns = sum(is_ordered(hit.memory) for hit in read) / len(read)
    share = reranker_share(context.settings.weights, turns)
    mixed = [
        replace(
            hit,
            score=(1 - share) * hit.score + added,
            signals={name: (1 - share) * part for name, part in hit.signals.items()}
            | {"reranker": added},
        )
        for hit, added in zip(hits, (share * judged).tolist(), strict=True)
    ]
    return sorted(mixed, key=lambda hit: -hit.score), ()


def _passage(hit: RecallHit) -> str:
    who = (hit.memory.details or NO_DETAILS).who
    return f"{who}: {hit.memory.content}" if who else hit.memory.content
