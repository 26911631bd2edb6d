"""A hot graph as plain arrays, for the snapshot file.

Contains no vector of a removed memory: the dead (marked deleted) slots of the index are zeroed.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import chain
from operator import attrgetter
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.errors import MnemeshError
from storage.hot.columns import ROW_BITS, ROW_MASK
from storage.hot.index_choice import Verdict
from storage.hot.settings import HotSettings
from storage.model import EXEMPT_KINDS, Resident
from storage.row_table import ROW, Described
from storage.words.saved_words import SavedWords

INDEX_COLUMNS: Final[dict[str, np.dtype[Any]]] = {
    "label_lookup_external": np.dtype("<u8"),
    "label_lookup_internal": np.dtype("<u4"),
    "element_levels": np.dtype("<i4"),
    "data_level0": np.dtype("i1"),
    "link_lists": np.dtype("i1"),
}
RESIDENT_COLUMNS: Final[dict[str, np.dtype[Any]]] = {
    "chunk_sizes": np.dtype("<u4"),
    "chunks": np.dtype("u1"),
}
_DERIVED: Final = "mult"
"""A scalar of hnswlib's state that follows from `M`; it is not saved."""
_SHARED: Final = ("agent_id", "project_id", "type", "tags")
_SHARED_DETAILS: Final = ("source_type", "sequence", "scope_label", "who")
"""`sequence` names a conversation or file, `scope_label` is free text, `who` the speaker."""
_DELETED: Final = 1
_FLAG_BYTE: Final = 2

GATHER_ROWS: Final = 2_048
"""Vectors that are copied out of the index per batch."""
CHUNK_RESIDENTS: Final = 8_192
"""Residents that are encoded or decoded per batch, with the GIL held for 10 ms."""
FEW_IDS: Final = 8
"""Up to this many ids are searched for in the bytes of a chunk, which is faster than decoding."""


