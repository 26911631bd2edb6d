"""Wraps one hnswlib index of unit vectors, and tracks which deleted vectors remain in its slots.

The only importer of hnswlib. It handles what hnswlib leaves to its caller: `k` above the live
count raises, an added label that is deleted already can stay searchable, NaN is accepted, and
`mark_deleted` keeps the bytes of the vector.
"""

from __future__ import annotations

import contextlib
import weakref
from collections import deque
from collections.abc import Iterable, Sequence
from itertools import starmap
from struct import Struct
from typing import Any, Final, NamedTuple

import hnswlib
import numpy as np
from numpy.typing import ArrayLike, NDArray

from storage.errors import InvalidInput, MnemeshError
from storage.hot.settings import HotSettings
from storage.kernels.vectors import exact_cosines
from storage.vectors.unlinked import UnlinkedVectors

POINTER_AND_LOCK_BYTES: Final = 48
DOUBLED_UNTIL: Final = 1 << 16
"""The capacity doubles below this many slots, then grows by 1/8: an unused slot takes 50 bytes."""
_ONE: Final = np.float32(1)
_FLOAT32: Final = np.dtype(np.float32)
UNIT_TOLERANCE: Final = 1e-5
"""A float32 vector whose squared norm is this close to 1 is not normalised again."""
BLOCK_ROWS: Final = 256
"""Vectors that are normalised at a time, which bounds the float64 copy."""


class IndexFault(MnemeshError):
    """hnswlib failed; the memories are in PostgreSQL and can be inserted again."""

    code = "internal"
    retryable = True


class _Search(NamedTuple):
    """The neighbours that a search found. It does not keep the query alive."""

    query: weakref.ref[NDArray[np.float32]]
    labels: NDArray[np.int64]
    distances: NDArray[np.float32]


