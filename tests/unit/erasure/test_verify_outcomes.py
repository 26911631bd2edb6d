"""The verifier's report on complete, incomplete and contradictory sets of documents."""

from __future__ import annotations

import dataclasses
import json
import os
from pathlib import Path
from typing import Any

import pytest

from erasure import log_entries
from erasure.certificates import seal
from erasure.offline import hashes, signed_json
from erasure.offline.__main__ import main
from erasure.offline.crosscheck import Crosscheck, SignedDocument
from erasure.offline.report import PendingKind, Report
from erasure.offline.schema import AddendumKind, ReceiptStatus, RecipientStatus
from erasure.offline.verify import verify_files
from erasure.parts import Recipient
from tests.unit.erasure import example, files
from tests.unit.erasure.example import EXAMPLE
from tests.unit.erasure.files import Folder

K = PendingKind
A, B, C, D = (EXAMPLE["nodes"][letter] for letter in "abcd")


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return Folder(tmp_path)


def open_kinds(report: Any) -> set[PendingKind]:
    return {item.kind for item in report.pending}


def test_with_a_certificate_alone_everything_else_is_pending(
    folder: Folder,
) -> None:
    report = folder.keep("cert.json", "keys.json").verify()
    assert report.causes == []
    assert report.exit_code == 2
    assert open_kinds(report) == set(K) - {K.RECIPIENT, K.FILE}
    [receipt] = [item for item in report.pending if item.kind is K.RECEIPT]
    assert receipt.what == "3 of 3 recipients have no receipt here"


def test_with_receipts_and_closure_only_bytes_and_backups_are_pending(folder: Folder) -> None:
    report = folder.keep(
        "cert.json", "keys.json", "receipts", "closure.json", "proof.json", "head.json"
    ).verify()
    assert report.causes == []
    assert report.exit_code == 2
    assert {(item.kind, item.node_id) for item in report.pending} == {
        (K.PHYSICAL, A),
        (K.BACKUP, A),
        (K.PHYSICAL, B),
        (K.BACKUP, B),
        (K.DOCUMENT, None),
    }


def test_with_the_origins_addenda_only_bytes_of_peers_are_pending(folder: Folder) -> None:
    del folder.files["addenda/b1.json"]
    report = folder.list_again().verify()
    assert report.causes == []
    assert report.exit_code == 2
    assert {(item.kind, item.node_id, item.until) for item in report.pending} == {
        (K.PHYSICAL, B, None),
        (K.BACKUP, B, "2027-01-30"),
    }


def test_all_documents_are_complete(folder: Folder) -> None:
    report = folder.verify()
    assert (report.exit_code, report.causes, report.pending) == (0, [], [])
    assert report.lines()[0] == "result: valid and complete (exit 0)"


def test_only_the_json_uses_the_terms_of_the_documents(folder: Folder) -> None:
    report = folder.verify()
    printed = "\n".join(report.lines())
    assert "kept: A marker of this erasure" in printed
    for term in ("epoch", "fence"):
        assert term not in printed
        assert term in json.dumps(report.as_json())


def test_without_proof_the_tail_is_not_witnessed(folder: Folder) -> None:
    del folder.files["proof.json"]
    report = folder.verify()
    assert report.exit_code == 2
    assert [item.what for item in report.pending] == [
        "entry not witnessed: no proof of the certificate's entry was given"
    ]


def test_without_a_witness_the_tail_is_not_witnessed(folder: Folder) -> None:
    bare = dataclasses.replace(example.closure(), witnesses=())
    folder.files["closure.json"] = seal(bare, example.key("erasure_origin")).to_bytes()
    report = folder.list_again(witnessed=False).verify()
    assert (report.exit_code, open_kinds(report)) == (2, {K.WITNESS})
    assert "entry not witnessed: no other node has signed a head with this entry" in {
        item.what for item in report.pending
    }