class Owned(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The id, kind and owner fields of a Resident; decoded twice as fast as the whole record."""

    id: bytes
    kind: str
    agent_id: bytes
    project_id: bytes | None


_ENCODER: Final = msgspec.msgpack.Encoder()
_DECODER: Final = msgspec.msgpack.Decoder(list[Resident])
_OWNED_DECODER: Final = msgspec.msgpack.Decoder(list[Owned])
_FRAMING: Final = msgspec.msgpack.Decoder(msgspec.Raw)
"""Checks that bytes are one MessagePack value, without building Python objects."""

Column = NDArray[Any]


class BadImage(MnemeshError):
    """The arrays are inconsistent, or do not fit the graph."""

    code = "snapshot_refused"


@dataclass(slots=True)
class Image:
    """The arrays of a graph; the first four have one entry for each resident, in the same order."""

    residents: list[Resident]
    labels: NDArray[np.int64]
    heat: NDArray[np.float64]
    """Score of recent and frequent access; the lowest is evicted first."""
    last_ms: NDArray[np.int64]
    """Last access, milliseconds since 1970."""
    next_serial: int
    """Number of the next write; a label is such a serial number and a resident's table row."""
    index: dict[str, Any]
    """The state that hnswlib pickles: scalars by name, and the arrays of INDEX_COLUMNS."""
    words: SavedWords = field(default_factory=SavedWords)
    """The full-text index of the residents, as far as they were indexed."""
    unlinked: NDArray[np.float32] = field(default_factory=lambda: np.empty(0, np.float32))
    """The vectors that `index` lacks, in the order of their residents, flattened."""
    described: Described = field(default_factory=lambda: np.empty(0, ROW))
    """The columns that a search reads, for each resident."""
    is_flat: bool = False
    """Whether `unlinked` has all vectors, and not only those of users."""
    verdict: Verdict | None = None
    """The result of the graph's last trial, so that a start need not repeat it."""

    def have_user(self) -> NDArray[np.bool_]:
        """Which residents belong to a user."""
        return np.array([each.user_id is not None for each in self.residents], np.bool_)

    def check(self, dim: int, settings: HotSettings) -> None:
        """Raise BadImage unless the image is consistent and fits this dimension and settings."""
        state = self.index
        count = len(self.residents)
        if state["dim"] != dim or state["space"] != "ip":
            raise BadImage("the image uses a different vector space")
        if (state["M"], state["ef_construction"]) != (settings.m, settings.ef_construction):
            raise BadImage("the parameters of the index have changed")
        if count > settings.ceiling or state["max_elements"] > settings.slot_limit:
            raise BadImage("the image is larger than the ceiling")
        # Exempt kinds (long-lived summaries, descriptions of agents) are never evicted.
        if sum(each.kind in EXEMPT_KINDS for each in self.residents) > settings.ceiling // 2:
            raise BadImage("more exempt memories than half of the ceiling")
        unlinked = count if self.is_flat else int(self.have_user().sum())
        if unlinked * dim != len(self.unlinked):
            raise BadImage("unlinked residents and their vectors differ in number")
        if dead_in(state) + count - unlinked != state["cur_element_count"]:
            raise BadImage("slots and residents differ in number")
        if len({each.id for each in self.residents}) != count:
            raise BadImage("a memory appears twice")
        if count and int(self.labels.max()) >> ROW_BITS >= self.next_serial:
            raise BadImage("a label is newer than the next serial number")
        if not np.diff(np.sort(self.labels & ROW_MASK)).all():
            raise BadImage("labels share a row")
        if count and int(self.labels.min()) >> ROW_BITS < 1:
            raise BadImage("a label has no serial number")


def zero_dead_slots(state: dict[str, Any]) -> dict[str, Any]:
    """Zero the vectors of the dead slots in an index's state, in place; returns the state."""
    elements = _elements(state)
    dead = (elements[:, _FLAG_BYTE] & _DELETED) == 1
    elements[dead, _vector_part(state)] = 0
    return state


def dead_in(state: dict[str, Any]) -> int:
    """Number of dead slots."""
    elements = _elements(state)
    return int(((elements[:, _FLAG_BYTE] & _DELETED) == 1).sum())


def vectors_of(
    state: dict[str, Any], labels: NDArray[np.int64]
) -> Iterator[tuple[NDArray[np.int64], NDArray[np.float32]]]:
    """The vectors of these labels in blocks of GATHER_ROWS, each with its labels.

    Raises BadImage before the first block when a label is not live.
    """
    internal = _slots(state, labels)
    elements = _elements(state)
    vectors = elements[:, _vector_part(state)].view("<f4")
    return (
        (labels[start : start + GATHER_ROWS], vectors[internal[start : start + GATHER_ROWS]])
        for start in range(0, len(labels), GATHER_ROWS)
    )


def _slots(state: dict[str, Any], labels: NDArray[np.int64]) -> Column:
    external = state["label_lookup_external"].astype(np.int64)
    order = np.argsort(external, kind="stable")
    place = np.searchsorted(external, labels, sorter=order)
    if len(labels) and (not len(order) or int(place.max()) >= len(order)):
        raise BadImage("a label is not in the index")
    found = order[place]
    if not np.array_equal(external[found], labels):
        raise BadImage("a label is not in the index")
    internal = state["label_lookup_internal"][found]
    elements = _elements(state)
    if len(internal) and int(internal.max()) >= len(elements):
        raise BadImage("a label points beyond the index")
    if (elements[internal, _FLAG_BYTE] & _DELETED).any():
        raise BadImage("the slot of a resident is dead")
    slots: Column = internal
    return slots


def index_scalars(state: dict[str, Any]) -> dict[str, Any]:
    """The scalars of an index's state, except the one that `whole_index` computes."""
    return {k: v for k, v in state.items() if k not in INDEX_COLUMNS and k != _DERIVED}


def whole_index(scalars: dict[str, Any], columns: dict[str, Column]) -> dict[str, Any]:
    """The state of an index from scalars and arrays. Raises BadImage when sizes differ."""
    try:
        count = scalars["cur_element_count"]
        slots = scalars["max_elements"]
        wanted = {
            "label_lookup_external": count,
            "label_lookup_internal": count,
            "element_levels": slots,
            "data_level0": count * scalars["size_data_per_element"],
            "link_lists": int(np.maximum(columns["element_levels"], 0).sum())
            * scalars["size_links_per_element"],
        }
        sizes = {name: len(columns[name]) for name in INDEX_COLUMNS}
        mult = 1 / math.log(scalars["M"])
    except (KeyError, TypeError, ZeroDivisionError) as error:
        raise BadImage("the state of the index is incomplete") from error
    if sizes != wanted:
        raise BadImage("the arrays of the index differ from its sizes")
    return {**scalars, **columns, _DERIVED: mult}


def columns_of(residents: Sequence[Resident]) -> dict[str, Column]:
    """Residents as the arrays of RESIDENT_COLUMNS: MessagePack in chunks, and their sizes."""
    chunks = [
        _ENCODER.encode(residents[start : start + CHUNK_RESIDENTS])
        for start in range(0, len(residents), CHUNK_RESIDENTS)
    ]
    return {
        "chunk_sizes": np.array([len(chunk) for chunk in chunks], "<u4"),
        "chunks": np.frombuffer(b"".join(chunks), np.uint8),
    }


def residents_of(columns: Mapping[str, Column]) -> Iterator[Resident]:
    """The residents in these arrays; equal ids and short texts share an object.

    Raises BadImage.
    """
    known: dict[object, object] = {}
    data = columns["chunks"].data
    at = 0
    for size in columns["chunk_sizes"].tolist():
        for resident in _decoded(data[at : at + size], _DECODER):
            _share(resident, known)
            yield resident
        at += size
    if at != len(data):
        raise BadImage("the resident records are truncated")


def has_any(chunk: bytes, ids: Set[bytes]) -> bool:
    """Whether a chunk has a resident whose id, agent or project is among `ids`. Raises BadImage."""
    if len(ids) <= FEW_IDS and not any(each in chunk for each in ids):
        _decoded(chunk, _FRAMING)  # corruption may have destroyed an id but not its text
        return False
    residents = _decoded(chunk, _OWNED_DECODER)
    owners = map(attrgetter("id", "agent_id", "project_id"), residents)
    return not ids.isdisjoint(chain.from_iterable(owners))


def _decoded[T](chunk: bytes | memoryview, decoder: msgspec.msgpack.Decoder[T]) -> T:
    try:
        return decoder.decode(chunk)
    except msgspec.MsgspecError as error:
        raise BadImage("the records of the residents are inconsistent") from error


def _share(resident: Resident, known: dict[object, object]) -> None:
    """Replace values of a new record by equal ones of earlier records, which saves memory."""
    _share_fields(resident, _SHARED, known)
    if resident.details is not None:
        _share_fields(resident.details, _SHARED_DETAILS, known)
    if resident.updated_ms == resident.created_ms:
        msgspec.structs.force_setattr(resident, "updated_ms", resident.created_ms)


def _share_fields(
    record: msgspec.Struct, names: Sequence[str], known: dict[object, object]
) -> None:
    for name in names:
        if value := getattr(record, name):
            msgspec.structs.force_setattr(record, name, known.setdefault(value, value))


def _elements(state: dict[str, Any]) -> NDArray[np.uint8]:
    """The elements of the lowest layer, of shape (slots, bytes): links, flags, vector, label."""
    data: NDArray[np.uint8] = state["data_level0"].view(np.uint8)
    return data.reshape(-1, state["size_data_per_element"])


def _vector_part(state: dict[str, Any]) -> slice:
    return slice(state["offset_data"], state["offset_data"] + 4 * state["dim"])
