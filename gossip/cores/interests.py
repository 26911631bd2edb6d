"""Works out what an agent is interested in, as directions with thresholds. No IO.

The texts of one team have much in common, so the mean of an agent's texts is near to nearly all of
them. An interest is therefore what sets the agent apart from its project, and its threshold is
measured on a sample of the project's texts, the *background*.

That needs a background with other subjects. In a young project, and in one whose texts are on the
agent's own subject, an interest is the plain vector with the model's calibrated threshold.

All vectors have length 1. The constants were chosen with `ops/dev bench interests`.
"""

from __future__ import annotations

from typing import Final, NamedTuple, TypeAlias

import msgspec
import numpy as np
from numpy.typing import NDArray

from gossip.cores.affinity import quantise
from gossip.settings import PPM

Vector: TypeAlias = NDArray[np.float32]
Vectors: TypeAlias = NDArray[np.float32]
Scores: TypeAlias = NDArray[np.float32]

MIN_BACKGROUND: Final = 20
"""Fewer texts do not show what is usual in a project."""
SAME_TEXT: Final = 0.8
"""The cosine above which two texts count as one."""
TEMPLATE_TEXTS: Final = 3
"""So many such texts come from a template, as status reports do."""
DEVIATIONS: Final = 2.5
"""How far above the background's median a text must be to match a description."""
DEVIATIONS_BESIDE_LEARNT: Final = 3.0
"""The same for an agent that also has a learnt interest, since the errors of the two add up."""
COMMON_SHARE: Final = 0.25
"""A subject that so much of the background matches cannot stand out from it."""
RECALL_WEIGHT: Final = 2.5
"""The exponent of the recall in the choice of a threshold; at 2, precision would count the same."""
CONTRAST_LEAD: Final = 1.1
"""The lead in merit that a contrast needs, since the best of many thresholds is partly luck."""
COHERENCE: Final = 0.7
"""Texts have a common subject if the typical one reaches this share of the plain threshold."""
THRESHOLDS_TRIED: Final = 30
PRIOR_TEXTS: Final = 5
"""The background's spread counts as this many own texts, which steadies the spread of a few."""
TINY: Final = 1e-6


class Interest(msgspec.Struct, frozen=True):
    """A memory matches if its cosine to the direction reaches the threshold."""

    q: bytes  # the direction, one int8 byte per component
    threshold_ppm: int


class Routine(msgspec.Struct, frozen=True):
    """Where a model puts notes such as "step 3 is done", which are about no subject."""

    direction: tuple[float, ...]
    likely: float  # the cosine from which a text is probably such a note
    typical: float  # the median cosine of such notes, which hardly any other text reaches

    def scores(self, vectors: Vectors) -> Scores:
        """The cosine of each vector to the direction."""
        cosines: Scores = vectors @ np.array(self.direction, np.float32)
        return cosines


class Rule(msgspec.Struct, frozen=True):
    """What the model's calibration and the node's settings contribute to interests."""

    tau: float  # the plain threshold for a description
    tau_of_means: float  # and for a mean, which is nearer to all texts
    k_min: int  # a mean of fewer texts would reveal them
    is_fixed: bool = False  # the operator has set a threshold, which is one of plain cosines
    routine: Routine | None = None


class _Candidate(NamedTuple):
    direction: Vector
    threshold: float
    merit: float


def substantial(vectors: Vectors, rule: Rule) -> NDArray[np.bool_]:
    """Marks the texts that are no repetition, follow no template, and do not look like routine."""
    are_alike = vectors @ vectors.T > SAME_TEXT
    is_repetition = np.triu(are_alike, k=1).any(axis=0)
    follows_template = are_alike.sum(axis=0) >= TEMPLATE_TEXTS
    is_left_out = is_repetition | follows_template
    if rule.routine is not None:
        is_left_out |= rule.routine.scores(vectors) >= rule.routine.likely
    is_telling: NDArray[np.bool_] = ~is_left_out
    return is_telling


def described(
    description: Vector, background: Vectors, rule: Rule, *, beside_learnt: bool = False
) -> Interest:
    """The interest in a subject that is given in words."""
    if not _can_contrast(background, rule):
        return _interest(description, rule.tau)
    matching = background[background @ description >= rule.tau]
    if len(matching) >= max(COMMON_SHARE * len(background), rule.k_min):
        # The project's own texts show what the subject looks like.
        widened = description + _unit(matching.mean(axis=0)) * np.float32(0.5)
        return _interest(widened, (rule.tau + rule.tau_of_means) / 2)
    common = _unit(background.mean(axis=0))
    direction = _unit(description - (description @ common) * common)
    median, deviation = _usual(background @ direction)
    deviations = DEVIATIONS_BESIDE_LEARNT if beside_learnt else DEVIATIONS
    return _interest(direction, median + deviations * deviation)


