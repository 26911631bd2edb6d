"""The types `halfvec` and `vector` of pgvector in asyncpg.

A vector is sent as big-endian uint16 dimension, two zero bytes, big-endian float16 or float32
values. The vectors of memories are `halfvec`; all nodes round them the same way, so that the copies
in the database, in the in-memory index and at peers are equal. Centroids are `vector`.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Any, Final

import asyncpg
import numpy as np
import numpy.typing as npt

from storage.errors import InvalidInput

MAX_DIMENSION: Final = 16_000
"""The most values that pgvector stores in a vector."""
_HEAD = struct.Struct(">HH")


class EncodedHalfvec(bytes):
    """A `halfvec` in the binary format, which is sent as it is."""


def encode_halfvec(vector: npt.ArrayLike) -> bytes:
    """Bytes of a vector of shape (dim,). Raises InvalidInput unless it is finite as float16."""
    return vector if isinstance(vector, EncodedHalfvec) else encode_halfvecs([vector])[0]


def encode_halfvecs(vectors: Sequence[npt.ArrayLike]) -> list[EncodedHalfvec]:
    """`encode_halfvec` for vectors of one dimension, several times faster than one by one."""
    if not vectors:
        return []
    array = np.asarray(vectors, dtype=np.float32)
    if array.ndim != 2 or not 1 <= array.shape[1] <= MAX_DIMENSION:
        raise InvalidInput("embedding: expected a one-dimensional vector")
    with np.errstate(over="ignore"):
        half = array.astype(">f2")
    if not np.isfinite(half).all():
        raise InvalidInput("embedding: every value must be finite and at most 65504")
    head = _HEAD.pack(array.shape[1], 0)
    return [EncodedHalfvec(head + each.tobytes()) for each in half]


def decode_halfvec(data: Any) -> npt.NDArray[np.float32]:
    """The vector, float32 of shape (dim,)."""
    return np.frombuffer(data, dtype=">f2", offset=_HEAD.size).astype(np.float32)


def decode_halfvecs(data: bytes, count: int) -> npt.NDArray[np.float32]:
    """Concatenated vectors of one dimension, as float32 of shape (count, dim)."""
    rows = np.frombuffer(data, dtype=">f2").reshape(count, -1)
    return rows[:, _HEAD.size // rows.itemsize :].astype(np.float32)


def encode_vector(vector: npt.ArrayLike) -> bytes:
    """Bytes of a vector of shape (dim,). Raises InvalidInput unless it is finite as float32."""
    array = np.asarray(vector, dtype=np.float32)
    if array.ndim != 1 or not 1 <= array.size <= MAX_DIMENSION:
        raise InvalidInput("centroid: expected a one-dimensional vector")
    if not np.isfinite(array).all():
        raise InvalidInput("centroid: every value must be finite")
    return _HEAD.pack(array.size, 0) + array.astype(">f4").tobytes()


def decode_vector(data: Any) -> npt.NDArray[np.float32]:
    """The vector, float32 of shape (dim,)."""
    return np.frombuffer(data, dtype=">f4", offset=_HEAD.size).astype(np.float32)


async def register_vectors(connection: asyncpg.Connection, *, schema: str = "public") -> None:
    """Register both types on a connection; `schema` is that of pgvector."""
    await connection.set_type_codec(
        "vector",
        schema=schema,
        encoder=encode_vector,
        decoder=decode_vector,
        format="binary",
    )
    await connection.set_type_codec(
        "halfvec",
        schema=schema,
        encoder=encode_halfvec,
        decoder=decode_halfvec,
        format="binary",
    )