def test_a_closure_with_a_witness_shows_the_ledger_before_it(folder: Folder) -> None:
    entries = example.ledger_entries()[:5]
    shown = log_entries.proof(entries[2].payload, [one.leaf for one in entries])
    folder.files["proof.json"] = signed_json.encode(shown)
    del folder.files["head.json"]
    report = folder.verify()
    assert [item.what for item in report.pending] == [
        f"entry not witnessed: {name} is not under a witnessed head"
        for name in ("addenda/1.json", "addenda/2.json", "addenda/b1.json", "closure")
    ]


def test_a_certificate_with_all_receipts_has_no_pending_recipients(
    folder: Folder,
) -> None:
    two = dataclasses.replace(
        example.certificate(), recipients=(example.node("b"), example.node("c"))
    )
    sealed = seal(two, example.key("erasure_origin"))
    folder.keep("keys.json").files["cert.json"] = sealed.to_bytes()
    for name, build, key in (
        ("b", example.receipt_b, "erasure_peer_b"),
        ("c", example.receipt_c, "erasure_peer_c"),
    ):
        answer = dataclasses.replace(build(), certificate_sha256=sealed.sha256)
        folder.files[f"receipts/{name}.json"] = seal(answer, example.key(key)).to_bytes()
    report = folder.verify()
    assert report.causes == []
    assert report.exit_code == 2
    assert open_kinds(report) == {K.PHYSICAL, K.BACKUP, K.CLOSURE, K.WITNESS, K.DOCUMENT}


def test_a_receipt_to_a_notice_before_the_certificate_needs_the_notice(folder: Folder) -> None:
    folder.keep("cert.json", "keys.json")
    early = dataclasses.replace(example.notice(), certificate_sha256=None)
    sealed = seal(early, example.key("erasure_origin"))
    answer = dataclasses.replace(
        example.receipt_b(), certificate_sha256=None, notice_sha256=sealed.sha256
    )
    folder.files["receipts/b.json"] = seal(answer, example.key("erasure_peer_b")).to_bytes()
    assert folder.verify().exit_code == 1
    folder.files["receipts/notice.json"] = sealed.to_bytes()
    report = folder.verify()
    assert (report.exit_code, report.causes) == (2, [])


def test_required_closure_that_is_missing_is_refused(folder: Folder) -> None:
    del folder.files["closure.json"]
    folder.files = {k: v for k, v in folder.files.items() if not k.startswith("addenda")}
    assert folder.verify().exit_code == 2
    assert folder.verify(require_closed=True).exit_code == 1


def test_an_unreachable_recipient_is_pending_until_it_is_expelled(folder: Folder) -> None:
    closure = example.closure()
    away = Recipient(
        example.node("d"),
        RecipientStatus.UNREACHABLE,
        None,
        example.at("2026-12-30T09:00:00Z"),
        example.at("2027-01-15T00:00:00Z"),
    )
    open_closure = dataclasses.replace(closure, recipients=(away, *closure.recipients[1:]))
    folder.files["closure.json"] = seal(open_closure, example.key("erasure_origin")).to_bytes()
    report = folder.list_again().verify()
    assert [(item.kind, item.node_id, item.until) for item in report.pending] == [
        (K.RECIPIENT, D, "2027-01-15T00:00:00Z")
    ]
    expelled = dataclasses.replace(
        example.addendum_2(),
        previous=example.digest("addendum_2"),
        n=3,
        kind=AddendumKind.RECIPIENT_EXPELLED,
        levels={},
        evidence=(),
        ledger=dataclasses.replace(example.addendum_2().ledger, entry=9),
        recipients=(dataclasses.replace(away, status=RecipientStatus.EXPELLED, until=None),),
    )
    folder.files["addenda/3.json"] = seal(expelled, example.key("erasure_origin")).to_bytes()
    report = folder.list_again().verify()
    assert (report.exit_code, report.causes) == (0, [])
    assert f"node {D} was expelled, and may still have copies" in report.notes


def test_a_name_that_no_file_can_have_is_malformed() -> None:
    with pytest.raises(SystemExit) as ended:
        main(["x" * 300, "--trust", "trust.json"])
    assert ended.value.code == 4


