"""The messages between peers; see docs/reference/protocol.md.

A frame holds one message: an array whose first item is the integer tag. Any change to a message
needs a new `PROTOCOL_VERSION`. Signed bodies are opaque here. The limits of the fields are in
`field_limits.py`.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, TypeAlias

from msgspec import Meta, Struct

from gossip.wire.field_limits import (
    ACKS_PER_FRAME,
    CARDS_PER_PAGE,
    CIRCUIT_WINDOW,
    COPIES_PER_FRAME,
    IDS_PER_FETCH,
    IDS_PER_PAGE,
    KIB,
    MAX_BODY,
    MAX_CERTIFICATE,
    MAX_CHUNK,
    MAX_CIRCUIT_CHUNK,
    MAX_ENDINGS,
    MAX_FACT,
    MAX_FOUND,
    MAX_PROFILE,
    MAX_PROJECTS,
    MAX_QUESTION,
    MAX_RELAYS,
    MAX_REPLY_HITS,
    OFFERS_PER_PAGE,
    PRESENCES_PER_PAGE,
    PROFILES_PER_PULL,
    RANGES_PER_PAGE,
    REVISED_PER_PAGE,
    TOMBS_PER_PAGE,
    VERSION_BYTES,
    Address,
    Bound,
    Chunk,
    Conditions,
    Count,
    Digest,
    Energy,
    Id16,
    MemberBits,
    Members,
    MeshId,
    Millis,
    Name,
    Pause,
    Ppm,
    Prefix,
    Reason,
    RecordIds,
    Records,
    ShortReason,
    Signature,
    Size,
    Texts,
    Version,
    Versions,
    Words,
)
from storage.identity.records import MAX_ADMITTED, MAX_MEMBERS, MAX_SELECTED
from storage.identity.rotation import Rotations


class _Fields(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Positional fields; `repr` names the type and shows no value."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__}>"


class AckStatus(StrEnum):
    """What the receiver did with a copy."""

    RECEIVED = "received"  # arrived by walk; another ack follows the commit
    STORED = "stored"  # kept as a memory
    RELAYED = "relayed"  # not wanted; kept only for forwarding
    DUP = "dup"  # received before
    REFUSED = "refused"  # changed nothing; the reason follows


class DeliveredStatus(StrEnum):
    """What the receiver did with a document sent by `Deliver`."""

    STORED = "stored"
    DUP = "dup"  # received before
    REFUSED = "refused"  # sent again later


class Topic(StrEnum):
    """The kind of a document in `Deliver`; its bytes are opaque to gossip."""

    FENCE = "gossip.fence"  # blocks writes for an erased agent or project
    NOTICE = "erasure.notice"  # asks a peer with a copy to erase
    DOCUMENT = "erasure.document"  # a signed erasure document
    LEDGER_HEAD = "ledger.head"  # a signed tree head of the erasure audit log
    ORDER_PLACED = "order.placed"  # a signed hold or restriction
    ORDER_ENDED = "order.ended"  # its signed end
    ORDER_LIST = "order.list"  # the orders that the sender has; it gets no `Delivered`


class LinkUse(StrEnum):
    """Why a node wants a link to stay open."""

    IDLE = "idle"  # it does not
    NEAR = "near"  # the two have similar interests; the peer may decline
    ACTIVE = "active"  # it was used within the last minute
    NEEDED = "needed"  # it holds the mesh together


class Hello(_Fields, frozen=True, tag=1):
    """The sender's identity and state; the first message of each side."""

    proto: Count  # protocol version
    release: Annotated[str, Meta(min_length=1, max_length=24)]  # only shown to people
    run_id: Id16  # names this start of the sender; see `gossip/cores/twins.py`
    node_id: Id16  # must match the certificate
    mesh_id: MeshId  # must be equal on both sides
    nonce: Id16  # random; acks on this link repeat it
    # projects of both nodes: id, version and digest of the access list
    projects: Annotated[tuple[tuple[Id16, Version, Digest], ...], Meta(max_length=MAX_PROJECTS)]
    # embedding models, first 64 characters of the id
    models: Annotated[tuple[Name, ...], Meta(max_length=16)]
    quarantined: bool  # the node may have missed deletions, so it sends no content for now
    has_rotated_key: bool  # the sender ends the handshake with `RotatedKey`


