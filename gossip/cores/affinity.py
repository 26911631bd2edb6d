"""Affinity: the cosine similarity of a vector to a node's interests, in parts per million (ppm).

A node "wants", that is replicates, a memory whose affinity reaches its threshold `tau`.

Sender, receiver and anti-entropy peer decide separately whether a node wants a diff. A difference
of 1 ppm would make anti-entropy find the same diff missing in each round. Vectors are therefore
quantised once from their wire bytes, and the rest is integer arithmetic. Only `tau` is measured in
floating point: a node publishes it, and all others use the published number.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass, field
from math import isfinite, isqrt, sqrt
from typing import Any

import msgspec
import numpy as np
from numpy.typing import NDArray

from gossip.settings import PPM, GossipSettings
from storage.errors import InvalidInput

INT8_MAX = 127
MAX_DIM = 4096
"""Keeps |q|^2 |c|^2 of two int8 vectors far below 2^63."""

TAU_PAIRS = 2_048
"""Number of random vector pairs sampled to measure `tau`."""
TAU_MIN_VECTORS = 256
"""With fewer vectors than this, the configured threshold is used."""
TAU_DEVIATIONS = 2.5
"""Standard deviations between the mean cosine and the threshold."""
TAU_FLOOR = 0.30
"""The default lower bound of a threshold that is measured on stored vectors."""

_WIRE: dict[str, np.dtype[Any]] = {"f16": np.dtype("<f2"), "f32": np.dtype("<f4")}


class Quantised(msgspec.Struct, frozen=True, eq=False):
    """The direction of a vector, one int8 per component; named `q`, and `q8` as bytes."""

    values: NDArray[np.int8]  # shape (d,)
    norm2: int  # squared norm, exact

    @property
    def raw(self) -> bytes:
        """One byte per component, as in published interests and in the column `q8`."""
        return self.values.tobytes()


def quantise(vector: NDArray[np.floating]) -> Quantised:
    """`rint(127 x / max|x|)` of each component, half to even.

    The division runs in float64, where a float16 or float32 times 127 is exact, so the result
    depends on the bits of the vector alone. Raises InvalidInput for an empty, oversized, non-finite
    or zero vector.
    """
    wide = np.asarray(vector, dtype=np.float64)
    if wide.ndim != 1 or not 0 < wide.size <= MAX_DIM:
        raise InvalidInput(f"embedding: expected one row of 1 to {MAX_DIM} components")
    largest = float(np.abs(wide).max())  # NaN if any component is
    if not isfinite(largest):
        raise InvalidInput("embedding: a component is not finite")
    if largest == 0.0:
        raise InvalidInput("embedding: a zero vector has no direction")
    return _with_norm(np.rint(wide * INT8_MAX / largest).astype(np.int8))


def quantise_wire(raw: bytes, dtype: str) -> Quantised:
    """`quantise` of the embedding of a diff: raw little-endian bytes, `dtype` f16 or f32.

    Raises InvalidInput.
    """
    if dtype not in _WIRE:
        raise InvalidInput("emb_dtype: expected f16 or f32")
    if len(raw) % _WIRE[dtype].itemsize:
        raise InvalidInput("emb: not a whole number of components")
    return quantise(np.frombuffer(raw, dtype=_WIRE[dtype]))


def from_q8(raw: bytes) -> Quantised:
    """Parse the bytes of a quantised vector. Raises InvalidInput for a wrong size or all zeros."""
    if not 0 < len(raw) <= MAX_DIM:
        raise InvalidInput(f"q: expected 1 to {MAX_DIM} components")
    values = np.frombuffer(raw, dtype=np.int8)
    if not values.any():
        raise InvalidInput("q: a zero vector has no direction")
    return _with_norm(values)


def _with_norm(values: NDArray[np.int8]) -> Quantised:
    wide = values.astype(np.int64)
    return Quantised(values, int(wide @ wide))


@dataclass(frozen=True, slots=True, eq=False)
class Directions:
    """Directions, each with a bias in ppm that is added to its cosine.

    Raises InvalidInput when the dimensions differ.
    """

    directions: tuple[Quantised, ...]
    biases_ppm: tuple[int, ...]
    _matrix: NDArray[np.int64] = field(init=False, repr=False)

    def __post_init__(self) -> None:
        if len(self.directions) != len(self.biases_ppm):
            raise InvalidInput("entries: each direction needs one bias")
        if len({d.values.size for d in self.directions}) > 1:
            raise InvalidInput("entries: directions differ in their dimension")
        rows = [d.values for d in self.directions]
        matrix = np.array(rows, dtype=np.int64) if rows else np.zeros((0, 0), dtype=np.int64)
        object.__setattr__(self, "_matrix", matrix)

    @property
    def dim(self) -> int | None:
        """Components per direction; None without a direction."""
        return self.directions[0].values.size if self.directions else None


def cos_ppm(a: Quantised, b: Quantised) -> int:
    """The cosine in ppm, rounded down. May exceed 1,000,000 by the rounding of the norms."""
    return _cosine_ppm(int(a.values.astype(np.int64) @ b.values.astype(np.int64)), a.norm2, b.norm2)


def affinity(interests: Directions, q: Quantised) -> int:
    """The highest cosine plus bias over all interests, in ppm.

    -1,000,000 without interests or for a vector of another dimension.
    """
    return max(affinities(interests, q), default=-PPM)


def affinities(interests: Directions, q: Quantised) -> list[int]:
    """The cosine plus bias of each interest, in ppm; none for a vector of another dimension."""
    if interests.dim != q.values.size:
        return []
    dots: list[int] = (interests._matrix @ q.values.astype(np.int64)).tolist()
    return [
        _cosine_ppm(dot, direction.norm2, q.norm2) + bias
        for dot, direction, bias in zip(
            dots, interests.directions, interests.biases_ppm, strict=True
        )
    ]


def nearest_cosine(a: Directions, b: Directions) -> float | None:
    """The highest cosine between two sets of interests, for display; None if not comparable."""
    if a.dim is None or a.dim != b.dim:
        return None
    left, right = (m / np.linalg.norm(m, axis=1, keepdims=True) for m in (a._matrix, b._matrix))
    return float((left @ right.T).max())


def distance(affinity_ppm: int) -> int:
    """The distance in ppm: 0 at affinity 1, 1,000,000 at affinity -1."""
    return min(max((PPM - affinity_ppm) // 2, 0), PPM)


def wants(interests: Directions, q: Quantised, tau_ppm: int) -> bool:
    """Whether a node with these interests and this threshold stores the vector."""
    return interests.dim == q.values.size and affinity(interests, q) >= tau_ppm


def wants_each(interests: Directions, q8s: Sequence[bytes], tau_ppm: int) -> list[bool]:
    """`wants` for the bytes of many vectors, none of them zero, with one matrix product.

    Products and norms are exact in float64. Only a vector whose affinity is within the rounding of
    `isqrt` from the threshold is compared in integers.
    """
    wanted = [False] * len(q8s)
    fitting = [at for at, raw in enumerate(q8s) if len(raw) == interests.dim]
    if not fitting:
        return wanted
    joined = np.frombuffer(b"".join([q8s[at] for at in fitting]), np.int8)
    vectors = joined.reshape(len(fitting), -1).astype(np.float64)
    squares = np.einsum("ij,ij->i", vectors, vectors)
    norms = np.sqrt(np.outer(squares, [each.norm2 for each in interests.directions]))
    cosines = PPM * (vectors @ interests._matrix.T.astype(np.float64)) / norms
    margins = (cosines + interests.biases_ppm).max(axis=1) - tau_ppm
    are_near = np.abs(margins) <= 2 * PPM / norms.min(axis=1) + 2
    for at, margin, is_near in zip(fitting, margins.tolist(), are_near.tolist(), strict=True):
        wanted[at] = wants(interests, from_q8(q8s[at]), tau_ppm) if is_near else margin > 0
    return wanted


def _cosine_ppm(dot: int, norm2_a: int, norm2_b: int) -> int:
    return PPM * dot // isqrt(norm2_a * norm2_b)


def tau_range(settings: GossipSettings, of_model: float | None) -> tuple[float, float]:
    """The lowest and highest `tau`; `of_model` is the model's calibrated threshold, if any.

    Only without one does it depend on the stored vectors. A node that holds much on one subject
    would otherwise want less and less of it.
    """
    if settings.tau is not None:
        return settings.tau, settings.tau
    floor = settings.tau_floor
    if of_model is None:
        return TAU_FLOOR if floor is None else floor, 1.0
    tau = of_model if floor is None else max(of_model, floor)
    return tau, tau


def measure_tau(vectors: Sequence[NDArray[np.floating]], floor: float, rng: random.Random) -> float:
    """The threshold `tau`, the lowest cosine at which a node wants a vector; from `floor` to 1.

    It is the mean cosine of random pairs of `vectors`, the local vectors of one model, plus 2.5
    standard deviations. Returns `floor` for fewer than 256 vectors.
    """
    if len(vectors) < TAU_MIN_VECTORS:
        return floor
    cosines = []
    for _ in range(TAU_PAIRS):
        first, second = rng.sample(range(len(vectors)), 2)
        a = np.asarray(vectors[first], dtype=np.float64)
        b = np.asarray(vectors[second], dtype=np.float64)
        norm = sqrt(float(a @ a) * float(b @ b))
        cosines.append(float(a @ b) / norm if norm > 0.0 else 0.0)
    mean = sum(cosines) / TAU_PAIRS
    spread = sqrt(sum((c - mean) ** 2 for c in cosines) / TAU_PAIRS)
    return min(max(floor, mean + TAU_DEVIATIONS * spread), 1.0)


def quantise_stored(vector: NDArray[np.float32]) -> Quantised:
    """A stored vector as peers see it, after its trip over the wire in half precision."""
    return quantise_wire(vector.astype("<f2").tobytes(), "f16")
