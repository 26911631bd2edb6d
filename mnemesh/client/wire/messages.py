"""The messages of the agent port, a node's binary API for its agents.

Every message is a msgpack array with its tag first and then its fields in this order. Tags are
never reused, and new fields are only added at the end. Ids are 16 raw bytes, times are milliseconds
since 1970, vectors are little-endian float32. Numbers and lengths outside the limits are refused.

A connection begins with `Hello` and `Welcome`. Each request has an `id`, which its reply repeats;
replies can arrive in any order. No IO.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal, TypeAlias

import msgspec
from msgspec import Meta

from mnemesh.client.wire.readable import ReadableRepr
from mnemesh.client.wire.values import (
    ChatMessage,
    Constraint,
    GraphOperation,
    HistoryEntry,
    Hit,
    ItemDraft,
    ItemKey,
    ItemLabels,
    ItemRecord,
    JsonText,
    Label,
    MemoryChanges,
    MemoryDraft,
    MemoryRecord,
    MeshReport,
    Outcome,
    RawId,
    RecallFilters,
    Users,
    Vector,
)

VERSION: Final = 5
REWIND_VERSION: Final = 5
REMOVALS_VERSION: Final = 5
"""The first protocol with `Rewind`, `WatchWithRemovals` and their replies, that of release 0.8."""
WISH_VERSION: Final = 4
"""The first protocol with `WatchFor`, `WatchingAfterGap` and `ForAgent`, that of release 0.7."""
TIMED_VERSION: Final = 3
"""The first protocol with `Timed`, `TimedWelcome` and `Late`, that of release 0.6."""
FIRST_VERSION: Final = 1
"""The protocol of release 0.3 and earlier, whose hits have no `relevance`. Nodes and clients still
speak it with a partner that knows no other."""
MAX_FRAME: Final = 2 << 20
"""Maximum bytes of a message."""
MAX_HELLO: Final = 16 << 10
"""Maximum bytes of a message before the caller is authenticated."""
MAX_BATCH: Final = 500
"""Maximum memories or items per request."""
MAX_CREDIT: Final = 1_000
"""Maximum flow-control credit that a subscription grants at once, in `Delivery` messages."""

RequestId: TypeAlias = Annotated[int, Meta(ge=1, le=(1 << 32) - 1)]
Sequence: TypeAlias = Annotated[int, Meta(ge=0, le=(1 << 63) - 1)]
Reason: TypeAlias = Annotated[str, Meta(max_length=1024)]
Ids: TypeAlias = Annotated[tuple[RawId, ...], Meta(min_length=1, max_length=MAX_BATCH)]


class Message(
    msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag_field="t"
):
    """A message; the first element of its array is its tag."""


# --- from the agent ---------------------------------------------------------------------------


class Hello(Message, tag=1, frozen=True):
    """The first frame: version, agent and credentials. At most 16 KiB."""

    version: Annotated[int, Meta(ge=1, le=1 << 16)]  # of the protocol, VERSION
    agent: Label | None = None  # name or UUID; None: that of the token, or the node's own
    token: Annotated[str, Meta(max_length=8192)] | None = None  # None: node's OS user only


class Remember(Message, tag=2, frozen=True):
    """Store one memory; the reply is `Remembered`."""

    id: RequestId
    draft: MemoryDraft
    # `entities`, `claims`, `links`, `apply` and `hints` as in the HTTP API, as JSON text
    facts: Annotated[str, Meta(max_length=1 << 18)] | None = None


class RememberBatch(Message, tag=3, frozen=True):
    """Store 1 to 500 memories in one commit; the reply is `BatchRemembered`."""

    id: RequestId
    drafts: Annotated[tuple[MemoryDraft, ...], Meta(min_length=1, max_length=MAX_BATCH)]


class Recall(Message, tag=4, frozen=True):
    """Search memories by text or by vector; the reply is `Answer`."""

    id: RequestId
    query: Annotated[str, Meta(max_length=16 << 10)] = ""  # characters
    vector: Vector | None = None  # of the node's model; replaces the embedding of `query`
    limit: Annotated[int, Meta(ge=1, le=50)] = 10  # hits
    fast: bool = False  # search by vector alone
    superseded: bool = False  # also memories that newer ones replace
    filters: RecallFilters | None = None
    deadline_ms: Annotated[int, Meta(ge=1, le=60_000)] | None = None  # partial hits after it
    # `local`; `mesh`: ask members of the project, too; `auto`: only if the local hits are weak. The
    # reply is then `MeshAnswer`. None: the node's setting
    reach: Literal["local", "auto", "mesh"] | None = None
    # neighbours to return on each side of a hit in its sequence; if > 0, see `AroundAnswer`
    around: Annotated[int, Meta(ge=0, le=3)] = 0
    # from when "yesterday" counts: ISO 8601 with an offset, an IANA zone, or `TIME[ZONE]`
    now: Label | None = None
    explain: bool = False  # the reply is then `ExplainedAnswer`


class Get(Message, tag=5, frozen=True):
    """Read one memory; the reply is `Found`."""

    id: RequestId
    memory: RawId


class Forget(Message, tag=6, frozen=True):
    """Permanently delete memories on every node; the reply is `Forgotten`."""

    id: RequestId
    memories: Ids  # 1 to 500
    reason: Reason | None = None  # for their histories


class History(Message, tag=7, frozen=True):
    """Read the history of a memory; the reply is `Events`."""

    id: RequestId
    memory: RawId


class Ping(Message, tag=8, frozen=True):
    """The reply is `Pong`. Keeps an idle connection open."""

    id: RequestId


class Watch(Message, tag=9, frozen=True):
    """Subscribe to other agents' relevant memories; the reply is `Watching`, then `Delivery`."""

    id: RequestId
    after: Sequence | None = None  # `seq` of the last one received; 0: all, None: new ones
    credit: Annotated[int, Meta(ge=1, le=MAX_CREDIT)] = 64  # initial credit, in deliveries