class Accepted(_Fields, frozen=True, tag=2):
    """The hello with this nonce is accepted."""

    nonce: Id16


class Bye(_Fields, frozen=True, tag=3):
    """The sender refuses or closes the link."""

    reason: Reason  # a short reason for logs


class Busy(_Fields, frozen=True, tag=4):
    """The request is not answered now."""

    retry_ms: Pause  # milliseconds to wait before a retry


class Ping(_Fields, frozen=True, tag=5):
    """Asks for a `Pong`."""

    seq: Count  # any number


class Pong(_Fields, frozen=True, tag=6):
    """Answers a `Ping`."""

    seq: Count  # the number of the ping
    wall_ms: Millis  # the sender's wall clock, since 1970


class LinkState(_Fields, frozen=True, tag=7):
    """The sender's side of a link; sent when the link opens and after each change."""

    use: LinkUse
    quarantined: bool  # the node sends no content for now


class Presence(_Fields, frozen=True):
    """A member's signed word that it runs, and whether another member has doubted it since."""

    node: Id16
    incarnation: Count  # rises with each start, refutation and change of `relays`
    relays: Annotated[tuple[Prefix, ...], Meta(max_length=MAX_RELAYS)]  # it keeps links to these
    sig: Signature  # of the fields above, by the node
    suspect: bool  # unsigned; only a higher incarnation clears it


class Presences(_Fields, frozen=True, tag=8):
    """News about the liveness of members."""

    items: Annotated[tuple[Presence, ...], Meta(max_length=PRESENCES_PER_PAGE)]


class Hop(_Fields, frozen=True):
    """The state of a walk at one node: unsigned, and checked against the signed limits."""

    energy_milli: Energy  # energy of this branch in milli-units
    hop: Annotated[int, Meta(ge=0, le=255)]  # hops so far, 1 in the origin's copies
    age_ms: Millis  # time in transit
    explore: Annotated[int, Meta(ge=0, le=255)]  # hops in a row without a gain in affinity
    best_ppm: Ppm  # highest affinity on the branch
    # first four bytes of ids of peers that have the diff
    skip: Annotated[tuple[Prefix, ...], Meta(max_length=32)]


class Branch(Hop, frozen=True):
    """The header of a copy: a `Hop`, and the members for which its receiver is responsible.

    Bit i of a set, least significant first, stands for the project's i-th member by node id.
    """

    members: Prefix  # hash of the member list that the bits refer to
    wanted: MemberBits  # members that want the diff and have been sent no copy
    unknown: MemberBits  # members whose profile no node on the path knew
    explore_milli: Energy  # the part of `energy_milli` that may be spent on exploration
    bulk: bool  # part of a burst, so that other copies may overtake it


class Copy(_Fields, frozen=True, tag=10):
    """A diff in answer to `Fetch`, or a new version for a peer with an older one."""

    body: Annotated[bytes, Meta(min_length=1, max_length=MAX_BODY)]  # signed bytes, msgpack
    sig: Signature  # Ed25519, by the agent


class WantContent(_Fields, frozen=True, tag=12):
    """Requests the text of a memory whose diff contains only its hash."""

    memory: Id16
    digest: Digest  # of the whole content
    offset: Size  # first byte wanted


class Content(_Fields, frozen=True, tag=13):
    """A piece of the content; `total` 0 when it cannot be sent."""

    digest: Digest
    total: Size  # bytes of the whole content
    offset: Size  # position of the piece
    chunk: Chunk

    def __post_init__(self) -> None:
        _check_piece(self.total, self.offset, self.chunk, empty_allowed=True)


class WalkCopy(_Fields, frozen=True):
    """One diff in `Copies`."""

    body: Annotated[bytes, Meta(min_length=1, max_length=MAX_BODY)]
    sig: Signature
    branch: Branch


class Copies(_Fields, frozen=True, tag=14):
    """Diffs on their walks."""

    copies: Annotated[tuple[WalkCopy, ...], Meta(max_length=COPIES_PER_FRAME)]


