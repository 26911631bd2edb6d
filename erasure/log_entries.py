"""Entries, tree heads and proofs of the ledger, a Merkle log as in RFC 9162, as bytes.

Each node has one ledger. Its entries are canonical JSON and contain the leaf hash of the previous
entry; the tree head (size and root) is signed after each entry. No IO: `journal` stores them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure.offline import hashes, signed_json
from erasure.offline.log_range import read_entry
from erasure.offline.signed_json import HEAD_PAYLOAD, Envelope, Json, keyid, public_bytes, sign
from storage.errors import InvalidInput, StartRefused

_RESERVED = frozenset({"v", "seq", "kind", "at", "prev"})
_TOKEN = re.compile(r"[0-9A-Za-z_.:/\-]{1,128}", re.ASCII)


class LedgerKind(StrEnum):
    """Kinds of entries that a node writes; readers accept any kind."""

    LOG_OPENED = "log_opened"
    INTENT = "intent"  # an erasure was accepted and will run
    CERTIFICATE = "certificate"
    RECEIPT = "receipt"  # a peer's confirmation of an erasure
    CLOSURE = "closure"  # the final status of all peers in an erasure
    ADDENDUM = "addendum"  # a change after a certificate or receipt
    ABSENCE = "absence"  # a statement that this node has nothing of an agent or project
    HOLD_PLACED = "hold_placed"  # a legal hold
    HOLD_RELEASED = "hold_released"
    OPENED = "opened"  # a memory's inclusion proof in a certificate was given out
    REOPENED = "reopened"  # an erased agent or project accepts writes again
    REFUSED = "refused"  # a peer's erasure message was refused
    DECOMMISSIONED = "decommissioned"  # an erasure stopped waiting for a peer that was revoked
    RESTORED = "restored"  # a backup was restored, or a fork of a log was marked as resolved
    SEARCHED = "searched"  # another node's officer searched, exported, restricted or held data


class InvalidEntry(InvalidInput):
    """The entry is not valid."""

    code = "invalid_entry"


class LedgerBroken(StartRefused):
    """An entry does not continue the ledger before it."""

    code = "ledger_broken"


@dataclass(frozen=True, slots=True)
class LogState:
    """The end of a log: the state needed to append an entry or sign a tree head."""

    prev: bytes = hashes.NO_LEAF  # leaf hash of the newest entry; 32 zero bytes without one
    frontier: hashes.Frontier = field(default_factory=hashes.Frontier)

    @property
    def size(self) -> int:
        return self.frontier.size

    @property
    def root(self) -> bytes:
        return self.frontier.root


class LogEntry(msgspec.Struct, frozen=True):
    """One entry of the ledger."""

    seq: int  # from 1
    kind: LedgerKind
    payload: bytes  # canonical JSON
    leaf: bytes  # its leaf hash
    prev: bytes  # leaf hash of the previous entry


def append(
    state: LogState, kind: LedgerKind, at: datetime, fields: Mapping[str, int | str | bytes | None]
) -> tuple[LogEntry, LogState]:
    """The next entry, and the state after it.

    Bytes in `fields` are written in lower hex. Text must be a token of 1 to 128 characters without
    spaces, which keeps the text of memories out of the log. Raises InvalidEntry.
    """
    seq = state.size + 1
    payload = _payload(seq, kind, at, state.prev, fields)
    leaf = hashes.leaf_hash(payload)
    return (
        LogEntry(seq, kind, payload, leaf, state.prev),
        LogState(leaf, state.frontier.append(leaf)),
    )


def replay(payloads: Sequence[bytes], state: LogState | None = None) -> LogState:
    """The state after these entries, which follow `state` or start the log.

    Raises LedgerBroken for a payload that is not canonical, or has another number or predecessor.
    """
    end = state or LogState()
    for payload in payloads:
        try:
            read_entry(payload, end.size + 1, end.prev)
        except signed_json.Malformed as error:
            raise LedgerBroken(str(error)) from error
        leaf = hashes.leaf_hash(payload)
        end = LogState(leaf, end.frontier.append(leaf))
    return end


def log_id(key: Ed25519PrivateKey) -> str:
    """The id of the log that this key signs: its key id."""
    return keyid(public_bytes(key))


def head_payload(log: str, size: int, root: bytes, at: datetime) -> bytes:
    """The signed bytes of a tree head; witnesses sign the same."""
    return signed_json.encode(
        {"at": stamp(at), "log_id": log, "root": root.hex(), "size": size, "v": 1}
    )


def tree_head(state: LogState, at: datetime, key: Ed25519PrivateKey) -> Envelope:
    """The signed tree head of the log at this state."""
    payload = head_payload(log_id(key), state.size, state.root, at)
    return Envelope(payload, HEAD_PAYLOAD, (sign(HEAD_PAYLOAD, payload, key),))


def cosign(head: Envelope, key: Ed25519PrivateKey) -> bytes:
    """A witness's 64-byte signature over a tree head."""
    return sign(HEAD_PAYLOAD, head.payload, key).sig


def proof(payload: bytes, leaves: Sequence[bytes]) -> dict[str, Json]:
    """The inclusion proof of an entry.

    `leaves` are all leaf hashes under the tree head that belongs to the proof. Raises InvalidEntry
    for an entry that is not in the log.
    """
    wanted = hashes.leaf_hash(payload)
    if wanted not in leaves:
        raise InvalidEntry("the entry is not in this log")
    index = leaves.index(wanted)
    return {
        "consistency": [],
        "entry": payload.decode("utf-8"),
        "inclusion": {
            "index": index,
            "path": [one.hex() for one in hashes.inclusion_path(leaves, index)],
            "size": len(leaves),
        },
        "v": 1,
    }


def stamp(at: datetime) -> str:
    """UTC in seconds, such as 2026-11-30T09:00:09Z. Raises InvalidEntry without a time zone."""
    if at.tzinfo is None:
        raise InvalidEntry("a time has no zone")
    return at.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _payload(
    seq: int,
    kind: LedgerKind,
    at: datetime,
    prev: bytes,
    fields: Mapping[str, int | str | bytes | None],
) -> bytes:
    if _RESERVED.intersection(fields):
        raise InvalidEntry("a field has a reserved name")
    entry: dict[str, Any] = {
        "v": 1,
        "seq": seq,
        "kind": kind.value,
        "at": stamp(at),
        "prev": prev.hex(),
    }
    for name, value in fields.items():
        if isinstance(value, str) and not _TOKEN.fullmatch(value):
            raise InvalidEntry(f"field {name} is not a token")
        entry[name] = value.hex() if isinstance(value, bytes) else value
    try:
        return signed_json.encode(entry)
    except signed_json.Malformed as error:
        raise InvalidEntry(f"the entry cannot be written: {error}") from error
