"""Attacks on the evidence of an erasure: each is refused, or named as pending."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from erasure import log_entries
from erasure.offline import hashes, signed_json
from erasure.offline.log_anchor import Head, LogAnchor
from erasure.offline.report import PendingKind, Report
from erasure.offline.signed_json import Envelope
from erasure.offline.trust import Trust
from tests.unit.erasure import example, files
from tests.unit.erasure.example import EXAMPLE
from tests.unit.erasure.files import Folder

GOOD = files.complete()


def resigned(name: str, key: str, **changed: Any) -> bytes:
    """A document with other fields and a valid signature of its node."""
    statement = json.loads(Envelope.from_bytes(GOOD[name]).payload)
    statement["predicate"] |= changed
    return signed_json.seal(statement, example.key(key)).to_bytes()


def stated(name: str) -> Any:
    return json.loads(Envelope.from_bytes(GOOD[name]).payload)["predicate"]


def forged(name: str, key: str, **changed: Any) -> Callable[[Folder], object]:
    return lambda folder: folder.files.update({name: resigned(name, key, **changed)})


def without(*names: str) -> Callable[[Folder], object]:
    return lambda folder: [folder.files.pop(name) for name in names]


def with_files(**changed: bytes) -> Callable[[Folder], object]:
    return lambda folder: folder.files.update(
        {name.replace("__", "/").replace("_", "."): data for name, data in changed.items()}
    )


def rewrite(folder: Folder) -> None:
    """A ledger without its fourth entry, which the node signs as if it were the first one."""
    entries = files.entries()
    rewritten = files.renumbered(entries[:3] + entries[4:])
    folder.files |= files.ledger_files(rewritten, witnessed=False)


def overclaim(folder: Folder) -> None:
    tiers = json.loads(example.payload_of("certificate"))["predicate"]["tiers"]
    tiers["pg.memories"]["level"] = "L2"
    folder.files["cert.json"] = resigned("cert.json", "erasure_origin", tiers=tiers)


def backups_end(at: str, *dates: str | None) -> Callable[[Folder], object]:
    """Node b states these dates for its backups, one in each addendum, and then their end."""

    def attack(folder: Folder) -> None:
        first, previous = stated("addenda/b1.json"), None
        steps = [{"stance": "beyond-use", "clear_after": one} for one in dates]
        for n, backups in enumerate([*steps, CLOSED["backups"]], 1):
            folder.files[f"addenda/b{n}.json"] = data = resigned(
                "addenda/b1.json",
                "erasure_peer_b",
                n=n,
                at=at,
                previous=previous,
                levels=first["levels"] if n == 1 else {},
                ledger=first["ledger"] | {"entry": 100 + n},
                pending={"physical": [], "backups": backups},
            )
            previous = Envelope.from_bytes(data).sha256.hex()
        folder.list_again()

    return attack


LINES = GOOD["log.jsonl"].splitlines(keepends=True)
MIXED = {"erasure_id": hashes.erasure_id(example.MESH, bytes(32), 1)}
CLOSED = {"physical": [], "backups": {"stance": "none", "clear_after": None}}
NODES = EXAMPLE["nodes"]
OTHER = "ab" * 32
LATE = {"kind": "late_receipt", "levels": {}, "evidence": []}
ACKED, NEVER_HAD, EXPELLED = stated("closure.json")["recipients"]
(WITNESS,) = stated("closure.json")["witnesses"]

ATTACKS: dict[str, tuple[int, str, Callable[[Folder], object]]] = {
    "rewritten log": (5, "entries do not match the head of size 5", rewrite),
    "forked head": (
        5,
        "different roots",
        lambda folder: folder.files.update(
            {"head.json": files.head(files.renumbered(files.entries()[:3] * 2)[:5]).to_bytes()}
        ),
    ),
    "entry withheld": (
        4,
        "wrong sequence number",
        with_files(log_jsonl=b"".join(LINES[:3] + LINES[4:])),
    ),
    "end withheld": (2, "not under a witnessed head", with_files(log_jsonl=b"".join(LINES[:-1]))),
    "entries reordered": (
        4,
        "has the wrong sequence number",
        with_files(log_jsonl=b"".join([*LINES[:3], LINES[4], LINES[3], *LINES[5:]])),
    ),
    "supplement dropped": (2, "addendum of ledger entry 9", without("addenda/b1.json")),
    "addenda dropped": (
        2,
        "addendum of ledger entry 7",
        without("addenda/1.json", "addenda/2.json"),
    ),
    "receipt dropped": (2, "the receipt was not given", without("receipts/c.json")),
    "closure dropped": (2, "closure of ledger entry 6", without("closure.json")),
    "log dropped": (2, "addenda not shown complete", without("log.jsonl")),
    "overclaim signed again": (1, "row-delete does not reach L2", overclaim),
    "physical end without a rewrite": (
        1,
        "pending.physical ends",
        with_files(addenda__2_json=resigned("addenda/2.json", "erasure_origin", levels={})),
    ),
    "backups ended in two steps": (
        1,
        "pending.backups ends before 2027-01-30",
        backups_end("2026-12-31T00:00:00Z", "2026-12-01"),
    ),
    "destroyed keys claimed afterwards": (
        1,
        "pending.destroyed_keys is not what was stated before",
        forged(
            "addenda/2.json",
            "erasure_origin",
            pending=stated("addenda/2.json")["pending"]
            | {"destroyed_keys": {"at": stated("addenda/2.json")["at"], "copies_until": None}},
        ),
    ),
    "backups ended at a future time": (
        2,
        "no witnessed head is as late",
        backups_end("2028-01-02T00:00:00Z", "2028-01-01"),
    ),
    "nothing pending in a receipt": (
        1,
        "pending.physical does not name all files",
        with_files(receipts__b_json=resigned("receipts/b.json", "erasure_peer_b", pending=CLOSED)),
    ),
    "receipt of another erasure": (
        1,
        "erasure_id does not match the certificate",
        with_files(receipts__b_json=resigned("receipts/b.json", "erasure_peer_b", **MIXED)),
    ),
    "closure of another erasure": (
        1,
        "erasure_id does not match the certificate",
        with_files(closure_json=resigned("closure.json", "erasure_origin", **MIXED)),
    ),
    "closure of another mesh": (
        1,
        "mesh_id does not match the certificate",
        forged("closure.json", "erasure_origin", mesh_id="mesh-demo-2"),
    ),
    "receipt of another mesh": (
        1,
        "mesh_id does not match the certificate",
        forged("receipts/b.json", "erasure_peer_b", mesh_id="mesh-demo-2"),
    ),
    "addendum of another mesh": (
        1,
        "mesh_id does not match the certificate",
        forged("addenda/2.json", "erasure_origin", mesh_id="mesh-demo-2"),
    ),
    "addendum signed by another node": (
        3,
        "has role erasure at node",
        with_files(addenda__1_json=resigned("addenda/1.json", "erasure_peer_b")),
    ),
    "receipt by the origin": (
        1,
        "same node as the certificate",
        forged("receipts/b.json", "erasure_origin", node_id=NODES["a"]),
    ),
    "receipt replaced": (
        1,
        "the receipt does not match",
        forged("receipts/b.json", "erasure_peer_b", notice_sha256=OTHER),
    ),
    "notice by a peer": (
        1,
        "was not issued by",
        forged("receipts/notice.json", "erasure_peer_b", node_id=NODES["b"]),
    ),
    "notice of another certificate": (
        1,
        "refers to another certificate",
        forged("receipts/notice.json", "erasure_origin", certificate_sha256=OTHER),
    ),
    "notice of another scope": (
        1,
        "scope does not match",
        forged(
            "receipts/notice.json",
            "erasure_origin",
            scope=stated("cert.json")["scope"] | {"kind": "project"},
        ),
    ),
    "closure by a peer": (
        1,
        "was not issued by",
        forged("closure.json", "erasure_peer_b", node_id=NODES["b"]),
    ),
    "silent recipient left out": (
        1,
        "recipients do not match",
        forged("closure.json", "erasure_origin", recipients=[ACKED, NEVER_HAD], recipients_n=2),
    ),
    "status of a recipient changed": (
        1,
        "the receipt states",
        forged(
            "closure.json",
            "erasure_origin",
            recipients=[ACKED, NEVER_HAD | {"status": "acked"}, EXPELLED],
        ),
    ),
    "addendum of a peer claimed by another": (
        1,
        "does not refer to this node's",
        forged("addenda/b1.json", "erasure_peer_c", node_id=NODES["c"]),
    ),
    "late receipt of a stranger": (
        1,
        "is not in the closure",
        forged(
            "addenda/2.json", "erasure_origin", **LATE, recipients=[ACKED | {"node_id": OTHER[:32]}]
        ),
    ),
    "second answer of a recipient": (
        1,
        "had answered before",
        forged("addenda/2.json", "erasure_origin", **LATE, recipients=[ACKED]),
    ),
    "witness under another name": (
        3,
        "not another node's witness key",
        forged("closure.json", "erasure_origin", witnesses=[WITNESS | {"node_id": NODES["c"]}]),
    ),
    "addendum replaced": (
        5,
        "is not in the ledger at its entry",
        forged("addenda/2.json", "erasure_origin", cause="another"),
    ),
    "head from before the certificate": (
        5,
        "is smaller than",
        with_files(head_json=files.head(files.entries()[:2]).to_bytes()),
    ),
}
"""Exit code, a part of what the verifier says, and the change of the complete files."""


@pytest.mark.slow
@pytest.mark.parametrize("name", ATTACKS)
def test_an_attack_ends_with_its_exit_code_and_is_named(name: str, tmp_path: Path) -> None:
    code, named, attack = ATTACKS[name]
    folder = Folder(tmp_path)
    attack(folder)
    report = folder.verify()
    said = [cause.message for cause in report.causes] + [item.what for item in report.pending]
    assert report.exit_code == code, said
    assert any(named in one for one in said), said


@pytest.mark.parametrize(("common", "pending"), [(2, [PendingKind.WITNESS]), (3, [])])
def test_the_head_of_a_fork_witnesses_only_entries_from_before_the_fork(
    common: int, pending: list[PendingKind]
) -> None:
    entries = files.entries()
    shown = [one.leaf for one in entries]
    fork = [one.leaf for one in files.renumbered(entries[:common] + entries[3:] * 2)]
    certificate, report = json.loads(entries[2].payload), Report()
    anchor = LogAnchor(
        OTHER, 3, NODES["a"], certificate["document"], certificate["erasure_id"], Trust(), report
    )
    for leaves in (shown[:common], shown, fork):
        anchor.heads[len(leaves)] = Head(
            len(leaves), hashes.root_of_hashes(leaves), "", leaves is fork
        )
    proof = log_entries.proof(entries[2].payload, shown)
    proof["consistency"] = [
        {
            "from": common,
            "to": len(leaves),
            "path": [one.hex() for one in hashes.consistency_path(leaves, common)],
        }
        for leaves in (shown, fork)
    ]
    anchor.check(proof)
    assert (report.causes, [item.kind for item in report.pending]) == ([], pending)
