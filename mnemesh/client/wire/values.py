"""Structs nested in messages of a node's binary API; `messages.py` has the encoding. No IO."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Annotated, Any, Final, TypeAlias, cast

import msgspec
from msgspec import Meta

from mnemesh.client.wire.readable import ReadableRepr, id_text, utc_time

RawId: TypeAlias = Annotated[bytes, Meta(min_length=16, max_length=16)]
Vector: TypeAlias = Annotated[bytes, Meta(min_length=4, max_length=4 * 8192)]
Text: TypeAlias = Annotated[str, Meta(max_length=1 << 20)]
Label: TypeAlias = Annotated[str, Meta(max_length=512)]
Labels: TypeAlias = Annotated[tuple[Label, ...], Meta(max_length=64)]
Milliseconds: TypeAlias = Annotated[int, Meta(ge=0, le=1 << 47)]
JsonText: TypeAlias = Annotated[str, Meta(max_length=32 << 10)]
ItemLabels: TypeAlias = Annotated[
    tuple[Annotated[str, Meta(min_length=1, max_length=256)], ...], Meta(max_length=32)
]
Position: TypeAlias = Annotated[int, Meta(ge=0, le=(1 << 31) - 1)]


class Part(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, gc=False):
    """A group of fields inside a message."""


class Default(str):
    """The default of an argument where it differs from the same text given by the caller.

    A memory's is sent as None, which leaves the choice to the node.
    """

    __slots__ = ()


DEFAULT_VISIBILITY: Final = Default("global")
"""The default visibility: `global`, but `private` for a memory of an end user."""
DEFAULT_ITEM_VISIBILITY: Final = Default("private")
"""`private`, but `global` for a shared item."""


class MemoryDraft(Part, frozen=True):
    """A memory to store."""

    content: Text  # UTF-8, at most 1 MiB
    project: Label | None = None  # name or UUID of the project to share it in; None: not shared
    type: Label = "fact"  # any word
    tags: Labels = ()  # at most 64
    who: Label | None = None  # the person or agent that said it
    importance: float = 0.5  # 0 to 1
    pinned: bool = False  # a flag for filters
    # `global`, or `private`: for this agent only, never sent to peers. The default is `private` for
    # the memory of an end user, and `global` otherwise
    visibility: Label | None = DEFAULT_VISIBILITY
    scope: Label | None = None  # label for filters; equal texts in two scopes are two memories
    source_type: Label | None = None  # kind of its source, such as `file`
    source_id: Label | None = None  # id at its source; another text replaces the stored one
    idempotency_key: Label | None = None  # a retry returns the memory; other drafts are refused
    ttl_ms: Annotated[int, Meta(ge=1, le=1 << 42)] | None = None  # time to live, from now
    created_ms: Milliseconds | None = None  # None: now
    vector: Vector | None = None  # of the node's model; None: the node computes it
    metadata: JsonText | None = None  # a JSON object as text, at most 16 KiB
    sequence: Label | None = None  # the conversation or file that it is a part of
    position: Position | None = None  # index in the sequence, from 0
    replaces: Annotated[tuple[Label, ...], Meta(max_length=500)] = ()  # ids as UUID text
    user_id: Label | None = None  # the end user that it belongs to
    scrub: bool | None = None  # remove credentials and private text; None: only from turns


class GraphOperation(ReadableRepr, Part, frozen=True):
    """A knowledge graph operation that was submitted with a memory."""

    raw_id: bytes  # of its entry in the log of graph operations (a proposal)
    operation: str  # such as `add_claim_value`
    status: str  # `pending`, `applied`, or the decision on an equal proposal for the same text

    _SHOWN = ("id", "operation", "status")

    @property
    def id(self) -> str:
        """The id of the proposal as UUID text."""
        return id_text(self.raw_id)


class ChatMessage(Part, frozen=True):
    """A turn of a conversation."""

    role: Label  # such as `user` or `assistant`
    content: Text = ""  # if blank, takes a position but is not stored
    name: Label | None = None  # of the speaker; None: the role
    created_ms: Milliseconds | None = None  # None: that of the draft


class RecallFilters(Part, frozen=True):
    """Conditions for hits; all must hold. A list matches on any value, `tags` only on all."""

    agent: Labels = ()  # names or UUIDs of the agents that stored them
    project: Labels = ()  # names or UUIDs
    kind: Labels = ()  # as in MemoryRecord
    type: Labels = ()  # as in the draft
    tags: Labels = ()  # as in the draft
    who: Labels = ()  # as in the draft
    since_ms: Milliseconds | None = None  # created then or later
    until_ms: Milliseconds | None = None  # created before
    importance_min: float | None = None  # 0 to 1
    pinned: bool | None = None  # None: both
    visibility: Label | None = None  # `global` or `private`
    scope: Label | None = None  # as in the draft
    source_type: Label | None = None  # as in the draft
    source_id: Label | None = None  # as in the draft
    sequence: Label | None = None  # as in the draft
    metadata: JsonText | None = None  # values, or `$eq $ne $gt $gte $lt $lte`, by key; JSON text
    as_of_ms: Milliseconds | None = None  # true at that time, even if superseded later


class MemoryChanges(Part, frozen=True):
    """The new values that `modify` takes as keywords; None keeps the old one."""

    content: Text | None = None  # the new text
    type: Label | None = None  # a label such as `fact`
    tags: Labels | None = None  # replaces all tags
    add_tags: Labels = ()  # tags to add
    remove_tags: Labels = ()  # tags to remove
    importance: float | None = None  # 0 to 1
    pinned: bool | None = None  # a flag for filters
    visibility: Label | None = None  # `global`, `private`, or `archived`: hidden from all agents
    metadata: JsonText | None = None  # replaces the whole object; `modify` takes a dict


class _MemoryAccessors(ReadableRepr):
    """Accessors that convert a memory's wire fields to Python types."""

    __slots__ = ()
    raw_id: bytes
    created_ms: int
    updated_ms: int
    expires_ms: int | None
    metadata_json: str | None

    @property
    def id(self) -> str:
        """The id as UUID text, as in the HTTP API."""
        return id_text(self.raw_id)

    @property
    def created_at(self) -> datetime:
        """When it was created, in UTC."""
        return utc_time(self.created_ms)

    @property
    def updated_at(self) -> datetime:
        """When it was last changed, in UTC."""
        return utc_time(self.updated_ms)

    @property
    def expires_at(self) -> datetime | None:
        """When it expires, in UTC; None if it never does."""
        return None if self.expires_ms is None else utc_time(self.expires_ms)

    @property
    def metadata(self) -> dict[str, Any]:
        """The metadata as a dict."""
        found: dict[str, Any] = json.loads(self.metadata_json or "{}")
        return found

    def to_dict(self) -> dict[str, Any]:
        """The fields as values that JSON can hold, with `id`, `created_at` and `metadata`."""
        fields = msgspec.structs.asdict(cast("msgspec.Struct", self))
        del fields["raw_id"], fields["metadata_json"]
        read = {"created_at": self.created_at.isoformat(), "metadata": self.metadata}
        return {"id": self.id, **msgspec.to_builtins(fields), **read}


