"""The results of the client's direct methods.

Their fields are generated from the results of the operations, so a new field arrives here by
itself. These classes add the other forms of ids and times, and a short `repr`.
"""

from __future__ import annotations

import json
import uuid
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import msgspec

from mnemesh import types
from mnemesh.client.readable import RawIds, ReadableRepr
from mnemesh.generated import records

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def _milliseconds(moment: datetime) -> int:
    return (moment - _EPOCH) // timedelta(milliseconds=1)


def _json_text(value: dict[str, Any]) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


class _Identified(ReadableRepr):
    """A result with an id."""

    __slots__ = ()
    id: str

    @property
    def raw_id(self) -> bytes:
        """`id` as 16 bytes."""
        return uuid.UUID(self.id).bytes

    def __hash__(self) -> int:
        return hash(self.id)


class _Expiring(_Identified):
    """A memory or an item."""

    __slots__ = ()
    expires_at: datetime | None

    @property
    def expires_ms(self) -> int | None:
        """`expires_at` in milliseconds since 1970."""
        return None if self.expires_at is None else _milliseconds(self.expires_at)


class _Memory(_Expiring):
    """A memory or a hit."""

    __slots__ = ()
    created_at: datetime
    updated_at: datetime
    metadata: dict[str, Any]

    @property
    def created_ms(self) -> int:
        """`created_at` in milliseconds since 1970."""
        return _milliseconds(self.created_at)

    @property
    def updated_ms(self) -> int:
        """`updated_at` in milliseconds since 1970."""
        return _milliseconds(self.updated_at)

    @property
    def metadata_json(self) -> str | None:
        """`metadata` as JSON text; None if it is empty."""
        return _json_text(self.metadata) if self.metadata else None

    def to_dict(self) -> dict[str, Any]:
        """The fields under the names of the attributes, as values that JSON can hold."""
        fields: dict[str, Any] = msgspec.to_builtins(msgspec.structs.asdict(self))  # type: ignore[arg-type]
        return fields | {
            "created_at": self.created_at.isoformat(),
            "created_ms": self.created_ms,
            "updated_ms": self.updated_ms,
            "expires_ms": self.expires_ms,
        }


class MemoryRecord(_Memory, records.MemoryFields, frozen=True):
    """A stored memory. `agent` and `project` are names where the node knows one, else UUIDs."""

    _SHOWN = ("id", "content", "created_at")
    _SHOWN_UNLESS_EMPTY = ("user_id", "who", "tags", "metadata", "superseded_by_id")

    @property
    def superseded_by(self) -> bytes | None:
        """`superseded_by_id` as 16 bytes."""
        return None if self.superseded_by_id is None else uuid.UUID(self.superseded_by_id).bytes

    def to_dict(self) -> dict[str, Any]:
        """The fields under the names of the attributes, as values that JSON can hold."""
        return _Memory.to_dict(self) | {"superseded_by": msgspec.to_builtins(self.superseded_by)}


class Hit(_Memory, records.HitFields, frozen=True, kw_only=True):
    """A memory that matches a query, with its score."""

    around: tuple[MemoryRecord, ...] = ()  # its neighbours in its sequence

    _SHOWN = ("id", "content", "score", "created_at")
    _SHOWN_UNLESS_EMPTY = ("user_id", "who", "tags", "metadata", "outdated", "conflicts_with")


class ItemRecord(_Expiring, records.ItemFields, frozen=True):
    """A stored item."""

    _SHOWN = ("namespace", "key", "value")
    _SHOWN_UNLESS_EMPTY = ("score", "expires_at")

    @property
    def value_json(self) -> str:
        """`value` as JSON text."""
        return _json_text(self.value)

    @property
    def created_at(self) -> datetime:
        """When the key was put first, in UTC."""
        return _EPOCH + timedelta(microseconds=self.created_us)

    @property
    def updated_at(self) -> datetime:
        """When the value changed last, in UTC."""
        return _EPOCH + timedelta(microseconds=self.updated_us)


class HistoryEntry(ReadableRepr, records.EventFields, frozen=True):
    """One event of a memory's history. Texts are None after a permanent deletion."""

    _SHOWN = ("event", "at", "changed_by")
    _SHOWN_UNLESS_EMPTY = ("old_content", "new_content", "reason")

    @property
    def at_ms(self) -> int:
        """`at` in milliseconds since 1970."""
        return _milliseconds(self.at)

    def __hash__(self) -> int:
        return hash((self.memory_id, self.id))


