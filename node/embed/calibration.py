"""Calibrates a model's cosine scale, once, on 80 sentences about ten subjects.

Models differ in scale: unrelated texts have a cosine of about 0 with one, and of 0.75 with another.
"""

from __future__ import annotations

import logging
from importlib.resources import files
from typing import Final

import msgspec
import numpy as np
import trio

from gossip.cores.interests import Routine
from node.embed.embedder import (
    Embedder,
    EmbeddingFailed,
    EmbeddingUnavailable,
    TextsRefused,
    Vectors,
)
from node.embed.prefixes import for_queries
from storage.postgres.pool import Database
from storage.rows.local import node_state
from storage.text.scripts import script_of

log = logging.getLogger(__name__)

TEXTS: Final = "sample_texts.txt"
"""One paragraph per subject; each line has a text, optionally with ` | ` and a question on it."""
SCRIPT_TEXTS: Final = "script_texts.txt"
"""A line for each script other than Latin, with unrelated texts between ` | `."""
ROUTINE_TEXTS: Final = "routine_texts.txt"
"""Model-written notes of the kind that agents keep about their own progress."""
ROUTINE_SHARE: Final = 0.55
"""A text is probably routine if it lies this far from the other texts towards those notes."""
SUBJECTS: Final = (
    *("food and meals", "software and servers", "travel and holidays", "health and medicine"),
    *("money and finance", "gardening and plants", "sports and games", "law and contracts"),
    *("music and concerts", "weather and climate"),
)
"""The subjects of the paragraphs, as the description of an agent would name them."""
WORD_WEIGHT: Final = 47.0
"""Weight of the full-text score on the scale of `cosine_weight`, fitted on docstring searches."""
PLAIN_STRENGTH: Final = 4.5
"""The `strength` of the bundled model, for which WORD_WEIGHT holds. A stronger model also finds
answers without the question's words, so its weight grows with the square of its lead."""
SPREADS: Final = 3.0
"""Nearly all answers lie within this many standard deviations below their mean cosine, and nearly
all unrelated texts within as many above theirs."""
ALPHAS: Final = (0.3, 0.9)
"""Bounds of the weight of the cosine, so that neither search is without effect."""
WANTED: Final = 0.7
"""Fraction of a subject's texts that must reach `tau` for an agent's interest in that subject."""
TIMEOUT_S: Final = 20.0
TRIMS: Final = 3
"""How often a sample that the model refuses is tried again without its last character."""
MEANING_SHARE: Final = 0.8
"""The weight of the cosine in a hit's relevance; the coverage of the words has the rest."""


def relevance(cosine: float, coverage: float = 0.0) -> float:
    """How well a text matches, from 0 to 1, whatever else was found; unlike a score, that
    compares between questions."""
    return MEANING_SHARE * cosine + (1 - MEANING_SHARE) * coverage


class Calibration(msgspec.Struct, frozen=True):
    """The defaults of `search.alpha` and `gossip.tau` for one model, and its relevance floor."""

    alpha: float = 0.6  # weight of the cosine against the full-text score, 0 to 1
    tau: float | None = None  # minimum cosine to match an interest; None: from stored vectors
    tau_of_means: float | None = None  # the same for an interest that is a mean of memories
    floor: float = 0.1  # the relevance below which a hit is hardly ever an answer
    unread_scripts: tuple[str, ...] = ()  # in which unrelated texts look alike to it
    routine: Routine | None = None


async def stored_calibration(
    db: Database, embedder: Embedder, *, stores: bool = True
) -> Calibration:
    """The calibration of a model, measured at its first use and kept if the process `stores`.

    Returns the defaults if the model fails or times out; the next start tries again.
    """
    key = f"calibration 6 {embedder.model_id}"
    if kept := await db.read(node_state.get, key):
        return msgspec.json.decode(kept, type=Calibration)
    try:
        with trio.fail_after(TIMEOUT_S):
            made = await calibrate(embedder)
    except (EmbeddingFailed, EmbeddingUnavailable, TextsRefused, trio.TooSlowError) as error:
        log.warning("the model is calibrated at the next start: %s", error)
        return Calibration()
    if stores:
        await db.transact(node_state.put, key, msgspec.json.encode(made))
    log.info("the model is calibrated", extra={"data": {"alpha": made.alpha, "tau": made.tau}})
    return made


