"""Checks that an erasure certificate is in its node's ledger, under a witnessed tree head.

Without a witness, a node could remove the newest entries and sign a new head. The inclusion proof
must lead to a head with another node's signature, directly or through consistency proofs.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from erasure.offline import checks, hashes, signed_json
from erasure.offline.crosscheck import SignedDocument
from erasure.offline.log_range import read_range
from erasure.offline.report import PendingKind, Report, Verdict
from erasure.offline.schema import TREE_HEAD
from erasure.offline.signed_json import HEAD_PAYLOAD, Envelope, Json, Malformed
from erasure.offline.trust import KeyRole, Trust

_DIGEST = checks.hexadecimal(32)
_PATH = checks.sequence(_DIGEST)
_PROOF = checks.record(
    {
        "v": checks.integer(1),
        "entry": checks.text,
        "inclusion": checks.record(
            {"index": checks.integer(), "size": checks.integer(1), "path": _PATH}
        ),
        "consistency": checks.sequence(
            checks.record({"from": checks.integer(1), "to": checks.integer(1), "path": _PATH})
        ),
    }
)


@dataclass(frozen=True, slots=True)
class Head:
    """A tree head of the certificate's log."""

    size: int  # entries
    root: bytes
    at: str  # RFC 3339
    witnessed: bool  # signed by another node


