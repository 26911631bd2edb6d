"""The published vectors and the worked example, byte for byte."""

from __future__ import annotations

from hashlib import sha256

import pytest

from erasure import log_entries
from erasure.certificates import seal
from erasure.offline import hashes, signed_json
from erasure.offline.schema import Doc
from tests.unit.erasure import example
from tests.unit.erasure.example import EXAMPLE, VECTORS

BUILT = {
    "certificate": (example.certificate, "erasure_origin"),
    "notice": (example.notice, "erasure_origin"),
    "receipt_b": (example.receipt_b, "erasure_peer_b"),
    "receipt_c": (example.receipt_c, "erasure_peer_c"),
    "closure": (example.closure, "erasure_origin"),
    "addendum_1": (example.addendum_1, "erasure_origin"),
    "addendum_2": (example.addendum_2, "erasure_origin"),
}


def test_statement_has_the_published_canonical_digest() -> None:
    data = signed_json.encode(VECTORS["statement"])
    assert (
        sha256(data).hexdigest()
        == VECTORS["canonical_sha256"]
        == "05c9dee38f49e0cc6b0d75f6bd5e3189f2fddb7f50be39b87fb715db0d449ef6"
    )


def test_tier_roots_and_removal_root_are_the_published_ones() -> None:
    leaf_key = bytes.fromhex(VECTORS["k_cert_hex"])
    tiers = {
        name: hashes.tier_root(hashes.leaf(leaf_key, name, rid) for rid in rids)
        for name, rids in VECTORS["items"].items()
    }
    assert {name: {"n": n, "root": root.hex()} for name, (n, root) in tiers.items()} == (
        VECTORS["tier_roots"]
    )
    assert (
        hashes.top_root(tiers).hex()
        == VECTORS["removal_root"]
        == "e633cb21fc6e34bd5af1712f7bbb32fecbe49f6e212f6ab53976c1029215acde"
    )


def test_opening_of_m3_is_the_published_one() -> None:
    leaf_key = bytes.fromhex(VECTORS["k_cert_hex"])
    all_leaves = [hashes.leaf(leaf_key, "pg.memory", rid) for rid in VECTORS["items"]["pg.memory"]]
    opened = hashes.open_record(leaf_key, "pg.memory", "m3", all_leaves).as_json()
    assert {name: opened[name] for name in VECTORS["inclusion_m3"]} == VECTORS["inclusion_m3"]


def test_envelope_of_the_first_vector_is_signed_alike() -> None:
    key = example.key("erasure_origin")
    assert signed_json.seal(VECTORS["statement"], key).as_json() == VECTORS["envelope"]


def test_tree_over_seven_entries_has_the_published_roots_and_proof() -> None:
    vector = VECTORS["ledger7"]
    hashed = [hashes.leaf_hash(entry.encode()) for entry in vector["entries"]]
    assert hashes.EMPTY_ROOT.hex() == vector["empty_root"]
    assert hashes.root_of_hashes(hashed[:3]).hex() == vector["root3"]
    assert hashes.root_of_hashes(hashed).hex() == vector["root7"]
    assert [one.hex() for one in hashes.consistency_path(hashed, 3)] == vector["consistency_3_7"]


def test_handle_and_erasure_id_are_the_published_ones() -> None:
    assert EXAMPLE["scope_handle"] == example.HANDLE.hex()
    assert hashes.erasure_id(EXAMPLE["mesh_id"], example.HANDLE, 1) == EXAMPLE["erasure_id"]


@pytest.mark.parametrize("name", BUILT)
def test_builder_gives_the_published_document(name: str) -> None:
    build, key = BUILT[name]
    sealed = seal(build(), example.key(key))
    assert signed_json.decode(sealed.payload) == EXAMPLE["statements"][name]
    assert sealed.sha256.hex() == EXAMPLE["sha256"][name]
    assert sealed.as_json() == EXAMPLE["envelopes"][name]


def test_certificate_has_the_digest_and_signature_of_the_design() -> None:
    sealed = seal(example.certificate(), example.key("erasure_origin"))
    assert sealed.sha256.hex() == "79a0053984b5c3cb7a67931f4eaa99d688caeac5f6597f089b1562ccf3b48f07"
    assert sealed.as_json()["signatures"] == [
        {
            "keyid": "56475aa75463474c0285df5dbf2bcab73da651358839e9b77481b2eab107708c",
            "sig": "+Or32hnYaLRkvE0LIWdBBT7mpGVINvuZEuAYI9SyCou3GJJZY/fBrawWACatNdnOBv1LYisr"
            "m2TWm99uyv+eAA==",
        }
    ]


def test_certificate_stays_small() -> None:
    assert len(seal(example.certificate(), example.key("erasure_origin")).payload) < 8 * 1024


def test_ledger_payloads_leaves_and_roots_are_the_published_ones() -> None:
    entries = example.ledger_entries()
    assert [entry.payload.decode() for entry in entries] == EXAMPLE["ledger"]["payloads"]
    assert [entry.leaf.hex() for entry in entries] == EXAMPLE["ledger"]["leaves"]
    states = [log_entries.replay([entry.payload for entry in entries[:size]]) for size in (5, 8)]
    assert [state.root.hex() for state in states] == [
        EXAMPLE["ledger"]["root_5"],
        EXAMPLE["ledger"]["root_8"],
    ]


@pytest.mark.parametrize("size, when", [(5, "2026-12-30T09:00:00Z"), (8, "2027-03-13T02:10:01Z")])
def test_tree_head_is_the_published_one(size: int, when: str) -> None:
    state = log_entries.replay([entry.payload for entry in example.ledger_entries()[:size]])
    head = log_entries.tree_head(state, example.at(when), example.key("ledger_origin"))
    assert head.as_json() == EXAMPLE["ledger"][f"head_{size}"]


def test_ledger_proof_holds_the_published_paths() -> None:
    entries = example.ledger_entries()
    leaves = [entry.leaf for entry in entries]
    shown = log_entries.proof(entries[2].payload, leaves)
    assert shown["inclusion"] == EXAMPLE["ledger"]["inclusion_certificate_in_8"]
    path = [one.hex() for one in hashes.consistency_path(leaves, 5)]
    assert path == EXAMPLE["ledger"]["consistency_5_8"]


def test_opening_of_mem_3_is_the_published_one() -> None:
    leaf_key = bytes.fromhex(EXAMPLE["k_cert_origin_hex"])
    removed = set(EXAMPLE["items_found"]["pg.memories"]) - {"mem-6"}
    opened = hashes.open_record(
        leaf_key,
        "pg.memories",
        "mem-3",
        (hashes.leaf(leaf_key, "pg.memories", rid) for rid in removed),
    )
    assert opened.as_json() == EXAMPLE["opening_mem3"]


def test_predicate_types_are_the_frozen_ones() -> None:
    assert {doc.name: doc.predicate_type for doc in Doc} == {
        "CERTIFICATE": "urn:mnemesh:erasure-certificate:v1",
        "RECEIPT": "urn:mnemesh:erasure-receipt:v1",
        "CLOSURE": "urn:mnemesh:erasure-closure:v1",
        "ADDENDUM": "urn:mnemesh:erasure-addendum:v1",
        "NOTICE": "urn:mnemesh:erasure-notice:v1",
        "ABSENCE": "urn:mnemesh:erasure-absence:v1",
    }