class GraphOperation(_Identified, records.FactFields, frozen=True):
    """A knowledge graph operation that was submitted with a memory."""

    _SHOWN = ("id", "operation", "status")


class Remembered(msgspec.Struct, frozen=True):
    """The stored memory."""

    memory: MemoryRecord
    deduped: bool  # an equal memory existed; its `seen_count` was increased
    merged: tuple[str, ...] = ()  # fields of the existing memory that this call changed
    operations: tuple[GraphOperation, ...] = ()  # one per knowledge graph fact given, in order
    scrubbed: bool = False  # the node has removed credentials or private text

    @property
    def id(self) -> str:
        """The memory's id as UUID text."""
        return self.memory.id


class DraftFault(msgspec.Struct, frozen=True):
    """Why one draft of a batch was not stored."""

    code: str  # stable, for programs
    text: str = msgspec.field(name="error")  # for people
    retryable: bool = False  # the same draft may be stored later


class Outcome(ReadableRepr, msgspec.Struct, frozen=True):
    """The result of one draft of a batch: an id or a fault."""

    id: str | None = None  # None with a fault
    deduped: bool = False  # an equal memory existed
    fault: DraftFault | None = None
    merged: tuple[str, ...] = ()  # fields of the equal memory that the draft changed
    scrubbed: bool = False  # the node has removed credentials or private text

    _SHOWN = ("id",)
    _SHOWN_UNLESS_EMPTY = ("deduped", "merged", "scrubbed", "fault")

    @property
    def raw_id(self) -> bytes | None:
        """`id` as 16 bytes."""
        return None if self.id is None else uuid.UUID(self.id).bytes


class StoredConversation(ReadableRepr, msgspec.Struct, frozen=True):
    """The result of `remember_messages`; a turn is one message."""

    sequence: str  # the conversation's name
    next_position: int  # position of its next turn
    # ids of the turns with a text, in order
    memory_ids: tuple[str, ...] = msgspec.field(name="ids")
    deduped: bool  # all existed already
    scrubbed: int = 0  # messages from which the node has removed credentials or private text

    _SHOWN = ("sequence", "next_position", "memory_ids", "deduped")
    _SHOWN_UNLESS_EMPTY = ("scrubbed",)

    @property
    def memories(self) -> tuple[bytes, ...]:
        """`memory_ids` as 16 bytes each."""
        return RawIds.of(self.memory_ids)


class AskedNode(msgspec.Struct, frozen=True):
    """A member node that was queried."""

    node: str  # its id, 32 hex digits
    status: str  # `answered`, `late`, or why it did not answer
    bound: float  # its best possible score, estimated from its digest (content summary)
    ms: int  # milliseconds until its answer, or until the query ended
    hits: int  # number of hits that it returned


class HitSource(msgspec.Struct, frozen=True):
    """Where a hit comes from."""

    home: str  # id of the node that owns its agent
    via: tuple[str, ...] = ()  # ids of the members that returned it; empty: local only
    verified: bool = True  # whether the signature of its agent was checked


class MeshReport(msgspec.Struct, frozen=True):
    """The project members that a recall queried."""

    members: int = 0  # live members of the project, excluding this node
    asked: tuple[AskedNode, ...] = ()
    partial: bool = False  # hits may be missing: a member did not answer, or could not be asked
    reason: str | None = None  # why no member was queried
    sources: tuple[HitSource, ...] = ()  # of each hit, in their order
    unreachable: int = 0  # members that could not be asked

    @property
    def answered(self) -> int:
        """How many of the asked members answered."""
        return sum(each.status == "answered" for each in self.asked)

    @property
    def late(self) -> tuple[AskedNode, ...]:
        """The asked members that did not answer."""
        return tuple(each for each in self.asked if each.status != "answered")


class Constraint(records.RuleFields, frozen=True):
    """A knowledge graph rule about an entity that the query names."""


