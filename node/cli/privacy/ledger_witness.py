"""An offline witness of the erasure ledger (a Merkle log); it needs no node.

It cosigns a tree head only if that extends the largest one it signed before. Its folder holds its
key and the largest signed head of each log.
"""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from filelock import FileLock

from erasure.certificates import DocumentRefused
from erasure.log_entries import stamp
from erasure.offline import signed_json
from erasure.offline.log_range import MAX_LOG_BYTES, read_range
from erasure.offline.signed_json import HEAD_PAYLOAD, MAX_SIGNATURES, Malformed
from erasure.offline.trust import KeyRole, Trust
from erasure.tree_heads import MAX_AHEAD, TreeHead
from node.cli.command_group import ERASURE_USAGE, Failure
from node.cli.output_file import new_file
from node.cli.privacy.erasures import INCONSISTENT, REFUSED
from storage.durable_files import write_file
from storage.errors import KeyStoreError
from storage.identity.keyring import KeyStore

NODE_ID_DIGITS: Final = 32


def cosign_file(file: Path, trust: Path, folder: Path, log: Path | None) -> tuple[TreeHead, str]:
    """Add the witness's signature to the head in `file`, and its public key to the file `trust`.

    `trust` lists the trusted public keys. Returns the head and the id of the key. Idempotent.
    Raises Failure.
    """
    try:
        head = TreeHead.from_bytes(_read(file))
        trusted = _read(trust)
        _check_signature(head, Trust.from_bytes(trusted))
        if head.at > stamp(datetime.now(UTC) + MAX_AHEAD):
            raise Failure(f"the head is dated {head.at}, in the future; check the clocks", REFUSED)
        folder.mkdir(mode=0o700, exist_ok=True)
        with FileLock(folder / "lock"):
            key = KeyStore(folder).witness_key()
            _keep(head, folder, log)
    except (DocumentRefused, Malformed) as error:
        raise Failure(f"head, trust or log cannot be read: {error}", ERASURE_USAGE) from error
    except (OSError, KeyStoreError) as error:
        raise Failure(str(error)) from error
    own = signed_json.sign(HEAD_PAYLOAD, head.signed.payload, key)
    others = [one for one in head.signed.signatures if one.keyid != own.keyid]
    if len(others) >= MAX_SIGNATURES:
        raise Failure(f"the head already has {MAX_SIGNATURES} signatures", REFUSED)
    with new_file(file, force=True) as written:
        written.write(replace(head.signed, signatures=(*others, own)).to_bytes())
    keys = json.loads(trusted)
    if own.keyid not in keys:
        keys[own.keyid] = {
            "public_hex": signed_json.public_bytes(key).hex(),
            "role": KeyRole.WITNESS.value,
            "node_id": own.keyid[:NODE_ID_DIGITS],  # the verifier needs one that is not the log's
            **dict.fromkeys(("not_before", "not_after", "revoked_at")),
        }
        with new_file(trust, force=True) as written:
            written.write(signed_json.encode(keys))
    return head, own.keyid


def _check_signature(head: TreeHead, trust: Trust) -> None:
    key = trust.keys.get(head.log)
    if key is None or key.role is not KeyRole.LEDGER or head.signature_by(key.public) is None:
        raise Failure("the head is not signed by a trusted key of its ledger", REFUSED)
    # A stolen key can backdate the head, so a revoked key is checked at its revocation time.
    if objection := key.objection(key.revoked_at or head.at):  # why the key is not valid then
        raise Failure(objection, REFUSED)


def _keep(head: TreeHead, folder: Path, log: Path | None) -> None:
    """Store the head of a log durably. Raises Failure unless it extends the stored one."""
    place = folder / f"{head.log}.json"
    kept = TreeHead.from_bytes(_read(place)) if place.exists() else head
    if not _fits(head, kept, log):
        evidence = folder / f"{head.log}.fork-{head.root.hex()}.json"
        write_file(evidence, head.signed.to_bytes())
        raise Failure(f"the ledger has forked: {evidence} contradicts {place}", INCONSISTENT)
    if head.size < kept.size:  # erasure proofs under an older head could omit later documents
        raise Failure(f"a head of size {kept.size} was signed before; get new evidence", REFUSED)
    write_file(place, head.signed.to_bytes())


def _fits(head: TreeHead, kept: TreeHead, log: Path | None) -> bool:
    """Whether the larger head extends the smaller. Raises Failure if `log` cannot decide it."""
    if head.size == kept.size:
        return head.root == kept.root
    small, large = sorted((head, kept), key=lambda one: one.size)
    roots = read_range(_read(log).splitlines(), "", (small.size, large.size)).roots if log else {}
    if small.size not in roots or roots.get(large.size) != large.root:
        raise Failure(
            f"a head of size {kept.size} was signed before: --log must contain the entries covered "
            f"by the head of size {large.size}; see `mnemesh ledger export`",
            REFUSED,
        )
    return roots[small.size] == small.root


def _read(file: Path) -> bytes:
    with file.open("rb") as opened:
        data = opened.read(MAX_LOG_BYTES + 1)
    if len(data) > MAX_LOG_BYTES:
        raise Failure(f"{file} has more than {MAX_LOG_BYTES} bytes", ERASURE_USAGE)
    return data
