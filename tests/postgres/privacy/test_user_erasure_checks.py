"""A user's erasure needs the signature of their owner, and leaves no row about them behind."""

from __future__ import annotations

import msgspec
import pytest

from erasure import driver, requests, users
from erasure.erasure_context import ResidueFound
from erasure.tier_registry import TABLE_TIERS
from storage.identity import clock, records
from storage.identity.keyring import public_bytes
from storage.identity.records import DOMAIN_USER_FENCE, BadSignature, UserFence
from storage.model import Scope, ScopeKind
from storage.rows.deletion import scopes
from storage.user_scope import UserScope, masked
from tests.support.erasure_nodes import request
from tests.support.memory import World
from tests.support.services import Edge, edge

__all__ = ["edge"]


@pytest.mark.parametrize("table", ["sessions", "recall_log"])
@pytest.mark.slow
async def test_a_row_that_names_only_the_user_prevents_the_certificate(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, table: str
) -> None:
    """Neither row refers to a memory, so the search by the ids of memories misses it."""
    agent = await edge.services.registry.put("support")
    edge.configure(telemetry={"recall_qa_enabled": True})
    whose = {"agent_id": "support", "user_id": "ann"}
    await edge.post("/api/sessions/start", whose | {"session": "monday"})
    await edge.post("/api/memory/recall", whose | {"query": "where do I live?"})
    await edge.services.recall_log.store()
    skipped = [tier.remove for tier in TABLE_TIERS if tier.table == table]
    delete = scopes.delete_records

    async def delete_others(tx, query, rids):
        return len(rids) if query in skipped else await delete(tx, query, rids)

    monkeypatch.setattr(scopes, "delete_records", delete_others)
    user = UserScope.of(Scope(ScopeKind.AGENT, agent.id), "ann")
    erasure_id = await requests.intend(edge.services.erasure, request(user))
    with pytest.raises(ResidueFound, match=f"rows of {table}"):
        await driver.drive(edge.services.erasure, erasure_id)


async def test_a_recall_across_users_is_not_logged(edge: Edge) -> None:
    """Its query would belong to no user, so no erasure would remove it."""
    edge.configure(telemetry={"recall_qa_enabled": True})
    await edge.services.registry.put("support")
    for query, whose in (("ann's address", {"all_users": True}), ("tea", {"user_id": "bob"})):
        body = {"agent_id": "support", "query": query} | whose
        assert (await edge.post("/api/memory/recall", body)).status_code == 200
    await edge.services.recall_log.store()
    assert await edge.world.value("SELECT array_agg(user_id) FROM recall_log") == ["bob"]


@pytest.mark.parametrize("owner", [ScopeKind.AGENT, ScopeKind.PROJECT])
async def test_only_the_owner_of_a_user_can_sign_their_fence(
    world: World, owner: ScopeKind
) -> None:
    node, project = world.node, await world.project("shop")
    agent, other = [await world.agent(name, project_id=project) for name in ("support", "sales")]
    is_agent = owner is ScopeKind.AGENT
    key = node.keys.agent(agent.id) if is_agent else node.keys.project(project)
    user = UserScope.of(Scope(owner, agent.id if is_agent else project), "ann")
    body = UserFence(
        scope_handle=node.handle(user),
        user=masked(user.digest, node.scopes.handle_key, node.handle(user)),
        projects=(project,),
        key=public_bytes(key) if is_agent else None,
        epoch=1,
        hlc=clock.to_bytes(node.clock.now()),
        origin=node.node_id,
    )

    async def verified(signer, claimed=body):
        signed = records.parse_signed(records.sign_record(signer, DOMAIN_USER_FENCE, claimed))
        return await world.db.read(users.verify_fence, node, world.access.current, claimed, signed)

    assert await verified(key) == user
    colleague = node.keys.agent(other.id)
    with pytest.raises(BadSignature):
        await verified(colleague)
    with pytest.raises(records.InvalidRecord, match="another user"):
        await verified(colleague, msgspec.structs.replace(body, key=public_bytes(colleague)))