def learnt(own: Vectors, background: Vectors, rule: Rule) -> Interest | None:
    """The interest that an agent's texts show; None if they are too few, or have no subject."""
    if len(own) < rule.k_min or np.linalg.norm(own.mean(axis=0)) < TINY:
        return None
    if rule.is_fixed:
        return _interest(own.mean(axis=0), rule.tau_of_means)
    texts = own[substantial(own, rule)]
    if len(texts) < max(rule.k_min, 2):  # too few to measure, so all of them count
        return None if _is_routine(own, rule) else _interest(own.mean(axis=0), rule.tau_of_means)

    # Each text is scored against the mean of the others, as a new text on the subject would be.
    other_means = (texts.sum(axis=0) - texts) / (len(texts) - 1)
    plain_scores = _row_cosines(other_means, texts)
    plain = _unit(texts.mean(axis=0))
    if _can_contrast(background, rule):
        recall = float(np.mean(plain_scores >= rule.tau_of_means))
        share = float(np.mean(background @ plain >= rule.tau_of_means))
        contrast = _best_contrast(texts, other_means, background)
        if contrast.merit > CONTRAST_LEAD * min(recall**2 / max(share, TINY), 1):
            return _interest(contrast.direction, contrast.threshold)
    is_remainder = 2 * len(texts) < len(own)  # perhaps routine notes that were not recognised
    if is_remainder and np.median(plain_scores) < COHERENCE * rule.tau_of_means:
        return None
    return _interest(plain, rule.tau_of_means)


def _best_contrast(texts: Vectors, other_means: Vectors, background: Vectors) -> _Candidate:
    """The agent's mean less the project's, with the threshold that separates the two best.

    The background has no labels. But precision is proportional to recall / share, where `share` is
    the part of the background that passes. So recall² / share, the merit, is proportional to recall
    times precision. It is 1 for a threshold that lets everything pass.
    """
    project_mean = background.mean(axis=0)
    direction = _unit(texts.mean(axis=0) - project_mean)
    own_scores = _row_cosines(other_means - project_mean, texts)
    scores = background @ direction
    median, deviation = _usual(scores)
    squares = len(texts) * own_scores.var() + PRIOR_TEXTS * deviation**2
    own_deviation = np.sqrt(squares / (len(texts) + PRIOR_TEXTS))

    thresholds = np.linspace(median, own_scores.mean(), THRESHOLDS_TRIED)
    recalls = _normal_share((own_scores.mean() - thresholds) / own_deviation)
    # Each score is blurred, or the best threshold would lie just above some text of the sample.
    shares = _normal_share((scores - thresholds[:, np.newaxis]) / (deviation / 2)).mean(axis=1)
    shares = np.maximum(shares, TINY)
    best = int(np.argmax(recalls**RECALL_WEIGHT / shares))
    return _Candidate(direction, float(thresholds[best]), float(recalls[best] ** 2 / shares[best]))


def _can_contrast(background: Vectors, rule: Rule) -> bool:
    return not rule.is_fixed and len(background) >= max(MIN_BACKGROUND, rule.k_min)


def _is_routine(texts: Vectors, rule: Rule) -> bool:
    mean = _unit(texts.mean(axis=0))
    return rule.routine is not None and bool(rule.routine.scores(mean) >= rule.routine.typical)


def _usual(scores: Scores) -> tuple[float, float]:
    """The median, and the standard deviation as the lower side shows it.

    The upper side has the texts on the subject. A sixth of a normal distribution lies more than
    one deviation below its median.
    """
    low, median = np.quantile(scores, [0.16, 0.5])
    return float(median), max(float(median - low), TINY)


def _normal_share(deviations: NDArray[np.floating]) -> NDArray[np.floating]:
    """The share of a normal distribution below each value; this formula is right to 0.0003."""
    odd_part: NDArray[np.floating] = np.tanh(0.7979 * (deviations + 0.044715 * deviations**3))
    return (1 + odd_part) / 2


def _row_cosines(directions: Vectors, texts: Vectors) -> Scores:
    """The cosine of each text to the direction in the same row."""
    lengths = np.maximum(np.linalg.norm(directions, axis=1), TINY)
    cosines: Scores = (directions * texts).sum(axis=1) / lengths
    return cosines


def _unit(vector: Vector) -> Vector:
    return vector / np.float32(max(float(np.linalg.norm(vector)), TINY))


def _interest(direction: Vector, threshold: float) -> Interest:
    return Interest(quantise(direction).raw, round(min(max(threshold, -1), 1) * PPM))
