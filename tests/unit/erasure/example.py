"""The documents of the worked example in `vectors.json`, built from their inputs."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Sequence
from datetime import date, datetime
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import log_entries
from erasure.certificates import Addendum, Certificate, Closure, Notice, Receipt
from erasure.log_entries import LedgerKind
from erasure.offline import hashes
from erasure.offline.schema import AddendumKind, Graph, ReceiptStatus, RecipientStatus
from erasure.offline.signed_json import Envelope
from erasure.parts import (
    Evidence,
    LedgerRef,
    LevelChange,
    Pending,
    Recipient,
    Request,
    Retained,
    RunSummary,
    ScopeRef,
    Software,
    Tier,
    Verification,
    Witness,
)
from storage.model import ScopeKind, scope_handle

VECTORS: dict[str, Any] = json.loads(Path(__file__).with_name("vectors.json").read_text("utf-8"))
EXAMPLE: dict[str, Any] = VECTORS["worked_example"]
DOCUMENTS = {
    "C": "certificate",
    "N": "notice",
    "R_b": "receipt_b",
    "R_c": "receipt_c",
    "Z": "closure",
    "P_1": "addendum_1",
    "P_2": "addendum_2",
}
"""Names of the documents, by their keys in `vectors.json`."""
for _part in ("envelopes", "sha256", "statements"):
    EXAMPLE[_part] = {DOCUMENTS[key]: value for key, value in EXAMPLE[_part].items()}

SOFTWARE = Software("1.0.0", "0" * 40, 17)
PHYSICAL = ("pg.heap", "pg.index", "pg.toast", "pg.statistic", "pg.wal")
HANDLE = scope_handle(
    bytes.fromhex(EXAMPLE["k_handle_hex"]), ScopeKind.AGENT, EXAMPLE["agent_id"].encode()
)
SCOPE = ScopeRef(ScopeKind.AGENT, HANDLE, EXAMPLE["epoch"])
MESH = EXAMPLE["mesh_id"]
TREATMENT = {
    "agg.l1": ("L1", "recompute"),
    "agg.l2": ("L1", "recompute"),
    "file.export": ("L2", "unlink"),
    "file.snapshot": ("L2", "rewrite"),
    "hnsw.slot": ("L2", "rebuild"),
    "mem.cache": ("L1", "drop"),
    "mem.gossip": ("L1", "drain"),
    "mem.queue": ("L1", "drain"),
    "mem.vector": ("L2", "overwrite"),
}
REWRITTEN = {
    name: LevelChange("L1", "L2", "vacuum-full")
    for name in EXAMPLE["items_found"]
    if name.startswith(("agg.", "pg."))
}
FENCE = Retained(
    "fence and scope handle", 1, "refuses the erased epoch", "legitimate-interest", "permanent"
)


def at(text: str) -> datetime:
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def key(name: str) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(bytes.fromhex(EXAMPLE["keys"][name]["seed_hex"]))


def node(letter: str) -> bytes:
    return bytes.fromhex(EXAMPLE["nodes"][letter])


def digest(name: str) -> bytes:
    return bytes.fromhex(EXAMPLE["sha256"][name])


def envelope(name: str) -> Envelope:
    return Envelope.from_json(EXAMPLE["envelopes"][name])


def tiers(
    leaf_key: bytes, found: dict[str, list[str]], retained: dict[str, list[str]], dropped: set[str]
) -> dict[str, Tier]:
    built = {}
    for name in EXAMPLE["items_found"]:
        level, how = TREATMENT.get(name, ("L1", "row-delete"))
        kept = set(retained.get(name, []))
        groups: dict[str, list[bytes]] = {"removed": [], "recomputed": [], "dropped": []}
        for rid in found.get(name, []):
            if rid in kept:
                continue
            done = "removed" if how != "recompute" else "recomputed"
            groups["dropped" if rid in dropped else done].append(hashes.leaf(leaf_key, name, rid))
        built[name] = tier_of(
            level=level,
            how=how,
            after=len(kept),
            retained=[hashes.leaf(leaf_key, name, rid) for rid in sorted(kept)],
            **groups,
        )
    return built


def tier_of(
    *,
    level: str,
    how: str,
    after: int,
    removed: Sequence[bytes] = (),
    recomputed: Sequence[bytes] = (),
    dropped: Sequence[bytes] = (),
    retained: Sequence[bytes] = (),
) -> Tier:
    """Counts and roots of these leaves, in any order."""
    gone = [*removed, *recomputed, *dropped]
    _, root = hashes.tier_root(gone)
    found, plan_root = hashes.tier_root([*gone, *retained])
    removals, updates, drops, kept = map(len, (removed, recomputed, dropped, retained))
    return Tier(found, removals, updates, drops, kept, after, level, how, root, plan_root)


def verification(probes: int) -> Verification:
    return Verification(14, probes, 0, 0, ("file.snapshot", "tombstone", "ledger", "outbox", "log"))


def certificate() -> Certificate:
    leaf_key = bytes.fromhex(EXAMPLE["k_cert_origin_hex"])
    request = EXAMPLE["statements"]["certificate"]["predicate"]["request"]
    run = RunSummary(
        mesh_id=MESH,
        node_id=node("a"),
        scope=SCOPE,
        software=SOFTWARE,
        started_at=at("2026-11-30T09:00:01Z"),
        completed_at=at("2026-11-30T09:00:09Z"),
        tiers=tiers(leaf_key, EXAMPLE["items_found"], EXAMPLE["items_retained"], {"l1-3"}),
        graph=Graph.REBUILT,
        retained=(
            FENCE,
            Retained(
                "holder and delivery rows of peers",
                8,
                "address the notices",
                "gdpr-19",
                "tombstones stable",
            ),
            Retained("held records", 1, "hold LH-7", "gdpr-17-3-e", "release"),
        ),
        pending=Pending(PHYSICAL, "beyond-use", date(2027, 1, 30)),
        verification=verification(70),
        ledger=LedgerRef(EXAMPLE["keys"]["ledger_origin"]["keyid"], 3),
    )
    return Certificate(
        run=run,
        request=Request(
            hashes.request_digest(leaf_key, EXAMPLE["request_id"]),
            "gdpr-17-1-b",
            at("2026-11-30T08:58:00Z"),
            at("2026-12-30T08:58:00Z"),
            bytes.fromhex(request["requester"].removeprefix("key:")),
        ),
        intent_seq=2,
        recipients=tuple(node(letter) for letter in "dbc"),
        clock_source="ntp",
        clock_uncertainty_ms=50,
    )


def notice() -> Notice:
    ids = EXAMPLE["notice_ids"]
    return Notice(
        mesh_id=MESH,
        node_id=node("a"),
        scope=SCOPE,
        hlc_floor=0x01A22BAEBA680000,
        ids_n=len(ids),
        ids_root=hashes.id_set_root(ids),
        certificate_sha256=digest("certificate"),
        issued_at=at("2026-11-30T09:00:09Z"),
    )


def receipt_b() -> Receipt:
    run = RunSummary(
        mesh_id=MESH,
        node_id=node("b"),
        scope=SCOPE,
        software=SOFTWARE,
        started_at=at("2026-11-30T09:00:11Z"),
        completed_at=at("2026-11-30T09:00:14Z"),
        tiers=tiers(
            bytes.fromhex(EXAMPLE["k_cert_peer_b_hex"]), EXAMPLE["items_found_peer_b"], {}, set()
        ),
        graph=Graph.REBUILT,
        retained=(FENCE,),
        pending=Pending(PHYSICAL, "beyond-use", date(2027, 1, 30)),
        verification=verification(28),
        ledger=LedgerRef(EXAMPLE["keys"]["ledger_peer_b"]["keyid"], 88),
    )
    return Receipt(run, ReceiptStatus.APPLIED, digest("notice"), digest("certificate"))


def receipt_c() -> Receipt:
    ledger_ref = EXAMPLE["statements"]["receipt_c"]["predicate"]["ledger"]
    run = RunSummary(
        mesh_id=MESH,
        node_id=node("c"),
        scope=SCOPE,
        software=SOFTWARE,
        started_at=at("2026-11-30T09:00:11Z"),
        completed_at=at("2026-11-30T09:00:11Z"),
        tiers=tiers(bytes.fromhex(EXAMPLE["k_cert_peer_c_hex"]), {}, {}, set()),
        graph=Graph.UNTOUCHED,
        retained=(FENCE,),
        pending=Pending(),
        verification=verification(0),
        ledger=LedgerRef(ledger_ref["log_id"], ledger_ref["entry"]),
    )
    return Receipt(run, ReceiptStatus.NEVER_HAD, digest("notice"), digest("certificate"))


def closure() -> Closure:
    log = EXAMPLE["keys"]["ledger_origin"]["keyid"]
    head = Envelope.from_json(EXAMPLE["ledger"]["head_5"])
    return Closure(
        erasure_id=EXAMPLE["erasure_id"],
        certificate_sha256=digest("certificate"),
        mesh_id=MESH,
        node_id=node("a"),
        closed_at=at("2026-12-30T09:00:01Z"),
        recipients=(
            Recipient(node("d"), RecipientStatus.EXPELLED, None, at("2026-12-30T09:00:00Z")),
            Recipient(
                node("b"), RecipientStatus.ACKED, digest("receipt_b"), at("2026-11-30T09:00:15Z")
            ),
            Recipient(
                node("c"),
                RecipientStatus.NEVER_HAD,
                digest("receipt_c"),
                at("2026-11-30T09:00:12Z"),
            ),
        ),
        ledger=LedgerRef(log, 6),
        witnesses=(
            Witness(
                node("b"),
                EXAMPLE["keys"]["ledger_peer_b"]["keyid"],
                log,
                5,
                bytes.fromhex(EXAMPLE["ledger"]["root_5"]),
                at("2026-12-30T09:00:00Z"),
                log_entries.cosign(head, key("ledger_peer_b")),
            ),
        ),
    )


def addendum_1() -> Addendum:
    leaf_key = bytes.fromhex(EXAMPLE["k_cert_origin_hex"])
    held = [hashes.leaf(leaf_key, "pg.memories", "mem-6")]
    return Addendum(
        erasure_id=EXAMPLE["erasure_id"],
        about_sha256=digest("certificate"),
        certificate_sha256=digest("certificate"),
        previous=None,
        n=1,
        kind=AddendumKind.HOLD_RELEASE,
        cause="hold LH-7 released",
        mesh_id=MESH,
        node_id=node("a"),
        software=SOFTWARE,
        at=at("2027-01-10T07:30:00Z"),
        pending=Pending(PHYSICAL, "beyond-use", date(2027, 3, 12)),
        ledger=LedgerRef(EXAMPLE["keys"]["ledger_origin"]["keyid"], 7),
        removed={"pg.memories": hashes.tier_root(held)},
    )


def addendum_2() -> Addendum:
    published = EXAMPLE["statements"]["addendum_2"]["predicate"]
    return Addendum(
        erasure_id=EXAMPLE["erasure_id"],
        about_sha256=digest("certificate"),
        certificate_sha256=digest("certificate"),
        previous=digest("addendum_1"),
        n=2,
        kind=AddendumKind.PHYSICAL,
        cause="maintenance window",
        mesh_id=MESH,
        node_id=node("a"),
        software=SOFTWARE,
        at=at("2027-03-13T02:10:00Z"),
        pending=Pending(),
        ledger=LedgerRef(EXAMPLE["keys"]["ledger_origin"]["keyid"], 8),
        levels=REWRITTEN,
        evidence=tuple(
            Evidence(one["what"], one["object"], at(one["at"]), one["value"])
            for one in published["evidence"]
        ),
    )


def peer_physical_addendum() -> Addendum:
    """The physical addendum of node b, which the worked example does not contain."""
    return Addendum(
        erasure_id=EXAMPLE["erasure_id"],
        about_sha256=digest("receipt_b"),
        certificate_sha256=digest("certificate"),
        previous=None,
        n=1,
        kind=AddendumKind.PHYSICAL,
        cause="maintenance window",
        mesh_id=MESH,
        node_id=node("b"),
        software=SOFTWARE,
        at=at("2027-03-14T02:10:00Z"),
        pending=Pending(),
        ledger=LedgerRef(EXAMPLE["keys"]["ledger_peer_b"]["keyid"], 101),
        levels=REWRITTEN,
        evidence=(Evidence("wal", "pg_wal", at("2027-03-14T02:09:00Z"), "all is newer"),),
    )


def ledger_entries() -> list[log_entries.LogEntry]:
    steps: list[tuple[LedgerKind, str, dict[str, int | str | bytes | None]]] = [
        (
            LedgerKind.LOG_OPENED,
            "2026-11-01T08:00:00Z",
            {"log_id": EXAMPLE["keys"]["ledger_origin"]["keyid"]},
        ),
        (
            LedgerKind.INTENT,
            "2026-11-30T09:00:01Z",
            {"erasure_id": EXAMPLE["erasure_id"], "scope_handle": HANDLE, "epoch": 1},
        ),
    ]
    for kind, name, when in (
        (LedgerKind.CERTIFICATE, "certificate", "2026-11-30T09:00:09Z"),
        (LedgerKind.RECEIPT, "receipt_c", "2026-11-30T09:00:12Z"),
        (LedgerKind.RECEIPT, "receipt_b", "2026-11-30T09:00:15Z"),
        (LedgerKind.CLOSURE, "closure", "2026-12-30T09:00:01Z"),
        (LedgerKind.ADDENDUM, "addendum_1", "2027-01-10T07:30:00Z"),
        (LedgerKind.ADDENDUM, "addendum_2", "2027-03-13T02:10:00Z"),
    ):
        steps.append((kind, when, {"document": digest(name), "erasure_id": EXAMPLE["erasure_id"]}))
    state, entries = log_entries.LogState(), []
    for kind, when, fields in steps:
        entry, state = log_entries.append(state, kind, at(when), fields)
        entries.append(entry)
    return entries


def payload_of(name: str) -> bytes:
    return b64decode(EXAMPLE["envelopes"][name]["payload"])
