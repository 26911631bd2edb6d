"""The other forms in which the messages of a call may have been stored. No IO.

A message is compared by the digest of its scrubbed text. If another form was not recognised, a
resent history would look edited, and a forgotten turn would come back. A session may have:

- the message as it was sent, from a call with `scrub=False` or from before turns were scrubbed;
- the message as 0.9 scrubbed it;
- a reply without what it repeats of other messages. That text depends on which of those the node
  knew. So such a turn has the digest of the reply with its repetitions, masked by a key so that it
  does not give them away.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from msgspec import structs

from mnemesh.client.chat import shortened
from mnemesh.private_text import TAG
from mnemesh.scrub import without_context, without_credentials, without_embedded
from node.memory.writing.remember import Turn
from node.memory.writing.scrubbing import Scrubbed
from node.sessions.conversation import Message
from storage.content import check_text, field_digest

Mask = Callable[[bytes], bytes]


@dataclass(frozen=True, slots=True)
class Wordings:
    """For the digest of each other form, that of its message; None if nothing is left of that."""

    present: Mapping[bytes, bytes | None] = field(default_factory=dict)
    mask: Mask | None = None

    def beside(self, given: Sequence[Message]) -> Wordings:
        """With the masked digests of the replies, and without the digests of the messages."""
        present = dict(self.present)
        if self.mask is not None:
            present |= {self.mask(each.text): each.text for each in given if not each.is_users}
        for each in given:
            present.pop(each.text, None)
        return Wordings(present)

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


def storable_turns(
    sent: Sequence[Turn], scrubbed: Sequence[Scrubbed], max_bytes: int, mask: Mask
) -> tuple[list[Turn], Wordings]:
    """The turns of which something is left, shortened to `max_bytes`, and their other forms.

    Raises InvalidInput.
    """

    def digest(text: str, role: str) -> bytes:
        return field_digest(shortened(check_text(text, "content"), role, max_bytes))

    turns = []
    present: dict[bytes, bytes | None] = {}
    for turn, done in zip(sent, scrubbed, strict=True):
        has_lost_repeats = done.text != done.with_repeats
        masked = mask(digest(done.with_repeats, turn.role)) if has_lost_repeats else None
        if done.text:
            text = shortened(done.text, turn.role, max_bytes)
            turns.append(structs.replace(turn, text=text, digest=masked))
        if masked is not None:  # a spool has such a reply without its repetitions
            present[digest(done.text, turn.role)] = masked
        for other in _forms(turn.text, done):
            if other != done.text:
                own = masked or (digest(done.text, turn.role) if done.text else None)
                present[digest(other, turn.role)] = own
    return turns, Wordings(present, mask)


def _forms(sent: str, done: Scrubbed) -> Iterator[str]:
    yield sent
    yield done.with_repeats
    yield done.with_repeats.strip()
    if "<" in sent and re.search(TAG, sent):
        said = without_embedded(without_context(sent))
        yield without_credentials(_outside_all_tags(said)).strip()


def _outside_all_tags(text: str) -> str:
    """What 0.9 kept of a text, since it took every `<private>` for the real tag."""
    kept = []
    depth = 0
    start = 0
    for tag in re.finditer(TAG, text):
        if not tag["slash"]:
            if not depth:
                kept.append(text[start : tag.start()])
            depth += 1
        elif depth:
            depth -= 1
            start = tag.end()
    return "".join(kept if depth else [*kept, text[start:]])
