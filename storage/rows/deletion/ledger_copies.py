"""Rows of `ledger_copies`: the encrypted ledgers that this node keeps for its peers."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Annotated

import msgspec

from storage.model import NodeId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("ledger_copies")

Position = Annotated[int, msgspec.Meta(ge=0, le=2**53)]


class CopiedEntry(msgspec.Struct, frozen=True, array_like=True):
    """An entry of a ledger, which only its own node can read."""

    seq: Position
    leaf: Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]
    sealed: bytes


async def last(tx: Tx, node_id: NodeId) -> tuple[int, bytes]:
    """The number and leaf of the newest entry that is kept for a node; (0, b"") without one."""
    row = await tx.fetchrow(SQL.last, node_id=node_id)
    return (row["seq"], row["leaf"]) if row else (0, b"")


async def page(tx: Tx, node_id: NodeId, after: int, limit: int) -> list[CopiedEntry]:
    """The entries of a node after a number."""
    rows = await tx.fetch(SQL.page, node_id=node_id, after=after, limit=limit)
    return [CopiedEntry(*row) for row in rows]


async def size(tx: Tx, node_id: NodeId, upto: int) -> int:
    """The bytes that are kept for a node's entries up to a number."""
    return int(await tx.fetchval(SQL.size, node_id=node_id, upto=upto))


async def replace_tail(
    tx: Tx, node_id: NodeId, entries: Sequence[CopiedEntry], members: Collection[NodeId]
) -> None:
    """Make these the last entries of a node, and drop the copies of nodes that are no members."""
    await tx.execute(SQL.drop, node_id=node_id, after=entries[0].seq - 1, members=list(members))
    await tx.executemany(
        SQL.put, ({"node_id": node_id, **msgspec.structs.asdict(each)} for each in entries)
    )
