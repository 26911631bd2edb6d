"""The labels that claims and assertions take from their source, so that filters find both."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from storage.metadata import includes, metadata_object, metadata_text
from storage.model import Memory
from storage.rows.knowledge.claims import Claim


class Labels(msgspec.Struct, frozen=True):
    """Whom a fact belongs to. Entities are shared, but each scope has its own values of a claim."""

    scope_label: str | None = None
    metadata: str | None = None

    @classmethod
    def of(cls, row: Memory | Claim | None) -> Labels:
        """The labels of a row; none without one."""
        return cls() if row is None else cls(row.scope_label, row.metadata)

    def among(self, claims: Iterable[Claim]) -> list[Claim]:
        """The claims that a value with these labels can repeat, correct or contradict."""
        return [
            each
            for each in claims
            if each.scope_label == self.scope_label and includes(each.metadata, self.metadata)
        ]


def shared_labels(row: Memory) -> Labels:
    """The labels that a turn has in common with the others of its conversation."""
    shared = {
        name: value for name, value in metadata_object(row.metadata).items() if name != "role"
    }
    return Labels(row.scope_label, metadata_text(dict(sorted(shared.items()))) if shared else None)
