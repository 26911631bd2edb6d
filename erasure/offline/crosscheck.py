"""Checks the references between the documents of one erasure, and finds what is pending.

The caller has validated the schema of each document and reported any signature errors.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from erasure.offline import hashes, signed_json
from erasure.offline.report import PendingKind, Report, Verdict
from erasure.offline.rules import deleted_rows, examine
from erasure.offline.schema import AddendumKind, Doc, ReceiptStatus, RecipientStatus
from erasure.offline.signed_json import Envelope, Malformed

_FINAL = frozenset({RecipientStatus.ACKED, RecipientStatus.NEVER_HAD, RecipientStatus.EXPELLED})
_RECEIPT_STATUS = {
    RecipientStatus.ACKED: ReceiptStatus.APPLIED,
    RecipientStatus.NEVER_HAD: ReceiptStatus.NEVER_HAD,
}
"""The expected status in a recipient's receipt, by its status in the closure."""
# What is known about the backups of a node, by the stance in its documents.
_BACKUP_STANCES = {
    "beyond-use": "kept for the declared time",
    "ciphertext": "encrypted",
    "undeclared": "the operator has not declared how long they are kept",
}


@dataclass(frozen=True, slots=True)
class SignedDocument:
    """The content of a signed document."""

    label: str  # name of its file in the report
    doc: Doc
    predicate: dict[str, Any]  # the body of its in-toto statement
    subject: str  # SHA-256 of what it is about, in hex
    sha256: str  # of the payload, in hex

    @classmethod
    def from_envelope(cls, envelope: Any, label: str) -> SignedDocument:
        """The document in the JSON of an envelope; checks no signature. Raises Malformed."""
        signed = Envelope.from_json(envelope)
        found = examine(signed_json.decode(signed.payload))
        if found.doc is None or found.malformed:
            raise Malformed("is not a document type known to this version")
        return cls(label, found.doc, found.predicate, found.subject, signed.sha256.hex())

    @property
    def node_id(self) -> str:
        """The node that signed it."""
        return str(self.predicate["node_id"])

    @property
    def counts_records(self) -> bool:
        """Whether it states that its node found any record of the scope.

        Snapshots do not show that: one is also deleted if it has anyone's forgotten memories.
        """
        tiers = []
        if self.doc in (Doc.CERTIFICATE, Doc.RECEIPT):
            tiers = [name for name, tier in self.predicate["tiers"].items() if tier["found"]]
        elif self.doc is Doc.ADDENDUM:
            tiers = [*self.predicate["removed"]]
        return any(name != "file.snapshot" for name in tiers)


def still_held(receipt: dict[str, Any], addenda: Iterable[dict[str, Any]]) -> int:
    """The number of records that a receipt or certificate retains and no addendum released."""
    released = [one["removed"] for one in addenda if one["kind"] == AddendumKind.HOLD_RELEASE]
    held: int = sum(tier["retained"] for tier in receipt["tiers"].values())
    held -= sum(tier["n"] for removed in released for tier in removed.values())
    return max(held, 0)