class WatchFor(Watch, tag=26, frozen=True):
    """A `Watch` that says what it wants, in place of the agent's interests."""

    about: tuple[str, ...] = ()
    filters: RecallFilters | None = None
    everything: bool = False


class WatchWithRemovals(WatchFor, tag=34, frozen=True):
    """A `WatchFor` that also gets every new version of its memories, and `Removal` notices."""


class Credit(Message, tag=10, frozen=True):
    """Allow more deliveries on a subscription."""

    id: RequestId  # of the `Watch`
    more: Annotated[int, Meta(ge=1, le=MAX_CREDIT)]  # deliveries


class Rewind(Message, tag=33, frozen=True):
    """Have a subscription read its deliveries again, as they are now; the reply is `Rewound`.

    Ignore the subscription's deliveries until that reply, and send no other `Rewind` before it.
    """

    id: RequestId  # of the `Watch`
    after: Sequence  # the `after` of its `Watching`, or a `seq` that it has sent
    credit: Annotated[int, Meta(ge=1, le=MAX_CREDIT)]  # replaces the unused credit


class Modify(Message, tag=12, frozen=True):
    """Change a memory; the reply is `Found`."""

    id: RequestId
    memory: RawId
    changes: MemoryChanges
    if_version: Annotated[str, Meta(pattern="^[0-9a-f]{16}$")] | None = None  # must be current


class List(Message, tag=13, frozen=True):
    """Read a page of memories, newest first, or of a `sequence` in order; the reply is `Listed`."""

    id: RequestId
    filters: RecallFilters | None = None
    limit: Annotated[int, Meta(ge=1, le=200)] = 50
    cursor: Label | None = None  # from the previous page


class Delete(Message, tag=14, frozen=True):
    """Soft-delete memories, which `Recover` can restore for a time; the reply is `Deleted`."""

    id: RequestId
    memories: Ids  # 1 to 500
    reason: Reason | None = None  # for their histories


class Recover(Message, tag=15, frozen=True):
    """Restore a deleted memory; the reply is `Found`."""

    id: RequestId
    memory: RawId