@dataclass(slots=True)
class LogAnchor:
    """A certificate's entry in the ledger of its node, and the known tree heads of that ledger."""

    log_id: str  # of the ledger
    entry: int  # number of the certificate's entry, from 1
    node_id: str  # of the node with that ledger
    document: str  # payload SHA-256 of the certificate, in hex
    erasure_id: str
    trust: Trust
    report: Report
    heads: dict[int, Head] = field(default_factory=dict)
    joined: list[tuple[int, int]] = field(default_factory=list)  # sizes proven consistent

    def add_head(self, signed: Envelope) -> None:
        """Check a signed tree head and add it."""
        if signed.payload_type != HEAD_PAYLOAD:
            self._error(Verdict.MALFORMED, "head", "is not a tree head")
            return
        value = _decode(signed.payload, TREE_HEAD, "head", self.report)
        if value is None:
            return
        if value["log_id"] != self.log_id:
            self._error(Verdict.LEDGER, "head", "belongs to a different log than the certificate")
            return
        self.trust.check(
            signed,
            "head",
            self.report,
            roles=(KeyRole.LEDGER,),
            node_id=self.node_id,
            at=value["at"],
            only=self.log_id,
        )
        witnessed = any(
            self._is_witness(one.keyid, value["at"])
            and signed_json.verify(
                self.trust.keys[one.keyid].public, HEAD_PAYLOAD, signed.payload, one.sig
            )
            for one in signed.signatures
        )
        if value["size"] < self.entry:
            self._error(Verdict.LEDGER, "head", "is smaller than the certificate's entry number")
        self._add(value["size"], bytes.fromhex(value["root"]), value["at"], witnessed, "head")

    def add_witness(self, witness: dict[str, Any]) -> None:
        """Check a witness that the closure lists, and add the tree head that it signed."""
        label = f"closure witness {witness['node_id']}"
        if witness["log_id"] != self.log_id:
            self.report.notes.append(f"{label}: refers to a different log")
            return
        key = self.trust.keys.get(witness["keyid"])
        if key is None:
            self._error(Verdict.KEY, label, f"key {witness['keyid']} is unknown")
            return
        try:
            sig = signed_json.signature_from_text(witness["sig"])
        except Malformed as error:
            self._error(Verdict.MALFORMED, label, str(error))
            return
        payload = signed_json.encode(
            {"v": 1} | {name: witness[name] for name in ("at", "log_id", "root", "size")}
        )
        if not signed_json.verify(key.public, HEAD_PAYLOAD, payload, sig):
            self._error(Verdict.WRONG, label, "the signature is not valid")
            return
        objection = key.objection(witness["at"])
        if objection is None and (
            key.role not in (KeyRole.LEDGER, KeyRole.WITNESS)
            or key.node_id != witness["node_id"]
            or key.node_id == self.node_id
        ):
            objection = f"key {key.keyid} is not another node's witness key"
        if objection is not None:
            self._error(Verdict.KEY, label, objection)
            return
        self._add(witness["size"], bytes.fromhex(witness["root"]), witness["at"], True, label)

    def check(self, proof: Json) -> None:
        """Check the proof file, None without one; reports errors and missing evidence."""
        self._compare_heads()
        if proof is None:
            self._pending("no proof of the certificate's entry was given")
            return
        value = _check_schema(proof, _PROOF, "proof", self.report)
        if value is None:
            return
        size = self._find_entry(value)
        if size is None:
            return
        for step in value["consistency"]:
            self._check_consistency(step)
        # Two logs that continue a head from before the entry can differ in the entry.
        steps = [pair for pair in self.joined if min(pair) >= self.entry]
        reached = {size}  # sizes whose heads are proven to contain the entry
        while True:
            more = {size for pair in steps if not reached.isdisjoint(pair) for size in pair}
            if more <= reached:
                break
            reached |= more
        if not any(head.witnessed and head.size in reached for head in self.heads.values()):
            unjoined = [str(head.size) for head in self.heads.values() if head.witnessed]
            self._pending(
                f"no consistency proof joins the head with the witnessed size {', '.join(unjoined)}"
                if unjoined
                else "no other node has signed a head with this entry"
            )

    def check_log(self, lines: Iterable[bytes] | None, documents: Iterable[SignedDocument]) -> None:
        """Check that the erasure's signed documents are those that the ledger lists for it.

        `lines` is the ledger from the first document's entry on, None if it was not given. Call
        this after `check`.
        """
        if lines is None:
            self._miss("addenda not shown complete: no part of the ledger was given")
            return
        try:
            part = read_range(lines, self.erasure_id, self.heads)
        except Malformed as error:
            self._error(Verdict.MALFORMED, "log", str(error))
            return
        wrong = [size for size, root in part.roots.items() if self.heads[size].root != root]
        if wrong or part.first > self.entry:
            what = f"entries do not match the head of size {wrong[0]}" if wrong else "is truncated"
            self._error(Verdict.LEDGER, "log", what)
            return
        seen = max((size for size in part.roots if self.heads[size].witnessed), default=0)
        for one in documents:
            stated = one.predicate["ledger"]
            entry, _ = part.listed.pop(one.sha256, (None, ""))
            own = stated["log_id"] == self.log_id
            if own and stated["entry"] <= part.size and entry != stated["entry"]:
                self._error(Verdict.LEDGER, one.label, "is not in the ledger at its entry")
            elif entry is None or entry > seen:
                self._pending(f"{one.label} is not under a witnessed head")
        for entry, kind in sorted(part.listed.values()):
            self._miss(f"{kind} of ledger entry {entry} is not among the files")

    def _find_entry(self, proof: dict[str, Any]) -> int | None:
        payload = proof["entry"].encode("utf-8")
        try:
            entry = signed_json.decode(payload)
        except Malformed as error:
            self._error(Verdict.MALFORMED, "proof", f"entry: {error}")
            return None
        inclusion = proof["inclusion"]
        wanted = {
            "document": self.document,
            "erasure_id": self.erasure_id,
            "kind": "certificate",
            "seq": self.entry,
        }
        if not isinstance(entry, dict) or {name: entry.get(name) for name in wanted} != wanted:
            self._error(Verdict.LEDGER, "proof", "the entry does not match this certificate")
            return None
        if inclusion["index"] != self.entry - 1:
            self._error(Verdict.LEDGER, "proof", "the index does not match the entry")
            return None
        size = int(inclusion["size"])
        root = hashes.root_from_inclusion(
            hashes.leaf_hash(payload),
            inclusion["index"],
            size,
            [bytes.fromhex(one) for one in inclusion["path"]],
        )
        if root is None:
            self._error(
                Verdict.LEDGER, "proof", "the inclusion path does not match the index and size"
            )
            return None
        head = self.heads.get(size)
        if head is None:
            self._pending(f"no trusted head of size {size} was given")
            return None
        if head.root != root:
            self._error(Verdict.LEDGER, "proof", "the entry is not in the head")
            return None
        return size

    def _check_consistency(self, step: dict[str, Any]) -> None:
        first = self.heads.get(step["from"])
        second = self.heads.get(step["to"])
        if first is None or second is None:
            sizes = f"{step['from']} to {step['to']}"
            self._pending(f"the consistency proof {sizes} refers to a head that was not provided")
            return
        path = [bytes.fromhex(one) for one in step["path"]]
        if hashes.verify_consistency(first.size, second.size, first.root, second.root, path):
            self.joined.append((first.size, second.size))
        else:
            self._error(
                Verdict.LEDGER,
                "proof",
                f"the head of size {second.size} does not extend the head of size {first.size}",
            )

    def _add(self, size: int, root: bytes, at: str, witnessed: bool, label: str) -> None:
        known = self.heads.get(size)
        if known is not None and known.root != root:
            self._error(Verdict.LEDGER, label, f"two heads of size {size} have different roots")
            return
        if known is not None:
            at = min(at, known.at)
            witnessed = witnessed or known.witnessed
        self.heads[size] = Head(size, root, at, witnessed)

    def _compare_heads(self) -> None:
        ordered = sorted(self.heads.values(), key=lambda head: head.size)
        for smaller, larger in pairwise(ordered):
            if smaller.at > larger.at:
                self._error(
                    Verdict.LEDGER,
                    "head",
                    f"a head of size {smaller.size} is later than one of size {larger.size}",
                )

    def _is_witness(self, keyid: str, at: str) -> bool:
        key = self.trust.keys.get(keyid)
        return (
            key is not None
            and key.role in (KeyRole.LEDGER, KeyRole.WITNESS)
            and key.node_id not in (None, self.node_id)
            and key.objection(at) is None
        )

    def _error(self, verdict: Verdict, label: str, message: str) -> None:
        self.report.add_error(verdict, label, message)

    def _miss(self, what: str) -> None:
        self.report.add_pending(PendingKind.DOCUMENT, what)

    def _pending(self, reason: str) -> None:
        self.report.add_pending(PendingKind.WITNESS, f"entry not witnessed: {reason}")


def _decode(
    payload: bytes, form: checks.Check, label: str, report: Report
) -> dict[str, Any] | None:
    try:
        value = signed_json.decode(payload)
    except Malformed as error:
        report.add_error(Verdict.MALFORMED, label, str(error))
        return None
    return _check_schema(value, form, label, report)


def _check_schema(
    value: Json, form: checks.Check, label: str, report: Report
) -> dict[str, Any] | None:
    found = checks.Findings()
    form(value, label, found)
    faults = found.faults + [f"{name} is not a known field" for name in found.unknown]
    if not faults and isinstance(value, dict) and value["v"] != 1:
        faults.append(f"{label}.v is not 1")
    report.add_errors(Verdict.MALFORMED, label, faults)
    return value if isinstance(value, dict) and not faults else None
