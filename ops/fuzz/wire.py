"""Fuzzes what a peer can send. An input's first byte selects a decoder; the rest is its input.

Signed bodies have decoders of their own, because a mutation inside a frame rarely keeps the lengths
around it right. A member can sign anything, so a decoder that checks a signature gets a valid one.
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import msgspec
import trio
from trio.testing import MemoryReceiveStream

from erasure import certificates
from erasure.offline import signed_json
from erasure.offline.signed_json import HEAD_PAYLOAD, STATEMENT_PAYLOAD, Envelope, Signature
from erasure.tree_heads import TreeHead
from gossip.cores import digest, profile_format, roster
from gossip.cores.affinity import quantise_wire
from gossip.drivers.links.tls import check_admissible
from gossip.drivers.links.traffic import cost_of
from gossip.wire import codec, first_contact
from gossip.wire.frames import HEADER_BYTES, FrameReader
from gossip.wire.hello import PROTOCOL_VERSION, other_protocol_of_hello
from gossip.wire.messages import Hello
from storage.errors import InvalidInput
from storage.identity import clock, records, rotation
from storage.identity.access_list import AclBody, AclNode, Project, build_access_list, open_acl
from storage.identity.keyring import KeyStore, public_bytes
from storage.identity.record_verification import open_card
from storage.signers.peer_keys import KeyProof

_TESTS: Final = Path(__file__).parents[2] / "tests"
FRAMES: Final = _TESTS / "wire" / "vectors" / "messages.json"
"""One frame of every message type; a test keeps it complete."""
DOCUMENTS: Final = _TESTS / "unit" / "erasure" / "vectors.json"

with TemporaryDirectory(prefix="mnemesh-fuzz-") as _folder:
    _NODE: Final = KeyStore(Path(_folder)).node()
_PUBLIC: Final = public_bytes(_NODE.private_key)
_ID, _DIGEST, _STAMP = bytes(16), bytes(32), clock.to_bytes(clock.from_millis(1_700_000_000_000))
_sign: Final = partial(records.sign_bytes, _NODE.private_key)
_ACL: Final = AclBody(
    mesh="m", project=_ID, name="p", version=1, nodes=(AclNode(certificate=_NODE.certificate_der),)
)
_HELLO: Final = Hello(PROTOCOL_VERSION, "0", _ID, _ID, "mesh", _ID, (), (), False, False)
_ACCESS: Final = build_access_list(
    [Project(_ID, "p", _PUBLIC, _sign(records.DOMAIN_ACL, records.encode(_ACL)), 1)], ()
)


def _frame(data: bytes) -> None:
    other_protocol_of_hello(data, _HELLO)
    message = codec.decode(data)
    assert min(cost_of(message)[1:]) >= 0
    assert codec.decode(msgspec.msgpack.encode(message)) == message


def _stream(data: bytes) -> None:
    async def read_all() -> None:
        stream = MemoryReceiveStream()
        stream.put_data(data)
        stream.put_eof()
        reader = FrameReader(stream)
        while True:
            _frame(await reader.read(frame_s=60, idle_s=60))

    trio.run(read_all)


def _diff(data: bytes) -> None:
    diff = records.decode_diff(data)
    assert records.encode(diff) == data
    quantise_wire(diff.emb, diff.emb_dtype)


def _profile(data: bytes) -> None:
    decoded = profile_format.decode(data)
    assert profile_format.encode(decoded) == data  # else it could not be passed on


def _card(data: bytes) -> None:
    open_card(_sign(records.DOMAIN_CARD, _sign(records.DOMAIN_CARD, data)), _ACCESS, _DIGEST)


def _access_list(data: bytes) -> None:
    wire = _sign(records.DOMAIN_ACL, data)
    build_access_list([Project(_ID, "p", _PUBLIC, wire, open_acl(wire, _PUBLIC).version)], ())


def _enveloped(payload_type: str, payload: bytes) -> bytes:
    return Envelope(payload, payload_type, (Signature("0" * 64, bytes(64)),)).to_bytes()


DECODERS: Final[dict[str, Callable[[bytes], object]]] = {
    "frame": _frame,
    "stream": _stream,
    "request": first_contact.decode_request,
    "reply": first_contact.decode_reply,
    "ticket": lambda data: first_contact.parse_ticket(data.decode("utf-8", "replace")),
    "certificate": check_admissible,
    "diff": _diff,
    "deletion": records.decode_deletion,
    "fence": records.open_fence,
    "consent": lambda data: records.decode(data, records.SelectionConsent),
    "profile": _profile,
    "digest": digest.decode,
    "agent_card": _card,
    "node_card": lambda data: records.decode(data, records.NodeCard),
    "key_proof": lambda data: records.decode(data, KeyProof),
    "access_list": _access_list,
    "member": lambda data: roster.open_record(_sign(roster.DOMAIN_MEMBER, data), _ACCESS),
    "rotation": lambda data: rotation.open_chain(
        _ID, _PUBLIC, [_sign(rotation.DOMAIN_ROTATION, data)]
    ),
    "document": certificates.read,
    "statement": lambda data: certificates.read(_enveloped(STATEMENT_PAYLOAD, data)),
    "tree_head": TreeHead.from_bytes,
    "head_payload": lambda data: TreeHead.from_bytes(_enveloped(HEAD_PAYLOAD, data)),
}
NAMES: Final = tuple(DECODERS)


def run_one(data: bytes) -> None:
    """Decode an input; only the errors that make a node refuse it may be raised."""
    if data:
        with suppress(codec.WireError, InvalidInput):
            DECODERS[NAMES[data[0] % len(NAMES)]](data[1:])


def seeds() -> Iterator[bytes]:
    """Valid inputs for every decoder."""
    for name, data in examples():
        yield bytes([NAMES.index(name)]) + data


def examples() -> Iterator[tuple[str, bytes]]:
    """The seeds, each with the name of its decoder."""
    frames = [bytes.fromhex(each) for each in json.loads(FRAMES.read_bytes()).values()]
    yield from (("frame", frame) for frame in frames)
    yield "stream", b"".join(len(each).to_bytes(HEADER_BYTES, "big") + each for each in frames[:4])
    yield "certificate", _NODE.certificate_der
    yield "ticket", first_contact.Ticket(_ID, _ID, ("hub:3851",)).text().encode()
    for contact in (
        first_contact.Check(_ID, b""),
        first_contact.Redeem(_ID, _NODE.certificate_der, "hub:3851", bytes(64)),
        first_contact.AskRemoved(_NODE.certificate_der, bytes(64)),
        first_contact.Offer("p", "m", "hub", "model"),
        first_contact.Welcome(b"{}", b"record"),
        first_contact.RemovedFrom((_ID,)),
        first_contact.Refused("refused", "why"),
    ):
        is_request = isinstance(contact, first_contact.Request)
        yield "request" if is_request else "reply", msgspec.msgpack.encode(contact)
    yield from ((name, records.encode(record)) for name, record in _records())
    vectors = json.loads(DOCUMENTS.read_bytes())
    del vectors["envelope"]  # an example of the format, not a document
    for envelope in _envelopes(vectors):
        is_head = envelope["payloadType"] == HEAD_PAYLOAD
        yield "tree_head" if is_head else "document", signed_json.encode(envelope)
        yield "head_payload" if is_head else "statement", b64decode(envelope["payload"])
        if is_head:
            yield "tree_head", signed_json.encode({"from": 1, "head": envelope, "path": ["0" * 64]})


def _envelopes(value: Any) -> Iterator[dict[str, Any]]:
    if isinstance(value, dict) and "payloadType" in value:
        yield value
    elif isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            yield from _envelopes(each)


def _records() -> Iterator[tuple[str, msgspec.Struct]]:
    stamped: dict[str, Any] = {"hlc": _STAMP, "origin": _ID}
    common: dict[str, Any] = stamped | {
        "project": _ID,
        "agent_epoch": 1,
        "project_epoch": 1,
        "nonce": _ID,
    }
    diff = records.DiffBody(
        **common,
        kind="add",
        agent=_ID,
        memory=_ID,
        mkind="cell",
        model="m",
        emb=b"\x00\x3c" * 4,
        content="The gate opens at six.",
        meta=records.DiffMeta(created_ms=1, tags=("a",), metadata="{}", user_id="ann"),
        e0_milli=16_000,
        ttl_ms=1,
        hop_max=1,
    )
    reference = records.ContentRef(digest=_DIGEST, length=20_000)
    yield "diff", diff
    yield (
        "diff",
        msgspec.structs.replace(diff, content=None, content_ref=reference, emb_dtype="f32"),
    )
    tombstone = records.TombstoneBody(
        **common, agent=_DIGEST, home=_ID, target=_ID, mkind="cell", cause="forget"
    )
    fence = records.FenceBody(
        **stamped,
        scope_kind="agent",
        scope_handle=_DIGEST,
        projects=(_ID,),
        key=_DIGEST,
        epoch_floor=1,
        hlc_floor=_STAMP,
        nonce=_ID,
        erasure_id="er_x",
    )
    user = records.UserFence(**stamped, scope_handle=_DIGEST, user=_ID, projects=(_ID,), epoch=1)
    for deletion in (
        tombstone,
        records.WithdrawalBody(**common, agent=_ID, memory=_ID),
        fence,
        user,
    ):
        yield "deletion", deletion
    for body in (fence, user):
        yield "fence", records.SignedRecord(b=records.encode(body), s=bytes(64))
    selection = _sign(b"", records.encode(records.SelectionFence(**stamped, selection=_ID)))
    tombstones = (_sign(b"", records.encode(tombstone)),)
    yield "fence", records.SelectionMessage(fence=selection, tombstones=tombstones)
    yield "consent", records.SelectionConsent(found=1, tombstones=tombstones)
    about: dict[str, Any] = {"node": _NODE.node_id, "project": _ID, "model": "m"}
    subscription = profile_format.SubscriptionBody(
        agent=_ID, since=_STAMP, with_users=False, subjects=((b"\x01\x7f", 1),), conditions=()
    )
    full: dict[str, Any] = {
        "subscriptions": (subscription,),
        "keep_all_dim": 2,
        "keeps_users": True,
    }
    own = ((_ID, b"\x01\x7f", 0, _ID),)
    whole = profile_format.ProfileBody(**about, **full, entries=own, tau_ppm=1, version=_STAMP)
    yield "profile", whole
    groups: dict[str, Any] = {"codes": b"\x01\x02", "sizes": b"\x01\x00" * 2, "stems": bytes(4)}
    yield "digest", digest.DigestBody(**about, **groups, version=_STAMP, memories=2)
    card = records.AgentCard(public=_PUBLIC, project=_ID, home=_NODE.node_id, hlc=_STAMP, name="a")
    yield "agent_card", card
    yield "node_card", records.NodeCard(node=_ID, erasure=_DIGEST, ledger=_DIGEST, hlc=_STAMP)
    proofs: dict[str, Any] = {"by_erasure": bytes(64), "by_ledger": bytes(64)}
    yield "key_proof", KeyProof(erasure=_DIGEST, ledger=_DIGEST, **proofs)
    yield "access_list", _ACL
    addresses = ("hub:3851", "[::1]:3851")
    yield (
        "member",
        roster.MemberRecord(
            **about, version=1, name="hub", addresses=addresses, rotations=(), key_proof=None
        ),
    )
    yield "rotation", rotation.Rotation(subject=_ID, key=_DIGEST, hlc=_STAMP)
