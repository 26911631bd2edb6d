"""A flipped bit in any byte of the evidence: the exit code refuses it, or the report names it.

A whole verification takes 20 ms and the evidence has 40,000 bytes. So flipped bytes go through the
steps of the verifier that read their file, and two bytes of each file through the command. Every
fifth byte is flipped, or every byte with `--hypothesis-profile explore`.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import settings

from erasure.offline.__main__ import main
from erasure.offline.crosscheck import Crosscheck, SignedDocument
from erasure.offline.report import PendingKind, Report, Verdict
from erasure.offline.schema import Doc
from erasure.offline.signed_json import Envelope, Malformed
from erasure.offline.trust import KeyRole, Trust
from erasure.offline.verify import _Verification
from tests.unit.erasure import files
from tests.unit.erasure.files import Folder

pytestmark = pytest.mark.slow

GOOD = files.complete()
TRUST = Trust.from_bytes(GOOD["keys.json"])
SIGNED = ("cert.json", "receipts/b.json", "receipts/notice.json", "closure.json", "addenda/1.json")
"""One document of each kind."""
REFUSED = {Verdict.WRONG, Verdict.KEY, Verdict.MALFORMED, Verdict.LEDGER}


def flip(data: bytes, index: int) -> bytes:
    return data[:index] + bytes([data[index] ^ 1 << index % 7]) + data[index + 1 :]


def flipped(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Indexes, and the data with one bit changed there."""
    step = 5 if settings().derandomize else 1
    return ((index, flip(data, index)) for index in range(0, len(data), step))


def place_of(text: str, data: bytes) -> range:
    start = data.index(text.encode())
    return range(start, start + len(text))


@pytest.mark.parametrize("name", SIGNED)
def test_any_flipped_byte_of_a_signed_document_is_refused(name: str) -> None:
    signer = SignedDocument.from_envelope(json.loads(GOOD[name]), name).node_id

    def exit_code(data: bytes) -> int:
        try:
            envelope, report = Envelope.from_bytes(data), Report()
        except Malformed:
            return Verdict.MALFORMED
        at = "2027-03-14T02:10:00Z"
        TRUST.check(envelope, name, report, roles=(KeyRole.ERASURE,), node_id=signer, at=at)
        return report.exit_code

    assert exit_code(GOOD[name]) == Verdict.COMPLETE
    codes = {exit_code(data) for _, data in flipped(GOOD[name])}
    assert codes == {Verdict.WRONG, Verdict.KEY, Verdict.MALFORMED}


@pytest.mark.parametrize("name", ["head.json", "proof.json", "log.jsonl", "opening.json"])
def test_any_flipped_byte_of_the_proofs_is_refused_or_named(name: str, tmp_path: Path) -> None:
    paths, verifier = Folder(tmp_path).write(), _Verification(Report())
    verifier.trust = TRUST
    certificate = verifier._load(paths["cert"], "certificate", Doc.CERTIFICATE)
    assert certificate is not None

    def verify(data: bytes) -> Report:
        (tmp_path / name).write_bytes(data)
        report = verifier.report = Report()
        if name == "opening.json":
            verifier._check_opening(certificate, paths["opening"])
        else:
            log = paths["log"] if name == "log.jsonl" else None
            verifier._check_ledger(
                Crosscheck(certificate, report), paths["proof"], paths["head"], log
            )
        return report

    good = verify(GOOD[name])
    assert good.exit_code not in REFUSED
    assert PendingKind.WITNESS not in {item.kind for item in good.pending}
    for index, data in flipped(GOOD[name]):
        report = verify(data)
        if report.exit_code in REFUSED:
            continue
        if name == "opening.json":  # only the node has the key that ties an id to its leaf
            assert index in place_of(json.loads(GOOD[name])["record_id"], GOOD[name])
            assert "only the node can confirm" in report.notes[-1]
        else:  # the signature of an unknown witness does not count
            witness = Envelope.from_bytes(GOOD["head.json"]).signatures[1].keyid
            assert name == "head.json"
            assert index in place_of(witness, GOOD[name])
            assert report.exit_code == Verdict.PENDING
            assert PendingKind.WITNESS in {item.kind for item in report.pending}


@pytest.mark.parametrize("name", sorted(GOOD.keys() - {"keys.json"}))
def test_the_command_refuses_each_file_with_a_flipped_byte(name: str, tmp_path: Path) -> None:
    paths = Folder(tmp_path).write()
    arguments = [str(paths.pop("cert")), *(f"--{option}={path}" for option, path in paths.items())]
    for index in (len(GOOD[name]) // 2, len(GOOD[name]) - 20):
        (tmp_path / name).write_bytes(flip(GOOD[name], index))
        with pytest.raises(SystemExit) as ended:
            main(arguments)
        assert ended.value.code in REFUSED
