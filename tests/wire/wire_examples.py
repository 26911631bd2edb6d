"""One message of every type with fixed values; the golden vectors are their bytes."""

from __future__ import annotations

from gossip.wire.messages import (
    Accepted,
    Ack,
    AckStatus,
    Acl,
    AclMember,
    AclPage,
    AclPull,
    Ask,
    AskInWords,
    Busy,
    Bye,
    Cards,
    CircuitClose,
    CircuitCredit,
    CircuitData,
    CircuitOpen,
    Content,
    Copy,
    Deliver,
    Delivered,
    DeliveredStatus,
    DigestMsg,
    DigestPull,
    Fetch,
    FetchDone,
    Hello,
    Hop,
    Message,
    OfficerStatus,
    OfficerTell,
    Page,
    Ping,
    Pong,
    ProfileMsg,
    Pull,
    SelectionAsk,
    SubjectAsk,
    Tell,
    TellInContext,
    TellStatus,
    TombPull,
    Tombs,
    TombsAck,
    TombSynced,
    Topic,
    WantContent,
    WireHit,
)

NODE = bytes(range(16))
PROJECT = bytes(range(16, 32))
MEMORY = bytes(range(32, 48))
NONCE = bytes(range(48, 64))
DIGEST = bytes(range(64, 96))
OTHER = bytes(range(96, 128))
SIGNATURE = bytes(range(128, 192))
SHORT = b"short id"

EXAMPLES: dict[str, Message] = {
    "hello": Hello(
        2, ("tomb-gate",), NODE, "mesh", NONCE, ((PROJECT, 3, DIGEST),), ("m2v",), False
    ),
    "accepted": Accepted(NONCE),
    "bye": Bye("mesh_id"),
    "busy": Busy(250),
    "ping": Ping(1),
    "pong": Pong(1, 1_785_542_400_000, False),
    "copy": Copy(b"body", SIGNATURE, Hop(15_000, 1, 20, 0, 640_000, (b"abcd",)), False),
    "copy_repair": Copy(b"body", SIGNATURE, Hop(0, 0, 0, 0, -1, ()), True),
    "ack": Ack(DIGEST, AckStatus.REFUSED, "signature", NONCE),
    "ack_received": Ack(DIGEST, AckStatus.RECEIVED, "", NONCE),
    "want_content": WantContent(MEMORY, DIGEST, 49_152),
    "content": Content(DIGEST, 9, 4, b"chunk"),
    "content_not_held": Content(DIGEST, 0, 0, b""),
    "tombs": Tombs((b"record one", b"record two"), 12),
    "tombs_ack": TombsAck(12, (DIGEST,), ((OTHER, "signature"),), NONCE),
    "tomb_pull": TombPull(PROJECT, 4, 3),
    "tomb_synced": TombSynced(PROJECT, 12, True),
    "deliver": Deliver(Topic.DOCUMENT, MEMORY, 8, 0, b"document"),
    "delivered": Delivered(Topic.DOCUMENT, MEMORY, DeliveredStatus.STORED, "", NONCE),
    "profile": ProfileMsg(b"profile", SIGNATURE),
    "cards": Cards((b"card",)),
    "acl": Acl(PROJECT, 3, DIGEST),
    "acl_pull": AclPull(PROJECT, DIGEST, (SHORT,)),
    "acl_page": AclPage(
        PROJECT,
        DIGEST,
        SIGNATURE,
        3,
        "team",
        (OTHER,),
        (NODE,),
        2,
        (SHORT, b"other id"),
        (AclMember(b"certificate", "h:1", "org"),),
    ),
    "pull": Pull(PROJECT, 7, b"", False),
    "page": Page(PROJECT, (DIGEST,), ((OTHER, MEMORY),), b"next", False),
    "fetch": Fetch((DIGEST, OTHER)),
    "fetch_done": FetchDone(1, (OTHER,)),
    "digest_pull": DigestPull(PROJECT, 7),
    "digest": DigestMsg(PROJECT, 9, b"digest", SIGNATURE),
    "digest_void": DigestMsg(PROJECT, 9, b"", b""),
    "ask": Ask(
        NONCE, PROJECT, "m2v", b"f16!", (("deploys", "deploy"),), (("type", "fact"),), 10, 250
    ),
    "tell": Tell(NONCE, TellStatus.OK, (WireHit(b"body", SIGNATURE, b""),), 2),
    "ask_in_words": AskInWords(
        NONCE, PROJECT, "m2v", b"f16!", (("ann",),), (), 10, 250, "Ann today?", 1_700_000, -3_600
    ),
    "tell_in_context": TellInContext(
        NONCE, TellStatus.OK, (WireHit(b"body", SIGNATURE, b""),), 0, (bytes(range(8)),)
    ),
    "tell_busy": Tell(NONCE, TellStatus.BUSY, (), 0),
    "subject_ask": SubjectAsk(
        NONCE,
        DIGEST,
        PROJECT,
        ("ann",),
        ("Ann E.",),
        ("tea",),
        ("Ann",),
        '{"user":7}',
        False,
        b"",
        50,
        True,
    ),
    "selection_ask": SelectionAsk(NONCE, b"", PROJECT, (MEMORY,), False),
    "officer_tell": OfficerTell(NONCE, OfficerStatus.OK, b"chunk", True),
    "officer_tell_refused": OfficerTell(NONCE, OfficerStatus.REFUSED, b"", True),
    "circuit_open": CircuitOpen(1, NONCE),
    "circuit_data": CircuitData(1, b"ciphertext"),
    "circuit_credit": CircuitCredit(1, 65_536),
    "circuit_close": CircuitClose(1, "no_route"),
}
