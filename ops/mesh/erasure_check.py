"""Erases one agent of the mesh, verifies the documents offline, and searches for residue.

Uses `mnemesh erase`, `mnemesh certificate` and the offline verifier. The search covers the API
responses, tables and files of all nodes.
"""

from __future__ import annotations

import base64
import json
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from ops.mesh import evidence
from ops.mesh.api import ApiError
from ops.mesh.evidence import EvidenceFault, Residue
from ops.mesh.mesh_run import OWN_AGENT, MeshRun
from ops.mesh.nodes import ROOT, Node
from ops.mesh.recall_checks import count_readable
from ops.mesh.writers import Written

ERASE_S: Final = 120.0
PROBES: Final = 15  # memories that are searched for afterwards
TOLERATED: Final = frozenset({"physical", "backup", "closure", "witness"})
"""Accepted pending items of the verifier; time, maintenance or another witness resolves them."""
DONE: Final = (0, 2)
"""Exit codes of `erase`: complete, and certified with pending items."""
MARKS: Final = ("tombstones", "outbox", "holders")
"""Tables that retain ids of agents and memories, to refuse late copies."""
MEMORY_MARKS: Final = (*MARKS, "deliveries")
"""Tables that retain ids of memories."""


@dataclass(frozen=True, slots=True)
class Erased:
    """The certified erasure."""

    erasure_id: str
    certificate: bytes
    statement: dict[str, Any]
    state: str

    @property
    def removed(self) -> int:
        """Records removed, over all tiers (storage locations) of the certificate."""
        return sum(int(tier["removed"]) for tier in self.statement["tiers"].values())


def erase(mesh: MeshRun, rng: random.Random) -> None:
    """Erase one agent of node A, and check documents, repetition and residue."""
    home = mesh.node("A")
    writer = most_copied_agent(mesh, home)
    agent_id = home.agent_ids[writer]
    own = mesh.ledger.of(agent=writer)
    probes = rng.sample(own, min(PROBES, len(own)))
    kept = evidence.vectors(home, [evidence.raw(each.id) for each in probes])
    with mesh.phase(f"A erases its agent {writer!r} on all nodes"):
        copies = sum(rows_of(node, agent_id) for node in mesh.nodes)
        begun = time.monotonic()
        first = run_erase(home, agent_id)
        mesh.wait(
            lambda: sum(rows_of(node, agent_id) for node in mesh.nodes) == 0,
            ERASE_S,
            "the removal of all copies of the erased agent",
        )
        others = len(mesh.nodes) - 1
        mesh.wait(
            lambda: receipts(home, first.erasure_id) >= others, ERASE_S, "receipts of all others"
        )
        seconds = time.monotonic() - begun
        mesh.ledger.drop([each.id for each in own])
        mesh.findings.note("erase.seconds", round(seconds, 2))
        mesh.findings.note("erase.memories", len(own))
        mesh.findings.note("erase.copies", copies)
        mesh.findings.check(
            "erase.removed",
            "records removed by the certificate of A, at least the agent's memories",
            first.removed,
            ">=",
            len(own),
            f"mnemesh erasure status {first.erasure_id} --path {home.workspace}",
        )
        mesh.findings.check(
            "erase.receipts",
            "receipts of the other nodes",
            receipts(home, first.erasure_id),
            "==",
            others,
            "tables outbox and erasure_recipients of A",
        )
        mesh.say(
            f"{len(own)} memories, {copies} rows on all nodes; A removed "
            f"{first.removed} records in {len(first.statement['tiers'])} tiers"
        )
        mesh.say(f"certificate {first.erasure_id}; signed by all nodes in {seconds:.1f} s")
    with mesh.phase("Another process verifies the documents from files"):
        verify(mesh, home, first.erasure_id)
    with mesh.phase("A second erase, and a search for residue on all nodes"):
        repeat(mesh, home, agent_id, first)
        residue(mesh, agent_id, own, probes, list(kept.values()))


def most_copied_agent(mesh: MeshRun, home: Node) -> str:
    """The name of the agent of `home` with the most copies on other nodes."""
    held: set[bytes] = set()
    for node in mesh.nodes:
        if node is not home:
            held |= evidence.held(node)
    return max(
        (writer.name for writer in mesh.writers_of(home)),
        key=lambda name: sum(evidence.raw(each.id) in held for each in mesh.ledger.of(agent=name)),
    )


def rows_of(node: Node, agent_id: str) -> int:
    """Number of an agent's memories on a node."""
    sql = "SELECT count(*) FROM memories WHERE agent_id::bytea = $1"
    return int(evidence.query(node, sql, evidence.raw(agent_id))[0][0])


