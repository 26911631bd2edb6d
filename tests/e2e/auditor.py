"""Checks evidence as an auditor does: in an empty folder, with `verify.pyz` and no node."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure.offline import hashes, signed_json
from ops import pyz


def audit(evidence: Path, damage: Callable[[Path], None] | None = None) -> tuple[int, Any]:
    """Exit code and report for a copy of the evidence."""
    with tempfile.TemporaryDirectory() as empty:
        copy = shutil.copytree(evidence, Path(empty, "evidence"))
        pyz.build(Path(empty, "verify.pyz"))
        if damage is not None:
            damage(copy)
        command = [sys.executable, "-I", "verify.pyz", "evidence", "--trust", "evidence/trust.json"]
        done = subprocess.run(
            [*command, "--json"], cwd=empty, env={}, capture_output=True, timeout=90, check=False
        )
    return done.returncode, json.loads(done.stdout)


def _overclaim(key: Ed25519PrivateKey, folder: Path) -> None:
    file = folder / "certificate.json"
    true = signed_json.Envelope.from_bytes(file.read_bytes())
    false = signed_json.seal(json.loads(true.payload.replace(b'"L1"', b'"L2"')), key)
    assert false.signatures[0].keyid == true.signatures[0].keyid
    file.write_bytes(false.to_bytes())


def _withhold_addenda(folder: Path) -> None:
    shutil.rmtree(folder / "addenda")


def _trust_no_signer(folder: Path) -> None:
    signer = json.loads((folder / "certificate.json").read_bytes())["signatures"][0]["keyid"]
    trust = json.loads((folder / "trust.json").read_bytes())
    del trust[signer]
    (folder / "trust.json").write_text(json.dumps(trust))


def _cut_closure(folder: Path) -> None:
    file = folder / "closure.json"
    file.write_bytes(file.read_bytes()[:100])


def _backdate_log(folder: Path) -> None:
    file = folder / "log.jsonl"
    lines = file.read_bytes().splitlines()
    for n in range(2, len(lines)):
        changed = {"at": "2000-01-01T00:00:00Z", "prev": hashes.leaf_hash(lines[n - 1]).hex()}
        lines[n] = signed_json.encode(json.loads(lines[n]) | changed)
    file.write_bytes(b"".join(line + b"\n" for line in lines))


def damages(key: Ed25519PrivateKey) -> dict[int, Callable[[Path], None]]:
    """Changes of complete evidence, by the exit code that they cause; `key` is its signer's."""
    return {
        1: partial(_overclaim, key),
        2: _withhold_addenda,
        3: _trust_no_signer,
        4: _cut_closure,
        5: _backdate_log,
    }