class LabelIndex:
    """Vectors by label, in slots; the capacity grows up to `limit` slots.

    A deleted vector leaves a dead slot. `mark_deleted` keeps the bytes of its vector, `erase`
    overwrites them with zeros. An insert takes new slots; it reuses dead ones only at the limit,
    which costs ten times as much, because hnswlib links the neighbours of the old vector again.
    hnswlib does not report which dead slot an insert reused, so a recorded dead label is checked
    against the index when it is read. Labels rise and are never used twice. hnswlib crashes when it
    is resized during a search. Not thread-safe: the caller holds a lock.
    """

    is_flat = False
    _last_search: _Search | None = None

    def __init__(self, dim: int, capacity: int, settings: HotSettings) -> None:
        self.capacity = capacity
        self.limit = settings.slot_limit
        self.live = 0
        self.unlinked = UnlinkedVectors(dim)
        """Vectors that take no slot, and that `nearest` does not find. `live` leaves them out."""
        self._dim = dim
        self._slot_bytes = _slot_bytes(dim, settings)
        self._dead_ids: dict[int, bytes] = {}
        self._dead_labels: dict[bytes, tuple[int, ...]] = {}
        self._recheck: deque[int] = deque()
        self.hnsw = hnswlib.Index(space="ip", dim=dim)
        self.hnsw.init_index(
            max_elements=capacity,
            M=settings.m,
            ef_construction=settings.ef_construction,
            random_seed=settings.seed,
            allow_replace_deleted=True,
        )

    @classmethod
    def restored(cls, state: dict[str, Any], live: int, settings: HotSettings) -> LabelIndex:
        """An index from the pickled state of hnswlib, `live` labels and zeroed dead slots."""
        index = cls.__new__(cls)
        index.capacity = state["max_elements"]
        index.limit = settings.slot_limit
        index.live = live
        index.unlinked = UnlinkedVectors(state["dim"])
        index._dim = state["dim"]
        index._slot_bytes = _slot_bytes(state["dim"], settings)
        index._dead_ids, index._dead_labels, index._recheck = {}, {}, deque()
        index.hnsw = hnswlib.Index.__new__(hnswlib.Index)
        index.hnsw.__setstate__((state,))
        return index

    def state(self) -> dict[str, Any]:
        """The state that hnswlib pickles: scalars by name, and arrays. Holds the GIL."""
        state: dict[str, Any] = self.hnsw.__getstate__()[0]
        return state

    @property
    def nbytes(self) -> int:
        """Allocated bytes; pages of slots that were never used take no memory."""
        return self.capacity * self._slot_bytes + self.unlinked.nbytes

    @property
    def dead(self) -> int:
        """Number of dead slots."""
        return self.used - self.live

    @property
    def used(self) -> int:
        """Number of live and dead slots."""
        return int(self.hnsw.get_current_count())

    def has_slots(self, count: int) -> bool:
        """Whether `count` vectors fit without reusing a dead slot."""
        return self.used + count <= max(self.capacity, self.limit)

    def add(self, labels: Sequence[int], vectors: NDArray[np.float32], threads: int = 1) -> None:
        """Insert unit vectors of shape (n, dim) under new labels.

        Raises IndexFault; then none of the labels is searchable.
        """
        if not labels:
            return
        reuses = not self.has_slots(len(labels))
        try:
            if self.used + len(labels) > self.capacity < self.limit:
                more = self.capacity if self.capacity < DOUBLED_UNTIL else self.capacity // 8
                self._resize(max(self.capacity + more, self.used + len(labels)))
            self.hnsw.add_items(
                vectors, np.asarray(labels, np.int64), num_threads=threads, replace_deleted=reuses
            )
        except RuntimeError as error:
            for label in labels:
                with contextlib.suppress(RuntimeError):  # some labels were not added
                    self.hnsw.mark_deleted(label)
                    self._zero_deleted(label)
            raise IndexFault from error
        self.live += len(labels)
        if reuses:
            self._drop_reused(len(labels))

    def mark_deleted(self, label: int, memory_id: bytes) -> None:
        """Exclude a live label from searches; the slot keeps the bytes of its vector."""
        if label in self.unlinked:
            self.unlinked.remove(label)
            return
        self.hnsw.mark_deleted(label)
        self.live -= 1
        self._dead_ids[label] = memory_id
        self._dead_labels[memory_id] = (*self._dead_labels.get(memory_id, ()), label)
        self._recheck.append(label)

    def erase(self, label: int) -> None:
        """Exclude a live label from searches and overwrite its vector with zeros.

        Raises IndexFault with the label still live.
        """
        self._zero([label])
        self.hnsw.mark_deleted(label)
        self.live -= 1

    def dead_slots(self, memory_id: bytes) -> list[int]:
        """Labels of the dead slots that hold a vector of this memory."""
        found = []
        for label in self._dead_labels.get(memory_id, ()):
            if self._unmark(label):
                self.hnsw.mark_deleted(label)
                found.append(label)
            else:
                self._unlist(label)
        return found

    def erase_dead_slots(self, memory_ids: Iterable[bytes], threads: int = 1) -> int:
        """Overwrite the dead slots of these memories; returns the number of memories that had any.

        Raises IndexFault, after which some slots may keep their bytes; idempotent.
        """
        labels = [
            (label, memory_id)
            for memory_id in memory_ids
            for label in self._dead_labels.get(memory_id, ())
        ]
        held: dict[int, bytes] = {}
        for label, memory_id in labels:
            if self._unmark(label):
                held[label] = memory_id
        try:
            if held:
                self._zero(list(held), threads)
        finally:
            for label in held:
                self.hnsw.mark_deleted(label)
        for label, _ in labels:
            self._unlist(label)
        return len(set(held.values()))

    def nearest(self, unit: NDArray[np.float32], count: int, ef: int) -> NDArray[np.int64] | None:
        """The labels of up to `count` neighbours of a unit vector, the nearest first.

        None when fewer than `count` are reachable from the entry point: the caller then scans
        the vectors.
        """
        if not self.live:
            return None
        self.hnsw.set_ef(ef)  # hnswlib searches with max(ef, k)
        try:
            labels, distances = self.hnsw.knn_query(unit, k=min(count, self.live), num_threads=1)
        except RuntimeError:
            return None
        found: NDArray[np.int64] = labels[0].view(np.int64)
        self._last_search = _Search(weakref.ref(unit), found, distances[0])
        return found

    def vector(self, label: int) -> NDArray[np.float32] | None:
        """A copy of the vector of a live label, else None. Holds the GIL."""
        try:
            vector: NDArray[np.float32] = self.vectors([label])[0]
        except IndexFault:
            return None
        return vector

    def vectors(self, labels: Sequence[int]) -> NDArray[np.float32]:
        """Copies of the vectors of live labels, of shape (n, dim).

        Holds the GIL for 6 µs per vector. Raises IndexFault for a label that is not live.
        """
        if not labels:
            return np.empty((0, self._dim), np.float32)
        if not self.unlinked:
            return self._general_vectors(labels)
        wanted = np.asarray(labels, np.int64)
        vectors = self.unlinked.copies(wanted)
        are_general = ~self.unlinked.are_stored(wanted)
        if are_general.any():
            vectors[are_general] = self._general_vectors(wanted[are_general].tolist())
        return vectors

    def cosines(self, labels: Sequence[int], unit: NDArray[np.float32]) -> dict[int, float]:
        """The cosine of each live label to a unit vector. Raises as `vectors`."""
        found = self.unlinked.cosines(labels, unit)
        if general := [each for each in labels if each not in found]:
            found |= self._general_cosines(general, unit)
        return found

    def _general_cosines(
        self, labels: Sequence[int], unit: NDArray[np.float32]
    ) -> dict[int, float]:
        found = self._cosines_of_last_search(labels, unit)
        if others := [each for each in labels if each not in found]:
            cosines = exact_cosines(self._general_vectors(others), [*range(len(others))], unit)
            found.update(zip(others, cosines, strict=True))
        return found

    def _cosines_of_last_search(
        self, labels: Sequence[int], unit: NDArray[np.float32]
    ) -> dict[int, float]:
        """The cosines that `nearest` has just computed for the same query.

        Computing them again is slow, since hnswlib returns each vector as a list of Python floats.
        """
        search = self._last_search
        if search is None or search.query() is not unit:
            return {}
        distances = dict(zip(search.labels.tolist(), search.distances.tolist(), strict=True))
        return {each: min(1 - distances[each], 1.0) for each in labels if each in distances}

    def _general_vectors(self, labels: Sequence[int]) -> NDArray[np.float32]:
        try:
            rows = self.hnsw.get_items(labels, return_type="list")
        except RuntimeError as error:
            raise IndexFault from error
        packed = bytearray().join(starmap(Struct(f"{self._dim}f").pack, rows))  # np.array is slower
        return np.frombuffer(packed, np.float32).reshape(len(rows), self._dim)

    def labels(self) -> list[int]:
        """All labels, live and deleted."""
        labels: list[int] = self.hnsw.get_ids_list()
        return labels

    def is_live(self, label: int) -> bool:
        """Whether searches can find this label."""
        if self._unmark(label):
            self.hnsw.mark_deleted(label)
            return False
        return self.vector(label) is not None

    def dead_slot(self, label: int) -> tuple[bytes | None, NDArray[np.float32] | None]:
        """The memory that a deleted label belonged to, if known, and a copy of what its slot holds.

        The copy is None for a live or reused slot.
        """
        if not self._unmark(label):
            return None, None
        try:
            return self._dead_ids.get(label), self.vector(label)
        finally:
            self.hnsw.mark_deleted(label)

    def erase_orphaned(self, label: int) -> None:
        """`erase` for a live label without a memory record, which `live` does not count."""
        self._zero([label])
        self.hnsw.mark_deleted(label)

    def _resize(self, capacity: int) -> None:
        """Change the capacity, to at most `limit`; 60 ms for a million slots, with the GIL held."""
        capacity = min(capacity, self.limit)
        self.hnsw.resize_index(capacity)
        self.capacity = capacity

    def _unmark(self, label: int) -> bool:
        """Undo `mark_deleted`; False when the slot was reused. The caller marks it again."""
        try:
            self.hnsw.unmark_deleted(label)
        except RuntimeError:
            return False
        return True

    def _zero_deleted(self, label: int) -> None:
        if self._unmark(label):
            try:
                self._zero([label])
            finally:
                self.hnsw.mark_deleted(label)

    def _zero(self, labels: Sequence[int], threads: int = 1) -> None:
        zeros = np.zeros((len(labels), self._dim), np.float32)
        try:
            self.hnsw.add_items(zeros, np.asarray(labels, np.int64), num_threads=threads)
        except RuntimeError as error:
            raise IndexFault from error

    def _unlist(self, label: int) -> None:
        memory_id = self._dead_ids.pop(label)
        left = tuple(each for each in self._dead_labels[memory_id] if each != label)
        if left:
            self._dead_labels[memory_id] = left
        else:
            del self._dead_labels[memory_id]

    def _drop_reused(self, count: int) -> None:
        """Drop recorded dead labels whose slots were reused.

        Checks two labels for each inserted one, in rotation: at most twice as many are recorded
        as there are dead slots, and no insert checks them all.
        """
        if self.dead == 0:
            self._dead_ids.clear()
            self._dead_labels.clear()
            self._recheck.clear()
            return
        for _ in range(min(2 * count, len(self._recheck))):
            label = self._recheck.popleft()
            if label not in self._dead_ids:
                continue
            if self._unmark(label):
                self.hnsw.mark_deleted(label)
                self._recheck.append(label)
            else:
                self._unlist(label)