class Keep(_Fields, frozen=True, tag=16):
    """A diff from its origin, which too few members want."""

    body: Annotated[bytes, Meta(min_length=1, max_length=MAX_BODY)]
    sig: Signature


class Acks(_Fields, frozen=True, tag=15):
    """Answers `Copies`, `Copy` and `Keep`."""

    # the id of each diff, what became of it, and the reason for a refusal
    acks: Annotated[
        tuple[tuple[Digest, AckStatus, ShortReason], ...], Meta(max_length=ACKS_PER_FRAME)
    ]
    nonce: Id16  # of the receiver's hello on this link


class Position(_Fields, frozen=True, tag=19):
    """The times that show whether either node went back; see `gossip/cores/horizon.py`."""

    project: Id16
    synced_ms: Millis  # when the sender last pulled the receiver's deletions
    with_anyone_ms: Millis  # when it last pulled those of any member
    horizon_ms: Millis  # when the newest deletion record that it has discarded arrived
    went_back: bool  # the sender knows that it did


class Tombs(_Fields, frozen=True, tag=20):
    """Signed tombstones, withdrawals and fences from the outbox."""

    # signed records; a withdrawal says that a memory is private, archived or soft-deleted
    records: Records


class TombsAck(_Fields, frozen=True, tag=21):
    """Answers a `Tombs`. An id is the BLAKE2b-256 of the record's bytes."""

    # records that are applied or known
    ids: Annotated[tuple[Digest, ...], Meta(max_length=TOMBS_PER_PAGE)]
    # refused records, each with its reason
    refused: Annotated[tuple[tuple[Digest, ShortReason], ...], Meta(max_length=TOMBS_PER_PAGE)]
    nonce: Id16  # of the receiver's hello on this link


class TombPull(_Fields, frozen=True, tag=22):
    """Asks for the tombstones and withdrawals of a project, and for fences."""

    project: Id16
    after_seq: Count  # the receiver's sequence number after which to start
    acked_seq: Count  # the receiver's sequence number up to which the sender has applied all


class TombIds(_Fields, frozen=True, tag=24):
    """Answers a `TombPull` with one page of record ids, the first 16 bytes of their SHA-256."""

    project: Id16
    after_seq: Count  # as in the request
    ids: Annotated[tuple[Id16, ...], Meta(max_length=IDS_PER_PAGE)]
    upto_seq: Count  # the sender's sequence number up to which it has listed all
    last: bool  # nothing follows
    in_sync: bool  # the sender has the tombstones of all live members


class TombFetch(_Fields, frozen=True, tag=25):
    """Asks for listed or offered records that the sender lacks."""

    number: Count  # repeated by the answer
    ids: RecordIds


class TombRecords(_Fields, frozen=True, tag=26):
    """Answers a `TombFetch` with those of the records that the sender still has."""

    number: Count
    records: Records
    last: bool  # nothing follows


class TombOffer(_Fields, frozen=True, tag=27):
    """The ids of tombstones in the sender's outbox."""

    ids: RecordIds


class TombOfferAck(_Fields, frozen=True, tag=28):
    """Answers a `TombOffer`."""

    ids: RecordIds  # records that are applied or known
    refused: Annotated[tuple[tuple[Id16, ShortReason], ...], Meta(max_length=TOMBS_PER_PAGE)]
    nonce: Id16  # of the receiver's hello on this link


class TombWalk(_Fields, frozen=True, tag=29):
    """Tombstones on their walk through the neighbourhood of the deleted memories."""

    project: Id16
    records: Records
    keys: Annotated[tuple[Id16, ...], Meta(max_length=2)]  # ids of profile entries, best first
    energy: Annotated[int, Meta(ge=0, le=MAX_MEMBERS)]  # further sends on this branch
    explored: Annotated[int, Meta(ge=0, le=255)]  # hops in a row outside the neighbourhood
    skip: Annotated[tuple[Prefix, ...], Meta(max_length=32)]  # as in `Hop`


