"""Results of the client's calls."""

from __future__ import annotations

import msgspec

from mnemesh.client.wire.readable import ReadableRepr, texts_of
from mnemesh.client.wire.values import Constraint, GraphOperation, Hit, MemoryRecord, MeshReport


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


class StoredConversation(ReadableRepr, msgspec.Struct, frozen=True):
    """The result of `remember_messages`; a turn is one message."""

    sequence: str  # the conversation's name
    next_position: int  # position of its next turn
    memories: tuple[bytes, ...]  # ids of the turns with a text, 16 bytes each, in order
    deduped: bool  # all existed already
    scrubbed: int = 0  # messages from which the node has removed credentials or private text

    _SHOWN = ("sequence", "next_position", "memory_ids", "deduped")
    _SHOWN_UNLESS_EMPTY = ("scrubbed",)

    @property
    def memory_ids(self) -> tuple[str, ...]:
        """The ids of the turns with a text, in order, as UUID text."""
        return texts_of(self.memories)


class Answer(ReadableRepr, msgspec.Struct, frozen=True):
    """The hits of a recall, best first."""

    hits: tuple[Hit, ...]
    degraded: tuple[str, ...] = ()  # searches that failed or were late; `size`: hits were cut off
    weak: bool = False  # there are matches, but all score below `search.min_score`
    mesh: MeshReport | None = None  # if peers were searched: which, and each hit's source
    constraints: tuple[Constraint, ...] = ()  # knowledge graph rules, independent of the hits
    # per hit: its entity, aspect (topic) and claim (statement) in the graph, or empty
    claims: tuple[str, ...] = ()
    around: tuple[tuple[MemoryRecord, ...], ...] = ()  # per hit: adjacent turns or file parts
    signals: tuple[dict[str, float], ...] = ()  # with `explain`, per hit: the shares of its score

    _SHOWN = ("hits",)
    _SHOWN_UNLESS_EMPTY = ("degraded", "weak", "mesh", "constraints", "claims", "around", "signals")

    @property
    def partial(self) -> bool:
        """Whether hits may be missing."""
        return bool(self.degraded)


class ListedPage(msgspec.Struct, frozen=True):
    """A page of the results of `list`."""

    memories: tuple[MemoryRecord, ...]
    cursor: str | None = None  # for the next page; None: this is the last


class Forgotten(ReadableRepr, msgspec.Struct, frozen=True):
    """The result of `forget`."""

    forgotten: tuple[bytes, ...]  # `forgotten_ids` as 16 bytes each
    already: tuple[bytes, ...]  # `already_ids` as 16 bytes each

    _SHOWN = ("forgotten_ids", "already_ids")

    @property
    def forgotten_ids(self) -> tuple[str, ...]:
        """The ids that this call has forgotten, as UUID text."""
        return texts_of(self.forgotten)

    @property
    def already_ids(self) -> tuple[str, ...]:
        """The ids that were forgotten earlier, as UUID text."""
        return texts_of(self.already)


class Deleted(ReadableRepr, msgspec.Struct, frozen=True):
    """The result of `delete`."""

    deleted: tuple[bytes, ...]  # `deleted_ids` as 16 bytes each
    already: tuple[bytes, ...]  # `already_ids` as 16 bytes each

    _SHOWN = ("deleted_ids", "already_ids")

    @property
    def deleted_ids(self) -> tuple[str, ...]:
        """The ids that this call has deleted, as UUID text."""
        return texts_of(self.deleted)

    @property
    def already_ids(self) -> tuple[str, ...]:
        """The ids that were deleted earlier, as UUID text."""
        return texts_of(self.already)


class FoundMany(ReadableRepr, msgspec.Struct, frozen=True):
    """Memories in the order of the ids that were asked for."""

    memories: tuple[MemoryRecord, ...]
    missing: tuple[bytes, ...]  # ids, 16 bytes each, that the agent cannot read

    _SHOWN = ("memories", "missing_ids")

    @property
    def missing_ids(self) -> tuple[str, ...]:
        """The ids that the agent cannot read, as UUID text."""
        return texts_of(self.missing)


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
