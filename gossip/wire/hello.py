"""Validates a peer's hello (handshake message), and classifies messages by content. No IO.

Both nodes check the other's hello before any other message, after the TLS handshake has verified
its certificate.
"""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from gossip.wire.messages import (
    Accepted,
    Acl,
    AclPage,
    AclPull,
    Busy,
    Bye,
    Cards,
    CircuitClose,
    CircuitCredit,
    CircuitData,
    CircuitOpen,
    Deliver,
    Delivered,
    Hello,
    KeyHandover,
    LinkState,
    MemberRecords,
    Message,
    Ping,
    Pong,
    Position,
    Presences,
    ProjectKeys,
    Removed,
    TombFetch,
    TombIds,
    TombOffer,
    TombOfferAck,
    TombPull,
    TombRecords,
    Tombs,
    TombsAck,
    TombSynced,
    TombWalk,
)
from storage.model import NodeId, ProjectId

PROTOCOL_VERSION = 2
UPGRADE_REASON = "your node runs an older protocol and must be upgraded"
"""The reason of the Bye for a peer whose hello is of an older protocol."""

CHECKS_TOMBSTONES = "tomb-gate"
"""The feature of a node that refuses memories with a tombstone or fence. Others get no content."""

PROVES_KEYS = "key-proof"
"""The feature of a node that exchanges a `KeyProof` with its cards."""

ANSWERS_QUESTIONS = "ask"
"""The feature of a node that answers searches (`DigestPull`, `Ask`); others close the link."""

LARGE_PROFILES = "large-profiles"
"""The feature of a node that accepts profiles above 16 KiB; others close the link."""

READS_QUESTIONS = "ask-words"
"""The feature of a node that understands `AskInWords`."""

KNOWS_USERS = "users"
"""The feature of a node that keeps users apart and erases them. Others get no record of a user."""
ANSWERS_OFFICERS = "officers"
"""The feature of a node that lets officers of the peer find and erase what it has about a person.
It is advertised only to the permitted peers, so that other peers do not send names of persons."""

RELAYS = "relay"
"""The feature of a node that understands circuits, as a relay and as an end of a relayed link."""

ROSTER = "roster"
"""The feature of a node that understands member records, key holders and rotated keys."""

BATCHES = "batches"
"""The feature of a node that understands `Copies` and `Acks`."""

ROTATED_KEY = "rotated-key"
"""The feature of a node that will send `RotatedKey` to a peer with the feature `roster`."""

DELTAS = "deltas"
"""The feature of a node that repairs from saved marks, exchanges the ids of tombstones before their
records, and takes part in their walks."""

OVERLAY = "overlay"
"""The feature of a node that needs no link to every member: it gossips liveness and profiles."""

KEEPS_COPIES = "keep"
"""The feature of a node that understands `Keep`, and whose digests cover absent members' copies."""

KEEPS_LEDGERS = "ledger-copies"
"""The feature of a node that understands the messages of `erasure.ledger_copies`."""

EMBEDS_COPIES = "embeds"
"""The feature of a node that fetches diffs of another model, and embeds their texts itself."""

COMPARES = "compare"
"""The feature of a node that compares stores, and checks whether a peer went back in time."""

FULL_PROFILES = "full-profiles"
"""The feature of a node that reads profiles of form 3; see `gossip/cores/profile_format.py`."""

TELLS_HOLDERS = "user-holders"
"""The feature of a node that answers `UserAsk`."""

TAKES_REQUESTS = "officer-requests"
"""The feature of a node that answers `OfficerRequest`."""

RUN_PREFIX = "run:"
"""Begins the feature that names this start of the sender; see `gossip/cores/twins.py`."""

VERSION_PREFIX = "version:"
"""Begins the feature that names the sender's version of mnemesh, which is only shown to people."""

FEATURES = (
    CHECKS_TOMBSTONES,
    ANSWERS_QUESTIONS,
    PROVES_KEYS,
    LARGE_PROFILES,
    READS_QUESTIONS,
    KNOWS_USERS,
    RELAYS,
    ROSTER,
    DELTAS,
    OVERLAY,
    BATCHES,
    KEEPS_COPIES,
    KEEPS_LEDGERS,
    EMBEDS_COPIES,
    COMPARES,
    FULL_PROFILES,
    TELLS_HOLDERS,
    TAKES_REQUESTS,
)
"""What this version advertises to every peer."""

TYPES_WITHOUT_CONTENT: tuple[type[Message], ...] = (
    *(Bye, Busy, Ping, Pong, LinkState, Presences),
    *(Position, Tombs, TombsAck, TombPull, TombSynced, Deliver, Delivered),
    *(TombIds, TombFetch, TombRecords, TombOffer, TombOfferAck, TombWalk),
    *(CircuitOpen, CircuitData, CircuitCredit, CircuitClose),  # checked by their ends
    *(Acl, AclPull, AclPage, Cards),
    *(MemberRecords, ProjectKeys, KeyHandover, Removed),
)
"""Messages without memory content. Cards are included because their keys verify tombstones."""


class _HelloVersion(msgspec.Struct, array_like=True, tag=1):
    """The start of a hello, which is the same in every protocol version."""

    proto: int


_version_decoder = msgspec.msgpack.Decoder(_HelloVersion)


def version_of(features: Collection[str]) -> str:
    """The version of mnemesh that a hello names, or that its features show before 0.4."""
    for each in features:
        if each.startswith(VERSION_PREFIX):
            return each.removeprefix(VERSION_PREFIX)
    return "0.3" if ROSTER in features else "0.2"


def is_older_hello(frame: bytes) -> bool:
    """Whether a frame is the hello of an older protocol, whose other fields differ."""
    try:
        return _version_decoder.decode(frame).proto < PROTOCOL_VERSION
    except (msgspec.MsgspecError, RecursionError):
        return False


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


def checks_tombstones(hello: Hello) -> bool:
    """Whether the peer checks each memory against tombstones and fences."""
    return CHECKS_TOMBSTONES in hello.features


def shares_roster(own: Hello, peer: Hello) -> bool:
    """Whether both ends of a link have the feature `roster`."""
    return ROSTER in own.features and ROSTER in peer.features


def shares_deltas(own: Hello, peer: Hello) -> bool:
    """Whether both ends of a link have the feature `deltas`."""
    return DELTAS in own.features and DELTAS in peer.features


def compares(own: Hello, peer: Hello) -> bool:
    """Whether both ends of a link have the feature `compare`, which builds on `deltas`."""
    return COMPARES in own.features and COMPARES in peer.features and shares_deltas(own, peer)


def reads_full_profiles(own: Hello, peer: Hello) -> bool:
    """Whether both ends of a link have the feature `full-profiles`, which builds on `compare`."""
    has_both = FULL_PROFILES in own.features and FULL_PROFILES in peer.features
    return has_both and LARGE_PROFILES in peer.features and compares(own, peer)


def run_of(hello: Hello) -> str | None:
    """The id of the sender's run; None before 0.7."""
    return next((each for each in hello.features if each.startswith(RUN_PREFIX)), None)


def takes_batches(own: Hello, peer: Hello) -> bool:
    """Whether both ends of a link have the feature `batches`."""
    return BATCHES in own.features and BATCHES in peer.features


def has_content(message: Message) -> bool:
    """Whether a message may have content or vectors of memories."""
    return not isinstance(message, TYPES_WITHOUT_CONTENT)
