"""The other forms in which the messages of a call may have been stored. No IO.

A message is compared by the digest of its scrubbed text. But a session may have it as it was sent,
from a call with `scrub=False` or from before turns were scrubbed. If it was not recognised, a
resent history would look edited, and a forgotten turn would come back.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from mnemesh.client.chat import shortened
from node.memory.writing.drafts import field_digest
from node.memory.writing.remember import Turn
from node.memory.writing.scrubbing import Scrubbed
from node.sessions.conversation import Message
from storage.content import check_text


@dataclass(frozen=True, slots=True)
class Wordings:
    """For the digest of each other form, that of its message; None if nothing is left of that."""

    present: Mapping[bytes, bytes | None] = field(default_factory=dict)

    @classmethod
    def of(cls, sent: Iterable[Turn], scrubbed: Iterable[Scrubbed], max_bytes: int) -> Wordings:
        """`max_bytes` is the size above which a turn is shortened. Raises InvalidInput."""

        def digest(text: str, role: str) -> bytes:
            return field_digest(shortened(check_text(text, "content"), role, max_bytes))

        present: dict[bytes, bytes | None] = {}
        for turn, done in zip(sent, scrubbed, strict=True):
            # Turns that were stored with `scrub=True` before 0.10 have no white space around them.
            for other in (turn.text, done.with_repeats, done.with_repeats.strip()):
                if other != done.text:
                    own = digest(done.text, turn.role) if done.text else None
                    present[digest(other, turn.role)] = own
        return cls(present)

    def beside(self, given: Sequence[Message]) -> Wordings:
        """Without the forms that are themselves the text of one of the messages."""
        if not self.present:
            return self
        texts = {each.text for each in given}
        return Wordings({old: new for old, new in self.present.items() if old not in texts})

    def all_digests(self, given: Sequence[Message]) -> set[bytes]:
        """The digests of the messages in all their forms."""
        return {*(each.text for each in given), *self.present}

    def as_given(self, stored: bytes | None) -> bytes | None:
        """The digest that the message of a stored turn has in this call."""
        return None if stored is None else self.present.get(stored, stored)

    def is_dropped(self, stored: bytes | None) -> bool:
        """Whether scrubbing has left nothing of a stored turn's message."""
        return stored in self.present and self.as_given(stored) is None


AS_GIVEN: Final = Wordings()
"""For messages that have no other form."""
