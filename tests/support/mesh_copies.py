"""Shares memories between the nodes of `mesh.py`, and checks where their copies are."""

from __future__ import annotations

from gossip.settings import GossipSettings
from storage.model import AgentProfile, Memory, MemoryId, NodeId, ProjectId
from tests.support.mesh import FAST, MeshNode, Town, until

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"
SOUP = "cooking soup with leeks and potatoes"


async def pair(
    town: Town, settings: GossipSettings = FAST
) -> tuple[MeshNode, MeshNode, AgentProfile, ProjectId]:
    """Two linked nodes; the writer is at home on the first, the second wants roses."""
    a, b = [await town.node(name, settings=settings) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    await a.linked(b)
    return a, b, writer, project


async def stored(a: MeshNode, memory_id: MemoryId, peer: NodeId) -> None:
    """Wait until a peer's ack is written down."""

    async def noted() -> bool:
        return (await a.holders(memory_id)).get(peer) == "stored"

    await until(noted, "the holder is stored")


async def holds(node: MeshNode, *ids: MemoryId) -> None:
    async def is_there() -> bool:
        return await node.live() == {*ids}

    await until(is_there, f"the copies on {node.name}")


async def has_all(node: MeshNode, *memories: Memory) -> bool:
    return all([await node.has(each.id) for each in memories])


async def has_none(node: MeshNode, *memories: Memory) -> bool:
    return not any([await node.has(each.id) for each in memories])