class Deliver(_Fields, frozen=True, tag=30):
    """A piece of a document from the outbox, in order of offsets."""

    topic: Topic
    subject: Annotated[bytes, Meta(max_length=64)]  # identifies the document within its topic
    total: Size  # bytes of the whole document
    offset: Size  # position of the piece
    chunk: Chunk

    def __post_init__(self) -> None:
        _check_piece(self.total, self.offset, self.chunk, empty_allowed=False)


class Delivered(_Fields, frozen=True, tag=31):
    """Answers the last `Deliver` of a document."""

    topic: Topic
    subject: Annotated[bytes, Meta(max_length=64)]
    status: DeliveredStatus
    reason: ShortReason  # why it was refused; for an order, the verdict and a count
    nonce: Id16  # of the receiver's hello on this link


class ProfileMsg(_Fields, frozen=True, tag=40):
    """The signed interests of the sender."""

    body: Annotated[bytes, Meta(min_length=1, max_length=MAX_PROFILE)]  # canonical msgpack
    sig: Signature  # Ed25519, by the node


class Cards(_Fields, frozen=True, tag=41):
    """Signed records of public keys (cards): of agents with their homes, and of the sender."""

    cards: Annotated[
        tuple[Annotated[bytes, Meta(min_length=1, max_length=2 * KIB)], ...],
        Meta(max_length=CARDS_PER_PAGE),
    ]


class Acl(_Fields, frozen=True, tag=42):
    """Announces the access list that the sender has of a project."""

    project: Id16
    version: Version
    digest: Digest  # BLAKE2b-256 of a domain separation tag and the body


class AclPull(_Fields, frozen=True, tag=43):
    """Asks for the members of an access list that the sender lacks."""

    project: Id16
    digest: Digest  # of the list, as announced
    known: Members  # members that the sender has, of any list


class AclMember(_Fields, frozen=True):
    """A member node."""

    certificate: Annotated[bytes, Meta(min_length=1, max_length=MAX_CERTIFICATE)]  # DER
    addr: Address  # host:port, or empty
    domain: Address  # names the organisation that operates it


class AclPage(_Fields, frozen=True, tag=44):
    """An access list with some members in full; the others are listed only by short id."""

    project: Id16
    digest: Digest
    sig: Signature  # Ed25519, by the project
    version: Version
    name: Annotated[str, Meta(min_length=1, max_length=64)]
    operators: Annotated[tuple[Digest, ...], Meta(max_length=64)]  # their public keys
    retired: Annotated[tuple[Id16, ...], Meta(max_length=MAX_ADMITTED)]  # removed nodes
    epoch: Version  # the project's generation; 0 until it is reopened after an erasure
    order: Members  # all members
    members: Annotated[tuple[AclMember, ...], Meta(max_length=MAX_MEMBERS)]  # some not in `known`


class MemberRecords(_Fields, frozen=True, tag=45):
    """Signed names and addresses of members, see `gossip/cores/roster.py`."""

    records: Annotated[
        tuple[Annotated[bytes, Meta(min_length=1, max_length=16 * KIB)], ...],
        Meta(max_length=CARDS_PER_PAGE),
    ]


class ProjectKeys(_Fields, frozen=True, tag=46):
    """The rotations of a project's key, and the newest key's endorsement of the sender's list."""

    project: Id16
    rotations: Rotations
    digest: Digest  # of the access list
    sig: Annotated[bytes, Meta(max_length=64)]  # empty if the sender has none


class KeyHandover(_Fields, frozen=True, tag=47):
    """Makes the receiver a key holder."""

    project: Id16
    first: Digest  # private key
    newest: Digest  # private key; the same until a rotation


class Removed(_Fields, frozen=True, tag=48):
    """The receiver was revoked from a project."""

    project: Id16


class RotatedKey(_Fields, frozen=True, tag=49):
    """Ends the handshake of a node with a rotated key."""

    rotations: Rotations
    sig: Signature  # by the newest key, of both node ids and both nonces, the sender's first


class Fetch(_Fields, frozen=True, tag=52):
    """Asks for diffs by id; each is sent as a `Copy`."""

    ids: Annotated[tuple[Digest, ...], Meta(max_length=IDS_PER_FETCH)]


