"""The arguments of the client's methods that are records: drafts, filters and changes. No IO."""

from __future__ import annotations

from typing import Any, Final

import msgspec


class Value(msgspec.Struct, frozen=True, omit_defaults=True):
    """An argument; `api_fields.py` turns it into the JSON of an operation."""


class Default(str):
    """The default of an argument where it differs from the same text given by the caller.

    A memory's is left out of the request, which leaves the choice to the node.
    """

    __slots__ = ()


DEFAULT_VISIBILITY: Final = Default("global")
"""The default visibility: `global`, but `private` for a memory of an end user."""
DEFAULT_ITEM_VISIBILITY: Final = Default("private")
"""`private`, but `global` for a shared item."""


class MemoryDraft(Value, frozen=True):
    """A memory to store."""

    content: str  # UTF-8, at most 1 MiB
    project: str | None = None  # name or UUID of the project to share it in; None: not shared
    type: str = "fact"  # any word
    tags: tuple[str, ...] = ()  # at most 64
    who: str | None = None  # the person or agent that said it
    importance: float = 0.5  # 0 to 1
    pinned: bool = False  # a flag for filters
    # `global`, or `private`: for this agent only, never sent to peers. The default is `private` for
    # the memory of an end user, and `global` otherwise
    visibility: str | None = DEFAULT_VISIBILITY
    scope: str | None = None  # label for filters; equal texts in two scopes are two memories
    source_type: str | None = None  # kind of its source, such as `file`
    source_id: str | None = None  # id at its source; another text replaces the stored one
    idempotency_key: str | None = None  # a retry returns the memory; other drafts are refused
    ttl_ms: int | None = None  # time to live, from now
    created_ms: int | None = None  # None: now
    vector: bytes | None = None  # of the node's model; None: the node computes it
    metadata: str | None = None  # a JSON object as text, at most 16 KiB
    sequence: str | None = None  # the conversation or file that it is a part of
    position: int | None = None  # index in the sequence, from 0
    replaces: tuple[str, ...] = ()  # ids as UUID text
    user_id: str | None = None  # the end user that it belongs to
    scrub: bool | None = None  # remove credentials and private text; None: only from turns


class ChatMessage(Value, frozen=True):
    """A turn of a conversation."""

    role: str  # such as `user` or `assistant`
    content: str = ""  # if blank, takes a position but is not stored
    name: str | None = None  # of the speaker; None: the role
    created_ms: int | None = None  # None: that of the draft


class RecallFilters(Value, frozen=True):
    """Conditions for hits; all must hold. A list matches on any value, `tags` only on all."""

    agent: tuple[str, ...] = ()  # names or UUIDs of the agents that stored them
    project: tuple[str, ...] = ()  # names or UUIDs
    kind: tuple[str, ...] = ()  # as in MemoryRecord
    type: tuple[str, ...] = ()  # as in the draft
    tags: tuple[str, ...] = ()  # as in the draft
    who: tuple[str, ...] = ()  # as in the draft
    since_ms: int | None = None  # created then or later
    until_ms: int | None = None  # created before
    importance_min: float | None = None  # 0 to 1
    pinned: bool | None = None  # None: both
    visibility: str | None = None  # `global` or `private`
    scope: str | None = None  # as in the draft
    source_type: str | None = None  # as in the draft
    source_id: str | None = None  # as in the draft
    sequence: str | None = None  # as in the draft
    metadata: str | None = None  # values, or comparisons such as `$gte`, by key; JSON text
    as_of_ms: int | None = None  # true at that time, even if superseded later
    # filters without a field above, and times without a zone, by their names in the HTTP API
    others: tuple[tuple[str, Any], ...] = ()


class MemoryChanges(Value, frozen=True):
    """The new values that `modify` takes as keywords; None keeps the old one."""

    content: str | None = None  # the new text
    type: str | None = None  # a label such as `fact`
    tags: tuple[str, ...] | None = None  # replaces all tags
    add_tags: tuple[str, ...] = ()  # tags to add
    remove_tags: tuple[str, ...] = ()  # tags to remove
    importance: float | None = None  # 0 to 1
    pinned: bool | None = None  # a flag for filters
    visibility: str | None = None  # `global`, `private`, or `archived`: hidden from all agents
    metadata: str | None = None  # replaces the whole object; `modify` takes a dict


class ItemKey(Value, frozen=True):
    """The namespace and key of an item, an entry of the key-value store."""

    namespace: tuple[str, ...]  # without dots
    key: str


class ItemDraft(Value, frozen=True):
    """An item to store; it replaces any item under the same key."""

    namespace: tuple[str, ...]  # without dots
    key: str
    value: str  # a JSON object as text, at most 1 MiB
    index: tuple[str, ...] | None = None  # see `Client.put_item`
    ttl_ms: int | None = None  # time to live, from now
