"""Renders a certificate of erasure as one HTML page in plain language, to print or to send.

Except for the names of nodes, the page is derived only from the signed documents. It contains no
memory texts, and does not name whose data was erased. Its wording is in
`templates/certificate.html`.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

from erasure.issue import WAITING
from erasure.offline.__main__ import verify_folder
from erasure.offline.glossary import TIERS
from erasure.offline.report import Report
from erasure.offline.schema import Doc
from erasure.offline.summary import SCOPES, retained_text
from node.privacy.pages import render

CONTRADICTORY: Final = "The documents contradict each other: do not rely on them."
BASES: Final = {"contract": "a contract", "retention": "the end of a retention period"}
STATES: Final = {
    "L0": "hidden",
    "L1": "deleted, not overwritten",
    "L2": "deleted and overwritten",
    "L3": "its key is destroyed",
}
"""What has become of the records of a tier, by their level."""
PLACES: Final = {
    "copies made by users": "copies that people have made themselves",
    "freed file system blocks": "disk space that was freed but not yet used again",
    "nodes outside the mesh": "systems that are not part of this installation",
    "operating system swap": "parts of the working memory that the system wrote to disk",
    "process heap copies": "leftovers in the working memory of running programs",
    "storage device remapping": "spare areas inside disks",
    WAITING[0]: "exported files",
    WAITING[1]: "messages that still wait on other machines to be stored",
}
"""What certificates list as not covered, in plain words."""
ANSWERS: Final = {
    "acked": "has deleted its copies",
    "applied": "has deleted its copies",
    "never_had": "had no copies",
    "partial": "could not delete all copies",
    "expelled": "left the mesh without responding",
    "unreachable": "has not responded",
}


class _TierRow(NamedTuple):
    """The records of one tier: a table, cache or file that was searched."""

    name: str
    found: int
    removed: int
    recomputed: int  # summaries that were rebuilt without the erased inputs
    kept: int
    state: str


def verify_exported(files: Mapping[str, bytes]) -> Report:
    """The verifier's report on the exported files of an erasure, with their own keys. Blocks."""
    with TemporaryDirectory() as path:
        folder = Path(path)
        for name, data in files.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_bytes(data)
        return verify_folder(folder, folder / "trust.json")


def verified_page(files: Mapping[str, bytes], names: Mapping[str, str] | None = None) -> bytes:
    """The page for the exported files of an erasure, with the verifier's result. Blocks."""
    report = verify_exported(files)
    receipts = [data for name, data in files.items() if name.startswith("receipts/")]
    closure = files.get("closure.json")
    return certificate_page(files["certificate.json"], receipts, closure, report, names).encode()


def certificate_page(
    certificate: bytes,
    receipts: Iterable[bytes],
    closure: bytes | None,
    report: Report,
    names: Mapping[str, str] | None = None,
) -> str:
    """The page for a certificate; `report` is the verifier's result for all documents.

    A receipt is a peer's signed confirmation, `closure` the signed final status of all peers.
    `names` has the names of nodes by their ids.
    """
    names = names or {}
    stated = _predicate(certificate)
    summary = report.summary
    tiers = _tier_rows(stated["tiers"], report.levels)
    answers = _answers(receipts, closure)
    return render(
        "certificate.html",
        headline=summary.headline if summary else CONTRADICTORY,
        summary=summary.sections if summary else (),
        contradictions=[f"{one.document}: {one.message}" for one in report.causes],
        request=_request_facts(stated, names),
        tiers=tiers,
        empty_tiers=len(stated["tiers"]) - len(tiers),
        nodes=_node_facts(answers, stated["recipients"]["n"], names),
        destroyed_keys=report.destroyed_keys,
        kept=kept_texts(stated, report),
        uncovered=uncovered_places(report),
        seals=_seals(certificate, stated),
        erasure_id=stated["erasure_id"],
        sha256=report.facts["certificate sha256"],
    )


