"""What an officer asks of a node, and the answers. No IO.

The officers' node asks itself in the same way as a member, which gets each in an `OfficerRequest`.

| ask              | answer         |
|------------------|----------------|
| `Describe`       | `Description`  |
| `ListTexts`      | `Entries`      |
| `ReadTexts`      | `Texts`        |
| `ExportMemories` | `Lines`        |
| `ExportRecords`  | `Lines`        |
| `ListRestricted` | `Restrictions` |
"""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias

import msgspec

from node.privacy.finder import SubjectHoldings
from storage.rows.privacy.personal_texts import Entry, Id, Text, TextFilter
from storage.rows.privacy.restrictions import RestrictedMemory

MAX_IDS: Final = 2_000
"""The most ids in an ask, so that it fits into one frame."""
ANSWER_BYTES: Final = 1 << 20
"""The size of texts at which an answer ends. JSON's escapes can make it six times as large."""

Count: TypeAlias = Annotated[int, msgspec.Meta(ge=0)]


class _Tagged(msgspec.Struct, frozen=True, tag=True):
    pass


class Describe(_Tagged, frozen=True):
    text_filter: TextFilter


class ListTexts(_Tagged, frozen=True):
    text_filter: TextFilter
    after: bytes


class ReadTexts(_Tagged, frozen=True):
    text_filter: TextFilter


class ExportMemories(_Tagged, frozen=True):
    text_filter: TextFilter


class ExportRecords(_Tagged, frozen=True):
    """A user's rows that `ExportMemories` leaves out, from the one with this number on."""

    text_filter: TextFilter
    start: Count


class ListRestricted(_Tagged, frozen=True):
    after: bytes
    limit: Annotated[int, msgspec.Meta(ge=1, le=1_000)]


Ask: TypeAlias = Describe | ListTexts | ReadTexts | ExportMemories | ExportRecords | ListRestricted


class Answer(_Tagged, frozen=True):
    pass


class Failed(Answer, frozen=True):
    why: Annotated[str, msgspec.Meta(max_length=1_000)]


class Description(Answer, frozen=True):
    """`servers` are the hosts of the models to which the node sends texts.

    `is_partial`: the ask was for all agents, and the node has users out of the officer's sight.
    """

    holdings: SubjectHoldings
    servers: list[str]
    is_partial: bool = False


class Entries(Answer, frozen=True):
    entries: list[Entry]
    has_more: bool


class Texts(Answer, frozen=True):
    texts: list[Text]
    agents: dict[Id, str]


class Lines(Answer, frozen=True):
    """JSON lines, and the `start` of the next ask if there are more."""

    data: bytes
    next: Count | None = None


class Restrictions(Answer, frozen=True):
    memories: list[RestrictedMemory]
    agents: dict[Id, str]
