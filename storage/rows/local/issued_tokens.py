"""Rows of `issued_tokens`: records of this node's bearer tokens, without the tokens themselves."""

from __future__ import annotations

from datetime import datetime

import msgspec

from storage.model import ScopeKind
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("issued_tokens")


class IssuedToken(msgspec.Struct, frozen=True):
    """A token as it was issued; `scope` names its agent or project."""

    id: str
    role: str
    kind: ScopeKind | None
    """None for the whole node."""
    scope: bytes | None
    """The id of the agent or project; None for the whole node, and after an erasure."""
    label: str
    created_at: datetime
    expires_at: datetime
    revoked_at: datetime | None
    user_id: str | None = None


class ExpiringToken(msgspec.Struct, frozen=True):
    """A token that is in use and near its end."""

    id: str
    role: str
    label: str
    expires_at: datetime


class Uses(msgspec.Struct, frozen=True):
    """When some tokens were last accepted, by id, and a digest of the secret that signed them."""

    times: dict[str, datetime]
    secret_digest: bytes


async def put(
    tx: Tx,
    token_id: str,
    *,
    role: str,
    scope_id: int | None,
    label: str,
    created_at: datetime,
    expires_at: datetime,
    user_id: str | None = None,
) -> None:
    """Insert a token; `scope_id` is the row in `scopes` of its agent or project."""
    await tx.execute(
        SQL.insert_token,
        token_id=token_id,
        role=role,
        scope_id=scope_id,
        label=label,
        created_at=created_at,
        expires_at=expires_at,
        user_id=user_id,
    )
    tx.log_deletion("issued", (token_id, role, expires_at))


async def put_lost(tx: Tx, token_id: str, role: str, now: datetime, expires_at: datetime) -> None:
    """Insert a token as revoked, unless it has a row."""
    await tx.execute(SQL.put_lost, token_id=token_id, role=role, now=now, expires_at=expires_at)


async def revoke_all(tx: Tx, now: datetime) -> None:
    """Mark all tokens as revoked; the caller replaces their secret."""
    await tx.execute(SQL.revoke_all, now=now)


async def revoke(tx: Tx, token_id: str, now: datetime) -> bool:
    """Revoke a token; False when it does not exist. Idempotent."""
    if await tx.fetchval(SQL.revoke_token, token_id=token_id, now=now) is None:
        return False
    tx.log_deletion("revoked", token_id)
    return True


async def revoke_of_scope(tx: Tx, scope_id: int, now: datetime) -> None:
    """Revoke the valid tokens of one agent or project."""
    for row in await tx.fetch(SQL.valid_of_scope, scope_id=scope_id, now=now):
        await revoke(tx, row["token_id"], now)


async def revoked(tx: Tx, now: datetime) -> set[str]:
    """Ids of revoked tokens that have not expired."""
    return {row["token_id"] for row in await tx.fetch(SQL.revoked, now=now)}


async def tokens(tx: Tx, limit: int) -> list[IssuedToken]:
    """The newest tokens, newest first."""
    return [
        IssuedToken(
            id=row["token_id"],
            role=row["role"],
            kind=None if row["kind"] is None else ScopeKind(row["kind"]),
            scope=row["ext_id"],
            label=row["label"],
            created_at=row["created_at"],
            expires_at=row["expires_at"],
            revoked_at=row["revoked_at"],
            user_id=row["user_id"],
        )
        for row in await tx.fetch(SQL.tokens, limit=limit)
    ]


async def record_uses(tx: Tx, uses: Uses) -> None:
    """Store the times; a token that was signed offline has no row, and is ignored."""
    await tx.execute(
        SQL.record_uses,
        ids=list(uses.times),
        times=list(uses.times.values()),
        secret_digest=uses.secret_digest,
    )


async def expiring(tx: Tx, unstored: Uses, now: datetime) -> list[ExpiringToken]:
    """The tokens whose expiry would soon lock a client out, the earliest first."""
    rows = await tx.fetch(
        SQL.expiring,
        ids=list(unstored.times),
        times=list(unstored.times.values()),
        secret_digest=unstored.secret_digest,
        now=now,
    )
    return [ExpiringToken(*row) for row in rows]