def run_erase(node: Node, agent_id: str) -> Erased:
    """Run `mnemesh erase agent`. Raises EvidenceFault without a certificate."""
    wanted = ("erase", "agent", agent_id, "--yes", "--json", "--wait", "closed", "--timeout", "60")
    done = node.command(*wanted, timeout=ERASE_S)
    if done.returncode not in DONE:
        raise EvidenceFault(f"mnemesh erase ended with {done.returncode}: {last_line(done)}")
    answer = json.loads(done.stdout)
    envelope = answer.get("certificate")
    if not envelope:
        raise EvidenceFault(f"mnemesh erase gave no certificate, state {answer.get('state')}")
    raw = certificate_of(node, answer["erasure_id"])
    payload = base64.b64decode(json.loads(raw)["payload"])
    statement = json.loads(payload)
    return Erased(answer["erasure_id"], raw, statement.get("predicate", statement), answer["state"])


def certificate_of(node: Node, erasure_id: str) -> bytes:
    """The certificate in its signed JSON envelope."""
    return node.api.raw(f"/api/erasures/{erasure_id}/certificate")


def receipts(node: Node, erasure_id: str) -> int:
    """Number of receipts from other nodes."""
    have = node.api.get(f"/api/erasures/{erasure_id}")["receipts"]["have"]
    return int(have)


def export(mesh: MeshRun, home: Node, erasure_id: str) -> Path:
    """Write the documents of an erasure into a folder, and return that folder."""
    folder = mesh.root / "evidence"
    exported = home.command("certificate", erasure_id, "-o", str(folder))
    if exported.returncode != 0:
        raise EvidenceFault(f"mnemesh certificate ended with {exported.returncode}")
    return folder


def verify(mesh: MeshRun, home: Node, erasure_id: str) -> None:
    """Export the documents and run the offline verifier on them."""
    folder = export(mesh, home, erasure_id)
    report, code = offline(folder)
    pending = {item["kind"] for item in report.get("pending", [])}
    verified = code == 0 or (code == 2 and pending <= TOLERATED)
    mesh.findings.note("erase.verify_exit", code)
    mesh.findings.note("erase.pending", sorted(pending))
    mesh.findings.check(
        "erase.verified",
        "the documents are valid; pending are at most bytes, backups, closure and witness",
        verified,
        "==",
        True,
        f"mnemesh verify {folder}/certificate.json; causes: {report.get('causes')}",
    )
    tampered_exit = tampered(folder)
    mesh.findings.check(
        "erase.tampering_found",
        "a certificate with one changed byte is not valid",
        tampered_exit not in DONE,
        "==",
        True,
        "erasure/offline/verify.py",
    )
    files = sorted(str(path.relative_to(folder)) for path in folder.rglob("*.json"))
    mesh.say(f"files: {', '.join(files)}")
    mesh.say(
        f"verify ends with {code}"
        + (f", pending: {', '.join(sorted(pending))}" if pending else "")
        + f"; with one changed byte it ends with {tampered_exit}"
    )


def offline(folder: Path, certificate: str = "certificate.json") -> tuple[dict[str, Any], int]:
    """Report and exit code of the offline verifier, in a process without a workspace."""
    command = [sys.executable, "-m", "erasure.offline", str(folder / certificate), "--json"]
    for option, name in (
        ("--trust", "trust.json"),
        ("--receipts", "receipts"),
        ("--closure", "closure.json"),
        ("--addenda", "addenda"),
        ("--proof", "proof.json"),
        ("--head", "head.json"),
        ("--log", "log.jsonl"),
    ):
        if (folder / name).exists():
            command += [option, str(folder / name)]
    with tempfile.TemporaryDirectory(prefix="mnm-v-") as nowhere:
        done = subprocess.run(
            command,
            cwd=nowhere,
            env={"PATH": "/usr/bin:/bin", "HOME": nowhere, "PYTHONPATH": str(ROOT)},
            capture_output=True,
            text=True,
            check=False,
            timeout=60,
        )
    try:
        report = json.loads(done.stdout)
    except ValueError as error:
        raise EvidenceFault(f"the verifier printed no JSON: {last_line(done)}") from error
    return (report if isinstance(report, dict) else {}), done.returncode


