"""Rules on the counts, roots and ids within one document.

Nodes apply them before signing and after receiving a document, and the offline verifier to every
file. Signatures and references between documents are checked elsewhere.

Levels, from L0 (hidden) to L3 (key destroyed), are defined in `glossary.LEVELS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from erasure.offline import hashes
from erasure.offline.checks import Findings
from erasure.offline.schema import (
    BY_TYPE,
    FENCE,
    KNOWN_CRIT,
    LEFT_BYTES,
    NOT_COVERED,
    NOT_OF_USER,
    NOT_SELECTED,
    REQUIRED_TIERS,
    REWRITES,
    ROWS,
    SCHEMAS,
    STATEMENT,
    TREATMENTS,
    AddendumKind,
    Doc,
    ReceiptStatus,
    RecipientStatus,
)
from erasure.offline.signed_json import Json

_GRAPH_TREATMENTS = {("rebuilt", "rebuild"), ("overwritten", "overwrite")}
"""The valid pairs of the field `graph` and the `how` of the tier `hnsw.slot`."""


@dataclass(frozen=True, slots=True)
class Examined:
    """One in-toto statement and its faults."""

    doc: Doc | None  # None for an unknown predicate type
    predicate: dict[str, Any]
    subject: str  # SHA-256 in hex
    malformed: tuple[str, ...]  # faults of schema, version or critical extensions (`crit`)
    wrong: tuple[str, ...]  # contradictions; not searched for in a malformed statement
    unknown: tuple[str, ...]  # paths of fields outside the schema


def examine(statement: Json) -> Examined:
    """Check a statement against schema and rules; never raises for parsed JSON."""
    found = Findings()
    STATEMENT(statement, "statement", found)
    if found.faults or not isinstance(statement, dict):
        return Examined(None, {}, "", tuple(found.faults), (), tuple(found.unknown))
    doc = BY_TYPE.get(statement["predicateType"])
    predicate: dict[str, Any] = statement["predicate"]
    if doc is None:
        fault = "statement.predicateType is not a document type known to this version"
        return Examined(None, predicate, "", (fault,), (), tuple(found.unknown))
    subject = statement["subject"][0]
    SCHEMAS[doc](predicate, doc.value, found)
    if subject["name"] != doc.subject:
        found.faults.append(f"statement.subject is not named {doc.subject}")
    if not found.faults:
        unknown = [name for name in predicate["crit"] if name not in KNOWN_CRIT]
        found.faults.extend(f"crit names an unknown extension: {name}" for name in unknown)
    digest: str = subject["digest"]["sha256"]
    wrong = () if found.faults else tuple(_RULES[doc](predicate, digest))
    return Examined(doc, predicate, digest, tuple(found.faults), wrong, tuple(found.unknown))


def removed_by_tier(tiers: dict[str, Any]) -> dict[str, tuple[int, bytes]]:
    """(n, root) of each tier of a certificate, receipt or addendum, for `hashes.top_root`."""
    return {name: (entry["n"], bytes.fromhex(entry["root"])) for name, entry in tiers.items()}


def receipts_root_of(recipients: list[dict[str, Any]]) -> bytes:
    """Root over the recipients of a closure."""
    return hashes.receipts_root(
        (
            entry["node_id"],
            entry["status"],
            None if entry["receipt_sha256"] is None else bytes.fromhex(entry["receipt_sha256"]),
        )
        for entry in recipients
    )


def _removal_rules(run: dict[str, Any], subject: str) -> Iterator[str]:
    """Rules for certificates and receipts, which both describe one node's removal."""
    retained = 0
    if not run["tiers"]:
        yield "tiers is empty"
    for name, entry in run["tiers"].items():
        # Summaries are `recomputed`, or `dropped` if too few inputs remain. `after` counts the
        # records left at the verification.
        parts = sum(entry[part] for part in ("removed", "recomputed", "dropped", "retained"))
        retained += entry["retained"]
        if entry["found"] != parts:
            yield f"tiers.{name}: found is not removed + recomputed + dropped + retained"
        if entry["n"] != entry["found"] - entry["retained"]:
            yield f"tiers.{name}: n is not found - retained"
        if entry["after"] != entry["retained"]:
            yield f"tiers.{name}: after is not retained"
        if (entry["n"] == 0) != (entry["root"] == hashes.EMPTY_ROOT.hex()):
            yield f"tiers.{name}: root and n do not agree about being empty"
    yield from _claim_rules(run)
    if hashes.top_root(removed_by_tier(run["tiers"])).hex() != run["removal_root"]:
        yield "removal_root is not the root over the tiers"
    if run["removal_root"] != subject:
        yield "the subject digest is not removal_root"
    # `plan_root` is the Merkle root over all records that were found, including retained ones.
    if (run["plan_root"] == run["removal_root"]) != (retained == 0):
        yield "plan_root equals removal_root exactly when nothing is retained"
    if retained > sum(entry["n"] for entry in run["retained"]):
        yield "the tiers retain more than the list retained explains"
    if run["completed_at"] < run["started_at"]:
        yield "completed_at is before started_at"
    scope = run["scope"]
    # The scope is what is erased: an agent, a project or a selection (list) of memories. Its handle
    # is a keyed hash of its id; its epoch is its generation, which an erasure ends.
    if scope["kind"] == "selection" and not set(NOT_SELECTED) <= set(run["not_covered"]):
        yield "not_covered does not say what a selection leaves out"
    if scope["kind"] == "user" and not set(NOT_OF_USER) <= set(run["not_covered"]):
        yield "not_covered does not say what the erasure of a user leaves out"
    if run["erasure_id"] != hashes.erasure_id(
        run["mesh_id"], bytes.fromhex(scope["handle"]), scope["epoch"]
    ):
        yield "erasure_id does not follow from mesh, scope and epoch"