class FetchDone(_Fields, frozen=True, tag=53):
    """Ends the answer to a `Fetch`."""

    served: Count  # copies sent
    missing: Annotated[tuple[Digest, ...], Meta(max_length=IDS_PER_FETCH)]  # ids that were not sent


class PullSince(_Fields, frozen=True, tag=54):
    """Asks for the ids of wanted diffs that the receiver stored after a sequence number."""

    project: Id16
    profile_version: Count
    after_seq: Count


class PageSince(_Fields, frozen=True, tag=55):
    """Answers a `PullSince`."""

    project: Id16
    after_seq: Count  # as in the request
    ids: Annotated[tuple[Digest, ...], Meta(max_length=IDS_PER_PAGE)]  # diff ids, oldest first
    versions: Versions  # of each diff in `ids`
    # diff and memory ids of new versions that the asker wants only if it has an older one
    revised: Annotated[tuple[tuple[Digest, Id16], ...], Meta(max_length=REVISED_PER_PAGE)]
    upto_seq: Count  # the sender's sequence number up to which it has looked
    last: bool  # nothing follows
    withheld: bool  # diffs that are still in flight were left out; ask again later

    def __post_init__(self) -> None:
        if len(self.versions) != len(self.ids) * VERSION_BYTES:
            raise ValueError("not one version for each diff")


class DigestPull(_Fields, frozen=True, tag=60):
    """Requests the digest (compact summary) of what the peer's agents share in a project."""

    project: Id16
    known: Count  # version that the asker has; 0: none


class DigestMsg(_Fields, frozen=True, tag=61):
    """The sender's digest version, which invalidates all others; with the digest if it is new."""

    project: Id16
    version: Count  # hybrid logical clock timestamp; 0: the sender answers no questions
    body: Annotated[bytes, Meta(max_length=MAX_BODY)]  # canonical msgpack; empty: not repeated
    sig: Annotated[bytes, Meta(max_length=64)]  # Ed25519, by the node; empty without a body


class Ask(_Fields, frozen=True, tag=62):
    """A question to one member, which answers it from its own store and does not forward it."""

    question: Id16  # random, repeated by the answer
    project: Id16
    model: Name  # embedding model of `vector`, first 64 characters of the id
    vector: Annotated[bytes, Meta(max_length=2 * 4096)]  # little-endian f16; empty: only words
    words: Words  # for each word its forms and stems, see `storage/text/terms.py`
    filters: Conditions  # name and value of each condition that hits must meet
    limit: Annotated[int, Meta(ge=1, le=MAX_REPLY_HITS)]  # maximum number of hits
    budget_ms: Annotated[int, Meta(ge=1, le=60_000)]  # the sender's timeout
    # the question as it was put, in which the member finds speakers and dates; empty if it is long
    text: Annotated[str, Meta(max_length=MAX_QUESTION)] = ""
    now_ms: Millis = 0  # from which "yesterday" counts
    utc_offset_s: Annotated[int, Meta(ge=-86_399, le=86_399)] = 0  # of the asker's time zone


class TellStatus(StrEnum):
    """How a member answered a question."""

    OK = "ok"
    BUSY = "busy"  # rate limited, or the search timed out
    QUARANTINED = "quarantined"  # the member may have missed deletions
    REFUSED = "refused"  # serving is disabled, or this peer or question is not allowed
    ERROR = "error"  # its search failed


class WireEnding(_Fields, frozen=True):
    """A fact in a hit that no longer holds."""

    fact: Annotated[str, Meta(max_length=MAX_FACT)]
    since: Annotated[str, Meta(max_length=10)]  # a year, month or day
    is_replaced: bool  # false if its time has run out


class WireHit(_Fields, frozen=True):
    """A search hit: the diff of a memory, with its agent's signature if that is still stored."""

    body: Annotated[bytes, Meta(min_length=1, max_length=MAX_BODY)]  # as in `Copy`
    sig: Annotated[bytes, Meta(max_length=64)]  # empty for a copy whose signature is not kept
    text: Annotated[bytes, Meta(max_length=MAX_CHUNK)]  # UTF-8, if `body` only refers to it
    # what the hit's neighbours add to its score: see `pack_context`
    context: Annotated[bytes, Meta(max_length=8)] = b""
    endings: Annotated[tuple[WireEnding, ...], Meta(max_length=MAX_ENDINGS)] = ()


