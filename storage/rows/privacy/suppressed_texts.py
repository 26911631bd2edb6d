"""The suppression list: erased texts are refused for the period `erasure.content_suppression`.

The list has an HMAC of each normalised text, so that importing a source again under another agent
does not bring the texts back. The HMAC key is derived from the node's key, which is not in the
database.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from hashlib import sha256
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from storage.content import NormalContent
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion.erasures import ErasureRow

SQL = load("suppressed_texts")
KEY_LABEL: Final = b"mnemesh/erasure/suppress/v1"


async def add(
    tx: Tx, node_key: Ed25519PrivateKey, erasure: ErasureRow, ids: Sequence[MemoryId]
) -> None:
    """Add the texts of those memories that still exist, if the erasure suppresses. Idempotent."""
    if expires_at := _expiry(erasure):
        digests = _keyed(
            node_key, (row["hash"] for row in await tx.fetch(SQL.text_hashes, ids=list(ids)))
        )
        await add_digests(tx, erasure.erasure_id, expires_at, digests)


async def add_digests(
    tx: Tx, erasure_id: str, expires_at: datetime, digests: Sequence[bytes]
) -> None:
    """Add keyed hashes to the list. Idempotent."""
    await tx.execute(SQL.add, erasure_id=erasure_id, expires_at=expires_at, digests=digests)
    tx.log_deletion("suppressed", (erasure_id, expires_at, digests))


async def listed(
    tx: Tx, node_key: Ed25519PrivateKey, contents: Mapping[int, NormalContent], now: datetime
) -> list[int]:
    """The keys of those `contents` that are currently suppressed."""
    digests = _keyed(
        node_key, (sha256(one.normalized.encode()).digest() for one in contents.values())
    )
    found = {row["digest"] for row in await tx.fetch(SQL.in_force, digests=digests, now=now)}
    return [at for at, digest in zip(contents, digests, strict=True) if digest in found]


async def of_erasure(tx: Tx, erasure: ErasureRow) -> tuple[int, datetime] | None:
    """The number of an erasure's texts, and their expiry; None without any."""
    if (expires_at := _expiry(erasure)) is None:
        return None
    n = await tx.fetchval(SQL.count_of, erasure_id=erasure.erasure_id, expires_at=expires_at)
    return (int(n), expires_at) if n else None


async def drop_expired(tx: Tx, before: datetime, limit: int) -> int:
    """Delete up to `limit` expired hashes; returns their number."""
    return await tx.execute(SQL.drop_expired, before=before, limit=limit)


def _expiry(erasure: ErasureRow) -> datetime | None:
    period = erasure.config.get("content_suppression_ms")
    return erasure.started_at + timedelta(milliseconds=period) if period else None


def _keyed(node_key: Ed25519PrivateKey, hashes: Iterable[bytes]) -> list[bytes]:
    key = hmac.digest(node_key.private_bytes_raw(), KEY_LABEL, "sha256")
    return [hmac.digest(key, one, "sha256") for one in hashes]
