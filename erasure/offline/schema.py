"""The schema of the signed documents: their fields, types, order of lists, and enumerations."""

from __future__ import annotations

from enum import StrEnum

from erasure.offline.checks import (
    Check,
    Findings,
    boolean,
    day,
    hexadecimal,
    integer,
    mapping,
    matching,
    moment,
    one_of,
    optional,
    ordered,
    record,
    sequence,
    text,
    time,
)
from erasure.offline.signed_json import STATEMENT_TYPE, Json

VERSION = 1
METHOD = "protocol/1"
KNOWN_CRIT: frozenset[str] = frozenset()
"""Extensions that this version understands; a document with another one in `crit` is malformed."""

LEVELS = ("L0", "L1", "L2", "L3")
"""Hidden by a filter; unreachable by every query; overwritten; encrypted with a destroyed key."""
STANCES = frozenset({"beyond-use", "ciphertext", "none", "undeclared"})
"""Backup policies: kept beyond use until a date, encrypted, not made, or nothing declared."""
ROWS = ("pg.", "agg.")
"""Name prefixes of the tiers in the database."""
TREATMENTS = {
    "row-delete": (ROWS, "L1"),
    "recompute": (ROWS, "L1"),
    "drop": (("agg.", "mem."), "L1"),
    "drain": (("mem.",), "L1"),  # removal from in-memory queues and caches
    "rebuild": (("hnsw.",), "L2"),
    "overwrite": (("hnsw.", "mem."), "L2"),
    "rewrite": (("file.",), "L2"),
    "unlink": (("file.",), "L2"),
    "key": (("key.", *ROWS), "L3"),
}
"""By removal method: the name prefixes of the tiers it applies to, and its highest level."""
REWRITES = frozenset({"vacuum-full"})
"""Methods by which an addendum may raise deleted rows to level L2."""
LEFT_BYTES = ("pg.heap", "pg.index", "pg.statistic", "pg.toast", "pg.wal")
"""Files of the database that have the bytes of deleted rows until they are rewritten."""
REQUIRED_TIERS = frozenset(
    {
        *("agg.l1", "agg.l2", "file.snapshot", "hnsw.slot", "mem.gossip", "mem.vector"),
        *("pg.deliveries", "pg.diffs", "pg.embeddings", "pg.memories", "pg.memory_history"),
        "pg.memory_jobs",
    }
)
"""Tiers that every node has, and that a certificate or receipt lists also when they are empty.

`agg.l1` has summaries of similar memories, `agg.l2` summaries of those.
"""
FENCE = "fence and scope handle"
"""The entry of `retained` that every erasure lists: the record that blocks later writes, and the
keyed hash (handle) of the erased id."""
NOT_COVERED = (
    "copies made by users",
    "freed file system blocks",
    "nodes outside the mesh",
    "operating system swap",
    "process heap copies",
    "storage device remapping",
)
"""Places that no certificate of this version covers."""
NOT_SELECTED = (
    "memories that were not in the list",
    "memories written later: they need a new request",
    "names of things in knowledge graphs",
)
"""What an erasure of selected memories, such as those about a person, does not cover."""
NOT_OF_USER = (
    "what other users' memories and the agents' general memories say about the person",
    "data stored for the same id later: it needs a new request",
)
"""What the erasure of a user does not cover."""
OTHER_BACKUPS = "backups that other programs made, such as snapshots of the disk"
"""Listed in `not_covered` by a node that has made no backups, or only encrypted ones."""
SERVER_WAL = "write-ahead log of the database server"
"""Listed in `not_covered` by a rewrite that has left the old bytes in that log."""
REVOKED_EARLIER = "which was not asked: it was revoked before the request"
"""Follows a node in `not_covered` of a user's erasure."""
BASES = frozenset(
    {f"gdpr-17-1-{letter}" for letter in "abcdef"} | {"contract", "retention", "other"}
)
"""Legal grounds of a request: GDPR article 17 (1) a to f, and others."""


class Doc(StrEnum):
    """Kinds of documents; the value is part of the predicate type."""

    CERTIFICATE = "erasure-certificate"
    RECEIPT = "erasure-receipt"
    CLOSURE = "erasure-closure"
    ADDENDUM = "erasure-addendum"
    NOTICE = "erasure-notice"  # asks a peer to erase its copies
    ABSENCE = "erasure-absence"  # states that a search found nothing to erase

    @property
    def predicate_type(self) -> str:
        return f"urn:mnemesh:{self.value}:v{VERSION}"

    @property
    def subject(self) -> str:
        return _SUBJECTS[self]


_SUBJECTS = {
    Doc.CERTIFICATE: "erasure:removals",
    Doc.RECEIPT: "erasure:peer-removals",
    Doc.CLOSURE: "erasure:receipts",
    Doc.ADDENDUM: "erasure:certificate",
    Doc.NOTICE: "erasure:scope",
    Doc.ABSENCE: "erasure:scope",
}
BY_TYPE = {doc.predicate_type: doc for doc in Doc}