class GeneralRecord(_MemoryAccessors, Part, frozen=True):
    """What the node sends of a memory without a user, since older clients refuse further fields."""

    raw_id: bytes  # `id` as 16 bytes
    # `cell`: a memory as stored; `l1`: a summary of similar memories; `l2`: a summary of similar
    # `l1`; `beacon`: an `l2` that was unchanged for a day
    kind: str
    agent: str  # the agent that stored it
    content: str  # its text
    type: str  # a label such as `fact`
    tags: tuple[str, ...]  # labels for filters
    importance: float  # 0 to 1
    pinned: bool  # a flag for filters
    visibility: str  # `global`, `private` or `archived`
    created_ms: int  # see `created_at`
    updated_ms: int  # see `updated_at`
    project: str | None = None  # the project that it is shared in
    scope: str | None = None  # a label within which duplicates are detected
    who: str | None = None  # the person or agent that said it
    source_type: str | None = None  # the kind of its source, such as `file`
    source_id: str | None = None  # its id at that source
    idempotency_key: str | None = None  # the key that it was stored with
    expires_ms: int | None = None  # see `expires_at`
    seen_count: int = 1  # how often it was remembered
    superseded_by: bytes | None = None  # `superseded_by_id` as 16 bytes
    foreign: bool = False  # from another node
    version: str = ""  # of the last change, equal on every node; sorts by time
    metadata_json: str | None = None  # see `metadata`
    sequence: str | None = None  # the conversation or file that it is a part of
    position: int | None = None  # its index in that sequence, from 0
    agent_name: str | None = None  # display name, also for another node's agent

    _SHOWN = ("id", "content", "created_at")

    @property
    def superseded_by_id(self) -> str | None:
        """The id of the memory that replaces this one, as UUID text."""
        return None if self.superseded_by is None else id_text(self.superseded_by)

    def to_dict(self) -> dict[str, Any]:
        """The fields as values that JSON can hold, with ids as text and `metadata` as a dict."""
        return {**super().to_dict(), "superseded_by_id": self.superseded_by_id}