def tampered(folder: Path) -> int:
    """The verifier's exit code for a certificate with one changed byte."""
    envelope = json.loads((folder / "certificate.json").read_bytes())
    payload = bytearray(base64.b64decode(envelope["payload"]))
    place = payload.index(b'"removed":') + len(b'"removed":')
    payload[place] = ord("7") if payload[place] != ord("7") else ord("8")
    envelope["payload"] = base64.b64encode(bytes(payload)).decode("ascii")
    (folder / "tampered.json").write_text(json.dumps(envelope), encoding="ascii")
    _, code = offline(folder, "tampered.json")
    (folder / "tampered.json").unlink()
    return code


def repeat(mesh: MeshRun, home: Node, agent_id: str, first: Erased) -> None:
    """Erase again, and check that the certificate is the same and no record is removed."""
    wanted = ("erase", "agent", agent_id, "--yes", "--json", "--wait", "certified")
    done = home.command(*wanted, timeout=ERASE_S)
    if done.returncode not in DONE:
        raise EvidenceFault(f"the second erase ended with {done.returncode}: {last_line(done)}")
    answer = json.loads(done.stdout)
    same = certificate_of(home, answer["erasure_id"]) == first.certificate
    mesh.findings.check(
        "erase.second_removed",
        "records removed by a second erase",
        answer["removed_now"],
        "==",
        0,
        "erasure/supplement.py",
    )
    mesh.findings.check(
        "erase.second_same_certificate",
        "a second erase returns the same certificate",
        same and answer["erasure_id"] == first.erasure_id,
        "==",
        True,
        "erasure/requests.py",
    )
    mesh.say(
        f"the second erase removed {answer['removed_now']} records and returned "
        f"{'the same' if same else 'ANOTHER'} certificate"
    )


def residue(
    mesh: MeshRun,
    agent_id: str,
    own: Sequence[Written],
    probes: Sequence[Written],
    vectors: Sequence[Sequence[float]],
) -> None:
    """Search the API responses, tables and files of all nodes for the erased agent."""
    home = mesh.node("A")
    raw = evidence.raw(agent_id)
    ids = {each.id for each in own}
    erased = [evidence.raw(each.id) for each in probes]
    texts = mesh.ledger.unique_texts(probes)
    residues: list[Residue] = []
    for node in mesh.nodes:
        count = by_vector(node, ids, vectors) + listed(node, ids)
        residues += [Residue(node.name, "answers", count)] if count else []
        residues += evidence.rows_with(node, [], texts)
        residues += evidence.rows_with(node, [raw], beside=MARKS)
        residues += evidence.rows_with(node, erased, beside=MEMORY_MARKS)
        residues += evidence.files_with(node, [raw], texts)
    answered = count_readable(mesh.nodes, probes)
    residues += [Residue("all", "answers by id and text", answered)] if answered else []
    refused = writes_refused(home, agent_id)
    mesh.findings.note("erase.traces", [str(residue) for residue in residues])
    mesh.findings.check(
        "erase.residue",
        "residues of the erased agent in answers, tables and files of all nodes",
        sum(residue.count for residue in residues),
        "==",
        0,
        "; ".join(map(str, residues)),
    )
    mesh.findings.check(
        "erase.writes_refused",
        "a write for the erased agent is refused",
        refused,
        "==",
        True,
        "storage/rows/deletion/scopes.py",
    )
    found = ", ".join(map(str, residues)) or "nothing"
    mesh.say(
        "searched by id, text and vector, in lists, in every table and in every file except "
        f"PostgreSQL's: found {found}"
    )
    mesh.say(f"ids are retained in {', '.join(MEMORY_MARKS)}, to refuse late copies")


def by_vector(node: Node, ids: set[str], vectors: Sequence[Sequence[float]]) -> int:
    """Number of erased memories found by their own vectors."""
    hits = [hit for vector in vectors for hit in node.api.recall(OWN_AGENT, "", 10, vector)]
    return sum(hit["id"] in ids for hit in hits)


def listed(node: Node, ids: set[str]) -> int:
    """Number of erased memories in the list of the node's own agent."""
    found, cursor = 0, None
    while True:
        page = node.api.get("/api/memories", agent_id=OWN_AGENT, limit=200, cursor=cursor)
        found += sum(row["id"] in ids for row in page["memories"])
        cursor = page.get("nextCursor")
        if cursor is None:
            return found


def writes_refused(home: Node, agent_id: str) -> bool:
    """Whether a write for the erased agent is refused."""
    try:
        home.api.remember(agent_id, None, "A memory after the erasure.")
    except ApiError as error:
        return error.status in (404, 410)
    return False


def last_line(done: subprocess.CompletedProcess[str]) -> str:
    """The last line that a command printed."""
    lines = (done.stderr or done.stdout).strip().splitlines()
    return lines[-1][:300] if lines else "nothing"
