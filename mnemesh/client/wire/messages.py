"""The messages of the agent port, which carries calls of operations and watches.

Every message is a msgpack array with its tag first and then its fields in this order. Inputs and
results are the JSON of the HTTP API, so a new operation or field needs no change here.

A connection begins with `Hello` and `Welcome`. Each request has an `id`, which its reply repeats;
replies can arrive in any order. `Hello` and `Failed` are the same in every version, so that a node
can tell a client of another version what to upgrade. No IO.
"""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias

import msgspec
from msgspec import Meta

from mnemesh.client.readable import ReadableRepr

VERSION: Final = 6
"""Raise it in each release that changes a message, or an operation that the client calls."""
MAX_FRAME: Final = 4 << 20
"""Maximum bytes of a message."""
MAX_HELLO: Final = 16 << 10
"""Maximum bytes of a message before the caller is authenticated."""
MAX_CREDIT: Final = 1_000
"""Maximum flow-control credit that a subscription grants at once, in `Delivery` messages."""

RawId: TypeAlias = Annotated[bytes, Meta(min_length=16, max_length=16)]
Name: TypeAlias = Annotated[str, Meta(max_length=512)]
RequestId: TypeAlias = Annotated[int, Meta(ge=1, le=(1 << 32) - 1)]
Sequence: TypeAlias = Annotated[int, Meta(ge=0, le=(1 << 63) - 1)]
CreditCount: TypeAlias = Annotated[int, Meta(ge=1, le=MAX_CREDIT)]


class Users(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, gc=False):
    """Whose memories a request sees. Its input cannot name another user."""

    user_id: str | None = None  # it acts for this end user
    include_general: bool = True  # it also sees memories without a user
    is_general: bool = False  # it is a write that has no user on purpose


class Message(
    msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag_field="t"
):
    """A message; the first element of its array is its tag."""


# --- from the agent ---------------------------------------------------------------------------


class Hello(Message, tag=1, frozen=True):
    """The first frame: version, agent and credentials. At most 16 KiB."""

    version: Annotated[int, Meta(ge=1, le=1 << 16)]  # of the protocol, VERSION
    agent: Name | None = None  # name or UUID; None: that of the token, or the node's own
    token: Annotated[str, Meta(max_length=8192)] | None = None  # None: node's OS user only


class Invoke(Message, tag=2, frozen=True):
    """Call an operation; the reply is a `Result`, after any `ResultPart`."""

    id: RequestId
    operation: Annotated[str, Meta(max_length=64)]  # its `operationId`
    input: bytes = b"{}"  # one JSON object with the path, query and body fields
    agent: RawId | None = None  # None: the agent of the connection
    users: Users | None = None
    # for a write: the node's time before its first attempt, from a `Welcome` or a `Late`
    seen: Sequence | None = None
    # for a write in a framework's run: when that began on the node's clock, in Unix milliseconds
    run_began_ms: Annotated[int, Meta(ge=0, le=1 << 47)] | None = None


class Watch(Message, tag=3, frozen=True):
    """Call the operation `watch`; the reply is `Watching`, then `Delivery` and `Removal`."""

    id: RequestId
    after: Sequence | None = None  # `seq` of the last one received; 0: all, None: new ones
    credit: CreditCount = 64  # initial credit, in deliveries
    input: bytes = b"{}"  # as in `Invoke`, without `after`
    agent: RawId | None = None
    users: Users | None = None


class Credit(Message, tag=4, frozen=True):
    """Allow more deliveries on a subscription."""

    id: RequestId  # of the `Watch`
    more: CreditCount


class Rewind(Message, tag=5, frozen=True):
    """Have a subscription read its deliveries again, as they are now; the reply is `Rewound`.

    Ignore the subscription's deliveries until that reply, and send no other `Rewind` before it.
    """

    id: RequestId  # of the `Watch`
    after: Sequence  # the `after` of its `Watching`, or a `seq` that it has sent
    credit: CreditCount  # replaces the unused credit


class Cancel(Message, tag=6, frozen=True):
    """Cancel a request or a subscription; there is no reply."""

    id: RequestId  # of the request


Control: TypeAlias = Cancel | Credit | Rewind
"""The messages that concern a running request, whose id they have."""
Request: TypeAlias = Hello | Invoke | Watch | Control


# --- from the node ----------------------------------------------------------------------------


class Welcome(ReadableRepr, Message, tag=1, frozen=True):
    """The reply to a valid `Hello`."""

    version: int  # of the protocol
    node: RawId
    agent: str  # name of the agent that the connection acts for; empty if it has none
    model: str  # embedding model of the node
    dimension: int  # numbers in a vector of the model
    now_ms: int  # the node's wall clock
    time: int  # the node's logical clock

    _SHOWN = ("node_id", "agent", "model", "dimension")

    @property
    def node_id(self) -> str:
        """The node's id as 32 hex digits, as in its status."""
        return self.node.hex()


class ResultPart(Message, tag=2, frozen=True):
    """A piece of a long or streamed result; more follows."""

    id: int
    data: bytes


class Result(Message, tag=3, frozen=True):
    """The end of a result. All `data` joined is the body of the HTTP response."""

    id: int
    media_type: str
    data: bytes


class Watching(Message, tag=4, frozen=True):
    """The subscription is active."""

    id: int
    after: int  # deliveries have a larger `seq`
    missed: int = 0  # deliveries after that number that the node no longer keeps


class Delivery(Message, tag=5, frozen=True):
    """A memory of another agent that concerns this one."""

    id: int  # of the `Watch`
    seq: int  # increases; `Watch.after` resumes here
    memory: bytes  # JSON, as the operation `get` returns it


class Removal(Message, tag=6, frozen=True):
    """A delivered memory is no longer among those of the watch. It counts as a delivery."""

    id: int  # of the `Watch`
    seq: int
    memory_id: str


class Rewound(Message, tag=7, frozen=True):
    """The deliveries that follow were read after the `Rewind` had arrived."""

    id: int  # of the `Watch`


class Failed(Message, tag=11, frozen=True):
    """A request was refused."""

    id: int  # of the request; 0: the node closes the connection
    code: str  # stable, for programs
    text: str  # for people
    retryable: bool = False  # the same request may succeed later


class Late(Failed, tag=12, frozen=True):
    """A write was refused, because it began before a removal that it would undo."""

    time: int = 0  # after that removal


Reply: TypeAlias = (
    Welcome | ResultPart | Result | Watching | Delivery | Removal | Rewound | Failed | Late
)


def ping(request_id: int) -> Invoke:
    """The request that shows whether a node is still there."""
    return Invoke(request_id, "health")