async def calibrate(embedder: Embedder) -> Calibration:
    """Measure a model with about 200 short texts. Raises what the embedder raises."""
    paragraphs = files("node.embed").joinpath(TEXTS).read_text("utf-8").split("\n\n")
    lines = [line.partition(" | ") for each in paragraphs for line in each.splitlines()]
    asked = {place: question for place, (_, _, question) in enumerate(lines) if question}
    texts = await _embed_samples(embedder, [text for text, _, _ in lines])
    questions = await _embed_samples(for_queries(embedder), [*asked.values()])
    subjects = texts.reshape(len(paragraphs), -1, embedder.dimension)
    cosines = questions @ texts.T
    answers = [*asked]
    subject_of = np.arange(len(texts)) // subjects.shape[1]
    unrelated = cosines[subject_of[answers, np.newaxis] != subject_of]
    noise = float(unrelated.mean())
    spread = max(float(unrelated.std()), 1e-9)
    # How many standard deviations of unrelated texts lie between those and the answers.
    strength = (float(cosines[np.arange(len(answers)), answers].mean()) - noise) / spread
    # A weak model's answers overlap with unrelated texts; its floor keeps the answers.
    floor = relevance(max(noise + spread * min(max(strength - SPREADS, 0.0), SPREADS), 0.0))
    return Calibration(
        round(cosine_weight(cosines, answers, strength), 2),
        *thresholds(subjects, await _embed_samples(embedder, [*SUBJECTS])),
        round(floor, 2),
        await _unread_scripts(embedder, noise + SPREADS * spread),
        await _routine(embedder, texts),
    )


async def _embed_samples(embedder: Embedder, texts: list[str], trims: int = TRIMS) -> Vectors:
    """A vector for each text. A model that fails on a text often takes a similar one."""
    try:
        return await embedder.embed(texts)
    except TextsRefused as error:
        if not trims:
            raise
        refused = [*error.reasons]
        trimmed = [texts[at][:-1] for at in refused]
        error.vectors[refused] = await _embed_samples(embedder, trimmed, trims - 1)
        return error.vectors


async def _routine(embedder: Embedder, ordinary: Vectors) -> Routine | None:
    """None if the model does not tell routine notes from the `ordinary` texts."""
    lines = files("node.embed").joinpath(ROUTINE_TEXTS).read_text("utf-8").splitlines()
    notes = await _embed_samples(embedder, lines)
    direction = notes.sum(axis=0) / max(float(np.linalg.norm(notes.sum(axis=0))), 1e-9)
    others = notes.sum(axis=0) - notes
    cosines = (others * notes).sum(axis=1) / np.maximum(np.linalg.norm(others, axis=1), 1e-9)
    typical = float(np.median(cosines))
    usual = ordinary @ direction
    median = float(np.median(usual))
    if typical - median <= float(usual.std()):
        return None
    likely = median + ROUTINE_SHARE * (typical - median)
    components = tuple(round(each, 4) for each in direction.tolist())
    return Routine(components, round(likely, 3), round(typical, 3))


async def _unread_scripts(embedder: Embedder, most: float) -> tuple[str, ...]:
    """The scripts whose unrelated texts have a mean cosine above `most`."""
    lines = files("node.embed").joinpath(SCRIPT_TEXTS).read_text("utf-8").splitlines()
    texts = [text for line in lines for text in line.split(" | ")]
    vectors = await _embed_samples(embedder, texts)
    by_script = vectors.reshape(len(lines), -1, embedder.dimension)
    pairs = np.triu_indices(by_script.shape[1], 1)
    return tuple(
        script_of(line)
        for line, each in zip(lines, by_script, strict=True)
        if (each @ each.T)[pairs].mean() > most
    )


def cosine_weight(cosines: Vectors, answers: list[int], strength: float) -> float:
    """The cosine's weight against the full-text score, from cosines of shape (questions, texts).

    As in Fisher's linear discriminant, a feature counts by the distance between the means of
    answers and other texts, divided by its variance.
    """
    is_answer = np.zeros(cosines.shape, np.bool_)
    is_answer[np.arange(len(answers)), answers] = True
    others = cosines[~is_answer]
    gap = max(float(cosines[is_answer].mean() - others.mean()), 0.0)
    weight = gap / max(float(others.var()), 1e-9) * max(strength / PLAIN_STRENGTH, 1.0) ** 2
    return float(np.clip(weight / (weight + WORD_WEIGHT), *ALPHAS))


def thresholds(subjects: Vectors, descriptions: Vectors) -> tuple[float, float]:
    """The cosines that the fraction WANTED of all texts reach, for the two kinds of interest.

    Each text is compared with the description of its subject, and with the mean of the subject's
    other texts. A mean is nearer to all texts, related or not, so one threshold cannot serve both.
    `subjects` has the shape (subjects, texts, dimension).
    """
    means = subjects.sum(axis=1, keepdims=True) - subjects
    to_means = (means * subjects).sum(axis=2) / np.maximum(np.linalg.norm(means, axis=2), 1e-9)
    to_descriptions = (descriptions[:, np.newaxis] * subjects).sum(axis=2)
    of_descriptions, of_means = np.quantile([to_descriptions, to_means], 1 - WANTED, axis=(1, 2))
    return round(float(min(of_descriptions, of_means)), 2), round(float(of_means), 2)