class GetMany(Message, tag=16, frozen=True):
    """Read memories by id; the reply is `FoundMany`."""

    id: RequestId
    memories: Annotated[tuple[RawId, ...], Meta(min_length=1, max_length=200)]


class RememberMessages(Message, tag=17, frozen=True):
    """Store a conversation, all or nothing; the reply is `MessagesRemembered`."""

    id: RequestId
    draft: MemoryDraft  # fields shared by all messages; without content
    messages: Annotated[tuple[ChatMessage, ...], Meta(min_length=1, max_length=MAX_BATCH)]


class PutItems(Message, tag=18, frozen=True):
    """Store items under their keys, replacing existing ones; the reply is `ItemsDone`."""

    id: RequestId
    items: Annotated[tuple[ItemDraft, ...], Meta(min_length=1, max_length=MAX_BATCH)]
    visibility: Label = "private"  # or `global`: other agents recall them, too


class GetItems(Message, tag=19, frozen=True):
    """Read items; the reply is `Items`, in the order of the keys, without missing ones."""

    id: RequestId
    keys: Annotated[tuple[ItemKey, ...], Meta(min_length=1, max_length=MAX_BATCH)]
    refresh_ttl: bool = True  # restart their TTLs


class DeleteItems(Message, tag=20, frozen=True):
    """Delete items; the reply is `ItemsDone`."""

    id: RequestId
    keys: Annotated[tuple[ItemKey, ...], Meta(min_length=1, max_length=MAX_BATCH)]


class SearchItems(Message, tag=21, frozen=True):
    """Search items; the reply is `Items`, best or newest first."""

    id: RequestId
    namespace: ItemLabels = ()  # includes nested namespaces
    query: Annotated[str, Meta(max_length=16 << 10)] = ""  # characters; empty: the newest
    filter: JsonText | None = None  # as `RecallFilters.metadata`, for fields of the value
    limit: Annotated[int, Meta(ge=1, le=1_000)] = 10
    offset: Annotated[int, Meta(ge=0, le=100_000)] = 0
    refresh_ttl: bool = True  # restart the TTLs of the hits


class ListNamespaces(Message, tag=22, frozen=True):
    """Read the namespaces that have items; the reply is `Namespaces`."""

    id: RequestId
    prefix: ItemLabels = ()  # first labels (path segments); `*` is any
    suffix: ItemLabels = ()  # last labels; `*` is any
    max_depth: Annotated[int, Meta(ge=1, le=32)] | None = None  # truncate to this many labels
    limit: Annotated[int, Meta(ge=1, le=1_000)] = 100
    offset: Annotated[int, Meta(ge=0, le=100_000)] = 0


class PutSharedItems(PutItems, tag=28, frozen=True):
    """`PutItems` under keys that the agents of a project share."""

    visibility: Label = "global"


class GetSharedItems(GetItems, tag=29, frozen=True):
    """`GetItems` for the newest value of each key, whichever agent put it."""


class DeleteSharedItems(DeleteItems, tag=30, frozen=True):
    """`DeleteItems` for colleagues, too."""


class SearchSharedItems(SearchItems, tag=31, frozen=True):
    """`SearchItems` among the newest values of all keys, whichever agent put them."""


class ListSharedNamespaces(ListNamespaces, tag=32, frozen=True):
    """`ListNamespaces` with the items of colleagues."""


class Invoke(Message, tag=23, frozen=True):
    """Call any operation of the HTTP API; the reply is a `Result`, after any `ResultPart`."""

    id: RequestId
    operation: Annotated[str, Meta(max_length=64)]  # its `operationId`
    input: bytes = b"{}"  # one JSON object with the path, query and body fields


class ForUsers(Message, tag=24, frozen=True):
    """Another request, made for an end user; the reply is that of the request."""

    users: Users
    request: bytes  # an encoded message with an id, without the length of a frame


class ForAgent(Message, tag=27, frozen=True):
    """Another request, made for another agent of the node; the reply is that of the request."""

    agent: RawId
    request: bytes  # an encoded request or `ForUsers`, without the length of a frame


