"""The signed documents of an erasure as in-toto statements: building, signing, reading.

`seal` and `read` apply the same rules (`offline.rules`), so a node neither signs nor accepts a
document whose counts and Merkle roots contradict each other. No clock, key store or database.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure.log_entries import stamp
from erasure.offline import hashes, signed_json
from erasure.offline.rules import examine, receipts_root_of
from erasure.offline.schema import (
    METHOD,
    NOT_COVERED,
    VERSION,
    AddendumKind,
    Doc,
    ReceiptStatus,
)
from erasure.offline.signed_json import STATEMENT_PAYLOAD, Envelope, Json
from erasure.parts import (
    Evidence,
    InvalidDocument,
    LedgerRef,
    LevelChange,
    Pending,
    Recipient,
    Request,
    RunSummary,
    ScopeRef,
    Software,
    Verification,
    Witness,
    day_text,
    hex_text,
    key_text,
)
from storage.errors import InvalidInput
from storage.model import ScopeKind


class DocumentRefused(InvalidInput):
    """The document is not accepted; the text is a code such as `bad_signature`."""

    code = "refused"


@dataclass(frozen=True, slots=True)
class Certificate:
    """What the origin removed; signed once per scope and epoch."""

    run: RunSummary  # scope, times and results of the removal on this node
    request: Request
    intent_seq: int  # number of the entry that began the erasure in the ledger (a Merkle log)
    recipients: tuple[bytes, ...]  # node ids
    clock_source: str  # "ntp" or "unsynced"
    clock_uncertainty_ms: int | None  # None if the clock is not synchronised
    previous: bytes | None = None  # payload SHA-256 of the previous epoch's certificate

    def statement(self) -> dict[str, Json]:
        """The in-toto statement. Raises InvalidDocument."""
        ids = {node.hex() for node in self.recipients}
        pending = self.run.pending
        clock = {"source": self.clock_source}
        predicate = self.run.as_json() | {
            "beyond_use": None  # backups that still have the data are unused until they expire
            if pending.stance != "beyond-use"
            else {
                "deleted_by": day_text(pending.clear_after),
                "not_disclosed": True,
                "not_used_for_decisions": True,
                "secured": True,
            },
            "clock": clock
            if self.clock_uncertainty_ms is None
            else clock | {"uncertainty_ms": self.clock_uncertainty_ms},
            "intent_seq": self.intent_seq,
            "previous": hex_text(self.previous),
            "recipients": {"n": len(ids), "set_root": hashes.id_set_root(ids).hex()},
            "request": self.request.as_json(),
        }
        return _statement(Doc.CERTIFICATE, self.run.removal_root, predicate)


@dataclass(frozen=True, slots=True)
class Receipt:
    """What a peer removed after a notice."""

    run: RunSummary
    status: ReceiptStatus
    notice_sha256: bytes
    certificate_sha256: bytes | None  # None when the notice preceded the certificate
    forwarded_to: tuple[bytes, ...] = ()  # ids of nodes that got copies from this peer
    unsupported: tuple[str, ...] = ()  # tiers that the peer cannot clean

    def statement(self) -> dict[str, Json]:
        """The in-toto statement. Raises InvalidDocument."""
        predicate = self.run.as_json() | {
            "certificate_sha256": hex_text(self.certificate_sha256),
            "forwarded_to": _nodes(self.forwarded_to),
            "notice_sha256": self.notice_sha256.hex(),
            "status": self.status.value,
            "unsupported": sorted(set(self.unsupported)),
        }
        return _statement(Doc.RECEIPT, self.run.removal_root, predicate)


@dataclass(frozen=True, slots=True)
class Notice:
    """The origin's request to a peer to erase the scope and sign a receipt."""

    mesh_id: str
    node_id: bytes
    scope: ScopeRef
    hlc_floor: int  # hybrid logical clock; older records of the scope are refused
    ids_n: int  # tombstoned memories of the origin
    ids_root: bytes  # `hashes.id_set_root` over their ids
    certificate_sha256: bytes | None  # None in the first notice
    issued_at: datetime

    def statement(self) -> dict[str, Json]:
        """The in-toto statement. Raises InvalidDocument."""
        predicate: dict[str, Json] = {
            "certificate_sha256": hex_text(self.certificate_sha256),
            "erasure_id": hashes.erasure_id(self.mesh_id, self.scope.handle, self.scope.epoch),
            "hlc_floor": f"{self.hlc_floor:016x}",
            "ids_n": self.ids_n,
            "ids_root": self.ids_root.hex(),
            "issued_at": stamp(self.issued_at),
            "mesh_id": self.mesh_id,
            "node_id": self.node_id.hex(),
            "scope": self.scope.as_json(),
        }
        return _statement(Doc.NOTICE, self.scope.handle, predicate)


