"""Size limits of frames and fields, and the bounded field types of the messages between peers.

Sizes are bytes for `bytes` and code points for `str`.
"""

from __future__ import annotations

from typing import Annotated, TypeAlias

from msgspec import Meta

from storage.identity.records import MAX_MEMBERS

KIB = 1024
MAX_FRAME = 64 * KIB
MAX_BODY = 48 * KIB
MAX_PROFILE = MAX_FRAME - 256
MAX_CHUNK = 48 * KIB
MAX_OBJECT = 1024 * KIB  # a memory's text or a document, sent in chunks
MAX_TOMB = 4 * KIB  # one signed tombstone
MAX_CERTIFICATE = 2 * KIB  # a node's TLS certificate
MAX_CIRCUIT_CHUNK = 32 * KIB
CIRCUIT_WINDOW = 128 * KIB  # bytes that may be unread in each direction of a circuit
MAX_PROJECTS = 256
CARDS_PER_PAGE = 64  # signed records of public keys
PRESENCES_PER_PAGE = 256
PROFILES_PER_PULL = 32
MAX_RELAYS = 8  # that a member names in its presence
TOMBS_PER_PAGE = 256
IDS_PER_PAGE = 1024
REVISED_PER_PAGE = 512  # ids of new versions of memories
IDS_PER_FETCH = 64
RANGES_PER_PAGE = 64  # fingerprints in a comparison
OFFERS_PER_PAGE = 256
MAX_ENDINGS = 8  # outdated facts of a hit
MAX_FACT = 256  # characters
VERSION_BYTES = 24  # the id of a memory, and its timestamp as a signed big-endian number
COPIES_PER_FRAME = 128
ACKS_PER_FRAME = 512
MAX_WORDS_ASKED = 64
MAX_FORMS = 24
"""Maximum terms per query word: the word as written, and its stem in each language."""
MAX_QUESTION = 500  # characters
MAX_REPLY_HITS = 50
MAX_CONDITIONS = 32
"""Maximum number of conditions of each kind in a search for a person's data (GDPR)."""
MAX_FOUND = 1_000
"""Maximum number of memories in one answer to a search for a person."""

Id16: TypeAlias = Annotated[bytes, Meta(min_length=16, max_length=16)]
Digest: TypeAlias = Annotated[bytes, Meta(min_length=32, max_length=32)]
Signature: TypeAlias = Annotated[bytes, Meta(min_length=64, max_length=64)]
Prefix: TypeAlias = Annotated[bytes, Meta(min_length=4, max_length=4)]  # of a node id
Cursor: TypeAlias = Annotated[bytes, Meta(max_length=40)]
Bound: TypeAlias = Annotated[bytes, Meta(max_length=16)]  # a memory id; empty: before the first
Versions: TypeAlias = Annotated[bytes, Meta(max_length=IDS_PER_PAGE * VERSION_BYTES)]
Chunk: TypeAlias = Annotated[bytes, Meta(max_length=MAX_CHUNK)]
Count: TypeAlias = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Size: TypeAlias = Annotated[int, Meta(ge=0, le=MAX_OBJECT)]
Millis: TypeAlias = Annotated[int, Meta(ge=0, le=2**47 - 1)]
Pause: TypeAlias = Annotated[int, Meta(ge=0, le=3_600_000)]  # milliseconds before a retry
Energy: TypeAlias = Annotated[int, Meta(ge=0, le=10**9)]  # a message's forwarding budget
Ppm: TypeAlias = Annotated[int, Meta(ge=-1_000_000, le=1_000_000)]  # parts per million
Name: TypeAlias = Annotated[str, Meta(min_length=1, max_length=64, pattern=r"\A[ -~]+\Z")]
Reason: TypeAlias = Annotated[str, Meta(max_length=64, pattern=r"\A[ -~]*\Z")]
ShortReason: TypeAlias = Annotated[str, Meta(max_length=48, pattern=r"\A[ -~]*\Z")]
Address: TypeAlias = Annotated[str, Meta(max_length=255)]
Texts: TypeAlias = Annotated[
    tuple[Annotated[str, Meta(min_length=1, max_length=256)], ...], Meta(max_length=MAX_CONDITIONS)
]
Records: TypeAlias = Annotated[
    tuple[Annotated[bytes, Meta(min_length=1, max_length=MAX_TOMB)], ...],
    Meta(max_length=TOMBS_PER_PAGE),
]
RecordIds: TypeAlias = Annotated[tuple[Id16, ...], Meta(max_length=TOMBS_PER_PAGE)]
Version: TypeAlias = Annotated[int, Meta(ge=0, le=2**31 - 1)]
ShortId: TypeAlias = Annotated[bytes, Meta(min_length=8, max_length=8)]
Members: TypeAlias = Annotated[tuple[ShortId, ...], Meta(max_length=MAX_MEMBERS)]
MemberBits: TypeAlias = Annotated[bytes, Meta(max_length=(MAX_MEMBERS + 7) // 8)]
MeshId: TypeAlias = Annotated[str, Meta(min_length=1, max_length=64)]
Forms: TypeAlias = Annotated[
    tuple[Annotated[str, Meta(min_length=1, max_length=256)], ...], Meta(max_length=MAX_FORMS)
]
Words: TypeAlias = Annotated[tuple[Forms, ...], Meta(max_length=MAX_WORDS_ASKED)]
Conditions: TypeAlias = Annotated[
    tuple[
        tuple[Annotated[str, Meta(max_length=32)], Annotated[str, Meta(max_length=4 * KIB)]], ...
    ],
    Meta(max_length=64),
]
"""The filters of a recall query, as pairs of name and value."""
