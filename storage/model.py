"""Ids and records that all layers use.

Ids are 16 raw bytes in memory and in tables, UUID text in the API, lower hex in signed JSON.
"""

from __future__ import annotations

import hmac
import re
import sys
import unicodedata
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from functools import lru_cache
from hashlib import sha256
from itertools import groupby
from typing import Final, Literal, NamedTuple, Protocol, TypeAlias, overload

import msgspec

from storage.errors import InvalidInput
from storage.users import GENERAL, UserId, UserView

MemoryId: TypeAlias = bytes
AgentId: TypeAlias = bytes
ProjectId: TypeAlias = bytes
NodeId: TypeAlias = bytes
Handle: TypeAlias = bytes  # the pseudonym of a `Scope`
Hlc: TypeAlias = int
"""Stamp of the hybrid logical clock: milliseconds since 1970 << 16 | counter."""

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
MAX_AHEAD: Final = timedelta(hours=24)
"""How far the `created_at` of a memory may be ahead of this node's clock."""
RELATED_FORMAT: Final = 2
"""The `format` of an export's lines that have parts of a graph or a history, and no memory."""
LAST_POSITION: Final = (1 << 31) - 1
ID_BYTES = 16
ID_FORM: Final = "[0-9a-fA-F]{32}|[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
"""Regular expression of an id as text: a UUID with or without dashes."""
_ID: Final = re.compile(ID_FORM)
ITEM: Final = "store-item"
"""The source type of items. The index `memories_items` and the queries of items name it, too."""
PAST: Final = "past:"
"""Begins the source id of an earlier wording of a file's section, which never becomes current."""
UNINDEXED: Final = "unindexed "
"""The searched text of a shared item that has none, since only a memory with a vector travels.

No search may return such an item. The searched text of another item never ends in a space.
"""


class MemoryKind(StrEnum):
    CELL = "cell"  # a memory as an agent stored it
    L1 = "l1"  # summary of a cluster of similar memories
    L2 = "l2"  # summary of similar l1 clusters
    BEACON = "beacon"  # l2 that was stable for 24 h
    AGENT = "agent"  # the description of an agent, whose vector represents its interests


EXEMPT_KINDS = frozenset({MemoryKind.BEACON, MemoryKind.L2, MemoryKind.AGENT})
"""Kinds that are never evicted from the hot graph."""


class Visibility(StrEnum):
    GLOBAL = "global"  # for all agents whose read policy allows it
    PRIVATE = "private"  # for its own agent only
    ARCHIVED = "archived"  # for no agent


class ScopeKind(StrEnum):
    AGENT = "agent"
    PROJECT = "project"
    SELECTION = "selection"  # memories that people selected for an erasure
    USER = "user"  # an end user of one agent or project, see `user_scope.py`


OWNERS: Final = (ScopeKind.AGENT, ScopeKind.PROJECT)
"""Scopes that have a name, and to which memories belong."""


class Scope(msgspec.Struct, frozen=True):
    """What an erasure covers: an agent, a project, or selected memories."""

    kind: ScopeKind
    id: bytes

    @property
    def agent_id(self) -> AgentId | None:
        """The agent's id, None for another scope."""
        return self.id if self.kind is ScopeKind.AGENT else None

    @property
    def project_id(self) -> ProjectId | None:
        """The project's id, None for another scope."""
        return self.id if self.kind is ScopeKind.PROJECT else None

    def handle(self, mesh_key: bytes) -> Handle:
        """The 32-byte pseudonym of the scope in signed erasure records, including fences.

        HMAC-SHA-256(mesh key, kind || 0x00 || id). All members of the mesh have the key, so each
        can match the handle with the ids it knows.
        """
        return scope_handle(mesh_key, self.kind, self.id)


def selection_of(ids: Iterable[MemoryId]) -> Scope:
    """The scope of the given memories; its id is the beginning of SHA-256 over their sorted ids."""
    return Scope(ScopeKind.SELECTION, sha256(b"".join(sorted(set(ids)))).digest()[:ID_BYTES])