class Answer(ReadableRepr, msgspec.Struct, frozen=True):
    """The hits of a recall, best first."""

    hits: tuple[Hit, ...]
    degraded: tuple[str, ...] = ()  # searches that failed or were late
    weak: bool = False  # there are matches, but all score below `search.min_score`
    mesh: MeshReport | None = None  # if peers were searched: which, and each hit's source
    constraints: tuple[Constraint, ...] = ()  # knowledge graph rules, independent of the hits
    # per hit: its entity, aspect (topic) and claim (statement) in the graph, or empty
    claims: tuple[str, ...] = ()
    around: tuple[tuple[MemoryRecord, ...], ...] = ()  # per hit: adjacent turns or file parts
    signals: tuple[dict[str, float], ...] = ()  # with `explain`, per hit: the shares of its score
    meta: types.RecallMeta | None = None  # the stages of the search, and their times

    _SHOWN = ("hits",)
    _SHOWN_UNLESS_EMPTY = ("degraded", "weak", "mesh", "constraints", "claims", "around", "signals")

    @property
    def partial(self) -> bool:
        """Whether hits may be missing."""
        return bool(self.degraded)

    def __eq__(self, other: object) -> bool:
        """Equal answers may differ in `meta`, which has the times of their searches."""
        names = (name for name in self.__struct_fields__ if name != "meta")
        return isinstance(other, Answer) and all(
            getattr(self, name) == getattr(other, name) for name in names
        )

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(self.hits)


class ListedPage(msgspec.Struct, frozen=True):
    """A page of the results of `list`."""

    memories: tuple[MemoryRecord, ...]
    # for the next page; None: this is the last
    cursor: str | None = msgspec.field(default=None, name="nextCursor")


class Forgotten(ReadableRepr, msgspec.Struct, frozen=True):
    """The result of `forget`."""

    forgotten_ids: tuple[str, ...] = msgspec.field(name="forgotten")  # forgotten by this call
    already_ids: tuple[str, ...] = msgspec.field(name="already")  # forgotten earlier
    held_ids: tuple[str, ...] = msgspec.field(default=(), name="held")  # kept by a legal hold
    current_again: tuple[str, ...] = ()  # the ids of what they had replaced

    _SHOWN = ("forgotten_ids", "already_ids")
    _SHOWN_UNLESS_EMPTY = ("held_ids", "current_again")

    @property
    def forgotten(self) -> tuple[bytes, ...]:
        """`forgotten_ids` as 16 bytes each."""
        return RawIds.of(self.forgotten_ids)

    @property
    def already(self) -> tuple[bytes, ...]:
        """`already_ids` as 16 bytes each."""
        return RawIds.of(self.already_ids)


class Deleted(ReadableRepr, msgspec.Struct, frozen=True):
    """The result of `delete`."""

    deleted_ids: tuple[str, ...] = msgspec.field(name="deleted")  # deleted by this call
    already_ids: tuple[str, ...] = msgspec.field(name="already")  # deleted earlier
    current_again: tuple[str, ...] = ()  # the ids of what they had replaced

    _SHOWN = ("deleted_ids", "already_ids")
    _SHOWN_UNLESS_EMPTY = ("current_again",)

    @property
    def deleted(self) -> tuple[bytes, ...]:
        """`deleted_ids` as 16 bytes each."""
        return RawIds.of(self.deleted_ids)

    @property
    def already(self) -> tuple[bytes, ...]:
        """`already_ids` as 16 bytes each."""
        return RawIds.of(self.already_ids)


class FoundMany(ReadableRepr, msgspec.Struct, frozen=True):
    """Memories in the order of the ids that were asked for."""

    memories: tuple[MemoryRecord, ...]
    missing_ids: tuple[str, ...] = msgspec.field(name="missing")  # those that the agent cannot read

    _SHOWN = ("memories", "missing_ids")

    @property
    def missing(self) -> tuple[bytes, ...]:
        """`missing_ids` as 16 bytes each."""
        return RawIds.of(self.missing_ids)


class Delivery(msgspec.Struct, frozen=True):
    """A memory of another agent that concerns this one."""

    seq: int  # increases; `watch(after=seq)` resumes here
    memory: MemoryRecord

    @property
    def id(self) -> str:
        """The memory's id as UUID text."""
        return self.memory.id


class Removal(msgspec.Struct, frozen=True):
    """The notice that a delivered memory is gone, or no longer passes the watch's filters."""

    seq: int  # as that of a delivery
    id: str  # of the memory, as UUID text

    @property
    def memory(self) -> None:
        """A notice has no text, which tells it from a `Delivery`."""