def unit_rows(vectors: ArrayLike, dim: int, name: str = "vectors") -> NDArray[np.float32]:
    """A normalised float32 copy of shape (n, dim); `name` appears in errors.

    Raises InvalidInput for another shape, NaN, infinity and a zero vector.
    """
    try:
        given = np.asarray(vectors)
        if given.dtype != np.float32:
            given = given.astype(np.float64)
    except (TypeError, ValueError) as error:
        raise InvalidInput(f"{name} must be numbers") from error
    if given.ndim != 2:
        raise InvalidInput(f"{name} must have the shape (n, {dim})")
    if given.shape[1] != dim:
        raise InvalidInput(f"{name} have dimension {given.shape[1]}, the graph has dimension {dim}")
    units = np.empty(given.shape, np.float32)
    for start in range(0, len(given), BLOCK_ROWS):
        part = slice(start, start + BLOCK_ROWS)
        units[part] = _units(given[part].astype(np.float64), dim, name)
    return units


def _units(wide: NDArray[np.float64], dim: int, name: str) -> NDArray[np.float64]:
    squares = np.einsum("ij,ij->i", wide, wide)
    if all(1e-60 < each < 1e60 for each in squares.tolist()):  # False for NaN
        wide /= np.sqrt(squares)[:, np.newaxis]
        return wide
    if not np.isfinite(wide).all():
        raise InvalidInput(f"{name} of dimension {dim} must be finite")
    # Dividing by the largest component first keeps the squares inside float64.
    peak = np.abs(wide).max(axis=1, keepdims=True)
    if not peak.all():
        raise InvalidInput(f"{name} of dimension {dim} must not be zero")
    scaled: NDArray[np.float64] = wide / peak
    scaled /= np.linalg.norm(scaled, axis=1, keepdims=True)
    return scaled