class Tell(_Fields, frozen=True, tag=63):
    """Answers an `Ask`."""

    question: Id16
    status: TellStatus
    hits: Annotated[tuple[WireHit, ...], Meta(max_length=MAX_REPLY_HITS)]  # best first
    omitted: Annotated[int, Meta(ge=0, le=MAX_REPLY_HITS)]  # hits that the frame had no room for


class SubjectAsk(_Fields, frozen=True, tag=70):
    """An officer's search for the peer's data about a person; the conditions are ORed."""

    number: Id16  # random, repeated by the answer
    requester: Digest  # pseudonym of the officer, as in erasure certificates
    project: Annotated[bytes, Meta(max_length=16)]  # empty: all common projects, and no project
    who: Texts  # speakers or authors of memories
    words: Texts  # names
    near: Annotated[
        tuple[Annotated[str, Meta(min_length=1, max_length=16 * KIB)], ...], Meta(max_length=8)
    ]  # similar texts
    entity: Texts  # names in knowledge graphs
    metadata: Annotated[str, Meta(max_length=16 * KIB)]  # conditions as JSON; empty: none
    counted: bool  # a report with counts instead of a list
    after: Annotated[bytes, Meta(max_length=16)]  # last memory id of the previous page
    limit: Annotated[int, Meta(ge=1, le=MAX_FOUND)]  # maximum number of memories
    whole: bool  # whole texts instead of their beginning


class SelectionAsk(_Fields, frozen=True, tag=71):
    """An officer asks the node that hosts some memories' agents to let this node erase them."""

    number: Id16  # random, repeated by the answer
    project: Annotated[bytes, Meta(max_length=16)]  # as in `SubjectAsk`
    selection: Id16  # id of the set of memories to erase
    memories: Annotated[tuple[Id16, ...], Meta(min_length=1, max_length=MAX_SELECTED)]
    counted: bool  # only count them


class UserAsk(_Fields, frozen=True, tag=73):
    """Asks which of the peer's agents have data for an end user, as after the user's erasure."""

    number: Id16  # random, repeated by the answer
    user: Id16  # the first 16 bytes of the SHA-256 of the user's id
    owner: Annotated[bytes, Meta(max_length=16)]  # only this agent or project; empty: any


class OfficerRequest(_Fields, frozen=True, tag=74):
    """An officer asks the peer to read, restrict or hold data; see `node/privacy/asks.py`."""

    number: Id16  # random, repeated by the answer
    requester: Digest  # as in `SubjectAsk`
    project: Annotated[bytes, Meta(max_length=16)]  # as in `SubjectAsk`
    body: Chunk  # a msgpack value; empty to ask only whether this node's officers are allowed


class OfficerStatus(StrEnum):
    """How a node answered an officer of a peer."""

    OK = "ok"
    BUSY = "busy"  # rate limited
    REFUSED = "refused"  # it does not let officers of this peer search
    INVALID = "invalid"  # a condition that it does not accept
    ERROR = "error"  # its search failed


class OfficerTell(_Fields, frozen=True, tag=72):
    """A piece of the answer to an officer, in order."""

    number: Id16
    status: OfficerStatus
    chunk: Chunk  # of a msgpack value; empty unless `status` is ok
    last: bool  # nothing follows


class ProfileVersions(_Fields, frozen=True, tag=80):
    """Profiles of members that the sender has."""

    project: Id16
    versions: Annotated[tuple[tuple[Id16, Count], ...], Meta(max_length=MAX_MEMBERS)]  # by node


class ProfilePull(_Fields, frozen=True, tag=81):
    """Asks for the profiles of these members."""

    project: Id16
    nodes: Annotated[tuple[Id16, ...], Meta(max_length=PROFILES_PER_PULL)]


class ForwardedProfile(_Fields, frozen=True, tag=82):
    """The profile of a third member, as that member signed it."""

    body: Annotated[bytes, Meta(min_length=1, max_length=MAX_PROFILE)]
    sig: Signature


