"""Verifies the documents of one erasure from files, without a node, database or network.

The report confirms what the nodes signed; it cannot show copies that they do not know of.

Each document is an in-toto statement (subject and predicate) in a DSSE envelope.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from erasure.offline import checks, hashes, signed_json
from erasure.offline.crosscheck import Crosscheck, SignedDocument
from erasure.offline.glossary import tier_lines
from erasure.offline.log_anchor import LogAnchor
from erasure.offline.log_range import MAX_LOG_BYTES
from erasure.offline.report import PendingKind, Report, Verdict
from erasure.offline.rules import examine
from erasure.offline.schema import Doc
from erasure.offline.signed_json import (
    HEAD_PAYLOAD,
    MAX_BYTES,
    STATEMENT_PAYLOAD,
    Envelope,
    Json,
    Malformed,
)
from erasure.offline.summary import retained_text, summarise
from erasure.offline.trust import KeyRole, Trust

MAX_FILES = 10_000

_TIME_FIELD = {
    Doc.CERTIFICATE: "completed_at",
    Doc.RECEIPT: "completed_at",
    Doc.CLOSURE: "closed_at",
    Doc.ADDENDUM: "at",
    Doc.NOTICE: "issued_at",
}
_NO_ERASURE = (
    "is a statement of absence (a node's search found nothing to erase); only the documents of an "
    "erasure are verified, so its signature was not checked"
)
_OPENING = checks.record(
    {
        "tier": checks.text,
        "record_id": checks.text,
        "leaf": checks.hexadecimal(32),
        "index": checks.integer(),
        "size": checks.integer(1),
        "path": checks.sequence(checks.hexadecimal(32)),
    }
)


def verify_files(
    cert: Path,
    trust: Path,
    receipts: Path | None = None,
    closure: Path | None = None,
    addenda: Path | None = None,
    proof: Path | None = None,
    head: Path | None = None,
    log: Path | None = None,
    opening: Path | None = None,
    require_closed: bool = False,
    user: Sequence[str] | None = None,
) -> Report:
    """Verify a certificate and the other documents of its erasure.

    `trust` has the public keys of the nodes. `receipts` (receipts and their notices) and `addenda`
    are folders of *.json files, or one file. `proof` shows that the certificate is in the ledger
    whose signed tree head is `head`. `log`, the ledger from that entry on, shows that no document
    is missing. `opening` shows that the certificate counts a given record. `require_closed` makes a
    missing closure an error instead of pending. `user` is a user's id and their proof in hex, which
    show that the certificate is about that user.

    Never raises: unreadable files are errors in the report; all but `cert`, `trust` and `opening`
    are pending while they do not exist.
    """
    return _Verification(Report()).run(
        cert, trust, receipts, closure, addenda, proof, head, log, opening, require_closed, user
    )


def _not_covered(signed: SignedDocument) -> list[str]:
    """The places that a document excludes; in a closure the field is unknown and unchecked."""
    return [] if signed.doc is Doc.CLOSURE else [*signed.predicate.get("not_covered", ())]


class _Verification:
    def __init__(self, report: Report) -> None:
        self.report = report
        self.trust = Trust()

    def run(
        self,
        cert: Path,
        trust: Path,
        receipts: Path | None,
        closure: Path | None,
        addenda: Path | None,
        proof: Path | None,
        head: Path | None,
        log: Path | None,
        opening: Path | None,
        require_closed: bool,
        user: Sequence[str] | None,
    ) -> Report:
        receipts = self._existing(receipts, "receipts")
        closure = self._existing(closure, "closure")
        addenda = self._existing(addenda, "addenda")
        proof = self._existing(proof, "proof")
        head = self._existing(head, "head")
        log = self._existing(log, "log")
        self._load_trust(trust)
        certificate = self._load(cert, "certificate", Doc.CERTIFICATE)
        if require_closed and closure is None:
            self.report.add_error(Verdict.WRONG, "closure", "is required but was not provided")
        if certificate is None:
            return self.report
        documents = Crosscheck(certificate, self.report)
        for folder, label, wanted in (
            (receipts, "receipts", (Doc.RECEIPT, Doc.NOTICE)),
            (addenda, "addenda", (Doc.ADDENDUM,)),
        ):
            for path in self._files(folder, label):
                signed = self._load(path, f"{label}/{path.name}", *wanted, strict=False)
                if signed is not None:
                    documents.add(signed)
        if closure is not None:
            signed = self._load(closure, "closure", Doc.CLOSURE)
            if signed is not None:
                documents.add(signed)
        documents.check()
        self._add_facts(documents)
        self._check_ledger(documents, proof, head, log)
        if opening is not None:
            self._check_opening(certificate, opening)
        if user is not None:
            self._check_user(certificate, *user)
        if not self.report.causes:
            self.report.summary = summarise(documents)
        return self.report

    def _check_user(self, certificate: SignedDocument, user_id: str, proof: str) -> None:
        if not re.fullmatch("[0-9a-fA-F]{64}", proof):
            self.report.add_error(Verdict.MALFORMED, "user", "the proof must be 64 hex digits")
            return
        scope = certificate.predicate["scope"]
        handle = hashes.user_handle(bytes.fromhex(proof), user_id).hex()
        if (scope["kind"], scope["handle"]) == ("user", handle):
            self.report.notes.append(f"user: the certificate is about the user {user_id}")
        else:
            self.report.add_error(
                Verdict.WRONG, "user", "the certificate does not match this id and proof"
            )

    def _existing(self, path: Path | None, label: str) -> Path | None:
        """`path`, or None, with a pending item, when there is no such file yet."""
        if path is None:
            return None
        try:
            path.lstat()
        except FileNotFoundError:
            self.report.add_pending(PendingKind.FILE, f"{label}: {path} does not exist")
            return None
        except (OSError, ValueError):
            return path  # reading it reports the error
        return path

    def _load_trust(self, path: Path) -> None:
        data = self._read(path, "trust")
        if data is None:
            return
        try:
            self.trust = Trust.from_bytes(data)
        except Malformed as error:
            self.report.add_error(Verdict.MALFORMED, "trust", str(error))

    def _load(
        self, path: Path, label: str, *wanted: Doc, strict: bool = True
    ) -> SignedDocument | None:
        """Check one document. Unless `strict`, a document of another kind is only a note."""
        envelope = self._envelope(path, label)
        if envelope is None:
            return None
        if envelope.payload_type != STATEMENT_PAYLOAD:
            if not strict and envelope.payload_type == HEAD_PAYLOAD:
                self.report.notes.append(f"{label}: is a tree head and was not used here")
            else:
                self.report.add_error(Verdict.MALFORMED, label, "has an unknown payload type")
            return None
        try:
            statement = signed_json.decode(envelope.payload)
        except Malformed as error:
            self.report.add_error(Verdict.MALFORMED, label, f"payload: {error}")
            return None
        examined = examine(statement)
        self.report.add_errors(Verdict.MALFORMED, label, examined.malformed)
        if examined.malformed or examined.doc is None:
            return None
        if examined.doc not in wanted:
            if strict and examined.doc is Doc.ABSENCE:
                self.report.add_error(Verdict.MALFORMED, label, _NO_ERASURE)
            elif strict:
                self.report.add_error(
                    Verdict.MALFORMED, label, f"is an {examined.doc.value} document"
                )
            else:
                self.report.notes.append(f"{label}: is an {examined.doc.value}, not used here")
            return None
        self.report.add_errors(Verdict.WRONG, label, examined.wrong)
        self.report.notes.extend(f"{label}: unknown field {name}" for name in examined.unknown[:50])
        self.trust.check(
            envelope,
            label,
            self.report,
            roles=(KeyRole.ERASURE,),
            node_id=examined.predicate["node_id"],
            at=examined.predicate[_TIME_FIELD[examined.doc]],
        )
        return SignedDocument(
            label, examined.doc, examined.predicate, examined.subject, envelope.sha256.hex()
        )

    def _envelope(self, path: Path, label: str) -> Envelope | None:
        data = self._read(path, label)
        if data is None:
            return None
        try:
            return Envelope.from_bytes(data)
        except Malformed as error:
            self.report.add_error(Verdict.MALFORMED, label, str(error))
            return None

    def _read_json(self, path: Path, label: str) -> Json:
        data = self._read(path, label)
        if data is None:
            return None
        try:
            value = signed_json.read(data)
        except Malformed as error:
            self.report.add_error(Verdict.MALFORMED, label, str(error))
            return None
        if value is None:
            self.report.add_error(Verdict.MALFORMED, label, "is empty")
        return value

    def _read(self, path: Path, label: str, limit: int = MAX_BYTES) -> bytes | None:
        try:
            if not path.is_file():
                self.report.add_error(Verdict.MALFORMED, label, "is not a readable file")
                return None
            with path.open("rb") as file:
                data = file.read(limit + 1)
        except (OSError, ValueError):
            self.report.add_error(Verdict.MALFORMED, label, "is not a readable file")
            return None
        if len(data) > limit:
            self.report.add_error(Verdict.MALFORMED, label, f"is larger than {limit} bytes")
            return None
        return data

    def _files(self, folder: Path | None, label: str) -> Iterator[Path]:
        if folder is None:
            return
        try:
            if folder.is_dir():
                found = sorted(path for path in folder.iterdir() if path.suffix == ".json")
            else:
                found = [folder]
        except (OSError, ValueError):
            self.report.add_error(Verdict.MALFORMED, label, "cannot be listed")
            return
        if len(found) > MAX_FILES:
            self.report.add_error(Verdict.MALFORMED, label, f"has more than {MAX_FILES} files")
            return
        yield from found

    def _check_ledger(
        self, documents: Crosscheck, proof: Path | None, head: Path | None, log: Path | None
    ) -> None:
        certificate = documents.certificate
        closure = documents.closure
        stated = certificate.predicate
        anchor = LogAnchor(  # checks that the certificate is in the ledger
            log_id=stated["ledger"]["log_id"],
            entry=stated["ledger"]["entry"],
            node_id=certificate.node_id,
            document=certificate.sha256,
            erasure_id=stated["erasure_id"],
            trust=self.trust,
            report=self.report,
        )
        if head is not None:
            envelope = self._envelope(head, "head")
            if envelope is not None:
                anchor.add_head(envelope)
        if closure is not None:
            for witness in closure.predicate["witnesses"]:  # peers that signed a tree head
                anchor.add_witness(witness)
        anchor.check(None if proof is None else self._read_json(proof, "proof"))
        entries = None if log is None else self._read(log, "log", MAX_LOG_BYTES)
        if log is None or entries is not None:
            lines = None if entries is None else entries.splitlines()
            anchor.check_log(lines, documents.documents)
        if not {PendingKind.WITNESS, PendingKind.DOCUMENT} & {e.kind for e in self.report.pending}:
            times = [one.at for one in anchor.heads.values() if one.witnessed]
            documents.check_expiry(max(times, default=""))

    def _check_opening(self, certificate: SignedDocument, path: Path) -> None:
        value: Any = self._read_json(path, "opening")
        if value is None:
            return
        found = checks.Findings()
        _OPENING(value, "opening", found)
        faults = found.faults + [f"{name} is not a known field" for name in found.unknown]
        if faults:
            self.report.add_errors(Verdict.MALFORMED, "opening", faults)
            return
        entry = certificate.predicate["tiers"].get(value["tier"])
        if entry is None:
            self.report.add_error(Verdict.WRONG, "opening", "the certificate has no such tier")
            return
        is_included = value["size"] == entry["n"] and hashes.verify_inclusion(
            hashes.leaf_hash(bytes.fromhex(value["leaf"])),
            value["index"],
            value["size"],
            [bytes.fromhex(one) for one in value["path"]],
            bytes.fromhex(entry["root"]),
        )
        if is_included:
            self.report.notes.append(
                f"opening: the leaf for record {value['record_id']} is under {value['tier']}; "
                "only the node can confirm that it belongs to this record"
            )
        else:
            self.report.add_error(
                Verdict.WRONG, "opening", "the leaf is not under the root of its tier"
            )

    def _add_facts(self, documents: Crosscheck) -> None:
        certificate = documents.certificate
        stated = certificate.predicate
        self.report.not_covered = sorted(
            {place for one in documents.documents for place in _not_covered(one)}
        )
        self.report.held = documents.held
        tiers = stated["tiers"].values()
        request = stated["request"]
        software = stated["software"]
        self.report.facts = {
            "erasure": stated["erasure_id"],
            "certificate sha256": certificate.sha256,
            "mesh": stated["mesh_id"],
            "node": stated["node_id"],
            # What was erased: its kind, the keyed hash of its id, and its generation.
            "scope": f"{stated['scope']['kind']} {stated['scope']['handle']}, "
            f"epoch {stated['scope']['epoch']}",
            "requested": f"{request['requested_at']}, due {request['due_by']}, "
            f"basis {request['basis']}",
            "requested by": request.get("by", "not stated"),
            "credential": request["requester"] or "not stated",
            "software": f"{software['name']} {software['version']}, "
            f"commit {software.get('commit', 'not stated')}",
            "completed": stated["completed_at"],
            "found": sum(entry["found"] for entry in tiers),
            "unreachable now": sum(entry["n"] for entry in tiers),
            "under a legal hold": documents.held - sum(documents.held_by_peers.values()),
            "under a legal hold at other nodes": sum(documents.held_by_peers.values()),
            "kept": "; ".join(
                f"{one['n']} {one['what']} ({one['why']}; {one['until']})"
                for one in stated["retained"]
            ),
            "recipients": stated["recipients"]["n"],
            "not covered": ", ".join(self.report.not_covered),
        }
        scope = stated["scope"]
        self.report.plain_facts = {
            "scope": [f"{scope['kind']} {scope['handle']}, erasure number {scope['epoch']}"],
            "kept": [retained_text(one) for one in stated["retained"]],
        }
        if self.report.destroyed_keys:
            self.report.facts["encrypted backups"] = "; ".join(self.report.destroyed_keys)
        # Levels: L0 hidden, L1 unreachable by queries, L2 overwritten, L3 key destroyed.
        self.report.records = [
            "records found per tier, with their deletion level:",
            *tier_lines(stated["tiers"], self.report.levels),
        ]