@dataclass(slots=True)
class Crosscheck:
    """The documents of one erasure."""

    certificate: SignedDocument
    report: Report
    receipts: dict[str, SignedDocument] = field(default_factory=dict)  # by node id
    notices: dict[str, SignedDocument] = field(default_factory=dict)  # by payload digest
    addenda: dict[str, list[SignedDocument]] = field(default_factory=dict)  # by node id
    closure: SignedDocument | None = None
    clear_after: dict[str, str] = field(default_factory=dict)  # latest date stated, by node id

    def add(self, signed: SignedDocument) -> None:
        """Add a document; one of another erasure is an error."""
        for name in ("erasure_id", "mesh_id"):
            if signed.predicate[name] != self.certificate.predicate[name]:
                self._add_error(signed, f"{name} does not match the certificate")
                return
        scope = signed.predicate.get("scope")  # what is erased, such as an agent or a project
        if scope is not None and scope != self.certificate.predicate["scope"]:
            self._add_error(signed, "scope does not match the certificate")
            return
        if signed.doc is Doc.RECEIPT:
            known = self.receipts.setdefault(signed.node_id, signed)
            if known.sha256 != signed.sha256:
                self._add_error(signed, "is a second receipt from the same node")
        elif signed.doc is Doc.NOTICE:
            self.notices[signed.sha256] = signed
        elif signed.doc is Doc.ADDENDUM:
            chain = self.addenda.setdefault(signed.node_id, [])
            if all(one.sha256 != signed.sha256 for one in chain):
                chain.append(signed)
        elif signed.doc is Doc.CLOSURE:
            self.closure = signed

    @property
    def documents(self) -> list[SignedDocument]:
        """All documents except the notices."""
        found = [self.certificate, *self.receipts.values()]
        found += [one for chain in self.addenda.values() for one in chain]
        return found if self.closure is None else [*found, self.closure]

    @property
    def held_by_peers(self) -> dict[str, int]:
        """The number of records that a legal hold still keeps, by the peers that have any."""
        held = {
            node_id: still_held(
                receipt.predicate, (one.predicate for one in self.addenda.get(node_id, ()))
            )
            for node_id, receipt in sorted(self.receipts.items())
        }
        return {node_id: n for node_id, n in held.items() if n}

    @property
    def held(self) -> int:
        """The number of records that a legal hold still keeps, on all nodes."""
        later = (one.predicate for one in self.addenda.get(self.certificate.node_id, ()))
        return still_held(self.certificate.predicate, later) + sum(self.held_by_peers.values())

    @property
    def chains(self) -> list[list[SignedDocument]]:
        """The certificate and each receipt, each followed by the addenda of its node."""
        return [
            [one, *self.addenda.get(one.node_id, ())]
            for one in (self.certificate, *self.receipts.values())
        ]

    def check(self) -> None:
        """Compare all documents; adds errors and pending items to the report."""
        for receipt in self.receipts.values():
            self._check_receipt(receipt)
        for notice in self.notices.values():
            self._check_notice(notice)
        if self.closure is not None:
            self._check_closure(self.closure)
        for node_id, chain in self.addenda.items():
            chain.sort(key=lambda one: int(one.predicate["n"]))
            self._check_chain(node_id, chain)
        self._check_entries()
        self._find_missing_notices()
        self._find_pending_recipients()
        self._find_pending_bytes()
        if self.closure is None:
            self.report.add_pending(PendingKind.CLOSURE, "no closure was given")

    def check_expiry(self, witnessed_at: str) -> None:
        """Keep backups pending that expire after `witnessed_at`. Call it after `check`.

        `witnessed_at` is the time of the newest Merkle tree head of the audit log that another node
        cosigned. The time in an addendum is only its signer's claim.
        """
        for node_id, until in sorted(self.clear_after.items()):
            backups = self.addenda[node_id][-1].predicate["pending"]["backups"]
            if backups["stance"] == "none" and witnessed_at < until:
                what = "no witnessed head is as late as their expiry"
                self.report.add_pending(PendingKind.BACKUP, what, node_id=node_id, until=until)

    def _check_receipt(self, receipt: SignedDocument) -> None:
        certificate = receipt.predicate["certificate_sha256"]
        if receipt.node_id == self.certificate.node_id:
            self._add_error(receipt, "was issued by the same node as the certificate")
        if certificate is None:
            if receipt.predicate["notice_sha256"] not in self.notices:
                self._add_error(
                    receipt, "names no certificate, and its notice is not among the files"
                )
        elif certificate != self.certificate.sha256:
            self._add_error(receipt, "refers to another certificate")

    def _check_notice(self, notice: SignedDocument) -> None:
        if notice.node_id != self.certificate.node_id:
            self._add_error(notice, "was not issued by the certificate's node")
        if notice.predicate["certificate_sha256"] not in (None, self.certificate.sha256):
            self._add_error(notice, "refers to another certificate")

    def _check_closure(self, closure: SignedDocument) -> None:
        stated = closure.predicate
        origin = self.certificate.predicate
        if stated["certificate_sha256"] != self.certificate.sha256:
            self._add_error(closure, "refers to another certificate")
        if closure.node_id != self.certificate.node_id:
            self._add_error(closure, "was not issued by the certificate's node")
        if stated["closed_at"] < origin["completed_at"]:
            self._add_error(closure, "closed_at is before the certificate's completed_at")
        first = {entry["node_id"] for entry in stated["recipients"]} - set(
            stated["added_after_certificate"]
        )
        if (
            len(first) != origin["recipients"]["n"]
            or hashes.id_set_root(first).hex() != origin["recipients"]["set_root"]
        ):
            self._add_error(closure, "recipients do not match those counted in the certificate")
        for entry in stated["recipients"]:
            self._compare_receipt(closure, entry)

    def _compare_receipt(self, source: SignedDocument, entry: dict[str, Any]) -> None:
        receipt = self.receipts.get(entry["node_id"])
        if receipt is None or entry["receipt_sha256"] is None:
            return
        if receipt.sha256 != entry["receipt_sha256"]:
            self._add_error(source, f"recipient {entry['node_id']}: the receipt does not match")
        expected = _RECEIPT_STATUS.get(entry["status"])
        if expected is not None and receipt.predicate["status"] != expected:
            self._add_error(
                source,
                f"recipient {entry['node_id']}: the receipt states {receipt.predicate['status']}",
            )

    def _check_chain(self, node_id: str, chain: list[SignedDocument]) -> None:
        base = (
            self.certificate if node_id == self.certificate.node_id else self.receipts.get(node_id)
        )
        about = base.sha256 if base is not None else self._receipt_digest(node_id)
        tiers = base.predicate["tiers"] if base is not None else None
        levels = {name: entry["level"] for name, entry in (tiers or {}).items()}
        retained = {name: entry["retained"] for name, entry in (tiers or {}).items()}
        rows = set(deleted_rows(tiers or {}))
        previous: str | None = None
        for number, addendum in enumerate(chain, 1):
            stated = addendum.predicate
            if stated["n"] != number:
                self._add_error(addendum, f"is number {stated['n']} where {number} was expected")
                break
            if stated["previous"] != previous:
                self._add_error(addendum, "previous does not refer to the preceding addendum")
            previous = addendum.sha256
            if about is not None and addendum.subject != about:
                self._add_error(addendum, "does not refer to this node's own document")
            allowed = {self.certificate.sha256}
            if stated["certificate_sha256"] not in (
                allowed if node_id == self.certificate.node_id else allowed | {None}
            ):
                self._add_error(addendum, "refers to another certificate")
            if base is not None:
                again = deleted_rows(stated["removed"])
                rows.update(again)
                # deletion levels: L1 is unreachable by queries, L2 overwritten
                levels.update(dict.fromkeys(again, "L1"))
                self._check_levels(addendum, levels)
                left = sorted(name for name in rows if levels[name] < "L2")
                self._check_pending(addendum, base.predicate["pending"], left)
                if stated["kind"] == AddendumKind.HOLD_RELEASE:
                    self._check_release(addendum, retained)
                base = addendum
            for entry in stated["recipients"]:
                self._compare_receipt(addendum, entry)
        if node_id == self.certificate.node_id:
            self.report.levels = levels
        if about is None:
            self.report.add_pending(
                PendingKind.RECEIPT, "the receipt behind its addenda was not given", node_id=node_id
            )

    def _check_levels(self, addendum: SignedDocument, levels: dict[str, str]) -> None:
        """Check that each change of a deletion level starts from the tier's current one."""
        for name, change in addendum.predicate["levels"].items():
            if levels.get(name) != change["from"]:
                self._add_error(addendum, f"levels.{name}: does not start from the level reached")
            levels[name] = change["to"]

    def _check_pending(
        self, addendum: SignedDocument, before: dict[str, Any], rows: list[str]
    ) -> None:
        """Check that only a full rewrite clears pending files, and only expiry clears backups.

        `rows` are the tiers whose rows were deleted and not rewritten since.
        """
        stated = addendum.predicate
        done = set(before["physical"]) - set(stated["pending"]["physical"])
        if done and (rows or stated["kind"] != AddendumKind.PHYSICAL):
            what = f"{', '.join(rows)} are not rewritten" if rows else "nothing was rewritten"
            self._add_error(addendum, f"pending.physical ends, but {what}")
        until = max(
            before["backups"]["clear_after"] or "", self.clear_after.get(addendum.node_id, "")
        )
        keys = before.get("destroyed_keys")
        if stated["pending"].get("destroyed_keys") not in (None, keys):
            self._add_error(addendum, "pending.destroyed_keys is not what was stated before")
        if before["backups"]["stance"] == "ciphertext" and keys and _has_copies(keys):
            until = max(until, keys["copies_until"] or "9999")
        self.clear_after[addendum.node_id] = until
        if stated["pending"]["backups"]["stance"] == "none" and stated["at"] < until:
            self._add_error(addendum, f"pending.backups ends before {until}")

    def _check_release(self, addendum: SignedDocument, retained: dict[str, int]) -> None:
        for name, entry in addendum.predicate["removed"].items():
            retained[name] = retained.get(name, 0) - entry["n"]
            if retained[name] < 0:
                self._add_error(addendum, f"removed.{name}: releases more than was held")

    def _check_entries(self) -> None:
        """Check that a node's audit log entries are distinct, its certificate or receipt first."""
        chains = [[self.certificate], *([receipt] for receipt in self.receipts.values())]
        for chain in chains:
            node_id = chain[0].node_id
            later = [*chain, *self.addenda.get(node_id, [])]
            if self.closure is not None and self.closure.node_id == node_id:
                later.append(self.closure)
            first = chain[0].predicate["ledger"]
            taken: set[int] = set()
            for one in later:
                ledger = one.predicate["ledger"]
                if ledger["log_id"] != first["log_id"]:
                    continue
                if ledger["entry"] in taken or ledger["entry"] < first["entry"]:
                    self.report.add_error(
                        Verdict.LEDGER,
                        one.label,
                        f"entry {ledger['entry']} cannot be that of this document",
                    )
                taken.add(ledger["entry"])

    def _find_missing_notices(self) -> None:
        """Report absent notices, which the ledger does not list.

        The origin always signs two: one before it deletes, and one that names the certificate.
        """
        named = {notice.predicate["certificate_sha256"] for notice in self.notices.values()}
        missing = []
        if None not in named:
            missing.append("the notice that was sent before the certificate")
        if self.certificate.sha256 not in named:
            missing.append("the notice that names the certificate")
        if not missing:
            missing = [
                f"the notice that {receipt.label} answers"
                for receipt in self.receipts.values()
                if receipt.predicate["notice_sha256"] not in self.notices
            ]
        for what in missing:
            self.report.add_pending(PendingKind.DOCUMENT, f"{what} is not among the files")

    def _find_pending_recipients(self) -> None:
        final, missing = self._statuses()
        for node_id in self.receipts.keys() - final:  # also recipients added after the closure
            missing.setdefault(node_id, None)
        for node_id, until in sorted(missing.items()):
            receipt = self.receipts.get(node_id)
            partial = receipt is not None and receipt.predicate["status"] == ReceiptStatus.PARTIAL
            if receipt is not None and not partial:
                self.report.notes.append(f"node {node_id} answered after the closure")
                final.add(node_id)
            else:
                unsupported = ", ".join(receipt.predicate["unsupported"]) if receipt else ""
                self.report.add_pending(
                    PendingKind.RECIPIENT,
                    f"cannot clean {unsupported}" if partial else "has sent no receipt",
                    node_id=node_id,
                    until=until,
                )
        forwarded = {
            node for one in self.receipts.values() for node in one.predicate["forwarded_to"]
        }
        known = final | set(missing) | set(self.receipts) | {self.certificate.node_id}
        for node_id in sorted(forwarded - known):
            self.report.add_pending(
                PendingKind.RECIPIENT,
                "got copies from a peer and has sent no receipt",
                node_id=node_id,
            )

    def _statuses(self) -> tuple[set[str], dict[str, str | None]]:
        """Nodes with a final status, and the others with when they are removed from the cluster."""
        if self.closure is None:
            return self._statuses_by_receipts()
        entries = {entry["node_id"]: entry for entry in self.closure.predicate["recipients"]}
        for addendum in self.addenda.get(self.certificate.node_id, []):
            for entry in addendum.predicate["recipients"]:
                if entry["node_id"] not in entries:
                    self._add_error(addendum, f"recipient {entry['node_id']} is not in the closure")
                elif entries[entry["node_id"]]["status"] in _RECEIPT_STATUS:
                    self._add_error(addendum, f"recipient {entry['node_id']} had answered before")
                else:
                    entries[entry["node_id"]] = entry
        final: set[str] = set()
        missing: dict[str, str | None] = {}
        for node_id, entry in entries.items():
            if entry["status"] not in _FINAL:
                missing[node_id] = entry["until"]
                continue
            final.add(node_id)
            if entry["status"] == RecipientStatus.EXPELLED:
                self.report.notes.append(f"node {node_id} was expelled, and may still have copies")
            if entry["status"] in _RECEIPT_STATUS and node_id not in self.receipts:
                self.report.add_pending(
                    PendingKind.RECEIPT, "the receipt was not given", node_id=node_id
                )
        return final, missing

    def _statuses_by_receipts(self) -> tuple[set[str], dict[str, str | None]]:
        counted = self.certificate.predicate["recipients"]
        forwarded = {
            node for one in self.receipts.values() for node in one.predicate["forwarded_to"]
        }
        missing: dict[str, str | None] = {}
        final = set()
        for node_id, receipt in self.receipts.items():
            if receipt.predicate["status"] == ReceiptStatus.PARTIAL:
                missing[node_id] = None
            else:
                final.add(node_id)
        answered = set(self.receipts)
        complete = any(
            len(ids) == counted["n"] and hashes.id_set_root(ids).hex() == counted["set_root"]
            for ids in (answered, answered - forwarded)
        )
        if not complete:
            absent = max(counted["n"] - len(answered), 0)
            self.report.add_pending(
                PendingKind.RECEIPT,
                f"{absent} of {counted['n']} recipients have no receipt here"
                if absent
                else "the receipts do not match the counted recipients",
            )
        return final, missing

    def _find_pending_bytes(self) -> None:
        for one in [self.certificate, *self.receipts.values()]:
            chain = self.addenda.get(one.node_id, [])
            pending = (chain[-1] if chain else one).predicate["pending"]
            if pending["physical"]:  # files that still contain deleted bytes
                self.report.add_pending(
                    PendingKind.PHYSICAL,
                    ", ".join(pending["physical"]),
                    node_id=one.node_id,
                    until=pending.get("physical_due"),
                )
            backups = pending["backups"]
            keys = pending.get("destroyed_keys")
            if keys:
                self.report.destroyed_keys.append(_keys_text(one.node_id, keys))
            if keys and backups["stance"] == "ciphertext":
                what = "their keys are destroyed, but copies of the keyring may still have them"
                if not _has_copies(keys):
                    what = "their keys are destroyed; the addendum of the rewrite ends this item"
                until = keys["copies_until"] if _has_copies(keys) else None
                self.report.add_pending(PendingKind.BACKUP, what, node_id=one.node_id, until=until)
            elif backups["stance"] != "none":
                self.report.add_pending(
                    PendingKind.BACKUP,
                    _BACKUP_STANCES[backups["stance"]],
                    node_id=one.node_id,
                    until=backups["clear_after"],
                )

    def _receipt_digest(self, node_id: str) -> str | None:
        if self.closure is None:
            return None
        for entry in self.closure.predicate["recipients"]:
            if entry["node_id"] == node_id:
                digest: str | None = entry["receipt_sha256"]
                return digest
        return None

    def _add_error(self, signed: SignedDocument, message: str) -> None:
        self.report.add_error(Verdict.WRONG, signed.label, message)


def _has_copies(keys: dict[str, Any]) -> bool:
    """Whether copies of the keyring may outlast the destruction of the keys."""
    return bool(keys["copies_until"] != keys["at"])


def _keys_text(node_id: str, keys: dict[str, Any]) -> str:
    destroyed = f"node {node_id} destroyed the keys at {keys['at']}"
    erased = "the data in its encrypted backups is cryptographically erased (NIST SP 800-88)"
    if keys["copies_until"] is None:
        return f"{destroyed}, but its operator has not declared how long copies of them are kept"
    if not _has_copies(keys):
        return f"{destroyed}, and its operator declares that there are no copies of them: {erased}"
    return (
        f"{destroyed}, and its operator declares that the last copy of them goes by "
        f"{keys['copies_until']}: from then on, {erased}"
    )