class Compare(_Fields, frozen=True, tag=90):
    """Fingerprints of the sender's shared memories in consecutive ranges of ids."""

    number: Count  # repeated by the answer
    project: Id16
    of_users: bool  # the memories of end users, or else all others
    after: Bound  # the first range begins after this id
    # the last id of each range, and the fingerprint of its versions
    ranges: Annotated[tuple[tuple[Id16, Id16], ...], Meta(max_length=RANGES_PER_PAGE)]


class Compared(_Fields, frozen=True, tag=91):
    """Answers a `Compare`."""

    number: Count
    # for each range, whether the sender has memories in it, and another fingerprint
    differs: Annotated[tuple[bool, ...], Meta(max_length=RANGES_PER_PAGE)]


class Holdings(_Fields, frozen=True, tag=92):
    """All versions that the sender holds in a range; it asks for those that it lacks and wants."""

    number: Count  # repeated by the answer
    project: Id16
    profile_version: Count  # 0 if the sender has no profile
    of_users: bool
    after: Bound
    upto: Id16
    held: Versions

    def __post_init__(self) -> None:
        if len(self.held) % VERSION_BYTES:
            raise ValueError("a part of a version")


class Offers(_Fields, frozen=True, tag=93):
    """Answers a `Holdings`."""

    number: Count
    # memory id, version and diff id, which is empty if the sender has no signed form
    offers: Annotated[
        tuple[tuple[Id16, Count, Annotated[bytes, Meta(max_length=32)]], ...],
        Meta(max_length=OFFERS_PER_PAGE),
    ]
    upto: Id16  # the id up to which the sender has looked

    def __post_init__(self) -> None:
        if any(len(diff_id) not in (0, 32) for _, _, diff_id in self.offers):
            raise ValueError("a part of a diff id")


class CircuitOpen(_Fields, frozen=True, tag=100):
    """Opens a circuit, a byte stream that carries a relayed link."""

    circuit: Count  # its number on this link; odd if the sender dialled the link, else even
    target: Id16  # the receiver, or the member to which the receiver is to relay


class CircuitData(_Fields, frozen=True, tag=101):
    """The next bytes of a circuit."""

    circuit: Count
    chunk: Annotated[bytes, Meta(min_length=1, max_length=MAX_CIRCUIT_CHUNK)]


class CircuitCredit(_Fields, frozen=True, tag=102):
    """The sender has read bytes of a circuit, and has room for as many more."""

    circuit: Count
    size: Annotated[int, Meta(ge=1, le=CIRCUIT_WINDOW)]


class CircuitClose(_Fields, frozen=True, tag=103):
    """Refuses a circuit, or closes both of its directions."""

    circuit: Count
    reason: ShortReason


Message: TypeAlias = (
    Hello
    | Accepted
    | Bye
    | Busy
    | Ping
    | Pong
    | LinkState
    | Presences
    | Copy
    | WantContent
    | Content
    | Copies
    | Acks
    | Keep
    | Position
    | Tombs
    | TombsAck
    | TombPull
    | TombIds
    | TombFetch
    | TombRecords
    | TombOffer
    | TombOfferAck
    | TombWalk
    | Deliver
    | Delivered
    | ProfileMsg
    | Cards
    | Acl
    | AclPull
    | AclPage
    | MemberRecords
    | ProjectKeys
    | KeyHandover
    | Removed
    | RotatedKey
    | Fetch
    | FetchDone
    | PullSince
    | PageSince
    | DigestPull
    | DigestMsg
    | Ask
    | Tell
    | SubjectAsk
    | SelectionAsk
    | OfficerTell
    | UserAsk
    | OfficerRequest
    | ProfileVersions
    | ProfilePull
    | ForwardedProfile
    | Compare
    | Compared
    | Holdings
    | Offers
    | CircuitOpen
    | CircuitData
    | CircuitCredit
    | CircuitClose
)


def _check_piece(total: int, offset: int, chunk: bytes, *, empty_allowed: bool) -> None:
    if not chunk and not (empty_allowed and total == 0 and offset == 0):
        raise ValueError("an empty chunk")
    if offset + len(chunk) > total:
        raise ValueError("a chunk that passes the end")