class MemoryRecord(GeneralRecord, frozen=True):
    """A stored memory. `agent` and `project` are names where the node knows one, else UUIDs."""

    user_id: str | None = None  # the end user that it belongs to

    _SHOWN_UNLESS_EMPTY = ("user_id", "who", "tags", "metadata", "superseded_by_id")


class GeneralHit(_MemoryAccessors, Part, frozen=True):
    """The fields of a hit without a user in the first version of the protocol."""

    score: float  # 0 to 1, weighted sum of `cosine` and `words`
    source: str  # what found it: `vector`, `text`, `hybrid` for both, or `graph`
    tier: str  # `hot`: in the in-memory index, `cold`: in PostgreSQL
    cosine: float  # similarity of the vectors
    words: float  # score of the full-text search, 0 to 1
    raw_id: bytes
    content: str
    kind: str
    agent: str
    type: str
    tags: tuple[str, ...]
    importance: float
    pinned: bool
    foreign: bool
    created_ms: int
    project: str | None = None
    scope: str | None = None
    who: str | None = None
    expires_ms: int | None = None
    version: str = ""
    visibility: str = "global"
    updated_ms: int = 0
    source_type: str | None = None
    source_id: str | None = None
    metadata_json: str | None = None
    sequence: str | None = None
    position: int | None = None
    agent_name: str | None = None

    _SHOWN = ("id", "content", "score", "created_at")


class UserHit(GeneralHit, frozen=True):
    """The fields of a user's hit in the first version of the protocol."""

    user_id: str | None = None


class Hit(UserHit, frozen=True):
    """A memory that matches a query, with its score."""

    node: str | None = None  # the name of the other node whose agent wrote it
    # 0 to 1; unlike `score`, it compares between queries. None from a node before release 0.4
    relevance: float | None = None

    _SHOWN_UNLESS_EMPTY = ("user_id", "who", "tags", "metadata")


class Users(Part, frozen=True):
    """Whose memories a request sees."""

    user_id: Label | None = None  # it acts for this end user
    include_general: bool = True  # it also sees memories without a user
    all_users: bool = False  # needs the permission `all_users`
    is_general: bool = False  # it is a write that has no user on purpose


class AskedNode(Part, frozen=True):
    """A member node that was queried."""

    node: str  # its id, 32 hex digits
    status: str  # `answered`, `late`, or why it did not answer
    bound: float  # its best possible score, estimated from its digest (content summary)
    ms: int  # milliseconds until its answer, or until the query ended
    hits: int  # number of hits that it returned


class HitSource(Part, frozen=True):
    """Where a hit comes from."""

    home: str  # id of the node that owns its agent
    via: tuple[str, ...] = ()  # ids of the members that returned it; empty: local only
    verified: bool = True  # whether the signature of its agent was checked