class Timed(Message, tag=25, frozen=True):
    """A write with the node's time before its first attempt; the reply may be `Late`."""

    seen: Sequence  # from a `TimedWelcome` or a `Late`
    request: bytes  # an encoded request, `ForAgent` or `ForUsers`, without the length of a frame


class Cancel(Message, tag=11, frozen=True):
    """Cancel a request or a subscription; there is no reply."""

    id: RequestId  # of the request


NumberedRequest: TypeAlias = (
    Remember
    | RememberBatch
    | Recall
    | Get
    | Forget
    | History
    | Ping
    | Watch
    | WatchFor
    | WatchWithRemovals
    | Credit
    | Rewind
    | Modify
    | List
    | Delete
    | Recover
    | GetMany
    | RememberMessages
    | PutItems
    | GetItems
    | DeleteItems
    | SearchItems
    | ListNamespaces
    | PutSharedItems
    | GetSharedItems
    | DeleteSharedItems
    | SearchSharedItems
    | ListSharedNamespaces
    | Invoke
)
Control: TypeAlias = Cancel | Credit | Rewind
"""The messages that concern a running request, whose id they have."""
Envelope: TypeAlias = Timed | ForAgent | ForUsers
"""The messages that contain another. Each may occur once, from the outside in this order."""
Request: TypeAlias = Hello | Cancel | Envelope | NumberedRequest


# --- from the node ----------------------------------------------------------------------------


class Welcome(ReadableRepr, Message, tag=1, frozen=True):
    """The reply to a valid `Hello`."""

    version: int  # of the protocol
    node: RawId
    agent: str  # name of the agent that the connection acts for; empty if it has none
    model: str  # embedding model of the node
    dimension: int  # numbers in a vector of the model
    now_ms: int  # the node's wall clock

    _SHOWN = ("node_id", "agent", "model", "dimension")

    @property
    def node_id(self) -> str:
        """The node's id as 32 hex digits, as in its status."""
        return self.node.hex()


class Remembered(Message, tag=2, frozen=True):
    """The stored memory."""

    id: int
    memory: MemoryRecord
    deduped: bool  # an equal memory existed; its `seen_count` was increased
    merged: tuple[str, ...] = ()  # fields of the existing memory that the draft changed
    operations: tuple[GraphOperation, ...] = ()  # one for each of the facts, in their order
    scrubbed: bool = False  # the node has removed credentials or private text


class BatchRemembered(Message, tag=3, frozen=True):
    """One outcome for each draft, in their order."""

    id: int
    outcomes: tuple[Outcome, ...]


class Answer(Message, tag=4, frozen=True):
    """The hits of a recall, best first."""

    id: int
    hits: tuple[Hit, ...]
    degraded: tuple[str, ...] = ()  # searches that failed or were late; `size`: hits were cut off
    weak: bool = False  # there are matches, but all score below `search.min_score`


class Found(Message, tag=5, frozen=True):
    """One memory."""

    id: int
    memory: MemoryRecord


class Forgotten(Message, tag=6, frozen=True):
    """The ids of a `Forget`, each in one of the two lists."""

    id: int
    forgotten: tuple[bytes, ...]  # by this request
    already: tuple[bytes, ...]  # forgotten earlier


class Events(Message, tag=7, frozen=True):
    """The history of a memory."""

    id: int
    events: tuple[HistoryEntry, ...]


class Pong(Message, tag=8, frozen=True):
    """The reply to a `Ping`."""

    id: int


class Watching(Message, tag=9, frozen=True):
    """The subscription is active."""

    id: int
    after: int  # deliveries have a larger `seq`


class Delivery(Message, tag=10, frozen=True):
    """A memory of another agent that concerns this one."""

    id: int  # of the `Watch`
    seq: int  # increases; `Watch.after` resumes here
    memory: MemoryRecord


class Failed(Message, tag=11, frozen=True):
    """A request was refused."""

    id: int  # of the request; 0: the node closes the connection
    code: str  # stable, for programs
    text: str  # for people
    retryable: bool = False  # the same request may succeed later


class Listed(Message, tag=12, frozen=True):
    """A page of memories."""

    id: int
    memories: tuple[MemoryRecord, ...]
    cursor: str | None = None  # for the next page; None: this is the last


