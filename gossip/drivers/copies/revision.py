"""New versions and withdrawals of the memories that this node has announced to peers.

A memory keeps its id when it changes. Its agent signs each change, and the version with the highest
timestamp is valid on every node. A new version is a diff that replaces the row. A withdrawal has no
content: peers delete their copies and refuse older versions, until a newer one is announced.

Each holder gets an outbox row, which contains only the timestamp; the newest state is read when it
is sent. All functions run in the caller's transaction, which has locked the rows of the memories.
"""

from __future__ import annotations

from collections.abc import Sequence

from storage.errors import NotHome
from storage.identity import clock, records
from storage.identity.records import WithdrawalBody
from storage.local_node import LocalNode
from storage.model import Memory
from storage.postgres.pool import Tx
from storage.rows.mesh import diffs, outbox, withdrawals
from storage.rows.mesh.diffs import DiffRow
from storage.rows.mesh.outbox import Version
from storage.rows.mesh.withdrawals import Withdrawal


async def announce(tx: Tx, node: LocalNode, signed: Sequence[DiffRow]) -> None:
    """Replace the stored diffs of memories with new versions, and queue those for all holders."""
    await diffs.purge_of_memories(tx, [each.memory_id for each in signed])
    await diffs.insert_all(tx, signed)
    versions = [Version(each.memory_id, each.project_id, each.hlc) for each in signed]
    await send_to_holders(tx, node, versions)


async def withdraw(tx: Tx, node: LocalNode, rows: Sequence[Memory]) -> None:
    """Sign and queue withdrawals; `rows` must have their new timestamps.

    Raises NotHome unless this node hosts their agent.
    """
    versions = {}
    for row in rows:
        key = node.keys.agent(row.agent_id)
        if key is None or row.project_id is None:
            raise NotHome()
        body = WithdrawalBody(
            project=row.project_id,
            agent=row.agent_id,
            origin=node.node_id,
            agent_epoch=row.agent_epoch,  # its generation, which an erasure ends
            project_epoch=row.project_epoch,
            hlc=clock.to_bytes(row.hlc),
            nonce=node.random_bytes(16),
            memory=row.id,
        )
        wire = records.sign_record(key, records.DOMAIN_DIFF, body)
        await withdrawals.put(tx, as_row(body, wire))
        versions[row.id] = Version(row.id, row.project_id, row.hlc)
    await send_to_holders(tx, node, [*versions.values()])
    await diffs.purge_of_memories(tx, [row.id for row in rows])


async def send_to_holders(tx: Tx, node: LocalNode, versions: Sequence[Version]) -> None:
    """Add an outbox row for each peer with a copy, except a version's origin and sender."""
    await outbox.enqueue_versions(tx, versions, node.node_id, node.wall())
    tx.changes.has_queued_for_peers |= bool(versions)


def as_row(body: WithdrawalBody, wire: bytes) -> Withdrawal:
    """The database row for a signed withdrawal."""
    return Withdrawal(
        memory_id=body.memory,
        agent_id=body.agent,
        project_id=body.project,
        agent_epoch=body.agent_epoch,
        project_epoch=body.project_epoch,
        hlc=clock.from_bytes(body.hlc),
        wire=wire,
    )
