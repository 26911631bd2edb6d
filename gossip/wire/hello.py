"""Validates a peer's hello (handshake message). No IO.

Both nodes check the other's hello before any other message, after the TLS handshake has verified
its certificate. Nodes link only if they speak the same protocol. Every protocol begins its hello
with the same two fields and has the same `Bye`, so that each side can say what to upgrade.
"""

from __future__ import annotations

import re
from collections.abc import Collection

import msgspec

from gossip.wire.codec import Malformed
from gossip.wire.messages import Accepted, Bye, Hello, Message
from storage.model import NodeId, ProjectId

PROTOCOL_VERSION = 3
"""Raise it with any change to a message or to its meaning."""
OTHER_PROTOCOL = "another protocol, that of mnemesh "
"""Begins the reason with which a node refuses such a hello; the node's release follows."""
_RELEASE = re.compile(r"[\w.+-]{1,24}", re.ASCII)


class OtherProtocol(msgspec.Struct, frozen=True):
    """A peer with which this node cannot link."""

    release: str | None  # its version of mnemesh, if it has named one


class _HelloStart(msgspec.Struct, array_like=True, tag=1):
    proto: int
    release: object


_start_decoder = msgspec.msgpack.Decoder(_HelloStart)


def other_protocol_of_hello(frame: bytes, own: Hello) -> OtherProtocol | None:
    """The sender of a frame, if the frame is the hello of another protocol."""
    try:
        start = _start_decoder.decode(frame)
    except (msgspec.MsgspecError, RecursionError, ValueError, TypeError):  # no hello at all
        return None
    return None if start.proto == own.proto else _running(start.release)


def other_protocol_of_answer(answer: Message) -> OtherProtocol | None:
    """The sender of the answer to a hello, if it has refused the protocol or could not read it."""
    if answer == Bye(Malformed.code):
        return OtherProtocol(None)
    if isinstance(answer, Bye) and answer.reason.startswith(OTHER_PROTOCOL):
        return _running(answer.reason.removeprefix(OTHER_PROTOCOL))
    return None


def _running(release: object) -> OtherProtocol:
    if isinstance(release, str) and _RELEASE.fullmatch(release):
        return OtherProtocol(release)
    return OtherProtocol(None)


def check_hello(
    hello: Hello,
    *,
    own: Hello,
    peer_id: NodeId,
    admitted: Collection[NodeId],
    allowed: Collection[ProjectId],
) -> Accepted | Bye:
    """The answer to a hello; a Bye has the first failed check as its reason.

    `own` is this node's hello, `peer_id` the node of the peer's certificate, `admitted` are the
    nodes with a pinned certificate, `allowed` the projects whose access list names the peer.
    """
    checks = (
        ("proto", hello.proto == own.proto),
        ("mesh_id", hello.mesh_id == own.mesh_id),
        ("node_id", hello.node_id == peer_id),
        ("self", hello.node_id != own.node_id and hello.nonce != own.nonce),
        ("not_admitted", hello.node_id in admitted),
        ("no_shared_project", bool(shared_projects(hello, own, allowed))),
    )
    for reason, passed in checks:
        if not passed:
            return Bye(reason)
    return Accepted(hello.nonce)


def shared_projects(
    hello: Hello, own: Hello, allowed: Collection[ProjectId]
) -> frozenset[ProjectId]:
    """Projects in both hellos whose access list names the peer."""
    return frozenset(_project_ids(hello) & _project_ids(own)) & set(allowed)


def _project_ids(hello: Hello) -> set[ProjectId]:
    return {project for project, _, _ in hello.projects}
