"""Whatever arrives, the codec answers with a message or a WireError, and cheaply."""

from __future__ import annotations

import tracemalloc

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.wire.codec import (
    EmptyFrame,
    FrameTooLarge,
    Malformed,
    UnknownMessage,
    Unsendable,
    WireError,
    decode,
    encode,
    paginate,
)
from gossip.wire.field_limits import MAX_FRAME
from gossip.wire.messages import (
    Branch,
    Bye,
    Cards,
    Content,
    Copies,
    Copy,
    Deliver,
    Fetch,
    PageSince,
    Ping,
    Tombs,
    Topic,
    WalkCopy,
)
from tests.wire.wire_examples import DIGEST, EXAMPLES, NODE, NONCE, PROJECT, SIGNATURE

FRAMES = [encode(message) for message in EXAMPLES.values()]


def judged(frame: bytes) -> object:
    try:
        return decode(frame)
    except WireError as error:
        return error


@given(st.binary(max_size=512))
def test_random_bytes_are_a_message_or_a_wire_error(frame):
    judged(frame)


@given(st.sampled_from(FRAMES), st.data())
def test_mutated_frames_are_a_message_or_a_wire_error(frame, data):
    changed = bytearray(frame)
    for _ in range(data.draw(st.integers(1, 4))):
        where = data.draw(st.integers(0, len(changed) - 1))
        changed[where] = data.draw(st.integers(0, 255))
    judged(bytes(changed))


@given(st.sampled_from(FRAMES), st.data())
def test_a_cut_frame_is_malformed(frame, data):
    cut = data.draw(st.integers(1, len(frame) - 1))
    with pytest.raises(Malformed):
        decode(frame[:cut])


TREES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats()
    | st.binary(max_size=40)
    | st.text(max_size=10),
    lambda inner: st.lists(inner, max_size=6) | st.dictionaries(st.text(max_size=3), inner),
    max_leaves=20,
)


@pytest.mark.slow
@given(st.integers(0, 60), st.lists(TREES, max_size=12))
def test_well_formed_msgpack_of_any_shape_is_a_message_or_a_wire_error(tag, fields):
    judged(msgspec.msgpack.encode([tag, *fields]))


@given(
    st.builds(
        lambda *fields: Copies((WalkCopy(*fields),)),
        st.binary(min_size=1, max_size=200),
        st.binary(min_size=64, max_size=64),
        st.builds(
            Branch,
            st.integers(0, 10**9),
            st.integers(0, 255),
            st.integers(0, 2**47 - 1),
            st.integers(0, 255),
            st.integers(-1_000_000, 1_000_000),
            st.lists(st.binary(min_size=4, max_size=4), max_size=32).map(tuple),
            st.binary(min_size=4, max_size=4),
            st.binary(max_size=125),
            st.binary(max_size=125),
            st.integers(0, 10**9),
            st.booleans(),
        ),
    )
)
def test_copy_comes_back_equal(message):
    assert decode(encode(message)) == message


@pytest.mark.parametrize("frame", FRAMES)
def test_an_extra_field_is_malformed(frame):
    fields = msgspec.msgpack.decode(frame)
    with pytest.raises(Malformed):
        decode(msgspec.msgpack.encode([*fields, 1]))


def test_an_unknown_tag_is_an_unknown_message():
    with pytest.raises(UnknownMessage):
        decode(msgspec.msgpack.encode([9999, b"new"]))


def test_an_empty_frame_is_refused():
    with pytest.raises(EmptyFrame):
        decode(b"")


def test_a_frame_above_the_cap_is_refused():
    with pytest.raises(FrameTooLarge):
        decode(b"\xc4" * (MAX_FRAME + 1))


BOMBS = {
    "nested arrays": b"\x91" * MAX_FRAME,
    "nested in a field": b"\x92\x05" + b"\x91" * (MAX_FRAME - 2),
    "nested maps": b"\x81\xa1a" * (MAX_FRAME // 3),
    "array of 2^32-1": b"\xdd\xff\xff\xff\xff",
    "binary of 2^32-1": b"\x92\x2a\xc6\xff\xff\xff\xff",
    "many ids": b"\x92\x34\xdd\xff\xff\xff\xff" + b"\xc4\x20" * 1000,
    "empty lists": b"\xdc\x40\x00" + b"\x90" * 0x4000,
}


@pytest.mark.parametrize("bomb", BOMBS.values(), ids=BOMBS.keys())
def test_a_bomb_is_malformed_with_flat_memory(bomb):
    tracemalloc.start()
    try:
        with pytest.raises(Malformed):
            decode(bomb)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 256 * 1024


@pytest.mark.parametrize(
    "fields",
    [
        [5, 1.0],
        [5, "1"],
        [5, True],
        [5, -1],
        [5, 2**63],
        [2, NONCE[:15]],
        [2, NONCE + b"x"],
        [2, NONCE.decode()],
        [3, "x" * 65],
        [3, "line\nbreak"],
        [15, [[DIGEST, "evil", ""]], NONCE],
        [13, DIGEST, 4, 1, b"four"],
        [13, DIGEST, 4, 1, b""],
        [30, "other.topic", b"", 1, 0, b"x"],
        [30, "ledger.head", b"", 0, 0, b""],
        [4, 3_600_001],
        [42, PROJECT, 2**31, DIGEST],
        [43, PROJECT, DIGEST, [b"short id"] * 1_001],
        [52, [DIGEST] * 65],
    ],
)
def test_a_field_outside_its_type_or_bound_is_malformed(fields):
    with pytest.raises(Malformed):
        decode(msgspec.msgpack.encode(fields))


def test_error_text_names_the_place_and_not_the_value():
    with pytest.raises(Malformed, match=r"\[1\]\[0\]\[1\]") as caught:
        decode(msgspec.msgpack.encode([15, [[DIGEST, "secret text", ""]], NONCE]))
    assert "secret" not in str(caught.value)
    assert caught.value.__cause__ is None


def test_repr_of_a_message_shows_no_value():
    assert repr(Copy(b"secret", SIGNATURE)) == "<Copy>"


@pytest.mark.parametrize(
    "message",
    [
        Ping(-1),
        Ping(2**70),
        Bye("x" * 65),
        Bye("\ud800"),
        Fetch((DIGEST,) * 65),
        Copy(b"body", b"short"),
        Cards((b"x" * 2048,) * 40),
        Tombs((b"x" * 4096,) * 20),
    ],
)
def test_a_message_that_the_peer_would_refuse_is_not_encoded(message):
    with pytest.raises(Unsendable):
        encode(message)


@pytest.mark.parametrize("size, limit", [(2048, 64), (4096, 256), (1, 256)])
def test_records_are_split_into_pages_that_fit_a_frame(size, limit):
    records = [bytes([n % 256]) * size for n in range(600)]
    pages = paginate(records, limit)
    assert [record for page in pages for record in page] == records
    assert max(map(len, pages)) <= limit
    assert all(encode(Tombs(page)) for page in pages)


def test_no_records_make_no_page():
    assert paginate([], 64) == []


def test_the_largest_messages_fit_a_frame():
    largest = (
        Copy(b"x" * 40 * 1024, SIGNATURE),
        Content(DIGEST, 1024 * 1024, 0, b"x" * 48 * 1024),
        Deliver(Topic.NOTICE, b"s" * 64, 1024 * 1024, 0, b"x" * 48 * 1024),
        PageSince(
            PROJECT, 0, (DIGEST,) * 512, bytes(24) * 512, ((DIGEST, NODE),) * 512, 1, False, False
        ),
    )
    assert [decode(encode(message)) for message in largest] == list(largest)
