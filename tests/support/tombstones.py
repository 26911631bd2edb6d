"""Signs tombstones, and applies them as if a peer had sent them."""

from __future__ import annotations

from erasure import tombstone as erasing
from erasure.tombstone import SignedTombstone
from storage.identity import clock, records
from storage.identity.record_verification import verify_record
from storage.identity.records import TombstoneBody
from storage.model import AgentId, AgentProfile, Handle, Memory, NodeId, ProjectId, Scope, ScopeKind
from tests.support.memory import World

PEER = bytes([7]) * 16


def handle(world: World, agent_id: AgentId) -> Handle:
    return world.node.handle(Scope(ScopeKind.AGENT, agent_id))


def tombstone(world: World, memory: Memory, **changes: object) -> TombstoneBody:
    fields: dict[str, object] = {
        "project": memory.project_id,
        "agent": handle(world, memory.agent_id),
        "origin": world.node.node_id,
        "home": memory.origin_node,
        "agent_epoch": 1,
        "project_epoch": 1,
        "hlc": clock.to_bytes(world.node.clock.now()),
        "nonce": bytes(16),
        "target": memory.id,
        "mkind": "cell",
        "cause": "forget",
    }
    return TombstoneBody(**{**fields, **changes})  # type: ignore[arg-type]


def signed_by(world: World, agent: AgentProfile, body: TombstoneBody) -> bytes:
    key = world.node.keys.agent(agent.id)
    assert key is not None
    return records.sign_record(key, records.DOMAIN_TOMBSTONE, body)


def judged(world: World, wire: bytes) -> SignedTombstone:
    signed = records.parse_signed(wire)
    body = records.decode(signed.b, TombstoneBody)
    verify_record(body, signed, world.access.current, world.node.scopes.handle_key)
    return SignedTombstone(body, wire)


async def apply(world: World, wire: bytes, peer: NodeId = PEER) -> erasing.ForgetResult:
    received = [judged(world, wire)]
    return await world.db.transact(erasing.apply_tombstones, world.node, received, peer=peer)


async def shared(world: World) -> tuple[AgentProfile, ProjectId, Memory]:
    project = await world.project("p1")
    agent = await world.agent("a1", project_id=project)
    return agent, project, await world.store(agent, "held here", project_id=project)