class Deleted(Message, tag=13, frozen=True):
    """The ids of a `Delete`, each in one of the two lists."""

    id: int
    deleted: tuple[bytes, ...]  # by this request
    already: tuple[bytes, ...]  # deleted earlier


class FoundMany(Message, tag=14, frozen=True):
    """Memories in the order of the requested ids."""

    id: int
    memories: tuple[MemoryRecord, ...]
    missing: tuple[bytes, ...]  # ids that the agent cannot read


class MessagesRemembered(Message, tag=15, frozen=True):
    """A stored conversation."""

    id: int
    sequence: str  # its name
    next_position: int  # position of its next turn
    memories: tuple[bytes, ...]  # ids of the turns with a text, in order
    deduped: bool  # all existed already
    scrubbed: int = 0  # messages from which the node has removed credentials or private text


class ItemsDone(Message, tag=16, frozen=True):
    """Items were put or deleted."""

    id: int
    count: int  # for `DeleteItems`, how many existed


class Items(Message, tag=17, frozen=True):
    """Stored items."""

    id: int
    items: tuple[ItemRecord, ...]
    left_out: int = 0  # trailing items that did not fit in the frame; request them again


class Namespaces(Message, tag=18, frozen=True):
    """Namespaces in the order of their labels."""

    id: int
    namespaces: tuple[tuple[str, ...], ...]


class MeshAnswer(Answer, tag=19, frozen=True):
    """The hits of a recall with a `reach`, also those of other nodes."""

    mesh: MeshReport = MeshReport()


class GraphAnswer(Answer, tag=20, frozen=True):
    """The hits of a recall, with the knowledge graph's claims about them."""

    constraints: tuple[Constraint, ...] = ()  # rules on entities in the query, by importance
    claims: tuple[str, ...] = ()  # per hit: its entity, aspect and claim in the graph, or empty
    mesh: MeshReport | None = None  # with a `reach`


class AroundAnswer(GraphAnswer, tag=21, frozen=True):
    """The hits of a recall with `around`."""

    around: tuple[tuple[MemoryRecord, ...], ...] = ()  # per hit: its neighbours, in order


class ResultPart(Message, tag=22, frozen=True):
    """A piece of a long or streamed result; more follows."""

    id: int
    data: bytes


class Result(Message, tag=23, frozen=True):
    """The end of a result. All `data` joined is the body of the HTTP response."""

    id: int
    media_type: str
    data: bytes


class ExplainedAnswer(AroundAnswer, tag=24, frozen=True):
    """The hits of a recall with `explain`."""

    signals: tuple[dict[str, float], ...] = ()  # per hit: each signal's share of its score


class TimedWelcome(Welcome, tag=25, frozen=True):
    """The `Welcome` from TIMED_VERSION on."""

    time: int  # of the node's logical clock, for `Timed`


class Late(Failed, tag=26, frozen=True):
    """A write was refused, because it began before a removal that it would undo."""

    time: int = 0  # after that removal


class WatchingAfterGap(Watching, tag=27, frozen=True):
    """The subscription is active, but the node no longer keeps some deliveries after its start."""

    missed: int  # their number


class Rewound(Message, tag=28, frozen=True):
    """The deliveries that follow were read after the `Rewind` had arrived."""

    id: int  # of the `Watch`


class Removal(Message, tag=29, frozen=True):
    """A delivered memory is no longer among those of the watch. It counts as a delivery."""

    id: int  # of the `Watch`
    seq: int
    memory: RawId


Reply: TypeAlias = (
    Welcome
    | Remembered
    | BatchRemembered
    | Answer
    | Found
    | Forgotten
    | Events
    | Pong
    | Watching
    | Delivery
    | Failed
    | Listed
    | Deleted
    | FoundMany
    | MessagesRemembered
    | ItemsDone
    | Items
    | Namespaces
    | MeshAnswer
    | GraphAnswer
    | AroundAnswer
    | ResultPart
    | Result
    | ExplainedAnswer
    | TimedWelcome
    | Late
    | WatchingAfterGap
    | Rewound
    | Removal
)
