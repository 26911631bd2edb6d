"""Rows of `ledger`, `ledger_head`, `witnessed_heads` and `ledger_forks`: the append-only audit log.

The log is a Merkle tree whose signed heads peers cosign as witnesses. Triggers refuse to change or
delete an entry. `erasure/` computes the content and the hashes.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime

import msgspec

from storage.model import NodeId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("ledger")


class HeadRow(msgspec.Struct, frozen=True):
    """Size and root of the Merkle tree, its newest leaf, and the roots of its complete subtrees."""

    size: int
    root: bytes
    last_leaf: bytes
    frontier: tuple[bytes, ...]


class EntryRow(msgspec.Struct, frozen=True):
    """An entry, with the signed head of the tree that ends with it."""

    seq: int
    kind: str
    payload: bytes
    leaf: bytes
    head: bytes


async def lock_head(tx: Tx) -> HeadRow | None:
    """The head, locked until commit; None for an empty ledger."""
    await tx.execute(SQL.lock_ledger)
    return await head(tx)


async def head(tx: Tx) -> HeadRow | None:
    """The head; None for an empty ledger."""
    row = await tx.fetchrow(SQL.head)
    if row is None:
        return None
    return HeadRow(row["size"], row["root"], row["last_leaf"], tuple(row["frontier"]))


async def append(
    tx: Tx,
    *,
    seq: int,
    kind: str,
    payload: bytes,
    leaf: bytes,
    prev: bytes,
    head: bytes,
    root: bytes,
    frontier: tuple[bytes, ...],
) -> None:
    """Append an entry after `lock_head`; `prev` is the leaf before it.

    Raises TransactionConflict when the ledger ends with a different entry.
    """
    await tx.execute(
        SQL.append,
        seq=seq,
        kind=kind,
        payload=payload,
        leaf=leaf,
        prev=prev,
        head=head,
        root=root,
        frontier=list(frontier),
    )


async def page(tx: Tx, after: int, limit: int | None) -> list[EntryRow]:
    """Entries after `after`, in order; all without a `limit`."""
    return [EntryRow(**dict(row)) for row in await tx.fetch(SQL.page, after=after, limit=limit)]


async def entry(tx: Tx, seq: int) -> EntryRow | None:
    """One entry by its number."""
    row = await tx.fetchrow(SQL.entry, seq=seq)
    return EntryRow(**dict(row)) if row else None


async def leaves(tx: Tx, upto: int) -> list[bytes]:
    """The first `upto` leaf hashes, in order."""
    return [row["leaf"] for row in await tx.fetch(SQL.leaves, upto=upto)]


class WitnessedRow(msgspec.Struct, frozen=True):
    """The largest tree head received of a log; for this node's own log, with cosignatures."""

    size: int
    root: bytes
    head: bytes


async def witnessed(tx: Tx, log_id: bytes, *, lock: bool = False) -> WitnessedRow | None:
    """The largest tree head received of a log; with `lock`, locked until commit."""
    row = await tx.fetchrow(SQL.lock_witnessed if lock else SQL.witnessed, log_id=log_id)
    return WitnessedRow(**dict(row)) if row else None


async def put_witnessed(tx: Tx, log_id: bytes, size: int, root: bytes, head: bytes) -> None:
    """Store a tree head, unless its log has a larger one stored, or another one of its size."""
    await tx.execute(SQL.upsert_witnessed, log_id=log_id, size=size, root=root, head=head)


async def cosigned_sizes(tx: Tx, nodes: Collection[NodeId]) -> dict[NodeId, int]:
    """The size of the largest head of this node's log that each peer signed; 0 without one."""
    rows = await tx.fetch(SQL.cosigned_sizes, nodes=list(nodes))
    return dict.fromkeys(nodes, 0) | {row["peer_id"]: row["cosigned_size"] for row in rows}


async def witnesses(tx: Tx) -> dict[NodeId, int]:
    """The peers that signed heads of this node's log, with the size of the largest."""
    return {row["peer_id"]: row["cosigned_size"] for row in await tx.fetch(SQL.witnesses)}


async def set_cosigned(tx: Tx, node_id: NodeId, size: int) -> None:
    """Record that a peer signed the head of this size, unless it signed a larger one."""
    await tx.execute(SQL.set_cosigned, node_id=node_id, size=size)


class ForkRow(msgspec.Struct, frozen=True):
    """Two signed heads of one log that contradict each other."""

    log_id: bytes
    size: int  # of `head`
    root: bytes
    head: bytes  # the head that a witness had signed
    rival: bytes  # the newest head that is inconsistent with it
    seen_at: datetime
    settled_at: datetime | None


async def forks(tx: Tx) -> list[ForkRow]:
    """All forks, unresolved ones first."""
    return [ForkRow(**dict(row)) for row in await tx.fetch(SQL.forks)]


async def has_open_fork(tx: Tx, log_id: bytes) -> bool:
    """Whether this log has a fork that an operator must resolve."""
    return bool(await tx.fetchval(SQL.has_open_fork, log_id=log_id))


async def add_fork(
    tx: Tx,
    log_id: bytes,
    kept: WitnessedRow,
    rival: bytes,
    now: datetime,
    *,
    settled: bool = False,
) -> None:
    """Store a fork, unless it is known; `settled` for one that needs no operator."""
    await tx.execute(
        SQL.insert_fork,
        log_id=log_id,
        size=kept.size,
        root=kept.root,
        head=kept.head,
        rival=rival,
        now=now,
        settled_at=now if settled else None,
    )


async def restored_at(tx: Tx, log_id: bytes) -> str:
    """When this node's log last resumed after a restore or a resolved fork; "" for never."""
    return str(await tx.fetchval(SQL.restored_at, log_id=log_id) or "")


async def settle_forks(tx: Tx, log_id: bytes, now: datetime) -> int:
    """Resolve a log's open forks; returns their number.

    The log's next head needs no consistency proof. The forks stay as evidence. For this node's own
    log, no peer counts as a witness any more.
    """
    settled = await tx.fetch(SQL.settle_forks, log_id=log_id, now=now)
    await tx.execute(SQL.delete_witnessed, log_id=log_id)
    return len(settled)


async def forget_cosigned(tx: Tx) -> None:
    """Discard the record of which peers cosigned this node's log."""
    await tx.execute(SQL.forget_cosigned)


async def role_owns_tables(tx: Tx) -> bool:
    """Whether the node's role can switch off the triggers of the ledger, or drop its table."""
    return bool(await tx.fetchval(SQL.role_owns_tables))