def kept_texts(stated: Mapping[str, Any], report: Report) -> list[str]:
    """What a certificate lists as retained, without the holds that were released since."""
    kept = [one for one in stated["retained"] if report.held or one["until"] != "release"]
    return [*map(retained_text, kept)]


def uncovered_places(report: Report) -> list[str]:
    """What the documents list as not covered, in plain words."""
    return [PLACES.get(place, place) for place in report.not_covered]


def _seals(certificate: bytes, stated: Mapping[str, Any]) -> Iterable[tuple[str, object]]:
    yield "Digest of the found records", stated["plan_root"]
    yield "Digest of the deleted records", stated["removal_root"]
    for signature in json.loads(certificate)["signatures"]:
        yield "Signing key", signature["keyid"]
        yield "Signature (Ed25519)", signature["sig"]


def _node(node_id: str, names: Mapping[str, str]) -> str:
    return f"{names[node_id]} ({node_id})" if node_id in names else node_id


def _statement(envelope: bytes) -> Any:
    """The in-toto statement in a DSSE envelope."""
    return json.loads(base64.b64decode(json.loads(envelope)["payload"]))


def _predicate(envelope: bytes) -> dict[str, Any]:
    found: dict[str, Any] = _statement(envelope)["predicate"]
    return found


def _receipt_text(receipt: Mapping[str, Any]) -> str:
    held = sum(tier["retained"] for tier in receipt["tiers"].values())
    note = f"; {held} records were under a legal hold at that time" if held else ""
    return ANSWERS[receipt["status"]] + note


def _answers(receipts: Iterable[bytes], closure: bytes | None) -> dict[str, str]:
    """What each other node has answered, by its id. A late receipt overrides the closure."""
    closed = _predicate(closure)["recipients"] if closure else ()
    answers = {one["node_id"]: ANSWERS[one["status"]] for one in closed}
    for one in map(_statement, receipts):  # the erasure requests are among them
        if one["predicateType"] == Doc.RECEIPT.predicate_type:
            answers[one["predicate"]["node_id"]] = _receipt_text(one["predicate"])
    return answers


def _request_facts(
    stated: Mapping[str, Any], names: Mapping[str, str]
) -> Iterable[tuple[str, object]]:
    request = stated["request"]
    scope = stated["scope"]
    yield "Concerns", SCOPES[scope["kind"]]
    yield "Requested", f"{request['requested_at'][:10]}, due by {request['due_by'][:10]}"
    yield "By", request.get("by", "not stated")
    basis = BASES.get(request["basis"], request["basis"])
    yield "Legal basis", re.sub(r"^gdpr-17-1-(.)$", r"Article 17(1)(\1) GDPR", basis)
    yield "Carried out", f"{stated['completed_at'][:16].replace('T', ' ')} UTC"
    yield "Number of the erasure", stated["erasure_id"]
    yield "Code for whose data it was", scope["handle"]
    yield "Node", f"{_node(stated['node_id'], names)} in the installation {stated['mesh_id']}"


def _tier_rows(tiers: Mapping[str, Mapping[str, Any]], levels: Mapping[str, str]) -> list[_TierRow]:
    """The tiers in which something was found.

    `levels` say how thoroughly later documents state that the records are removed.
    """
    return [
        _TierRow(
            name=TIERS.get(name, name),
            found=tier["found"],
            removed=tier["removed"] + tier["dropped"],  # dropped: summaries with too few inputs
            recomputed=tier["recomputed"],
            kept=tier["retained"],
            state=STATES[levels.get(name, tier["level"])],
        )
        for name, tier in tiers.items()
        if tier["found"]
    ]


def _node_facts(
    answers: Mapping[str, str], expected: int, names: Mapping[str, str]
) -> list[tuple[str, str]]:
    """Each node with its answer, and how many of the `expected` answers are missing."""
    facts = [
        (f"Node {_node(node_id, names)}", answer) for node_id, answer in sorted(answers.items())
    ]
    missing = expected - len(answers)
    if missing > 0:
        facts.append((f"{missing} more", "no response yet"))
    return facts
