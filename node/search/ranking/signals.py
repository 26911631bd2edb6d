"""The signals of a hit's score, which `storage/kernels/scores.py` computes.

The weights were fitted by a listwise softmax on the data of `ops/dev bench quality`, which also
shows what each signal adds. A higher fixed weight for the cosine and centred vectors do not improve
the ranking. A vector for each word (MaxSim) adds less than 0.005 to recall@10, and would be more
data for an erasure to cover.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple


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
_OF_CONTEXT: Final = ("neighbours", "session", "substance", "opening", "reply")


def reranker_share(weights: Mapping[str, float], turns: float) -> float:
    """The part of a score that a reranker decides, if this fraction of the hits are turns.

    It judges a text by itself better than meaning and words do, so among notes it has two thirds.
    It cannot see a turn's context, whose signals leave it a quarter.
    """
    others = weights["meaning"] + turns * sum(weights[name] for name in _OF_CONTEXT)
    return weights["reranker"] / (others + weights["reranker"] or 1.0)