def scope_handle(mesh_key: bytes, kind: str, raw_id: bytes) -> Handle:
    """As `Scope.handle`, for an id of any length."""
    return hmac.new(mesh_key, kind.encode("ascii") + b"\x00" + raw_id, sha256).digest()


class ReadPolicy(StrEnum):
    ISOLATED = "isolated"  # an agent reads only its own memories
    SHARED = "shared"  # also the global ones of other agents
    GROUP = "group"  # also the global ones of agents with the same `policy_group`


class SortKey(NamedTuple):
    """The sort key of a memory in lists and exports, for keyset pagination."""

    created_at: datetime
    first_hlc: Hlc
    id: MemoryId

    @property
    def is_in_sequence(self) -> bool:
        """Whether it is a `place_in_sequence`, whose time stands for a position."""
        return self.created_at <= EPOCH + timedelta(microseconds=LAST_POSITION)


@dataclass(frozen=True, slots=True)
class Memory:
    """One row of `memories` without its vector.

    Epochs are those of agent and project at the write.
    """

    id: MemoryId
    kind: MemoryKind
    agent_id: AgentId
    project_id: ProjectId | None
    content: str  # as it was given
    normalized_content: str  # the form compared to detect duplicates
    content_hash: str | None  # SHA-256 of normalized_content, hex; None for summaries
    created_at: datetime
    updated_at: datetime
    origin_node: NodeId  # the node that wrote it
    agent_epoch: int  # from 1
    project_epoch: int  # 0 without a project
    hlc: Hlc  # of the last change: the version, equal on every node
    first_hlc: Hlc = 0  # timestamp of the first write; breaks ties of `created_at`
    hash_version: int = 1
    scope_label: str | None = None  # free text; duplicates are detected within one label
    type: str = "fact"
    tags: tuple[str, ...] = ()
    who: str | None = None  # the speaker
    importance: float = 0.5  # 0 to 1
    pinned: bool = False
    visibility: Visibility = Visibility.GLOBAL
    source_type: str | None = None
    source_id: str | None = None  # id in the system that it came from
    idempotency_key: str | None = None
    seen_count: int = 1  # how often it was stored
    superseded_by: MemoryId | None = None  # what replaced it; its own id if nothing did
    expires_at: datetime | None = None
    deleted_at: datetime | None = None
    announced_at: datetime | None = None  # when its first diff was made for peers
    access_count: int = 0  # how often it was recalled
    updated_by: str = "api"  # actor: api, an agent, a worker or a peer
    storage_form: str | None = None  # whitespace collapsed; None when `content` is the same
    metadata: str | None = None  # a JSON object as text, see `storage/metadata.py`
    sequence: str | None = None  # the conversation or file that it is a part of
    position: int | None = None  # index in `sequence`, from 0
    superseded_at: datetime | None = None  # when it stopped being true
    dated: bool = False  # the caller gave `created_at`; only then is the time part of its identity
    restated_at: datetime | None = None  # when its text was last stored again without a time
    user_id: UserId | None = None  # the end user that it belongs to; None: it is general
    corrects: tuple[MemoryId, ...] = ()  # the memories that it replaces, colleagues' first
    corrected: bool = False  # this node has derived its mark, as from a colleague's correction
    held_from: datetime | None = None  # when its wording came to its place, if after `created_at`
    stated_in: MemoryId | None = None  # for a claim, the text that it quotes
    stated_as: str | None = None  # with `stated_in`, the key of the claim

    @property
    def began_at(self) -> datetime:
        """The first time at which it was true."""
        return max(self.created_at, self.held_from or self.created_at)

    @property
    def successor(self) -> MemoryId | None:
        """The memory that replaced it; None if it is current, or was removed from its file."""
        return None if self.superseded_by == self.id else self.superseded_by

    @property
    def is_ended(self) -> bool:
        """Whether its home has superseded it, which is part of the version that peers get."""
        return self.superseded_by is not None and not self.corrected

    @property
    def stated_at(self) -> datetime:
        """The last time at which it was said to be true."""
        return self.restated_at or self.created_at

    @property
    def searched_text(self) -> str:
        """The text that is indexed and embedded."""
        return self.content if self.storage_form is None else self.storage_form

    @property
    def original(self) -> str | None:
        """The text as given, where it differs from `searched_text`."""
        return None if self.storage_form is None else self.content

    @property
    def place(self) -> SortKey:
        """Its sort key in lists: the cursor for the next page."""
        return SortKey(self.created_at, self.first_hlc, self.id)

    @property
    def place_in_sequence(self) -> SortKey:
        """Its sort key within its sequence; the position is encoded as microseconds since 1970."""
        position = LAST_POSITION if self.position is None else self.position
        return SortKey(EPOCH + timedelta(microseconds=position), self.first_hlc, self.id)

    @property
    def is_shared(self) -> bool:
        """Whether peers may have this version."""
        return (
            self.announced_at is not None
            and self.visibility is Visibility.GLOBAL
            and self.deleted_at is None
        )