def test_a_partial_receipt_is_pending_with_its_tiers(folder: Folder) -> None:
    folder.keep("cert.json", "keys.json")
    answer = dataclasses.replace(
        example.receipt_b(), status=ReceiptStatus.PARTIAL, unsupported=("agg.new",)
    )
    folder.files["receipts/b.json"] = seal(answer, example.key("erasure_peer_b")).to_bytes()
    report = folder.verify()
    assert [(item.node_id, item.what) for item in report.pending if item.kind is K.RECIPIENT] == [
        (B, "cannot clean agg.new")
    ]


def test_a_node_that_got_a_forward_is_pending(folder: Folder) -> None:
    folder.keep("cert.json", "keys.json")
    answer = dataclasses.replace(example.receipt_b(), forwarded_to=(b"\xee" * 16,))
    folder.files["receipts/b.json"] = seal(answer, example.key("erasure_peer_b")).to_bytes()
    report = folder.verify()
    assert "ee" * 16 in {item.node_id for item in report.pending if item.kind is K.RECIPIENT}


def test_a_partial_receipt_of_a_node_added_after_the_closure_is_pending(folder: Folder) -> None:
    late = example.receipt_b()
    late = dataclasses.replace(
        late,
        run=dataclasses.replace(late.run, node_id=b"\xee" * 16),
        status=ReceiptStatus.PARTIAL,
        unsupported=("agg.new",),
    )
    documents = [
        SignedDocument.from_envelope(seal(one, example.key("erasure_origin")).as_json(), "file")
        for one in (example.certificate(), example.closure(), late)
    ]
    check = Crosscheck(documents[0], Report())
    for one in documents[1:]:
        check.add(one)
    check.check()
    pending = {(item.node_id, item.what) for item in check.report.pending}
    assert ("ee" * 16, "cannot clean agg.new") in pending


def test_receipts_that_the_closure_names_but_are_not_here_are_pending(folder: Folder) -> None:
    del folder.files["receipts/c.json"]
    report = folder.verify()
    assert [(item.kind, item.node_id) for item in report.pending] == [
        (K.RECEIPT, C),
        (K.DOCUMENT, None),
    ]


def test_a_wrong_count_with_a_valid_signature_is_an_error(folder: Folder) -> None:
    statement = json.loads(example.payload_of("certificate"))
    assert statement["predicate"]["tiers"]["pg.memories"]["retained"] == 1
    statement["predicate"]["tiers"]["pg.memories"]["found"] += 1
    edited = signed_json.seal(statement, example.key("erasure_origin"))
    folder.files["cert.json"] = edited.to_bytes()
    assert folder.keep("cert.json", "keys.json").verify().exit_code == 1


def test_retained_rows_are_counted_separately() -> None:
    rows = [hashes.leaf(b"k" * 32, "pg.memories", str(n)) for n in range(10)]
    tier = example.tier_of(
        level="L1", how="row-delete", after=3, removed=rows[3:], retained=rows[:3]
    )
    assert (tier.found, tier.removed, tier.retained, tier.n) == (10, 7, 3, 7)


@pytest.mark.parametrize("lost", [1, 5])
def test_one_witness_reveals_a_shortened_ledger(folder: Folder, lost: int) -> None:
    rest = [one.payload for one in example.ledger_entries()[: 8 - lost]]
    state = log_entries.replay(rest)
    for _ in range(lost):
        _, state = log_entries.append(
            state, log_entries.LedgerKind.REFUSED, example.at("2027-03-01T00:00:00Z"), {}
        )
    head = log_entries.tree_head(
        state, example.at("2027-04-01T00:00:00Z"), example.key("ledger_origin")
    )
    folder.files["head.json"] = head.to_bytes()
    assert folder.verify().exit_code == 5


def test_a_later_head_that_is_smaller_than_the_witnessed_one_is_inconsistent(
    folder: Folder,
) -> None:
    entries = example.ledger_entries()[:3]
    state = log_entries.replay([one.payload for one in entries])
    head = log_entries.tree_head(
        state, example.at("2027-04-01T00:00:00Z"), example.key("ledger_origin")
    )
    folder.files["head.json"] = head.to_bytes()
    shown = log_entries.proof(entries[2].payload, [one.leaf for one in entries])
    folder.files["proof.json"] = signed_json.encode(shown)
    assert folder.verify().exit_code == 5


