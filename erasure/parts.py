"""Parts of the signed documents: counts, retained records, recipients, witnesses.

`as_json` gives the canonical form of a part: bytes in lower hex, times in UTC seconds, lists
sorted. No clock, key store or database.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date, datetime

import msgspec

from erasure.log_entries import stamp
from erasure.offline import hashes
from erasure.offline.schema import METHOD, NOT_COVERED, Graph, RecipientStatus
from erasure.offline.signed_json import Json
from storage.errors import InvalidInput
from storage.model import ScopeKind


class InvalidDocument(InvalidInput):
    """The values of a document contradict each other; it is not signed."""

    code = "invalid_document"


class Software(msgspec.Struct, frozen=True):
    """The software build that ran the erasure."""

    version: str
    commit: str | None  # 40 hex digits; None when the build does not know it
    schema: int  # number of the last migration
    name: str = "mnemesh"

    def as_json(self) -> dict[str, Json]:
        commit: dict[str, Json] = {} if self.commit is None else {"commit": self.commit}
        return commit | {"name": self.name, "schema": self.schema, "version": self.version}


class ScopeRef(msgspec.Struct, frozen=True):
    """The erased scope and epoch."""

    kind: ScopeKind
    handle: bytes  # 32-byte pseudonym of the scope
    epoch: int  # from 1

    def __post_init__(self) -> None:
        if self.epoch < 1:
            raise InvalidDocument("epochs start at 1")

    def as_json(self) -> dict[str, Json]:
        return {"epoch": self.epoch, "handle": self.handle.hex(), "kind": self.kind.value}


@dataclass(frozen=True, slots=True)
class Tier:
    """Counts of records in one tier."""

    found: int
    removed: int
    recomputed: int  # summaries computed again from other inputs
    dropped: int  # summaries with too few other inputs
    retained: int  # under a legal hold
    after: int  # records remaining at the verification
    level: str  # how thoroughly they were removed, `L0` to `L3` of `schema.LEVELS`
    how: str  # removal method, one of `schema.TREATMENTS`
    root: bytes  # over the leaves of removed, recomputed and dropped records
    plan_root: bytes  # over the leaves of all found records

    def __post_init__(self) -> None:
        if self.n < 0 or min(self.found, self.retained) < 0:
            raise InvalidDocument("a tier has a negative count")

    @property
    def n(self) -> int:
        """Records under `root`."""
        return self.found - self.retained

    def as_json(self) -> dict[str, Json]:
        return {
            "after": self.after,
            "dropped": self.dropped,
            "found": self.found,
            "how": self.how,
            "level": self.level,
            "n": self.n,
            "recomputed": self.recomputed,
            "removed": self.removed,
            "retained": self.retained,
            "root": self.root.hex(),
        }


class Retained(msgspec.Struct, frozen=True):
    """Records kept on purpose."""

    what: str
    n: int
    why: str
    ground: str  # legal ground
    until: str  # event or date after which they are deleted

    def as_json(self) -> dict[str, Json]:
        return {
            "ground": self.ground,
            "n": self.n,
            "until": self.until,
            "what": self.what,
            "why": self.why,
        }


class DestroyedKeys(msgspec.Struct, frozen=True):
    """The keys under which the node's encrypted backups hold the erased data are destroyed."""

    at: datetime
    copies_until: datetime | None  # the last copy of the keyring goes by then; None: not declared

    def as_json(self) -> dict[str, Json]:
        until = stamp(self.copies_until) if self.copies_until else None
        return {"at": stamp(self.at), "copies_until": until}


class Pending(msgspec.Struct, frozen=True):
    """Bytes that no query returns but that still exist."""

    physical: tuple[str, ...] = ()  # kinds of database files, `schema.LEFT_BYTES` or `pg.log`
    stance: str = "none"  # backup policy, one of `schema.STANCES`
    clear_after: date | None = None  # the last backup with a copy is deleted by then
    physical_due: datetime | None = None  # the node plans to rewrite the files by then
    destroyed_keys: DestroyedKeys | None = None

    def as_json(self) -> dict[str, Json]:
        due: dict[str, Json] = (
            {"physical_due": stamp(self.physical_due)} if self.physical_due else {}
        )
        if self.destroyed_keys is not None:
            due["destroyed_keys"] = self.destroyed_keys.as_json()
        return due | {
            "backups": {"clear_after": day_text(self.clear_after), "stance": self.stance},
            "physical": sorted(set(self.physical)),
        }


@dataclass(frozen=True, slots=True)
class Verification:
    """Counts of the searches made after the removal."""

    paths: int  # read paths and storage locations searched
    probes: int  # single searches
    hits: int  # records returned by read paths
    residue: int  # records found in storage locations
    scanned: tuple[str, ...]  # places searched for sample texts, and those that confirmed
    unconfirmed: tuple[str, ...] = ()  # readers, standbys and replicas; listed in `not_covered`

    def as_json(self) -> dict[str, Json]:
        return {
            "hits": self.hits,
            "paths": self.paths,
            "probes": self.probes,
            "residue": self.residue,
            "scanned": sorted(set(self.scanned)),
        }


@dataclass(frozen=True, slots=True)
class LedgerRef:
    """The ledger entry of a document."""

    log_id: str  # key id of the ledger's key, in hex
    entry: int  # from 1

    def as_json(self) -> dict[str, Json]:
        return {"entry": self.entry, "log_id": self.log_id}


