"""The errors for refusals, failed greetings and broken connections, for both kinds of client."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from mnemesh.client.address import NodeAddress
from mnemesh.client.exceptions import (
    ClientError,
    InvalidArgument,
    InvalidRequest,
    NodeUnavailable,
    ProtocolError,
    Refused,
    UserRequired,
)
from mnemesh.client.repeatable import TRANSIENT
from mnemesh.client.wire import messages
from mnemesh.versions import VERSION

ASK_READY: Final = messages.Invoke(1, "ready", b"{}")


class NotPermitted(NodeUnavailable):
    """This user may not open the node's socket; waiting does not help."""


class ConnectionLimit(Refused, NodeUnavailable):
    """The node has no room for this connection, so it is unavailable to this client."""


_REFUSALS: Final[dict[str, type[Refused]]] = {
    "too_many_connections": ConnectionLimit,
    InvalidArgument.code: InvalidRequest,
    "content_too_large": InvalidRequest,
}


def refusal(reply: messages.Failed) -> ClientError:
    """The error that a reply stands for."""
    if reply.code == UserRequired.code:
        return UserRequired(reply.text)
    return _REFUSALS.get(reply.code, Refused)(reply.code, reply.text, reply.retryable)


def read_welcome(reply: messages.Reply) -> messages.Welcome:
    """The reply to a hello. Raises ClientError unless the node has accepted the connection."""
    if isinstance(reply, messages.Failed):
        if reply.code == ProtocolError.code:  # the hello is valid in this client's protocol
            raise Refused(
                "node_outdated",
                f"the node runs an older version of mnemesh than this client ({VERSION}): upgrade "
                "the node, and restart it",
            )
        raise refusal(reply)
    if not isinstance(reply, messages.Welcome):
        raise ProtocolError("the first reply is not a welcome")
    return reply


def check_ready(reply: messages.Reply) -> None:
    """Raise ClientError unless the reply to ASK_READY says that the process serves."""
    if isinstance(reply, messages.Failed):
        raise refusal(reply)
    try:
        state = json.loads(reply.data) if isinstance(reply, messages.Result) else None
    except ValueError:
        state = None
    if not isinstance(state, dict):
        raise ProtocolError("the reply does not match the request")
    if not state.get("ready"):
        raise Refused(NodeUnavailable.code, str(state.get("error", "not ready")), retryable=True)


def is_permanent(error: ClientError) -> bool:
    """Whether another attempt would fail in the same way."""
    if isinstance(error, NotPermitted):
        return True
    return not error.retryable and error.code not in TRANSIENT


def unreachable(address: NodeAddress, error: Exception) -> NodeUnavailable:
    """The error for a socket that could not be opened."""
    cause = f": {error.strerror or error}" if isinstance(error, OSError) else ""
    kind = NotPermitted if isinstance(error, PermissionError) else NodeUnavailable
    return kind(f"no node is responding at {address}{cause}")


def no_answer(address: NodeAddress, seconds: float) -> NodeUnavailable:
    """The error for a process that stayed silent."""
    return NodeUnavailable(f"no node is responding at {address}: no answer within {seconds:g} s")


def connection_lost(address: NodeAddress) -> NodeUnavailable:
    """The error for an open connection that broke."""
    return NodeUnavailable(f"the connection to {address} was lost")


def interrupted(address: NodeAddress) -> NodeUnavailable:
    """The error of a request that must not be sent again after its connection has ended."""
    return NodeUnavailable(f"the connection to {address} was lost; the call may have taken effect")


def none_ready(errors: Sequence[ClientError]) -> ClientError:
    """One error for the failures of all addresses."""
    for error in errors:
        if not error.retryable:  # such as a wrong token, which no other process would accept
            return error
    return NodeUnavailable("; ".join(map(str, errors)))