@dataclass(frozen=True, slots=True)
class Closure:
    """The final status of every recipient; signed once per certificate."""

    erasure_id: str
    certificate_sha256: bytes
    mesh_id: str
    node_id: bytes
    closed_at: datetime
    recipients: tuple[Recipient, ...]
    ledger: LedgerRef
    added_after_certificate: tuple[bytes, ...] = ()  # recipients that the certificate omits
    witnesses: tuple[Witness, ...] = ()  # other nodes' signatures over the ledger's tree head

    def statement(self) -> dict[str, Json]:
        """The in-toto statement. Raises InvalidDocument."""
        recipients: list[dict[str, Any]] = _recipients(self.recipients)
        root = receipts_root_of(recipients)
        predicate: dict[str, Any] = {
            "added_after_certificate": _nodes(self.added_after_certificate),
            "certificate_sha256": self.certificate_sha256.hex(),
            "closed_at": stamp(self.closed_at),
            "erasure_id": self.erasure_id,
            "ledger": self.ledger.as_json(),
            "mesh_id": self.mesh_id,
            "node_id": self.node_id.hex(),
            "receipts_root": root.hex(),
            "recipients": recipients,
            "recipients_n": len(recipients),
            "witnesses": [
                one.as_json()
                for one in sorted(
                    self.witnesses, key=lambda one: (one.node_id, one.keyid, one.size)
                )
            ],
        }
        return _statement(Doc.CLOSURE, root, predicate)


@dataclass(frozen=True, slots=True)
class Addendum:
    """A change after a node's certificate or receipt."""

    erasure_id: str
    about_sha256: bytes  # payload SHA-256 of the node's own certificate or receipt
    certificate_sha256: bytes | None  # None at a peer that has no certificate yet
    previous: bytes | None  # payload SHA-256 of the node's previous addendum
    n: int  # from 1 per node
    kind: AddendumKind
    cause: str
    mesh_id: str
    node_id: bytes
    software: Software
    at: datetime
    pending: Pending  # bytes left in files and backups after this change
    ledger: LedgerRef
    removed: Mapping[str, tuple[int, bytes]] = field(default_factory=dict)  # tier: (n, root)
    levels: Mapping[str, LevelChange] = field(default_factory=dict)  # tiers now erased more fully
    evidence: tuple[Evidence, ...] = ()
    recipients: tuple[Recipient, ...] = ()
    not_covered: tuple[str, ...] = ()  # what a rewrite of the files could not reach

    def statement(self) -> dict[str, Json]:
        """The in-toto statement. Raises InvalidDocument."""
        predicate: dict[str, Any] = {
            "at": stamp(self.at),
            "cause": self.cause,
            "certificate_sha256": hex_text(self.certificate_sha256),
            "erasure_id": self.erasure_id,
            "evidence": [one.as_json() for one in self.evidence],
            "kind": self.kind.value,
            "ledger": self.ledger.as_json(),
            "levels": {name: change.as_json() for name, change in self.levels.items()},
            "mesh_id": self.mesh_id,
            "n": self.n,
            "node_id": self.node_id.hex(),
            "pending": self.pending.as_json(),
            "previous": hex_text(self.previous),
            "recipients": _recipients(self.recipients),
            "removal_root": hashes.top_root(self.removed).hex(),
            "removed": {
                name: {"n": count, "root": root.hex()}
                for name, (count, root) in self.removed.items()
            },
            "software": self.software.as_json(),
        }
        if self.not_covered:
            predicate["not_covered"] = sorted(set(self.not_covered))
        return _statement(Doc.ADDENDUM, self.about_sha256, predicate)


