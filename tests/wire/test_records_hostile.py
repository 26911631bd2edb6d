"""Whatever bytes a peer puts into a signed record, the answer is the record or its refusal."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.cores import profile_format
from gossip.cores.affinity import from_q8
from gossip.cores.profile_format import ProfileBody
from storage.identity import clock, records
from storage.identity.access_list import AclBody, AclNode
from storage.identity.records import (
    AgentCard,
    DiffBody,
    DiffMeta,
    FenceBody,
    InvalidRecord,
    NodeCard,
    NonCanonical,
    SignedRecord,
    TombstoneBody,
)

ID, DIGEST, STAMP = bytes(16), bytes(32), clock.to_bytes(clock.from_millis(1_700_000_000_000))
EPOCHS: dict[str, Any] = {"agent_epoch": 1, "project_epoch": 1, "hlc": STAMP, "nonce": ID}
EXAMPLES: tuple[msgspec.Struct, ...] = (
    DiffBody(
        kind="add",
        project=ID,
        agent=ID,
        origin=ID,
        **EPOCHS,
        memory=ID,
        mkind="cell",
        model="m",
        emb=b"\x00\x3c" * 4,
        content="text",
        meta=DiffMeta(created_ms=1),
        e0_milli=16_000,
        ttl_ms=1,
        hop_max=1,
    ),
    TombstoneBody(
        project=ID,
        agent=DIGEST,
        origin=ID,
        home=ID,
        **EPOCHS,
        target=ID,
        mkind="cell",
        cause="forget",
    ),
    FenceBody(
        scope_kind="agent",
        scope_handle=DIGEST,
        projects=(ID,),
        key=DIGEST,
        epoch_floor=1,
        hlc_floor=STAMP,
        hlc=STAMP,
        origin=ID,
        nonce=ID,
        erasure_id="er_x",
    ),
    AgentCard(public=DIGEST, project=ID, home=ID, hlc=STAMP),
    NodeCard(node=ID, erasure=DIGEST, ledger=DIGEST, hlc=STAMP),
    AclBody(mesh="m", project=ID, name="p", version=1, nodes=(AclNode(certificate=bytes(64)),)),
    ProfileBody(
        node=ID,
        project=ID,
        entries=((ID, b"\x01\x02", 0, ID),),
        subscriptions=(),
        keep_all_dim=0,
        keeps_users=False,
        tau_ppm=1,
        model="m",
        version=STAMP,
    ),
    SignedRecord(b=b"body", s=bytes(64)),
)
STAMPS = ("hlc", "hlc_floor", "version")
LARGE = (clock.MAX_MILLIS << clock.COUNTER_BITS).to_bytes(8, "big")


def opened(data: bytes, kind: type[msgspec.Struct]) -> msgspec.Struct | None:
    """The record, None when it was refused; its stamps can be used."""
    try:
        record = records.decode(data, kind)
    except (InvalidRecord, NonCanonical):
        return None
    for name in STAMPS:
        if isinstance(stamp := getattr(record, name, None), bytes):
            assert clock.from_bytes(stamp) < 2**63
    return record


@given(st.sampled_from(EXAMPLES), st.binary(max_size=300))
def test_random_bytes_are_refused(example: msgspec.Struct, data: bytes) -> None:
    assert opened(data, type(example)) is None


@given(st.sampled_from(EXAMPLES), st.data())
def test_changed_bytes_are_a_record_or_refused(example: msgspec.Struct, data: Any) -> None:
    changed = bytearray(records.encode(example))
    for _ in range(data.draw(st.integers(1, 4))):
        where = data.draw(st.integers(0, len(changed) - 1))
        changed[where] = data.draw(st.sampled_from((0, 1, 0x7F, 0x80, 0xC0, 0xCF, 0xFF)))
    opened(bytes(changed), type(example))


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda each: type(each).__name__)
def test_a_stamp_of_the_largest_clock_is_refused_wherever_it_is(example: msgspec.Struct) -> None:
    assert opened(records.encode(example), type(example)) == example
    for name in STAMPS:
        if isinstance(getattr(example, name, None), bytes):
            for stamp in (b"\xff" * 8, LARGE):
                changed = msgspec.structs.replace(example, **{name: stamp})
                assert opened(records.encode(changed), type(example)) is None


@given(st.data())
def test_a_profile_of_any_numbers_is_usable_or_refused(data: Any) -> None:
    entry = st.tuples(st.just(ID), st.binary(max_size=4), st.integers(-(2**63), 2**63), st.none())
    body = ProfileBody(
        node=ID,
        project=ID,
        entries=tuple(data.draw(st.lists(entry, max_size=3))),
        subscriptions=(),
        keep_all_dim=0,
        keeps_users=False,
        tau_ppm=data.draw(st.integers(-(2**63), 2**63)),
        model="m",
        version=data.draw(st.binary(min_size=8, max_size=8)),
    )
    try:
        decoded = profile_format.decode(records.encode(body))
    except (InvalidRecord, NonCanonical):
        return
    for each in decoded.entries:
        direction = from_q8(each.q)
        assert decoded.wants(direction) == (decoded.affinity(direction) >= body.tau_ppm)
