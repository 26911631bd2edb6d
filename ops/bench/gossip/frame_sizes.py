"""What messages and new links cost on the wire, taken from the real encoders and TLS contexts."""

from __future__ import annotations

import ssl
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

import msgspec

from gossip.cores import profile, profile_format
from gossip.cores.roster import MemberRecord
from gossip.drivers.links.tls import client_context, server_context
from gossip.wire import messages as wire
from gossip.wire.frames import HEADER_BYTES
from gossip.wire.hello import PROTOCOL_VERSION
from storage.identity import clock, records
from storage.identity.keyring import KeyStore
from storage.signers.peer_keys import KeyProof

SEGMENT: Final = 52
"""Bytes of the IPv4 and TCP headers, with timestamps."""
MSS: Final = 1_448
TLS_RECORD: Final = 22
AGENTS: Final = 4  # on each node
INTERESTS: Final = 16  # in a profile
DIM: Final = 256

_ID, _KEY, _SIG = bytes(16), bytes(32), bytes(64)
_HLC: Final = clock.from_millis(1_800_000_000_000)
_SEQ: Final = 1_000_000
REPAIR_ROUND: Final[dict[wire.Message, wire.Message]] = {
    wire.TombPull(_ID, _SEQ, _SEQ): wire.TombIds(_ID, _SEQ, (), _SEQ, True, True),
    wire.PullSince(_ID, _HLC, _SEQ): wire.PageSince(_ID, _SEQ, (), b"", (), _SEQ, True, False),
}
"""The requests of a repair that finds nothing, and their answers."""


class Sizes(NamedTuple):
    """Bytes that each end sends."""

    opening: int  # for a new link: TCP, TLS, hellos, its own records and a full profile
    per_member: int  # when a link becomes standing: a member's record, cards and profile version


def on_wire(message: wire.Message) -> int:
    """The bytes of a message with the headers of its frame, TLS record and segments."""
    size = HEADER_BYTES + len(msgspec.msgpack.encode(message)) + TLS_RECORD
    return size + SEGMENT * -(-size // MSS)


@cache
def measure() -> Sizes:
    """Encode what a node sends on a new link."""
    stamp, model = clock.to_bytes(_HLC), "m" * 64

    def signed(record: msgspec.Struct) -> bytes:
        return records.encode(records.SignedRecord(b=records.encode(record), s=_SIG))

    member = signed(
        MemberRecord(
            project=_ID,
            node=_ID,
            version=1_800_000_000_000,
            name="a-host-name",
            model=model,
            addresses=("198.51.100.100:3851", "192.168.100.100:3851"),
            rotations=(),
            key_proof=None,
        )
    )
    card = records.AgentCard(public=_KEY, project=_ID, home=_ID, hlc=stamp, name="an-agent")
    cards = (signed(records.SignedRecord(b=records.encode(card), s=_SIG)),) * AGENTS
    keys = (
        signed(KeyProof(erasure=_KEY, ledger=_KEY, by_erasure=_SIG, by_ledger=_SIG)),
        signed(records.NodeCard(node=_ID, erasure=_KEY, ledger=_KEY, hlc=stamp)),
    )
    entries = (profile.ProfileEntry(_ID, b"\x01" * DIM, -30_000),) * INTERESTS
    body = profile_format.encode(profile.Profile(_ID, entries, 400_000, model, _HLC, _ID))
    version = wire.ProfileVersions(_ID, ((_ID, _HLC),))
    opening: list[wire.Message] = [
        wire.Hello(
            proto=PROTOCOL_VERSION,
            release="0.10.0",
            run_id=_ID,
            node_id=_ID,
            mesh_id="m" * 32,
            nonce=_ID,
            projects=((_ID, 9, _KEY),),
            models=(model,),
            quarantined=False,
            has_rotated_key=False,
        ),
        wire.Accepted(_ID),
        wire.MemberRecords((member,)),
        wire.Cards((*keys, *cards)),
        wire.ProfileMsg(body, _SIG),
        version,
    ]
    segments = 6 + len(opening)  # of the TCP and TLS handshakes and the close, and the ACKs
    return Sizes(
        _handshake_bytes() + sum(map(on_wire, opening)) + segments * SEGMENT,
        len(member) + sum(map(len, cards)) + len(msgspec.msgpack.encode(version.versions)),
    )


def _handshake_bytes() -> int:
    """The larger direction of a TLS handshake."""
    with TemporaryDirectory() as first, TemporaryDirectory() as second:
        one, other = (KeyStore(Path(folder)).node() for folder in (first, second))
        contexts = (
            client_context(one, [other.certificate_der]),
            server_context(other, [one.certificate_der]),
        )
    pipes, sent = (ssl.MemoryBIO(), ssl.MemoryBIO()), [0, 0]
    ends = [contexts[n].wrap_bio(pipes[1 - n], pipes[n], server_side=n == 1) for n in (0, 1)]
    for n in (0, 1, 0, 1):
        with suppress(ssl.SSLWantReadError):
            ends[n].do_handshake()
        sent[n] += pipes[n].pending
    return max(sent)
