"""The cost of each message type for the rate limits of a peer."""

from __future__ import annotations

from gossip.cores.comparison import LAST_ID
from gossip.cores.limits import Traffic
from gossip.wire.messages import (
    Acks,
    Acl,
    AclPage,
    AclPull,
    Ask,
    Cards,
    CircuitOpen,
    Compare,
    Content,
    Copies,
    Copy,
    Deliver,
    DigestMsg,
    DigestPull,
    Fetch,
    ForwardedProfile,
    Holdings,
    Keep,
    KeyHandover,
    MemberRecords,
    Message,
    Offers,
    OfficerRequest,
    OfficerTell,
    PageSince,
    Ping,
    Position,
    Presences,
    ProfileMsg,
    ProfilePull,
    ProfileVersions,
    ProjectKeys,
    PullSince,
    Removed,
    SelectionAsk,
    SubjectAsk,
    Tell,
    TombFetch,
    TombIds,
    TombOffer,
    TombPull,
    TombRecords,
    Tombs,
    TombWalk,
    UserAsk,
    WantContent,
)

SMALL_BYTES = 64
"""Bytes charged for a message without content."""
PRESENCE_BYTES = 1_024
"""Bytes charged for a presence, whose signature costs more than its size."""
ACK_BYTES = 48
LONG_REQUEST_COST = 4
"""Requests charged for a pull of tombstones or a step of a comparison, which read many rows."""


def is_use(message: Message) -> bool:
    """Whether a message shows work in progress, which keeps an on-demand link open."""
    if isinstance(message, PageSince | TombIds):
        return not message.last
    if isinstance(message, Offers):
        return message.upto != LAST_ID
    return isinstance(
        message, Copy | Copies | Keep | Fetch | Content | WantContent | Deliver | OfficerTell
    )


def cost_of(message: Message) -> tuple[Traffic, int, int]:
    """The kind of traffic, the bytes, and the number of records or requests.

    The bytes of circuits have a limit of their own, so that they do not throttle their link.
    """
    traffic = Traffic.OTHER
    size = SMALL_BYTES
    n = 1
    match message:
        case Copy() | Keep():
            traffic = Traffic.REPAIR
            size = len(message.body)
        case Copies():
            traffic = Traffic.WALK
            n = len(message.copies)
            size += sum(len(copy.body) for copy in message.copies)
        case Acks():
            size += ACK_BYTES * len(message.acks)
        case TombRecords():  # this node sets the pace, by asking for one page at a time
            traffic = Traffic.REPAIR
            size = sum(map(len, message.records))
        case Tombs() | TombWalk():
            traffic = Traffic.TOMBSTONE
            n = len(message.records)
            size = sum(map(len, message.records))
        # Chunks of an erasure record, a memory's text, an answer to a data protection request
        case Deliver() | Content() | OfficerTell():
            size = len(message.chunk)
        case ProfileMsg():  # the sender's interests
            traffic = Traffic.REQUEST
            size = len(message.body)
        case Cards():  # signed records of public keys
            traffic = Traffic.REQUEST
            size = sum(map(len, message.cards))
        case MemberRecords():
            traffic = Traffic.REQUEST
            size = sum(map(len, message.records))
        case ProjectKeys():
            traffic = Traffic.REQUEST
            size = sum(map(len, message.rotations))
        case KeyHandover() | Removed():
            traffic = Traffic.REQUEST
        case DigestMsg():  # a summary of the sender's memories
            size = len(message.body)
        case Tell():  # the hits for an `Ask`, a search query
            size = sum(len(hit.body) + len(hit.text) for hit in message.hits)
        case AclPage():
            traffic = Traffic.REQUEST
            size = 16 * len(message.order) + sum(len(m.certificate) for m in message.members)
        case AclPull():
            traffic = Traffic.REQUEST
            size = 16 * len(message.known)
        case ForwardedProfile():
            size = len(message.body)
        case Presences():
            size = PRESENCE_BYTES * len(message.items)
        case ProfileVersions():
            size = max(SMALL_BYTES, 32 * len(message.versions))
        case ProfilePull():
            traffic = Traffic.REQUEST
            n = 1 + len(message.nodes) // 4
        case Acl() | Ping() | Fetch() | DigestPull() | Ask() | CircuitOpen():
            traffic = Traffic.REQUEST
        case SubjectAsk() | SelectionAsk() | UserAsk() | OfficerRequest():  # of officers
            traffic = Traffic.REQUEST
        case TombIds():
            size = max(SMALL_BYTES, 16 * len(message.ids))
        case TombOffer() | TombFetch() | PullSince() | Position():
            traffic = Traffic.REQUEST
        case TombPull() | Compare() | Holdings():
            traffic = Traffic.REQUEST
            n = LONG_REQUEST_COST
    return traffic, size, n
