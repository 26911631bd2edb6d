"""`mnemesh ledger witness` against a node that rewrites its ledger."""

from __future__ import annotations

import json
from pathlib import Path

from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure.offline import hashes
from erasure.offline.log_range import write_range
from erasure.offline.signed_json import HEAD_PAYLOAD, Envelope, encode, keyid, public_bytes, sign
from node.cli.main import cli

KEY = Ed25519PrivateKey.generate()
LOG = keyid(public_bytes(KEY))


def ledger(kinds: str) -> tuple[bytes, str]:
    """Export and root of a ledger with one entry a letter."""
    tree, prev, entries = hashes.Frontier(), hashes.NO_LEAF, []
    for seq, kind in enumerate(kinds, 1):
        entries.append(encode({"seq": seq, "prev": prev.hex(), "kind": kind}))
        prev = hashes.leaf_hash(entries[-1])
        tree = tree.append(prev)
    return b"\n".join(write_range(1, [], entries)), tree.root.hex()


def witness(
    folder: Path,
    kinds: str,
    shown: str,
    key: Ed25519PrivateKey = KEY,
    at: str = "2026-01-01T00:00:00Z",
    **limits: str,
) -> int:
    """The exit code for the head of one ledger with the export of another."""
    root = ledger(kinds)[1]
    payload = encode({"v": 1, "at": at, "log_id": LOG, "root": root, "size": len(kinds)})
    head = folder / "head"
    head.write_bytes(
        Envelope(payload, HEAD_PAYLOAD, (sign(HEAD_PAYLOAD, payload, key),)).to_bytes()
    )
    (folder / "log").write_bytes(ledger(shown)[0])
    entry = {"public_hex": public_bytes(KEY).hex(), "role": "ledger", "node_id": "a" * 32}
    times = dict.fromkeys(("not_before", "not_after", "revoked_at"))
    (folder / "trust").write_text(json.dumps({LOG: entry | times | limits}))
    options = [f"--{name}={folder / name}" for name in ("keys", "trust", "log")]
    code = CliRunner().invoke(cli, ["ledger", "witness", str(head), *options]).exit_code
    assert len(Envelope.from_bytes(head.read_bytes()).signatures) == (1 if code else 2)
    return code


def test_a_witness_signs_only_heads_of_one_history(tmp_path: Path) -> None:
    for kinds, shown, code in (
        ("ab", "", 0),
        ("abc", "", 3),
        ("abc", "abc", 0),
        ("ab", "ab", 3),
        ("ab", "abc", 3),
        ("abx", "abx", 5),
        ("abxd", "abxd", 5),
        ("abxd", "abcd", 3),
    ):
        assert witness(tmp_path, kinds, shown) == code, (kinds, shown)
    assert len([*tmp_path.glob("keys/*.fork-*")]) == 2


def test_a_witness_refuses_a_head_that_the_ledger_did_not_sign(tmp_path: Path) -> None:
    assert witness(tmp_path, "ab", "ab", Ed25519PrivateKey.generate()) == 3


def test_a_witness_refuses_a_backdated_head_of_a_revoked_key(tmp_path: Path) -> None:
    assert witness(tmp_path, "ab", "ab", revoked_at="2026-02-01T00:00:00Z") == 3


def test_a_witness_refuses_a_head_from_the_future(tmp_path: Path) -> None:
    assert witness(tmp_path, "ab", "ab", at="2999-01-01T00:00:00Z") == 3
