"""The file of trusted keys, and the verification of signatures against it.

A key is valid for one role, one node and a period; the time compared is the one that the document
states. The file must come from another source than the documents.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from erasure.offline import checks, signed_json
from erasure.offline.report import Report, Verdict
from erasure.offline.signed_json import Envelope, Malformed


class KeyRole(StrEnum):
    """What a key may sign."""

    ERASURE = "erasure"  # erasure documents
    LEDGER = "ledger"  # tree heads of a node's audit log
    WITNESS = "witness"  # cosignatures on another's tree heads
    AUDITOR = "auditor"


_SCHEMA = checks.mapping(
    checks.hexadecimal(32),
    checks.record(
        {
            "public_hex": checks.hexadecimal(32),
            "role": checks.one_of(KeyRole),
            "node_id": checks.optional(checks.hexadecimal(16)),
            "not_before": checks.optional(checks.time),
            "not_after": checks.optional(checks.time),
            "revoked_at": checks.optional(checks.time),
        }
    ),
)


@dataclass(frozen=True, slots=True)
class TrustedKey:
    """One key of the file; times in UTC, None without a limit."""

    keyid: str  # SHA-256 of `public` in hex
    public: bytes  # 32 bytes
    role: KeyRole
    node_id: str | None  # in hex
    not_before: str | None
    not_after: str | None
    revoked_at: str | None

    def objection(self, at: str) -> str | None:
        """Why the key is not valid at the time `at`, or None."""
        if self.revoked_at is not None and at >= self.revoked_at:
            return f"key {self.keyid} was revoked at {self.revoked_at}"
        if self.not_before is not None and at < self.not_before:
            return f"key {self.keyid} is valid only from {self.not_before}"
        if self.not_after is not None and at > self.not_after:
            return f"key {self.keyid} was valid only until {self.not_after}"
        return None


@dataclass(frozen=True, slots=True)
class Trust:
    """Trusted keys by key id."""

    keys: dict[str, TrustedKey] = field(default_factory=dict)

    @classmethod
    def from_bytes(cls, data: bytes) -> Trust:
        """The keys in a file. Raises Malformed with the first 5 faults."""
        value: Any = signed_json.read(data)
        found = checks.Findings()
        _SCHEMA(value, "keys", found)
        if found.faults:
            raise Malformed("; ".join(found.faults[:5]))
        keys = {}
        for keyid, entry in value.items():
            public = bytes.fromhex(entry["public_hex"])
            if signed_json.keyid(public) != keyid:
                raise Malformed(f"keys.{keyid} is not the id of its public key")
            keys[keyid] = TrustedKey(
                keyid,
                public,
                KeyRole(entry["role"]),
                entry["node_id"],
                entry["not_before"],
                entry["not_after"],
                entry["revoked_at"],
            )
        return cls(keys)

    def check(
        self,
        signed: Envelope,
        label: str,
        report: Report,
        *,
        roles: Collection[KeyRole],
        node_id: str,
        at: str,
        only: str | None = None,
    ) -> None:
        """Add errors to `report` unless a key of `node_id` in one of `roles` signed, valid at `at`.

        If `only` is given, only that key counts; others are witnesses. A wrong signature by a
        trusted key is always an error. If there is a valid signature, those of unknown keys are
        only noted.
        """
        good = False
        wrong = False
        objections = []
        for signature in signed.signatures:
            key = self.keys.get(signature.keyid)
            if key is None:
                objections.append(f"key {signature.keyid} is unknown")
                continue
            if not signed_json.verify(
                key.public, signed.payload_type, signed.payload, signature.sig
            ):
                report.add_error(
                    Verdict.WRONG, label, f"the signature by key {key.keyid} is not valid"
                )
                wrong = True
                continue
            if only is not None and key.keyid != only:
                continue
            if key.role not in roles or key.node_id != node_id:
                objections.append(
                    f"key {key.keyid} has role {key.role.value} at node {key.node_id}"
                )
                continue
            objection = key.objection(at)
            if objection is None:
                good = True
                if key.revoked_at is not None:
                    objections.append(f"key {key.keyid} was revoked after the stated time")
            else:
                objections.append(objection)
        if good:
            report.notes.extend(f"{label}: {objection}" for objection in objections)
        else:
            missing = [f"key {only} has not signed it"] if only and not wrong else []
            report.add_errors(Verdict.KEY, label, objections or missing)
