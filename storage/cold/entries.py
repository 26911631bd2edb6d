"""What the cold index keeps of a memory, and the rows that a query may find.

Owners, tags, scopes, metadata values and the words of speakers' names are indexed as labels: terms
that no text can contain. Removing a row's postings therefore removes those fields too.
"""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage import row_table
from storage.cold.segment import Segment, Sizes, key_of_id, keys_of_ids
from storage.filters import Filters
from storage.metadata import required_choices, scalar_values
from storage.metadata_order import LabelRange, ordered_labels, required_ranges
from storage.model import AgentId, Details, MemoryId, MemoryKind, ProjectId, Resident, Visibility
from storage.text import terms
from storage.text.languages import name_words
from storage.text.question import ROLES
from storage.vectors.codes import quantised
from storage.words.bm25 import MAX_WEIGHT, impacts

# The flags of an access class.
GLOBAL: Final = 1
SUPERSEDED: Final = 2
EXPIRES: Final = 4
PERSONAL: Final = 8  # the memories of users

NO_PROJECT: Final = 0


class Entry(msgspec.Struct, frozen=True, gc=False):
    """A memory that can be a hit. Times are milliseconds since 1970."""

    id: MemoryId
    agent_id: AgentId
    project_id: ProjectId | None
    text: str
    vector: NDArray[np.float32] | None
    is_global: bool = True
    is_superseded: bool = False
    created_ms: int = 0
    expires_ms: int | None = None
    importance: float = 0.5
    kind: str = MemoryKind.CELL.value
    type: str = "fact"
    tags: Sequence[str] = ()
    who: str | None = None
    pinned: bool = False
    scope_label: str | None = None
    source_type: str | None = None
    source_id: str | None = None
    sequence: str | None = None
    metadata: str | None = None
    user_id: str | None = None
    position: int | None = None
    original: str | None = None
    """The text as it was given, with its line breaks, if that differs from the searched `text`."""


@dataclass(slots=True)
class TextTotals:
    """Statistics of all texts that were indexed, for BM25's mean length and for stemming."""

    words: int = 0
    documents: int = 0
    languages: dict[str, int] = field(default_factory=dict)


def user_label(user_id: str) -> int:
    """The label of a user's memories. All others have their agent's key as a label instead."""
    return terms.key_of(f"user {user_id}")


def speaker_terms(text: str) -> list[str]:
    """The terms for the words of a speaker's name, or of a question that may contain a name."""
    return [f"speaker {word}" for word in dict.fromkeys(name_words(text))]


def required_labels(filters: Filters) -> list[list[LabelRange]]:
    """A memory that passes the filters has a label in one range of each list."""
    conditions = filters.metadata or "[]"
    choices = [[_label("tag", tag)] for tag in filters.tags]
    choices += [[_value_label(*pair) for pair in pairs] for pairs in required_choices(conditions)]
    if filters.any_tags:
        choices.append([_label("tag", tag) for tag in filters.any_tags])
    if filters.scope_label is not None:
        choices.append([_label("scope", filters.scope_label)])
    exact = [[LabelRange(label, label) for label in labels] for labels in choices]
    return exact + [[each] for each in required_ranges(conditions)]


def _labels(entry: Entry) -> set[int]:
    owner = key_of_id(entry.agent_id) if entry.user_id is None else user_label(entry.user_id)
    found = {owner, *(_label("tag", tag) for tag in entry.tags)}
    if entry.scope_label is not None:
        found.add(_label("scope", entry.scope_label))
    if entry.who is not None and entry.who.casefold() not in ROLES:
        found.update(map(terms.cached_key, speaker_terms(entry.who)))
    if entry.metadata is not None:
        found.update(_value_label(*pair) for pair in scalar_values(entry.metadata))
        found.update(ordered_labels(entry.metadata))
    return found


def _label(name: str, value: str) -> int:
    return terms.cached_key(f"{name} {value}")  # no term of a text has a space


def _value_label(key: str, value: object) -> int:
    if isinstance(value, int | Decimal) and not isinstance(value, bool):
        value = float(Decimal(value)) + 0.0  # equal numbers, however they are written
    return _label("metadata", f"{key} {value}")