class Absence(msgspec.Struct, frozen=True):
    """A search for a scope that found nothing; not a certificate."""

    mesh_id: str
    node_id: bytes
    kind: ScopeKind
    handle: bytes  # keyed hash of the scope's id
    software: Software
    requester: bytes | None  # 32 bytes, see `requests.requester_of`
    searched_at: datetime
    searched: tuple[str, ...]  # names of tiers
    verification: Verification
    ledger: LedgerRef
    not_covered: tuple[str, ...] = NOT_COVERED
    mode: str = "clear"  # contents are stored unencrypted

    def statement(self) -> dict[str, Json]:
        """The in-toto statement. Raises InvalidDocument."""
        predicate: dict[str, Json] = {
            "ledger": self.ledger.as_json(),
            "mesh_id": self.mesh_id,
            "method": METHOD,
            "mode": self.mode,
            "node_id": self.node_id.hex(),
            "not_covered": sorted(set(self.not_covered)),
            "requester": key_text(self.requester),
            "scope": {"handle": self.handle.hex(), "kind": self.kind.value},
            "searched": sorted(set(self.searched)),
            "searched_at": stamp(self.searched_at),
            "software": self.software.as_json(),
            "verification": self.verification.as_json(),
        }
        return _statement(Doc.ABSENCE, self.handle, predicate)


Document = Certificate | Receipt | Notice | Closure | Addendum | Absence


def seal(document: Document, key: Ed25519PrivateKey) -> Envelope:
    """The signed envelope of a document, the same bytes for the same values and key.

    Raises InvalidDocument.
    """
    return signed_json.seal(document.statement(), key)


class ReceivedDocument(msgspec.Struct, frozen=True):
    """A well-formed document with consistent counts; its signature is not verified yet."""

    envelope: Envelope
    doc: Doc
    subject: bytes  # digest that the document is about
    predicate: dict[str, Any]

    @property
    def sha256(self) -> bytes:
        """SHA-256 of the payload, by which other documents refer to this one."""
        return self.envelope.sha256

    @property
    def node_id(self) -> bytes:
        """The node that the document names as its signer."""
        return bytes.fromhex(self.predicate["node_id"])

    @property
    def erasure_id(self) -> str:
        return str(self.predicate["erasure_id"])

    def digest(self, name: str) -> bytes | None:
        """A digest field, or None for null."""
        value = self.predicate[name]
        return None if value is None else bytes.fromhex(value)

    def signed_by(self, public: bytes | None) -> bool:
        """Whether all signatures are valid ones by this 32-byte public key.

        One forged signature under another key id would make the verifier reject all evidence.
        """
        if public is None or not self.envelope.signatures:
            return False
        wanted = signed_json.keyid(public)
        return all(
            one.keyid == wanted
            and signed_json.verify(public, STATEMENT_PAYLOAD, self.envelope.payload, one.sig)
            for one in self.envelope.signatures
        )


def read(data: bytes) -> ReceivedDocument:
    """The document in an envelope, its signature unchecked. Raises DocumentRefused."""
    try:
        signed = Envelope.from_bytes(data)
        if signed.payload_type != STATEMENT_PAYLOAD:
            raise DocumentRefused("unknown_payload_type")
        statement = signed_json.decode(signed.payload)
    except signed_json.Malformed as error:
        raise DocumentRefused("malformed") from error
    examined = examine(statement)
    if examined.doc is None or examined.malformed:
        raise DocumentRefused("malformed")
    if examined.wrong:
        raise DocumentRefused("contradictory")
    subject = bytes.fromhex(examined.subject)
    return ReceivedDocument(signed, examined.doc, subject, examined.predicate)


def _statement(doc: Doc, subject: bytes, predicate: Mapping[str, Json]) -> dict[str, Json]:
    # `crit` lists extensions that a verifier must understand.
    whole: dict[str, Json] = {"crit": [], "v": VERSION, **predicate}
    statement = signed_json.statement(doc.predicate_type, doc.subject, subject, whole)
    try:
        signed_json.encode(statement)
    except signed_json.Malformed as error:
        raise InvalidDocument(f"{doc.value}: {error}") from error
    examined = examine(statement)
    faults = examined.malformed + examined.wrong
    if faults:
        raise InvalidDocument(f"{doc.value}: {'; '.join(faults[:5])}")
    return statement


def _recipients(recipients: Iterable[Recipient]) -> list[dict[str, Any]]:
    return [one.as_json() for one in sorted(recipients, key=lambda one: one.node_id)]


def _nodes(nodes: Iterable[bytes]) -> list[Json]:
    return [node.hex() for node in sorted(set(nodes))]
