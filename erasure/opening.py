"""Proves that one memory is among those that a certificate counts.

The proof, an opening, is the memory's leaf with its inclusion path (RFC 9162, section 2.1.3). It
shows no other id. A leaf is the keyed hash of a record's id; the ledger is a node's append-only
audit log.
"""

from __future__ import annotations

from typing import Final

import trio

from erasure import journal
from erasure.erasure_context import ErasureContext, Role, State, reached
from erasure.log_entries import LedgerKind
from erasure.offline import hashes
from storage.errors import Conflict, NotFound
from storage.model import MemoryId
from storage.rows import erasure_items, erasures

TIER: Final = "pg.memories"


async def open_memory(
    ctx: ErasureContext, erasure_id: str, memory_id: MemoryId, requester: bytes
) -> hashes.Opening:
    """The opening of a memory that this node removed before its certificate.

    The ledger gets an entry with the leaf and `requester`, the pseudonym of the credential. Raises
    NotFound for an unknown erasure and any other memory, and Conflict at a peer, before the
    certificate and after `erasure.audit_until`.
    """
    row = await ctx.db.read(erasures.get, erasure_id)
    if row is None:
        raise NotFound("erasure not found")
    if row.role != Role.ORIGIN:
        raise Conflict("the certificate is of another node; ask there")
    if not reached(row.state, State.CERTIFIED):
        raise Conflict("the erasure has no certificate yet")
    count = (row.tiers or {})["tiers"][TIER]["n"]
    leaves = await ctx.db.read(erasure_items.first_leaves, erasure_id, TIER, count)
    key = await trio.to_thread.run_sync(ctx.node.keys.leaf_key, erasure_id)
    if key is None or len(leaves) < count * erasure_items.LEAF_BYTES:
        raise Conflict("the hashes of the erased ids were destroyed; see erasure.audit_until")
    try:
        opening = await trio.to_thread.run_sync(
            hashes.open_record, key, TIER, memory_id.hex(), erasure_items.split(leaves)
        )
    except LookupError:
        raise NotFound("the certificate does not count this memory") from None
    fields: dict[str, str | bytes] = {
        "erasure_id": erasure_id,
        "leaf": opening.leaf,
        "requester": requester,
    }
    await ctx.db.transact(journal.append, ctx.node, LedgerKind.OPENED, ctx.node.wall(), fields)
    await journal.extend_file(ctx)
    return opening