def segment_of(entries: Sequence[Entry], dimension: int, totals: TextTotals) -> Segment:
    """Build a segment in memory from one or more distinct entries, and count them in `totals`."""
    keys = keys_of_ids(each.id for each in entries)
    order = keys.argsort()
    entries = [entries[at] for at in order.tolist()]
    term_keys, posting_impacts, postings_per_row = _postings(entries, totals)
    by_term = term_keys.argsort()
    distinct_terms, counts = np.unique(term_keys, return_counts=True)
    owners = [_access_class(each) for each in entries]
    class_numbers = {owner: at for at, owner in enumerate(dict.fromkeys(owners), 1)}

    sizes = Sizes(
        dimension,
        rows=len(entries),
        classes=len(class_numbers) + 1,
        terms=len(distinct_terms) + 1,
        postings=len(term_keys) + 1,
    )
    segment = Segment(sizes)
    segment.owners[1:] = [
        (key_of_id(agent), NO_PROJECT if project is None else key_of_id(project), flags)
        for agent, project, flags in class_numbers
    ]
    segment.keys[:] = keys[order]
    id_bytes = b"".join(entry.id for entry in entries)
    segment.ids[:] = np.frombuffer(id_bytes, np.uint64).reshape(-1, 2)
    segment.classes[:] = [class_numbers[owner] for owner in owners]
    described = row_table.describe(list(map(_record, entries)))
    for name in row_table.COLUMNS:
        getattr(segment, name)[:] = described[name]
    _put_vectors(segment, entries)
    segment.put_postings(distinct_terms, counts, by_term, postings_per_row, posting_impacts)
    segment.seal()
    return segment


def _record(entry: Entry) -> Resident:
    """An entry as a record, with the fields that `row_table.describe` reads."""
    place = entry.source_type, entry.source_id, entry.sequence, entry.position, entry.metadata
    details = Details(
        *place,
        who=entry.who,
        pinned=entry.pinned,
        expires_ms=entry.expires_ms,
        user_id=entry.user_id,
    )
    return Resident(
        entry.id,
        MemoryKind(entry.kind),
        entry.agent_id,
        entry.project_id,
        Visibility.GLOBAL if entry.is_global else Visibility.PRIVATE,
        entry.original or entry.text,
        entry.created_ms,
        entry.type,
        tuple(entry.tags),
        entry.importance,
        details=details,
    )


def _access_class(entry: Entry) -> tuple[AgentId, ProjectId | None, int]:
    flags = GLOBAL * entry.is_global + SUPERSEDED * entry.is_superseded
    flags += EXPIRES * (entry.expires_ms is not None) + PERSONAL * (entry.user_id is not None)
    return entry.agent_id, entry.project_id, flags


def _postings(
    entries: Sequence[Entry], totals: TextTotals
) -> tuple[NDArray[np.int64], NDArray[np.uint8], list[int]]:
    """The term and impact of each posting, in the order of the entries, and how many each has."""
    found = [terms.text_terms(each.text) for each in entries]
    keys = array("q")
    weights = array("I")
    postings_per_row: list[int] = []
    for entry, text in zip(entries, found, strict=True):
        labels = _labels(entry)
        keys += text.keys
        keys.extend(labels)
        weights += text.key_weights
        weights.extend([1] * len(labels))
        postings_per_row.append(len(text.keys) + len(labels))
    totals.words += sum(each.words for each in found)
    totals.documents += len(found)
    totals.languages = dict(Counter(totals.languages) + Counter(each.language for each in found))
    posting_impacts = impacts(
        np.array(weights, np.float32).clip(max=MAX_WEIGHT),
        np.array([each.words for each in found], np.float32).repeat(postings_per_row),
        totals.words / totals.documents,
    )
    return np.array(keys, np.int64), posting_impacts, postings_per_row


def _put_vectors(segment: Segment, entries: Sequence[Entry]) -> None:
    dimension = segment.sizes.dimension
    nothing = np.zeros(dimension, np.float32)
    vectors = np.array([nothing if each.vector is None else each.vector for each in entries])
    segment.codes[:, :dimension], segment.scales[:] = quantised(vectors)