class AddendumKind(StrEnum):
    """Reasons for an addendum."""

    SUPPLEMENT = "supplement"  # records were found again and removed
    HOLD_RELEASE = "hold_release"  # records under a released legal hold were removed
    LATE_RECEIPT = "late_receipt"  # after the closure
    RECIPIENT_EXPELLED = "recipient_expelled"  # after the closure
    RESTORE_REPLAY = "restore_replay"  # a restored backup was erased again
    PHYSICAL = "physical"  # bytes were removed from database files
    TIMESTAMP = "timestamp"  # a timestamp authority signed the certificate


class RecipientStatus(StrEnum):
    """Statuses of a recipient in a closure; all but `unreachable` are final."""

    ACKED = "acked"
    NEVER_HAD = "never_had"
    EXPELLED = "expelled"  # removed from the cluster
    UNREACHABLE = "unreachable"


class ReceiptStatus(StrEnum):
    """Results of an erasure at a peer."""

    APPLIED = "applied"
    NEVER_HAD = "never_had"  # the peer had no copies
    PARTIAL = "partial"  # the peer cannot clean some tiers


class Graph(StrEnum):
    """How the hot graph was cleaned; links around an overwritten slot reveal that it was used."""

    REBUILT = "rebuilt"
    OVERWRITTEN = "overwritten"
    UNTOUCHED = "untouched"


def _exactly(expected: int | str) -> Check:
    def check(value: Json, at: str, found: Findings) -> None:
        if isinstance(value, bool) or value != expected:
            found.faults.append(f"{at} is not {expected}")

    return check


def _subjects(value: Json, at: str, found: Findings) -> None:
    if not isinstance(value, list) or len(value) != 1:
        found.faults.append(f"{at} is not a list of one")
    else:
        _SUBJECT(value[0], f"{at}[0]", found)


def _any_object(value: Json, at: str, found: Findings) -> None:
    if not isinstance(value, dict):
        found.faults.append(f"{at} is not an object")


_DIGEST = hexadecimal(32)
_NODE = hexadecimal(16)
_TIER_NAME = matching(r"[a-z0-9][a-z0-9_.\-]{0,99}", "the name of a tier")
_KEY = matching(r"key:[0-9a-f]{64}", "key: and 64 hex digits")
_ERASURE_ID = matching(r"er_[a-z2-7]{52}", "an erasure id")