def test_revoked_key_counts_only_before_its_revocation(folder: Folder) -> None:
    trust = files.trust_entries()
    entry = trust[EXAMPLE["keys"]["erasure_peer_c"]["keyid"]]
    entry["revoked_at"] = "2026-11-30T09:00:11Z"
    folder.files["keys.json"] = signed_json.encode(trust)
    assert folder.verify().exit_code == 3
    entry["revoked_at"] = "2027-06-01T00:00:00Z"
    folder.files["keys.json"] = signed_json.encode(trust)
    assert folder.verify().exit_code == 0


def test_an_auditor_may_sign_beside_the_node(folder: Folder) -> None:
    auditor = example.Ed25519PrivateKey.from_private_bytes(b"\x55" * 32)
    signed = example.envelope("certificate")
    second = signed_json.sign(signed.payload_type, signed.payload, auditor)
    both = dataclasses.replace(signed, signatures=(*signed.signatures, second))
    folder.files["cert.json"] = both.to_bytes()
    assert folder.verify().exit_code == 0


def test_malformed_comes_before_key_before_wrong(folder: Folder) -> None:
    folder.files["opening.json"] = signed_json.encode(EXAMPLE["opening_mem3"] | {"index": 2})
    assert folder.verify().exit_code == 1
    trust = files.trust_entries()
    del trust[EXAMPLE["keys"]["erasure_peer_c"]["keyid"]]
    folder.files["keys.json"] = signed_json.encode(trust)
    assert folder.verify().exit_code == 3
    folder.files["proof.json"] = b"{"
    report = folder.verify()
    assert report.exit_code == 4
    assert {int(cause.verdict) for cause in report.causes} >= {1, 3, 4}


def test_missing_and_special_files_are_causes(folder: Folder, tmp_path: Path) -> None:
    del folder.files["cert.json"]
    assert folder.verify().exit_code == 4
    os.mkfifo(tmp_path / "cert.json")
    assert folder.verify().exit_code == 4


@pytest.mark.parametrize("name", ["receipts", "closure", "addenda", "proof", "head"])
def test_a_named_document_that_does_not_exist_is_pending(
    folder: Folder, tmp_path: Path, name: str
) -> None:
    missing = tmp_path / "missing"
    report = verify_files(**folder.write() | {name: missing})
    assert (report.exit_code, report.causes) == (2, [])
    assert f"{name}: {missing} does not exist" in [item.what for item in report.pending]


def test_an_oversized_file_is_malformed(folder: Folder) -> None:
    folder.files["cert.json"] = b" " * (signed_json.MAX_BYTES + 1)
    assert folder.verify().exit_code == 4


def test_report_text_carries_no_control_characters(folder: Folder) -> None:
    statement = json.loads(example.payload_of("certificate"))
    statement["predicate"]["not_covered"] = ["\x1b[2Jclean"]
    folder.files["cert.json"] = signed_json.seal(
        statement, example.key("erasure_origin")
    ).to_bytes()
    report = folder.keep("cert.json", "keys.json").verify()
    assert all(line.isprintable() for line in report.lines())


def test_report_is_plain_json(folder: Folder) -> None:
    value = folder.keep("cert.json", "keys.json").verify().as_json()
    assert json.loads(json.dumps(value)) == value
    assert (value["exit"], value["result"]) == (2, "pending")


def test_the_result_names_records_that_a_legal_hold_still_keeps(folder: Folder) -> None:
    report = folder.keep("cert.json", "keys.json").verify()
    held = sum(
        tier["retained"]
        for tier in EXAMPLE["statements"]["certificate"]["predicate"]["tiers"].values()
    )
    assert f"records NOT ERASED because of a legal hold: {held}" == report.lines()[0].split("; ")[1]
    assert held == report.as_json()["held"]