class Request(msgspec.Struct, frozen=True):
    """The request that caused the erasure."""

    id_digest: bytes  # `hashes.request_digest`
    basis: str  # legal ground, one of `schema.BASES`
    requested_at: datetime
    due_by: datetime
    requester: bytes | None = None  # 32-byte pseudonym, see `requests.requester_of`
    approver: bytes | None = None  # 32-byte key id
    two_keys: bool = True  # False: no approver was needed, and the document has no such field
    by: str | None = None  # the person that requested it, as the request states

    def as_json(self) -> dict[str, Json]:
        stated: dict[str, Json] = {
            "basis": self.basis,
            "due_by": stamp(self.due_by),
            "id_digest": self.id_digest.hex(),
            "requested_at": stamp(self.requested_at),
            "requester": key_text(self.requester),
        }
        if self.two_keys:
            stated["approver"] = key_text(self.approver)
        if self.by is not None:
            stated["by"] = self.by
        return stated


@dataclass(frozen=True, slots=True)
class RunSummary:
    """One node's removal, as in the origin's certificate or a peer's confirmation (receipt)."""

    mesh_id: str
    node_id: bytes
    scope: ScopeRef
    software: Software
    started_at: datetime
    completed_at: datetime
    tiers: Mapping[str, Tier]
    graph: Graph  # how the in-memory HNSW index was cleaned
    retained: tuple[Retained, ...]
    pending: Pending
    verification: Verification
    ledger: LedgerRef
    not_covered: tuple[str, ...] = NOT_COVERED
    mode: str = "clear"  # the database stores texts unencrypted

    @property
    def erasure_id(self) -> str:
        return hashes.erasure_id(self.mesh_id, self.scope.handle, self.scope.epoch)

    @property
    def removal_root(self) -> bytes:
        return hashes.top_root({name: (tier.n, tier.root) for name, tier in self.tiers.items()})

    @property
    def plan_root(self) -> bytes:
        return hashes.top_root(
            {name: (tier.found, tier.plan_root) for name, tier in self.tiers.items()}
        )

    def as_json(self) -> dict[str, Json]:
        return {
            "completed_at": stamp(self.completed_at),
            "erasure_id": self.erasure_id,
            "graph": self.graph.value,
            "ledger": self.ledger.as_json(),
            "mesh_id": self.mesh_id,
            "method": METHOD,
            "mode": self.mode,
            "node_id": self.node_id.hex(),
            "not_covered": sorted(set(self.not_covered)),
            "pending": self.pending.as_json(),
            "plan_root": self.plan_root.hex(),
            "removal_root": self.removal_root.hex(),
            "retained": [
                one.as_json()
                for one in sorted(
                    self.retained, key=lambda one: (one.what, one.why, one.ground, one.until)
                )
            ],
            "scope": self.scope.as_json(),
            "software": self.software.as_json(),
            "started_at": stamp(self.started_at),
            "tiers": {name: tier.as_json() for name, tier in self.tiers.items()},
            "verification": self.verification.as_json(),
        }


@dataclass(frozen=True, slots=True)
class Recipient:
    """The status of one notified peer in the closure, the final document of an erasure."""

    node_id: bytes
    status: RecipientStatus
    receipt_sha256: bytes | None
    at: datetime
    until: datetime | date | None = None  # if still offline then, it is removed from the cluster

    def as_json(self) -> dict[str, Json]:
        until = self.until
        return {
            "at": stamp(self.at),
            "node_id": self.node_id.hex(),
            "receipt_sha256": hex_text(self.receipt_sha256),
            "status": self.status.value,
            "until": stamp(until) if isinstance(until, datetime) else day_text(until),
        }


class Witness(msgspec.Struct, frozen=True):
    """Another node's signature over a tree head of the origin."""

    node_id: bytes  # of the witness
    keyid: str
    log_id: str  # of the origin
    size: int  # entries under the head
    root: bytes
    at: datetime  # of the head
    sig: bytes  # 64 bytes

    def as_json(self) -> dict[str, Json]:
        return {
            "at": stamp(self.at),
            "keyid": self.keyid,
            "log_id": self.log_id,
            "node_id": self.node_id.hex(),
            "root": self.root.hex(),
            "sig": b64encode(self.sig).decode("ascii"),
            "size": self.size,
        }


class LevelChange(msgspec.Struct, frozen=True):
    """A tier that reached a higher removal level, and the method used."""

    before: str
    after: str
    how: str

    def as_json(self) -> dict[str, Json]:
        return {"from": self.before, "how": self.how, "to": self.after}


class Evidence(msgspec.Struct, frozen=True):
    """One measurement behind an addendum, a later addition to a certificate or receipt."""

    what: str
    object: str
    at: datetime
    value: str

    def as_json(self) -> dict[str, Json]:
        return {
            "at": stamp(self.at),
            "object": self.object,
            "value": self.value,
            "what": self.what,
        }


def key_text(keyid: bytes | None) -> str | None:
    """`key:` and the key id in lower hex, or None."""
    return None if keyid is None else f"key:{keyid.hex()}"


def hex_text(digest: bytes | None) -> str | None:
    """Lower hex, or None."""
    return None if digest is None else digest.hex()


def day_text(day: date | None) -> str | None:
    """An ISO 8601 date, or None."""
    return None if day is None else day.isoformat()
