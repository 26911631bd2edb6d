"""What decides, besides its vector, whether a node wants a memory. No IO.

A subscription's filters reach peers as hashed *labels*, such as that of `tag: urgent`. A peer sends
the memories that have those labels. That may be too many, since conditions on times or numbers have
no label; the subscriber's node applies the whole filter.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final, TypeAlias

from storage.filters import Filters
from storage.identity import clock
from storage.identity.records import DiffBody, DiffMeta, or_none
from storage.items.sharing import is_shared_item
from storage.metadata import required_values, scalar_values
from storage.model import AgentId, Hlc, Memory

LABEL_BYTES: Final = 8
_TEXT_FIELDS: Final = ("scope_label", "source_type", "source_id", "sequence")

Label: TypeAlias = bytes
Conditions: TypeAlias = tuple[tuple[Label, ...], ...]
"""A memory meets them if it has at least one label of each group."""


@dataclass(frozen=True)
class Traits:
    """The default is a general memory that only its subject recommends."""

    of_user: bool = False
    is_binding: bool = False  # a pinned rule, a correction or a shared item: all members need it
    version: Hlc = 0
    agent_id: AgentId = b""
    fields: Memory | DiffMeta | None = None

    @classmethod
    def of_memory(cls, memory: Memory) -> Traits:
        """The traits of a row. The SQL fragment `is_binding` has the same rule."""
        of_user = memory.user_id is not None
        is_binding = bool(memory.corrects) or (memory.pinned and not of_user)
        is_binding = is_binding or is_shared_item(memory.source_type, memory.metadata)
        return cls(of_user, is_binding, memory.hlc, memory.agent_id, memory)

    @classmethod
    def of_diff(cls, record: DiffBody) -> Traits:
        """The traits of a signed version."""
        meta = record.meta
        of_user = or_none(meta.user_id) is not None
        is_item = is_shared_item(or_none(meta.source_type), or_none(meta.metadata))
        is_binding = bool(record.parents) or (meta.pinned and not of_user) or is_item
        return cls(of_user, is_binding, clock.from_bytes(record.hlc), record.agent, meta)

    def meets(self, conditions: Conditions) -> bool:
        """Whether the memory has a label of each group."""
        return all(not self._labels.isdisjoint(group) for group in conditions)

    @cached_property
    def _labels(self) -> frozenset[Label]:
        fields = self.fields
        if fields is None:
            return frozenset()
        labels = {_label("agent", self.agent_id.hex()), _label("type", fields.type)}
        labels.add(_label("pinned", str(fields.pinned)))
        labels.update(_label("tag", tag) for tag in fields.tags)
        for name in ("who", *_TEXT_FIELDS):
            if (text := or_none(getattr(fields, name))) is not None:
                labels.add(_label(name, text))
        if (metadata := or_none(fields.metadata)) is not None:
            labels.update(_metadata_labels(scalar_values(metadata)))
        return frozenset(labels)


def conditions_of(filters: Filters) -> Conditions:
    """Conditions that every memory meets which passes the filters."""
    alternatives = {
        "agent": [each.hex() for each in filters.agents],
        "type": filters.types,
        "who": filters.who,
    }
    groups = [[_label(name, text) for text in texts] for name, texts in alternatives.items()]
    required = [_label("tag", tag) for tag in filters.tags]
    if filters.pinned is not None:
        required.append(_label("pinned", str(filters.pinned)))
    for name in _TEXT_FIELDS:
        if (text := getattr(filters, name)) is not None:
            required.append(_label(name, text))
    if filters.metadata is not None:
        required += _metadata_labels(required_values(filters.metadata))
    groups += [[label] for label in required]
    return tuple(sorted(tuple(sorted(group)) for group in groups if group))


def _metadata_labels(values: Iterable[tuple[str, object]]) -> Iterator[Label]:
    """Only texts get a label, since equal numbers can be written differently."""
    return (_label(f"metadata.{key}", value) for key, value in values if isinstance(value, str))


def _label(name: str, text: str) -> Label:
    return hashlib.blake2b(f"{name}\0{text}".encode(), digest_size=LABEL_BYTES).digest()