# An in-toto statement; its predicate is the document.
_SUBJECT = record({"name": text, "digest": record({"sha256": _DIGEST})})
STATEMENT = record(
    {
        "_type": _exactly(STATEMENT_TYPE),
        "predicateType": text,
        "subject": _subjects,
        "predicate": _any_object,
    }
)
# What is erased: `handle` is its pseudonym, `epoch` its generation, which the erasure ends.
_SCOPE = {"kind": one_of({"agent", "project", "selection", "user"}), "handle": _DIGEST}
_SOFTWARE = record({"name": text, "version": text, "schema": integer()}, {"commit": text})
_LEDGER = record({"log_id": _DIGEST, "entry": integer(1)})  # an entry of the audit log
# Summaries are `recomputed`, or `dropped` if too few inputs remain. `after` counts the records left
# at the verification, `n` those under `root`.
_COUNTS = ("found", "removed", "recomputed", "dropped", "retained", "after", "n")
_TIERS = mapping(
    _TIER_NAME,
    record(
        {name: integer() for name in _COUNTS}
        | {"level": one_of(LEVELS), "how": one_of(TREATMENTS), "root": _DIGEST}
    ),
)
_RETAINED = ordered(
    record({"what": text, "n": integer(), "why": text, "ground": text, "until": text}),
    by=("what", "why", "ground", "until"),
)
_PENDING = record(
    {
        "physical": ordered(one_of({*LEFT_BYTES, "pg.log"})),
        "backups": record(
            {
                "stance": one_of(STANCES),
                "clear_after": optional(day),
            }
        ),
    },
    {
        "physical_due": time,  # a plan: only an addendum says that the files were rewritten
        # Of encrypted backups; copies of the keyring still have the keys until `copies_until`.
        "destroyed_keys": record({"at": time, "copies_until": optional(time)}),
    },
)
# `paths` are read paths and storage locations, `probes` single searches of them; `hits` are records
# that reads still return, `residue` those still in storage.
_VERIFICATION = record(
    {name: integer() for name in ("paths", "probes", "hits", "residue")}
    | {"scanned": ordered(text)}
)
_RECIPIENTS = ordered(
    record(
        {
            "node_id": _NODE,
            "status": one_of(RecipientStatus),
            "receipt_sha256": optional(_DIGEST),
            "at": time,
            "until": optional(moment),
        }
    ),
    by=("node_id",),
)
_COMMON: dict[str, Check] = {
    "v": _exactly(VERSION),
    "crit": ordered(text),
    "mesh_id": text,
    "node_id": _NODE,
}
_RUN: dict[str, Check] = {
    "erasure_id": _ERASURE_ID,
    "software": _SOFTWARE,
    "mode": one_of({"clear", "sealed"}),  # texts are stored unencrypted, or encrypted
    "scope": record(_SCOPE | {"epoch": integer(1)}),
    "started_at": time,
    "completed_at": time,
    "tiers": _TIERS,
    "graph": one_of(Graph),
    "removal_root": _DIGEST,
    "plan_root": _DIGEST,  # Merkle root over all found records
    "retained": _RETAINED,
    "pending": _PENDING,
    "not_covered": ordered(text),
    "method": _exactly(METHOD),
    "verification": _VERIFICATION,
    "ledger": _LEDGER,
}
TREE_HEAD = record(
    {"v": integer(1), "log_id": _DIGEST, "size": integer(1), "root": _DIGEST, "at": time}
)
"""The payload of a signed tree head."""
SCHEMAS: dict[Doc, Check] = {
    Doc.CERTIFICATE: record(
        _COMMON
        | _RUN
        | {
            "previous": optional(_DIGEST),  # the certificate of the previous epoch
            "request": record(
                {
                    "id_digest": _DIGEST,
                    "basis": one_of(BASES),
                    "requested_at": time,
                    "due_by": time,
                    "requester": optional(_KEY),
                },
                {"approver": optional(_KEY), "by": text},
            ),
            "intent_seq": integer(1),  # the ledger entry that began the erasure
            "clock": record({"source": one_of({"ntp", "unsynced"})}, {"uncertainty_ms": integer()}),
            "recipients": record({"n": integer(), "set_root": _DIGEST}),
            "beyond_use": optional(
                record(
                    {
                        "not_used_for_decisions": boolean,
                        "not_disclosed": boolean,
                        "secured": boolean,
                        "deleted_by": optional(day),
                    }
                )
            ),
        }
    ),
    Doc.RECEIPT: record(
        _COMMON
        | _RUN
        | {
            "notice_sha256": _DIGEST,
            "certificate_sha256": optional(_DIGEST),
            "status": one_of(ReceiptStatus),
            "forwarded_to": ordered(_NODE),
            "unsupported": ordered(_TIER_NAME),
        }
    ),
    Doc.CLOSURE: record(
        _COMMON
        | {
            "erasure_id": _ERASURE_ID,
            "certificate_sha256": _DIGEST,
            "closed_at": time,
            "recipients": _RECIPIENTS,
            "recipients_n": integer(),
            "receipts_root": _DIGEST,
            "added_after_certificate": ordered(_NODE),
            "witnesses": ordered(  # peers that cosigned a tree head of the audit log
                record(
                    {
                        "node_id": _NODE,
                        "keyid": _DIGEST,
                        "log_id": _DIGEST,
                        "size": integer(1),
                        "root": _DIGEST,
                        "at": time,
                        "sig": text,
                    }
                ),
                by=("node_id", "keyid", "size"),
            ),
            "ledger": _LEDGER,
        }
    ),
    Doc.ADDENDUM: record(
        _COMMON
        | {
            "erasure_id": _ERASURE_ID,
            "certificate_sha256": optional(_DIGEST),
            "previous": optional(_DIGEST),
            "n": integer(1),
            "kind": one_of(AddendumKind),
            "cause": text,
            "software": _SOFTWARE,
            "at": time,
            "removed": mapping(_TIER_NAME, record({"n": integer(1), "root": _DIGEST})),
            "removal_root": _DIGEST,
            "levels": mapping(
                _TIER_NAME, record({"from": one_of(LEVELS), "to": one_of(LEVELS), "how": text})
            ),
            "evidence": sequence(record({"what": text, "object": text, "at": time, "value": text})),
            "recipients": _RECIPIENTS,
            "pending": _PENDING,
            "ledger": _LEDGER,
        },
        {"not_covered": ordered(text)},
    ),
    Doc.NOTICE: record(
        _COMMON
        | {
            "erasure_id": _ERASURE_ID,
            "scope": record(_SCOPE | {"epoch": integer(1)}),
            "hlc_floor": hexadecimal(8),  # hybrid logical clock; older records are refused
            "ids_n": integer(),
            "ids_root": _DIGEST,
            "certificate_sha256": optional(_DIGEST),
            "issued_at": time,
        }
    ),
    Doc.ABSENCE: record(
        _COMMON
        | {
            "scope": record(_SCOPE),
            "software": _SOFTWARE,
            "mode": one_of({"clear", "sealed"}),
            "requester": optional(_KEY),
            "searched_at": time,
            "searched": ordered(_TIER_NAME),
            "not_covered": ordered(text),
            "method": _exactly(METHOD),
            "verification": _VERIFICATION,
            "ledger": _LEDGER,
        }
    ),
}
