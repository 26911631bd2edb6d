"""Digests: a function of the memories alone, bounded, and hard to break."""

import random

import msgspec
import numpy as np
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given, settings
from hypothesis import strategies as st

from gossip.cores.digest import (
    HEAD_BYTES,
    MAX_DIGEST,
    MAX_GROUPS,
    DigestBody,
    build,
    decode,
    decode_signed,
    digest_key,
    fingerprints,
    sign,
)
from storage.errors import InvalidInput
from storage.identity import records
from storage.identity.records import BadSignature, InvalidRecord, NonCanonical
from storage.text.terms import main_stems, query_words
from tests.support.ask_cores import KEY, head, node, rows, sentences

words = st.sampled_from([f"word{number}" for number in range(40)])
texts = st.lists(st.lists(words, min_size=1, max_size=9).map(" ".join), max_size=40, unique=True)


def body(**changes):
    """A digest of two groups with 16 components, two and one stems."""
    fields = {
        "node": node(1),
        "project": b"p" * 16,
        "model": "m",
        "version": bytes(8),
        "memories": 2,
        "codes": bytes(4),
        "sizes": b"\2\0\1\0",
        "stems": b"\5\0\6\0\5\0",
    }
    return records.encode(DigestBody(**fields | changes))


@settings(deadline=None, max_examples=50)
@given(texts, st.randoms(use_true_random=False))
def test_a_removed_memory_leaves_the_digest_as_if_it_had_never_been_there(kept, rng):
    removed = "secret1 secret2"
    order = [*kept, removed]
    rng.shuffle(order)
    after = [text for text in order if text != removed]
    assert build(rows(after), head(1), KEY) == build(rows(kept), head(1), KEY)
    assert build(rows(order), head(1), KEY) != build(rows(kept), head(1), KEY)


@settings(deadline=None, max_examples=30)
@given(st.integers(0, 300), st.integers(1_024, 20_000), st.integers(0, 9))
def test_a_digest_fits_its_limit_and_decodes(count, limit, seed):
    made = build(rows(sentences(count, seed)), head(1), KEY, limit)
    assert len(made) <= limit
    digest = decode(made)
    assert (digest.head, digest.memories) == (head(1), count)
    assert min(count, 1) <= len(digest.codes) <= min(count, MAX_GROUPS)


@pytest.mark.parametrize("limit", [1_024, 16_384])
def test_one_long_memory_leaves_room_for_the_others(limit):
    long = " ".join(f"rare{number}" for number in range(3_000))
    short = sentences(20)
    made = decode(build(rows([long, *short]), head(1), KEY, limit))
    assert len(made.codes) > 10


@settings(deadline=None)
@given(st.text(max_size=200))
def test_each_word_of_a_text_is_found_by_a_query_with_it(text):
    found = set(main_stems(text, 1_000))
    for word in query_words(text):
        assert set(word) & found


def test_fingerprints_depend_on_mesh_and_project():
    stems = ["gossip", "digest"]
    keys = [digest_key(b"k" * 32, b"p" * 16), digest_key(b"k" * 32, b"q" * 16)]
    keys.append(digest_key(b"l" * 32, b"p" * 16))
    assert len({fingerprints(key, stems).tobytes() for key in keys}) == 3


@pytest.mark.parametrize(
    "changes",
    [
        {"stems": b"\6\0\5\0\5\0"},
        {"stems": b"\5\0\5\0\5\0"},
        {"stems": b"\5\0\6\0"},
        {"stems": b"\5\0\6\0\5"},
        {"sizes": b"\2\0\1"},
        {"sizes": b"", "stems": b""},
        {
            "memories": 300,
            "sizes": b"\0\0" * (MAX_GROUPS + 1),
            "stems": b"",
            "codes": bytes(MAX_GROUPS + 1),
        },
        {"codes": bytes(5)},
        {"codes": b""},
        {"model": ""},
        {"memories": 1},
    ],
    ids="-".join,
)
def test_a_digest_that_no_node_builds_is_refused(changes):
    assert len(decode(body()).codes) == 2
    with pytest.raises(InvalidRecord):
        decode(body(**changes))


def test_a_digest_above_the_limit_is_refused():
    codes = np.random.default_rng(0).bytes(MAX_DIGEST)
    with pytest.raises(NonCanonical):
        decode(body(codes=codes))


@given(st.binary(max_size=300), st.integers(0, 2**32))
def test_other_bytes_raise_invalid_input_alone(noise, seed):
    rng = random.Random(seed)
    damaged = bytearray(body())
    damaged[rng.randrange(len(damaged))] ^= 1 << rng.randrange(8)
    for wire in (noise, bytes(damaged)):
        try:
            decode(wire)
        except InvalidInput:
            continue


def test_only_the_node_itself_signs_its_digest():
    private = Ed25519PrivateKey.generate()
    public = private.public_key().public_bytes_raw()
    made = build(rows(["a b"]), head(1), KEY)
    assert decode_signed(made, sign(private, made), node(1), public).head == head(1)
    with pytest.raises(BadSignature):
        decode_signed(made, sign(private, made), node(2), public)
    with pytest.raises(BadSignature):
        decode_signed(made, sign(Ed25519PrivateKey.generate(), made), node(1), public)


def test_the_head_fits_its_allowance():
    longest = head(1, model="m" * 200)
    assert len(build([], longest, KEY)) <= HEAD_BYTES
    assert msgspec.msgpack.decode(build([], longest, KEY))["codes"] == b""
