"""The labels that claims and assertions take from their source, so that filters find both.

Metadata keeps the values of a claim apart, except for the `role` of a turn. The user's word
replaces that of any other role, while the assistant, which may repeat something outdated, yields to
the user.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from storage.metadata import includes, metadata_object, metadata_text
from storage.model import Memory
from storage.rows.knowledge.claims import Claim
from storage.text.question import ASSISTANTS, ROLES, USERS


class Labels(msgspec.Struct, frozen=True):
    """Whom a fact belongs to. Entities are shared, but each scope has its own values of a claim."""

    scope_label: str | None = None
    metadata: str | None = None

    @classmethod
    def of(cls, row: Memory | Claim | None) -> Labels:
        """The labels of a row; none without one."""
        return cls() if row is None else cls(row.scope_label, row.metadata)

    @property
    def role(self) -> str | None:
        """The `role` of the metadata in lower case, if it has one."""
        role = metadata_object(self.metadata).get("role")
        return None if role is None else str(role).casefold()

    def without_role(self) -> Labels:
        """The same labels for any speaker."""
        shared = metadata_object(self.metadata)
        shared.pop("role", None)
        return Labels(self.scope_label, metadata_text(dict(sorted(shared.items()))) or None)

    def among(self, claims: Iterable[Claim]) -> list[Claim]:
        """The claims that a value with these labels can repeat, correct or contradict."""
        return [each for each in claims if self.can_replace(each)]

    def can_replace(self, row: Memory | Claim) -> bool:
        """Whether a value with these labels can replace that of a row."""
        if row.scope_label != self.scope_label:
            return False
        if includes(row.metadata, self.metadata):
            return True
        if self.role not in USERS or Labels.of(row).role not in (None, *ROLES):
            return False
        return includes(row.metadata, self.without_role().metadata)

    def outranks(self, claim: Claim) -> bool:
        """Whether these are a user's labels, and the claim is the assistant's word to that user."""
        return (
            self.role in USERS and Labels.of(claim).role in ASSISTANTS and self.can_replace(claim)
        )

    def yielding_to(self, claims: Iterable[Claim]) -> list[Claim]:
        """For the labels of an assistant, the current claims that its user has made."""
        if self.role not in ASSISTANTS:
            return []
        alike = self.without_role().among(claims)
        return [each for each in alike if each.is_active and Labels.of(each).role in USERS]


def shared_labels(row: Memory) -> Labels:
    """The labels that a turn has in common with the others of its conversation."""
    return Labels.of(row).without_role()
