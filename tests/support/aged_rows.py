"""Deleted memories, deliveries, tombstones and members for the tests of retention."""

from __future__ import annotations

from datetime import timedelta

from node.memory import forget as ending
from storage.model import AgentProfile, Memory
from storage.rows.mesh import peers
from tests.support.memory import START, World, lit

PEER = bytes([7]) * 16
OTHER = bytes([8]) * 16
PROJECT = bytes([9]) * 16


async def deleted(world: World, agent: AgentProfile, text: str) -> Memory:
    memory = await world.store(agent, text)
    await ending.soft_delete(world.context, agent, [memory.id])
    return memory


def days_ago(days: int) -> str:
    return f"timestamptz '{START - timedelta(days=days)}'"


async def delivery(
    world: World, number: int, *, days: int = 31, kind: str = "peer", diff: bool = True
) -> None:
    diff_id = lit(bytes([number]) * 32) if diff else "NULL"
    at = f"timestamptz '{START - timedelta(days=days)}'"
    await world.change(
        "INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient,"
        f" status, at) VALUES ({diff_id}, {lit(bytes([number]) * 16)}, {lit(PROJECT)},"
        f" '{kind}', {lit(PEER)}, 'stored', {at})"
    )


async def tombstone(
    world: World,
    number: int,
    *,
    days: int = 91,
    hlc: int | None = None,
    purged: bool = True,
    home: bytes | None = None,
    project: bytes | None = PROJECT,
    erasure: str | None = None,
) -> None:
    at = f"timestamptz '{START - timedelta(days=days)}'"
    cause = f"'erase', '{erasure}'" if erasure else "'forget', NULL"
    await world.change(
        "INSERT INTO tombstones (memory_id, agent_handle, project_id, hlc,"
        " origin_node, home_node, cause, erasure_id, recv_seq, created_at, purged_at) VALUES"
        f" ({lit(bytes([number]) * 16)}, {lit(bytes(32))}, {lit(project) if project else 'NULL'},"
        f" {hlc or number}, {lit(PEER)}, {lit(home or world.node.node_id)},"
        f" {cause}, nextval('recv_seq'), {at}, {at if purged else 'NULL'})"
    )


async def member(
    world: World, node_id: bytes, status: str = "alive", acked: int | None = None
) -> None:
    await world.db.transact(peers.put_members, PROJECT, [node_id])
    await world.db.transact(peers.set_status, node_id, status)
    if acked is not None:
        await world.change(
            "INSERT INTO sync_marks (peer_id, project_id, acked_recv_seq) VALUES"
            f" ({lit(node_id)}, {lit(PROJECT)}, {acked})"
        )


async def left(world: World) -> list[int]:
    return [row[0][0] for row in await world.rows("SELECT memory_id FROM tombstones ORDER BY 1")]