def unit_query(query: ArrayLike, dim: int) -> NDArray[np.float32]:
    """A normalised float32 vector of shape (dim,); the query itself when it is one.

    Raises InvalidInput as `unit_rows`.
    """
    if type(query) is np.ndarray and query.dtype is _FLOAT32 and query.shape == (dim,):
        given: NDArray[np.float32] = query
        if abs(float(given.dot(given)) - 1) < UNIT_TOLERANCE:  # False for NaN and infinity
            return given
    try:
        wide = np.asarray(query, dtype=np.float64)
    except (TypeError, ValueError) as error:
        raise InvalidInput("query must be numbers") from error
    if wide.ndim != 1:
        raise InvalidInput(f"query must have the shape ({dim},)")
    unit: NDArray[np.float32] = unit_rows(wide[np.newaxis, :], dim, "query")[0]
    return unit


def clipped(cosines: NDArray[np.float32]) -> NDArray[np.float32]:
    """Cosines limited to -1 to 1, which rounding can exceed; in place."""
    np.minimum(cosines, _ONE, out=cosines)
    np.maximum(cosines, -_ONE, out=cosines)
    return cosines


def _slot_bytes(dim: int, settings: HotSettings) -> int:
    return 4 * dim + 8 * settings.m + 4 + 8 + POINTER_AND_LOCK_BYTES
