"""An index over the digests of a project, to score their groups of memories for a query. No IO.

A digest is a compact summary of a member's memories. It divides them into groups, each with the
sign bits of its mean vector and 16-bit hashes of its word stems.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from gossip.cores.digest import MemberDigest, fingerprints
from storage.model import NodeId, ProjectId
from storage.words.bm25 import K1, B, term_weights

SIGN_SCALE: Final = 1.25
"""Scales the dot product with sign bits to a cosine: sqrt(pi / 2) for random directions."""
SIZE_BONUS: Final = 0.1
"""How much a group's best memory scores above its mean, per unit of log(group size)."""
PLANES: Final = 3
"""Bits of magnitude for each component of the query vector."""

Codes64 = NDArray[np.uint64]
Scores = NDArray[np.float32]


class Question(msgspec.Struct, frozen=True, eq=False):
    """The parts of a query that are used to choose the members to ask."""

    project: ProjectId
    key: bytes  # the project's key for hashing stems
    model: str
    vector: NDArray[np.float32]  # shape (d,), length 1
    words: tuple[tuple[str, ...], ...]  # the terms of each query word: exact form, then stems


class DigestIndex:
    """The groups of all digests of a project; m in array shapes is their number.

    Sign bits (codes) of another embedding model or dimension are ignored.
    """

    def __init__(self, digests: Mapping[NodeId, MemberDigest], model: str, dimension: int) -> None:
        self.vectors = model, dimension
        found = [digests[member] for member in sorted(digests) if len(digests[member].codes)]
        self.members = [each.head.node_id for each in found]
        counts = np.array([len(each.codes) for each in found], np.int64)
        self._total = int(counts.sum())
        self._firsts = np.cumsum(counts) - counts
        self.homes = np.repeat(np.arange(len(found)), counts)
        """The index in `members` of each group's node, shape (m,)."""
        self.is_single = np.repeat(np.array([each.is_single for each in found], np.bool_), counts)
        """Whether each group is one memory."""
        bonuses = [1 + SIZE_BONUS * np.log(each.memories / len(each.codes)) for each in found]
        self._size_bonuses = np.repeat(np.array(bonuses, np.float32), counts)
        width = -(-dimension // 8)
        same = [each.head.model == model and each.codes.shape[1] == width for each in found]
        self._comparable = np.repeat(np.array(same, np.float32), counts)
        codes = [
            each.codes if is_same else np.zeros((len(each.codes), width), np.uint8)
            for each, is_same in zip(found, same, strict=True)
        ]
        self._codes = _packed(np.concatenate([np.empty((0, width), np.uint8), *codes]))
        # the stems of all groups, by member and then ascending, and the group of each
        stems = [len(each.stems) for each in found]
        none = np.empty(0, np.uint16)
        self._stems = np.repeat(np.arange(len(found), dtype=np.uint32) << 16, stems)
        self._stems |= np.concatenate([none, *(each.stems for each in found)])
        self._groups = np.repeat(self._firsts.astype(np.int32), stems)
        self._groups += np.concatenate([none, *(each.groups for each in found)])
        self._lengths = _lengths(found)

    def best(self, scores: Scores) -> Scores:
        """The best score of each of `members`."""
        return np.maximum.reduceat(scores, self._firsts) if self.members else scores

    def signs(self, groups: NDArray[np.int64]) -> Scores:
        """The signs of these groups' mean vectors, 1 and -1, shape (n, dimension)."""
        codes = np.ascontiguousarray(self._codes[:, groups].T).view(np.uint8)
        bits = np.unpackbits(codes, axis=1, count=self.vectors[1])
        return bits.astype(np.float32) * 2 - 1

    def score(self, question: Question, alpha: float) -> tuple[Scores, dict[str, float]]:
        """The estimated best score in each group, and the weight of each term.

        `alpha` is the weight of the cosine against word matches.
        """
        if not self.members:
            return np.empty(0, np.float32), {}
        coverage, weights = self._coverage(question)
        share = self._comparable * np.float32(alpha if question.words else 1.0)
        scores = share * self._cosines(question.vector) + (1 - share) * coverage
        return scores * self._size_bonuses, weights

    def _cosines(self, vector: NDArray[np.float32]) -> Scores:
        """The estimated cosine of the best memory of each group, 0 to 1; shape (m,)."""
        largest = float(np.abs(vector).max(initial=0.0))
        if not largest:
            return np.zeros(self._total, np.float32)
        steps = np.rint(np.abs(vector) * ((1 << PLANES) - 1) / largest).astype(np.uint8)
        signs = _packed(np.packbits(vector > 0)[None])[:, 0]
        differing = self._codes ^ signs[:, None]  # components whose signs differ
        mismatch = np.zeros(self._total, np.uint16)  # their summed magnitudes, <= 7 * 4,096
        both = np.empty_like(differing[0])
        counts = np.empty(self._total, np.uint8)
        for bit in reversed(range(PLANES)):
            plane = _packed(np.packbits(steps >> bit & 1)[None])[:, 0]
            mismatch <<= 1
            for word, mask in zip(differing, plane, strict=True):
                np.bitwise_and(word, mask, out=both)
                mismatch += np.bitwise_count(both, out=counts)
        scale = SIGN_SCALE * largest / ((1 << PLANES) - 1) / np.sqrt(vector.size)
        agreed = np.float32(steps.sum(dtype=np.int64)) - 2 * mismatch.astype(np.float32)
        cosines: Scores = np.clip(agreed * np.float32(scale), 0.0, 1.0)
        return cosines

    def _coverage(self, question: Question) -> tuple[Scores, dict[str, float]]:
        """Each group's weighted share of the query's words, and the weight of each term."""
        terms = [term for word in question.words for term in word]
        hashes = fingerprints(question.key, terms).astype(np.uint32)
        wanted = hashes[:, None] | np.arange(len(self.members), dtype=np.uint32) << 16
        starts = np.searchsorted(self._stems, wanted)
        lengths = np.searchsorted(self._stems, wanted, side="right") - starts
        counts = lengths.sum(axis=1)
        weights = term_weights(question.words, counts.tolist(), self._total)
        coverage = np.zeros(self._total, np.float32)
        first = 0
        for word in question.words:
            last = first + len(word)
            if weights[last - 1]:
                places = _ranges(starts[first:last].ravel(), lengths[first:last].ravel())
                has_word = np.zeros(self._total, np.bool_)
                has_word[self._groups[places]] = True
                coverage += weights[last - 1] * has_word
            first = last
        coverage /= self._lengths
        best = coverage.max(initial=0.0)
        words = dict(zip(terms, weights, strict=True))
        return coverage / best if best else coverage, words


def _lengths(digests: Sequence[MemberDigest]) -> Scores:
    """The length normalisation of each group's word score, as in BM25.

    1 for groups of several memories, whose lengths are not known.
    """
    single = [each.sizes for each in digests if each.is_single]
    mean = np.concatenate(single).mean() if any(sizes.any() for sizes in single) else 1.0
    relative = [
        each.sizes / mean if each.is_single else np.ones(len(each.codes)) for each in digests
    ]
    lengths: NDArray[np.float32] = np.concatenate([np.empty(0), *relative]).astype(np.float32)
    return (1 + np.float32(K1) * (1 - B + B * lengths)) / np.float32(K1 + 1)


def _ranges(starts: NDArray[np.int64], lengths: NDArray[np.int64]) -> NDArray[np.int64]:
    """The integers of all ranges, concatenated."""
    ends = np.cumsum(lengths)
    return np.repeat(starts - ends + lengths, lengths) + np.arange(lengths.sum())


def _packed(codes: NDArray[np.uint8]) -> Codes64:
    """Byte rows packed into machine words, and transposed."""
    padded = np.zeros((len(codes), -(-codes.shape[1] // 8) * 8), np.uint8)
    padded[:, : codes.shape[1]] = codes
    return np.ascontiguousarray(padded.view(np.uint64).T)
