"""Renders a certificate of erasure as one HTML page in plain language, to print or to send.

Except for the names of nodes, the page is derived only from the signed documents. It contains no
memory texts, and does not name whose data was erased.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from html import escape
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from erasure.issue import WAITING
from erasure.offline.__main__ import verify_folder
from erasure.offline.glossary import TIERS
from erasure.offline.report import Report, printable
from erasure.offline.schema import Doc
from erasure.offline.summary import SCOPES, retained_text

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
STYLE: Final = """
body { font: 11pt/1.45 sans-serif; max-width: 46em; margin: 2em auto; padding: 0 1em }
h1 { font-size: 1.6em } h2 { font-size: 1.15em; margin-top: 1.6em }
table { border-collapse: collapse; width: 100% }
th, td { text-align: left; vertical-align: top; padding: .25em .6em .25em 0;
  border-bottom: 1px solid #ccc }
td.n, th.n { text-align: right } code { font-size: .9em }
.n + :not(.n) { padding-left: 1em; border-left: 1px solid #ccc }
.facts, li, code, td:first-child { overflow-wrap: anywhere } .facts th { min-width: 9em }
@media (max-width: 30em) { table { font-size: .8em } }
@media print { body { margin: 0; max-width: none } tr, li { break-inside: avoid } }
"""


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
    closed = _predicate(closure)["recipients"] if closure else ()
    answers = {one["node_id"]: ANSWERS[one["status"]] for one in closed}
    for one in map(_statement, receipts):  # also the erasure requests, and late receipts
        if one["predicateType"] == Doc.RECEIPT.predicate_type:
            answers[one["predicate"]["node_id"]] = _receipt_text(one["predicate"])
    summary = report.summary
    sections = (
        *((head, _list(lines, _marked)) for head, lines in (summary.sections if summary else ())),
        ("Contradictions", _list(f"{one.document}: {one.message}" for one in report.causes)),
        ("Request", _facts(_request_facts(stated, names))),
        ("What was found and deleted", _tiers(stated["tiers"], report.levels)),
        ("Other nodes", _nodes(answers, stated["recipients"]["n"], names)),
        ("Encrypted backups", _list(report.destroyed_keys)),
        ("Kept on purpose", _list(kept_texts(stated, report))),
        ("Not covered by this certificate", _list(uncovered_places(report))),
        ("Digests and signature", _facts(_seals(certificate, stated))),
        ("How to verify", _verification_help(stated, report)),
    )
    state = summary.headline if summary else CONTRADICTORY
    parts = "".join(f"<h2>{_html(head)}</h2>{part}" for head, part in sections if part)
    body = f"<p><strong>{_html(state)}</strong></p>{parts}"
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width">'
        f"<title>Certificate of erasure</title><style>{STYLE}</style></head><body>"
        f"<h1>Certificate of erasure</h1>{body}"
        "</body></html>\n"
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


def _html(value: object) -> str:
    return escape(printable(str(value)))


def _marked(text: str) -> str:
    """`_html` with the commands between backticks as code."""
    parts = enumerate(map(_html, text.split("`")))
    return "".join(f"<code>{part}</code>" if number % 2 else part for number, part in parts)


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


def _facts(pairs: Iterable[tuple[str, object]]) -> str:
    rows = "".join(
        f"<tr><th>{_html(name)}</th><td>{_html(value)}</td></tr>" for name, value in pairs
    )
    return f"<table class=facts>{rows}</table>" if rows else ""


def _tiers(tiers: Mapping[str, Mapping[str, Any]], levels: Mapping[str, str]) -> str:
    """The counts for each tier: a table, cache or file that was searched.

    `levels` say how thoroughly later documents state that the records are removed.
    """
    found = {name: tier for name, tier in tiers.items() if tier["found"]}
    if not found:
        return f"<p>{len(tiers)} locations were searched and contained no matching data.</p>"
    head = "".join(
        f"<th{' class=n' if number else ''}>{name}</th>"
        for name, number in (
            ("Records", False),
            ("found", True),
            ("removed", True),
            ("recomputed", True),
            ("kept", True),
            ("state", False),
        )
    )
    rows = "".join(
        f"<tr><td>{_html(TIERS.get(name, name))}</td>"
        + "".join(
            f"<td class=n>{n}</td>"
            for n in (
                tier["found"],
                tier["removed"] + tier["dropped"],  # dropped: summaries left with too few inputs
                tier["recomputed"],  # summaries rebuilt without the erased inputs
                tier["retained"],
            )
        )
        + f"<td>{STATES[levels.get(name, tier['level'])]}</td></tr>"
        for name, tier in found.items()
    )
    searched = (
        f"<p>{len(tiers) - len(found)} other locations were searched and contained no matching "
        "data.</p>"
    )
    return f"<table><tr>{head}</tr>{rows}</table>{searched}"


def _nodes(answers: Mapping[str, str], expected: int, names: Mapping[str, str]) -> str:
    missing = max(expected - len(answers), 0)
    rows = [
        (f"Node {_node(node_id, names)}", answer) for node_id, answer in sorted(answers.items())
    ]
    if missing:
        rows.append((f"{missing} more", "no response yet"))
    return _facts(rows) or "<p>No other node needed to be notified.</p>"


def _list(lines: Iterable[str], as_html: Callable[[str], str] = _html) -> str:
    items = "".join(f"<li>{as_html(line)}</li>" for line in lines)
    return f"<ul>{items}</ul>" if items else ""


def _verification_help(stated: Mapping[str, Any], report: Report) -> str:
    commands: Sequence[str] = (
        f"mnemesh certificate {stated['erasure_id']} -o evidence.zip",
        "mnemesh verify evidence.zip --trust trust.json",
    )
    return (
        "<p>This page is a summary; the signed documents are the evidence. The operator exports "
        "them with the first command. The second verifies them on any machine, without a node or "
        "network. Obtain <code>trust.json</code>, which holds the nodes' public keys, from a "
        "source other than the operator.</p>"
        + "".join(f"<p><code>{_html(command)}</code></p>" for command in commands)
        + f"<p>SHA-256 of the certificate: <code>{_html(report.facts['certificate sha256'])}</code>"
        "</p>"
    )