def _claim_rules(run: dict[str, Any]) -> Iterator[str]:
    """Report impossible claims, and required tiers and locations that are missing."""
    tiers, left = run["tiers"], run["pending"]["physical"]  # files that keep deleted bytes
    if missing := sorted(REQUIRED_TIERS - set(tiers)):
        yield f"tiers lacks {', '.join(missing)}"
    for name, entry in tiers.items():
        prefixes, level = TREATMENTS[entry["how"]]
        if not name.startswith(prefixes):
            yield f"tiers.{name}: cannot be cleaned by {entry['how']}"
        if entry["level"] > level:
            yield f"tiers.{name}: {entry['how']} does not reach {entry['level']}"
        if entry["how"] == "key" and run["mode"] != "sealed":  # sealed: contents are encrypted
            yield f"tiers.{name}: claims a destroyed key outside mode sealed"
    if deleted_rows(tiers) and not set(LEFT_BYTES) <= set(left):
        yield "pending.physical does not name all files with the bytes of deleted rows"
    slots = tiers.get("hnsw.slot")
    if slots and slots["n"] and (run["graph"], slots["how"]) not in _GRAPH_TREATMENTS:
        yield f"graph {run['graph']} is not what tiers.hnsw.slot states"
    if any(entry["n"] for entry in tiers.values()) and not run["verification"]["probes"]:
        yield "verification did not search for anything"
    if not set(NOT_COVERED) <= set(run["not_covered"]):
        yield "not_covered lacks a place that no node can search"
    if FENCE not in {entry["what"] for entry in run["retained"]}:  # it blocks later writes
        yield f"retained lacks {FENCE}"
    # `stance` is the backup policy; with `beyond-use`, backups are kept unused until they expire.
    backups = run["pending"]["backups"]
    if backups["clear_after"] is not None and backups["stance"] != "beyond-use":
        yield "pending.backups: clear_after requires the stance beyond-use"
    if keys := run["pending"].get("destroyed_keys"):
        if run["scope"]["kind"] == "selection":
            yield "pending.destroyed_keys: a list of memories has no key"
        if any(entry["retained"] for entry in tiers.values()):
            yield "pending.destroyed_keys: held records keep their key"
        if (keys["copies_until"] or keys["at"]) < keys["at"]:
            yield "pending.destroyed_keys: copies_until is before the destruction"


def deleted_rows(tiers: dict[str, Any]) -> list[str]:
    """Names of the tiers whose rows were deleted, and whose bytes can be left in files."""
    return [
        name
        for name, entry in tiers.items()
        if entry["n"] and name.startswith(ROWS) and entry.get("level", "L1") < "L2"
    ]


def _certificate_rules(predicate: dict[str, Any], subject: str) -> Iterator[str]:
    yield from _removal_rules(predicate, subject)
    verification = predicate["verification"]
    request = predicate["request"]
    # `hits` are records that reads still return, `residue` those still found in storage.
    if verification["hits"] or verification["residue"]:
        yield "verification found hits or residue"
    if request["due_by"] < request["requested_at"]:
        yield "request.due_by is before request.requested_at"
    # `intent_seq` numbers the entry that began the erasure in the ledger (audit log).
    if predicate["intent_seq"] >= predicate["ledger"]["entry"]:
        yield "intent_seq is not before ledger.entry"
    backups = predicate["pending"]["backups"]
    beyond = predicate["beyond_use"]
    if backups["stance"] == "beyond-use":
        if beyond is None:
            yield "beyond_use is missing for the stance beyond-use"
        elif not all(
            beyond[name] for name in ("not_used_for_decisions", "not_disclosed", "secured")
        ):
            yield "beyond_use denies one of its statements"
        elif beyond["deleted_by"] != backups["clear_after"]:
            yield "beyond_use.deleted_by is not pending.backups.clear_after"
    elif beyond is not None:
        yield "beyond_use is given without the stance beyond-use"