class Details(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The rarely used fields of `Memory`, kept separately so that a `Resident` stays small."""

    source_type: str | None = None
    source_id: str | None = None
    sequence: str | None = None
    position: int | None = None
    metadata: str | None = None
    scope_label: str | None = None
    who: str | None = None
    pinned: bool = False
    superseded: bool = False
    expires_ms: int | None = None
    superseded_ms: int | None = None
    restated_ms: int | None = None
    user_id: UserId | None = None
    terms: bytes | None = None  # of a user's resident; see `storage/words/user_words.py`
    is_successor: bool = False  # it replaces other memories
    held_ms: int | None = None

    @classmethod
    def of(cls, memory: Memory) -> Details | None:
        """The details of a memory; None without any."""
        kind = memory.source_type
        sequence = memory.sequence
        found = cls(
            kind and sys.intern(kind),
            memory.source_id,
            sequence and sys.intern(sequence),
            memory.position,
            memory.metadata,
            memory.scope_label and sys.intern(memory.scope_label),
            memory.who and sys.intern(memory.who),
            memory.pinned,
            memory.superseded_by is not None,
            to_ms(memory.expires_at) if memory.expires_at else None,
            to_ms(memory.superseded_at) if memory.superseded_at else None,
            to_ms(memory.restated_at) if memory.restated_at else None,
            memory.user_id,
            is_successor=bool(memory.corrects),
            held_ms=to_ms(memory.held_from) if memory.held_from else None,
        )
        return None if found == NO_DETAILS else found


NO_DETAILS: Final = Details()


class Resident(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The part of a memory that the hot graph keeps in RAM, so that a recall reads no row.

    A msgspec Struct, which is smaller than a dataclass and not tracked by the garbage collector.
    Copy with changes by `msgspec.structs.replace`. Times are milliseconds since 1970; `foreign`
    means that another node wrote the memory.
    """

    id: MemoryId
    kind: MemoryKind
    agent_id: AgentId
    project_id: ProjectId | None
    visibility: Visibility
    content: str
    created_ms: int
    type: str = "fact"
    tags: tuple[str, ...] = ()
    importance: float = 0.5
    foreign: bool = False
    version: Hlc = 0
    updated_ms: int = 0
    details: Details | None = None

    @classmethod
    def of(cls, memory: Memory, node_id: NodeId) -> Resident:
        """The record of a memory on this node; repeated short texts are interned."""
        created_ms = to_ms(memory.created_at)
        updated_ms = to_ms(memory.updated_at)
        is_hidden = memory.storage_form == UNINDEXED
        return cls(
            id=memory.id,
            kind=memory.kind,
            agent_id=memory.agent_id,
            project_id=memory.project_id,
            visibility=Visibility.ARCHIVED if is_hidden else memory.visibility,
            content=memory.content,
            created_ms=created_ms,
            type=sys.intern(memory.type),
            tags=memory.tags,
            importance=memory.importance,
            foreign=memory.origin_node != node_id,
            version=memory.hlc,
            updated_ms=created_ms if updated_ms == created_ms else updated_ms,
            details=Details.of(memory),
        )

    @property
    def user_id(self) -> UserId | None:
        """The end user that it belongs to; None for a general memory."""
        return None if self.details is None else self.details.user_id

    @property
    def superseded(self) -> bool:
        """Whether another memory replaced it."""
        return self.details is not None and self.details.superseded

    @property
    def stated_ms(self) -> int:
        """The last time at which it was said to be true, which tells the newer statement."""
        return (self.details and self.details.restated_ms) or self.created_ms

    @property
    def expires_ms(self) -> int | None:
        """The expiry time in milliseconds since 1970, if any."""
        return None if self.details is None else self.details.expires_ms


@dataclass(frozen=True, slots=True)
class Viewer:
    """The agent on whose behalf a query runs, with the rights that `visible` checks.

    `projects` are the node's projects, in which the agent may read its own memories; `group` are
    the agents of its policy group. Memories of other agents are readable only if their project
    equals `project`, which may be None.
    """

    agent_id: AgentId
    policy: ReadPolicy = ReadPolicy.ISOLATED
    group: frozenset[AgentId] = frozenset()
    projects: frozenset[ProjectId] = frozenset()
    project: ProjectId | None = None
    confined: bool = False
    """Whether its own memories too are readable only in its `project`."""
    users: UserView = GENERAL

    @property
    def user_id(self) -> UserId | None:
        """The end user for whom it reads."""
        return self.users.user_id


class Holder(msgspec.Struct, frozen=True):
    """A peer that has or may have a copy of a memory."""

    memory_id: MemoryId
    peer_id: NodeId
    agent_id: AgentId
    state: str  # possible (sent, no answer), stored, none (not kept) or purged (removed again)


class OutboxItem(msgspec.Struct, frozen=True):
    """A frame that must reach a peer; `subject` is the id of what it is about."""

    id: int
    topic: str
    peer: NodeId
    project_id: ProjectId | None
    subject: bytes
    body: bytes
    attempts: int


class Owned(Protocol):
    """A row that belongs to an agent in a project, and possibly to an end user."""

    @property
    def agent_id(self) -> AgentId: ...
    @property
    def project_id(self) -> ProjectId | None: ...
    @property
    def user_id(self) -> UserId | None: ...


@dataclass(frozen=True, slots=True)
class AgentProfile:
    """An agent that this node hosts; `confined` and `users` are set for one call."""

    id: AgentId
    name: str
    description: str = ""
    read_policy: ReadPolicy = ReadPolicy.ISOLATED
    policy_group: str | None = None
    project_id: ProjectId | None = None
    """The project that all its new memories belong to."""
    confined: bool = False
    """Whether it reads and changes only memories of its project, as with a token of the project."""
    users: UserView = GENERAL
    retired: bool = False
    """Whether it has ended. It then makes no calls, but stays the author of what it has shared."""
    serves_users: bool = False
    """Whether it had been called for a user when its row was read; `UserGuard` knows the rest."""

    @property
    def user_id(self) -> UserId | None:
        """The end user for whom it acts; all its new memories belong to this user."""
        return self.users.user_id

    @property
    def owner(self) -> tuple[AgentId, ProjectId | None, UserId | None]:
        """The agent, project and user of its new memories."""
        return self.id, self.project_id, self.user_id

    def for_user(self, user_id: UserId | None) -> AgentProfile:
        """The agent as it sees the memories of exactly this user, or the general ones for None."""
        return replace(self, users=UserView(user_id, general=user_id is None))

    def owns(self, row: Owned) -> bool:
        """Whether it may change a row."""
        return (
            row.agent_id == self.id
            and (not self.confined or row.project_id == self.project_id)
            and self.users.owns(row.user_id)
        )


def default_visibility(user_id: UserId | None) -> Visibility:
    """The visibility of a new memory unless one is given: a user's is shared only on request."""
    return Visibility.GLOBAL if user_id is None else Visibility.PRIVATE


def make_memory_id(agent_id: AgentId, random: bytes) -> MemoryId:
    """A memory id that no other agent can use in a diff: a UUID of version 8.

    60 bits of the 8 bytes `random`, then 62 bits of a hash of them and the agent's id.
    """
    head = bytes((*random[:6], random[6] & 0x0F | 0x80, random[7]))
    return head + _owner_bits(agent_id, head)


def may_own(agent_id: AgentId, memory_id: MemoryId) -> bool:
    """False when the memory's id was made for another agent; ids of version 4 fit any."""
    if memory_id[6] >> 4 != 8:
        return True
    return memory_id[8:] == _owner_bits(agent_id, memory_id[:8])


def _owner_bits(agent_id: AgentId, head: bytes) -> bytes:
    digest = sha256(b"mnemesh/memory/v1" + agent_id + head).digest()
    return bytes((digest[0] & 0x3F | 0x80, *digest[1:8]))


def position_at(moment: datetime) -> int:
    """The position in a `place_in_sequence`, at most LAST_POSITION."""
    return min((moment - EPOCH) // timedelta(microseconds=1), LAST_POSITION)


@overload
def iso_time(moment: datetime) -> str: ...
@overload
def iso_time(moment: None) -> None: ...
def iso_time(moment: datetime | None) -> str | None:
    """ISO 8601 in UTC with milliseconds and `Z`."""
    if moment is None:
        return None
    return iso_time_ms(to_ms(moment))


def iso_time_ms(milliseconds: int) -> str:
    """`iso_time` for milliseconds since 1970."""
    minutes, within_minute = divmod(milliseconds, 60_000)
    digits = str(100_000 + within_minute)  # the 1 keeps the leading zeros
    return f"{_minute_text(minutes)}:{digits[1:3]}.{digits[3:]}Z"


@lru_cache(maxsize=4_096)
def _minute_text(minutes: int) -> str:
    moment = EPOCH + timedelta(minutes=minutes)
    return moment.isoformat(timespec="minutes").removesuffix("+00:00")


def to_ms(moment: datetime) -> int:
    """Milliseconds since 1970, rounded down."""
    return (moment - EPOCH) // _MILLISECOND


def from_ms(milliseconds: int) -> datetime:
    """The reverse of `to_ms`."""
    return EPOCH + timedelta(milliseconds=milliseconds)


def version_text(stamp: Hlc) -> str:
    """16 hex digits, since JSON numbers are exact up to 2^53 only; sorts like the timestamp."""
    return f"{stamp:016x}"


def id_text(raw: bytes) -> str:
    """UUID text of a 16-byte id."""
    digits = raw.hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def short_id(text: str) -> str:
    """The start of an id's text, which the tools of MCP accept in its place."""
    return text.partition("-")[0]


_MARK: Final = r"(?:[^\x00-\u02ff\w]|[\uff9e\uff9f])"
"""Matches all characters that decompose into combining marks, and some symbols."""
_MANY_MARKS: Final = re.compile(f"(?<!{_MARK}){_MARK}{{32,}}+")


def compose(text: str, form: Literal["NFC", "NFKC"] = "NFC") -> str:
    """`unicodedata.normalize` for untrusted text, with the same result.

    That function orders a run of combining marks in quadratic time and holds the GIL, 20 minutes
    for 1 MiB. So long runs are ordered before.
    """
    if len(text) > 128 and not text.isascii():
        text = _MANY_MARKS.sub(lambda run: _ordered(run[0], form), text)
    return unicodedata.normalize(form, text)


def _ordered(run: str, form: Literal["NFC", "NFKC"]) -> str:
    parts = "".join(unicodedata.normalize("NFD" if form == "NFC" else "NFKD", one) for one in run)
    groups = groupby(parts, lambda one: unicodedata.combining(one) > 0)
    return "".join("".join(sorted(group, key=unicodedata.combining)) for _, group in groups)


def name_key(name: str) -> str:
    """The comparison key of a name; ignores case and Unicode composition."""
    text = name.strip()
    if text.isascii():
        return text.lower()
    return unicodedata.normalize("NFC", compose(text).casefold())


def find_id(text: str) -> bytes | None:
    """The 16 bytes of a UUID with or without dashes; None for any other text."""
    return bytes.fromhex(text.replace("-", "")) if _ID.fullmatch(text) else None


def parse_id(text: str, field_name: str) -> bytes:
    """As `find_id`; raises InvalidInput that names the field for a text that is not an id."""
    found = find_id(text)
    if found is None:
        raise InvalidInput(f"{field_name} is not an id")
    return found