class MeshReport(Part, frozen=True):
    """The project members that a recall queried."""

    members: int = 0  # live members of the project, excluding this node
    asked: tuple[AskedNode, ...] = ()
    partial: bool = False  # hits may be missing: a member did not answer, or could not be asked
    reason: str | None = None  # why no member was queried
    sources: tuple[HitSource, ...] = ()  # of each hit, in their order

    @property
    def answered(self) -> int:
        """How many of the asked members answered."""
        return sum(each.status == "answered" for each in self.asked)

    @property
    def late(self) -> tuple[AskedNode, ...]:
        """The asked members that did not answer."""
        return tuple(each for each in self.asked if each.status != "answered")


class Constraint(Part, frozen=True):
    """A knowledge graph rule about an entity that the query names."""

    entity: str  # the entity's name
    content: str


class ItemKey(Part, frozen=True):
    """The namespace and key of an item, an entry of the key-value store."""

    namespace: ItemLabels  # without dots
    key: Annotated[str, Meta(min_length=1, max_length=256)]


class ItemDraft(Part, frozen=True):
    """An item to store; it replaces any item under the same key."""

    namespace: ItemLabels  # without dots
    key: Annotated[str, Meta(min_length=1, max_length=256)]
    value: Text  # a JSON object as text, at most 1 MiB
    index: Annotated[tuple[Label, ...], Meta(max_length=32)] | None = None  # see `Client.put_item`
    ttl_ms: Annotated[int, Meta(ge=1, le=1 << 42)] | None = None  # time to live, from now


class ItemRecord(ReadableRepr, Part, frozen=True):
    """A stored item."""

    namespace: tuple[str, ...]
    key: str
    value_json: str  # see `value`
    raw_id: bytes  # id of the underlying memory
    created_us: int  # microseconds since 1970
    updated_us: int
    expires_ms: int | None = None  # None: never
    score: float | None = None  # its cosine to the query of a search

    _SHOWN = ("namespace", "key", "value")
    _SHOWN_UNLESS_EMPTY = ("score", "expires_at")

    @property
    def value(self) -> dict[str, Any]:
        """The object that was put."""
        found: dict[str, Any] = json.loads(self.value_json)
        return found

    @property
    def id(self) -> str:
        """The id of the underlying memory, as UUID text."""
        return id_text(self.raw_id)

    @property
    def created_at(self) -> datetime:
        """When the key was put first, in UTC."""
        return datetime.fromtimestamp(self.created_us / 1_000_000, UTC)

    @property
    def updated_at(self) -> datetime:
        """When the value changed last, in UTC."""
        return datetime.fromtimestamp(self.updated_us / 1_000_000, UTC)

    @property
    def expires_at(self) -> datetime | None:
        """When it expires, in UTC; None if it never does."""
        return None if self.expires_ms is None else utc_time(self.expires_ms)


class HistoryEntry(ReadableRepr, Part, frozen=True):
    """One event of a memory's history. Texts are None after a permanent deletion."""

    # `created`, `updated`, `deleted` (also for a forget), `recovered`, or `none` for a duplicate
    event: str
    at_ms: int
    changed_by: str  # agent, token or worker
    old_content: str | None = None
    new_content: str | None = None
    reason: str | None = None

    _SHOWN = ("event", "at", "changed_by")
    _SHOWN_UNLESS_EMPTY = ("old_content", "new_content", "reason")

    @property
    def at(self) -> datetime:
        """When the event happened, in UTC."""
        return utc_time(self.at_ms)


class DraftFault(Part, frozen=True):
    """Why one draft of a batch was not stored."""

    code: str  # stable, for programs
    text: str  # for people
    retryable: bool = False  # the same draft may be stored later


class Outcome(ReadableRepr, Part, frozen=True):
    """The result of one draft of a batch: an id or a fault."""

    raw_id: bytes | None = None  # None with a fault
    deduped: bool = False  # an equal memory existed
    fault: DraftFault | None = None
    merged: tuple[str, ...] = ()  # fields of the equal memory that the draft changed
    scrubbed: bool = False  # the node has removed credentials or private text

    _SHOWN = ("id",)
    _SHOWN_UNLESS_EMPTY = ("deduped", "merged", "scrubbed", "fault")

    @property
    def id(self) -> str | None:
        """The id as UUID text."""
        return None if self.raw_id is None else id_text(self.raw_id)