def _receipt_rules(predicate: dict[str, Any], subject: str) -> Iterator[str]:
    yield from _removal_rules(predicate, subject)
    status = predicate["status"]
    verification = predicate["verification"]
    if (status == ReceiptStatus.PARTIAL) != bool(predicate["unsupported"]):
        yield "status partial and a list of unsupported tiers belong together"
    if status == ReceiptStatus.NEVER_HAD and any(
        entry["found"] for entry in predicate["tiers"].values()
    ):
        yield "status never_had, but a tier found something"
    if status != ReceiptStatus.PARTIAL and (verification["hits"] or verification["residue"]):
        yield "verification found hits or residue"
    if predicate["node_id"] in predicate["forwarded_to"]:
        yield "forwarded_to names the node itself"


def _closure_rules(predicate: dict[str, Any], subject: str) -> Iterator[str]:
    recipients = predicate["recipients"]
    if predicate["recipients_n"] != len(recipients):
        yield "recipients_n is not the number of recipients"
    yield from _recipient_rules(recipients)
    if receipts_root_of(recipients).hex() != predicate["receipts_root"]:
        yield "receipts_root is not the root over the recipients"
    if predicate["receipts_root"] != subject:
        yield "the subject digest is not receipts_root"
    named = {entry["node_id"] for entry in recipients}
    if not named.issuperset(predicate["added_after_certificate"]):
        yield "added_after_certificate names a node that is not a recipient"
    if predicate["node_id"] in named:
        yield "the origin is its own recipient"


def _recipient_rules(recipients: list[dict[str, Any]]) -> Iterator[str]:
    for entry in recipients:
        at = f"recipient {entry['node_id']}"
        answered = entry["status"] in (RecipientStatus.ACKED, RecipientStatus.NEVER_HAD)
        if answered and entry["receipt_sha256"] is None:
            yield f"{at}: {entry['status']} without the digest of a receipt"
        if (entry["status"] == RecipientStatus.UNREACHABLE) != (entry["until"] is not None):
            yield f"{at}: until requires the status unreachable"


def _addendum_rules(predicate: dict[str, Any], subject: str) -> Iterator[str]:
    """Rules for a later addition to a certificate or receipt."""
    removed = hashes.top_root(removed_by_tier(predicate["removed"]))
    if removed.hex() != predicate["removal_root"]:
        yield "removal_root is not the root over removed"
    if any(entry["root"] == hashes.EMPTY_ROOT.hex() for entry in predicate["removed"].values()):
        yield "removed: a tier counts records under an empty root"
    if (predicate["n"] == 1) != (predicate["previous"] is None):
        yield "previous is null for the first addendum of a node, and only there"
    is_physical = predicate["kind"] == AddendumKind.PHYSICAL  # bytes removed from database files
    for name, change in predicate["levels"].items():
        if change["to"] < change["from"]:
            yield f"levels.{name}: the level decreases"
        if not is_physical or change["how"] not in REWRITES or change["to"] > "L2":
            yield f"levels.{name}: {predicate['kind']} by {change['how']} does not reach it"
    if is_physical and not predicate["evidence"]:
        yield "evidence is empty in an addendum of kind physical"
    left = predicate["pending"]["physical"]
    if deleted_rows(predicate["removed"]) and not set(LEFT_BYTES) <= set(left):
        yield "pending.physical does not name all files with the bytes of deleted rows"
    yield from _recipient_rules(predicate["recipients"])
    if predicate["kind"] in (AddendumKind.LATE_RECEIPT, AddendumKind.RECIPIENT_EXPELLED):
        if not predicate["recipients"]:
            yield f"recipients is empty in an addendum of kind {predicate['kind']}"
    elif predicate["recipients"]:
        yield f"recipients is not empty in an addendum of kind {predicate['kind']}"


def _notice_rules(predicate: dict[str, Any], subject: str) -> Iterator[str]:
    """Rules for the request to a peer to erase its copies."""
    scope = predicate["scope"]
    if subject != scope["handle"]:
        yield "the subject digest is not the scope handle"
    if (predicate["ids_n"] == 0) != (predicate["ids_root"] == hashes.EMPTY_ROOT.hex()):
        yield "ids_root and ids_n do not agree about being empty"
    if predicate["erasure_id"] != hashes.erasure_id(
        predicate["mesh_id"], bytes.fromhex(scope["handle"]), scope["epoch"]
    ):
        yield "erasure_id does not follow from mesh, scope and epoch"


def _absence_rules(predicate: dict[str, Any], subject: str) -> Iterator[str]:
    """Rules for the statement that a search found nothing to erase."""
    if subject != predicate["scope"]["handle"]:
        yield "the subject digest is not the scope handle"
    if predicate["verification"]["hits"] or predicate["verification"]["residue"]:
        yield "verification found hits or residue"


_RULES: dict[Doc, Callable[[dict[str, Any], str], Iterator[str]]] = {
    Doc.CERTIFICATE: _certificate_rules,
    Doc.RECEIPT: _receipt_rules,
    Doc.CLOSURE: _closure_rules,
    Doc.ADDENDUM: _addendum_rules,
    Doc.NOTICE: _notice_rules,
    Doc.ABSENCE: _absence_rules,
}
