"""Fills agents with data, and erases an agent or a selection of memories."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import trio

from erasure import driver, requests
from node.knowledge.make_changes import ChangeRequest, apply_all
from storage.model import AgentProfile, MemoryId, MemoryKind, ProjectId, selection_of
from storage.rows.memory import memories
from tests.support.erasure_nodes import request
from tests.support.memory import World, lit
from tests.support.services import Edge

LINK = {"source_entity": "Tide", "link_type": "uses", "target_entity": "Moon"}
RENT = {"entity": "Tide", "aspect": "life", "claim_key": "rent"}
CHANGES: tuple[tuple[str, dict[str, Any]], ...] = (
    ("create_entity", {"name": "Tide"}),
    ("create_entity", {"name": "Moon"}),
    ("create_entity_alias", {"entity": "Tide", "alias": "Flood"}),
    ("add_claim_value", RENT | {"value": "The rent is paid"}),
    ("add_claim_value", RENT | {"value": "The rent is not paid"}),
    ("create_link", LINK | {"reason": "says the pilot"}),
    ("create_assertion", {"entity": "Tide", "predicate": "claims", "content": "it turns at noon"}),
    ("set_task", {"entity": "call the pilot", "status": "open"}),
)
SOURCE: Any = {"rationale": "as was said", "source_kind": "test", "source_id": "1"}
OTHER_ROWS = (
    "INSERT INTO recall_log (question_id, agent_id, query, memory_ids, scores, duration_ms,"
    " created_at) VALUES ({memory}, {agent}, 'Tide', ARRAY[{memory}], '{{1}}', 1, now())",
    "INSERT INTO forgotten_texts (write_mark, agent_id, project_id, stamp, expires_at)"
    " VALUES ({memory}, {agent}, {project}, 1, now())",
    "INSERT INTO sessions (id, agent_id, project_id, key, started_at, active_at)"
    " VALUES ({memory}, {agent}, {project}, 'talk', now(), now())",
    "INSERT INTO session_contexts (session_id, position, tokens, max_tokens, items, created_at)"
    " VALUES ({memory}, 0, 1, 1, 1, now())",
    "INSERT INTO session_memories SELECT id, 1, {memory}, 'memories', true FROM session_contexts"
    " WHERE session_id = {memory}",
    "INSERT INTO subscriptions (id, agent_id, project_id, since, covered_until)"
    " VALUES ({memory}, {agent}, {project}, 1, now())",
    "INSERT INTO memory_accesses (memory_id, n) VALUES ({memory}, 1)",
    "INSERT INTO memory_jobs (memory_id, agent_id, kind, created_at)"
    " VALUES ({memory}, {agent}, 'embed', now()) ON CONFLICT DO NOTHING",
    "INSERT INTO a2a_tasks (task_id, agent_id, state, payload, created_at, updated_at)"
    " VALUES (encode({memory}, 'hex'), {agent}, 'done', '{{}}', now(), now())",
    "INSERT INTO withdrawals (memory_id, agent_id, project_id, agent_epoch, project_epoch, hlc,"
    " wire, recv_seq) VALUES ({memory}, {agent}, {project}, 1, 1, 1, '', nextval('recv_seq'))",
    "INSERT INTO deliveries (memory_id, project_id, recipient_kind, recipient, status, at)"
    " VALUES ({memory}, {project}, 'agent', {agent}, 'served', now())",
    "INSERT INTO diff_marks SELECT diff_id, 'promoted' FROM diffs WHERE memory_id = {memory}",
    "INSERT INTO profiles (project_id, node_id, version, body)"
    " SELECT {project}, home_node, 1, '' FROM agent_cards WHERE agent_id = {agent}",
    "INSERT INTO derived_memories SELECT m.id, m.id, g.graph_id FROM memories m, graphs g"
    " WHERE m.id = {memory} AND g.agent_id = {agent}",
    "INSERT INTO memory_hints SELECT {memory}, 0, graph_id, 'Tide?', '{{tide}}', 1 FROM graphs"
    " WHERE agent_id = {agent}",
    "INSERT INTO entity_comparisons (graph_id, entity_id, won, margin, created_at)"
    " SELECT graph_id, id, true, 1, now() FROM entities JOIN graphs g USING (graph_id)"
    " WHERE g.agent_id = {agent}",
    "INSERT INTO entity_communities SELECT e.id, graph_id, e.id, now(), now() FROM entities e"
    " JOIN graphs g USING (graph_id) WHERE g.agent_id = {agent}",
)
CELLS = "SELECT array_agg(id ORDER BY id) FROM memories WHERE kind = 'cell'"


async def populate(world: World, name: str, project: ProjectId) -> AgentProfile:
    """An agent with rows in every table of the registry."""
    made = await world.agent(name, project_id=project)
    rows = [
        await world.store(made, f"{name} saw Tide and Moon {n}", project_id=project)
        for n in range(3)
    ]
    await world.services.workers.consolidation.tick()  # all in one cluster, with the rows of others
    changes = [ChangeRequest(operation=name, payload=given, **SOURCE) for name, given in CHANGES]
    await apply_all(world.context, made, changes)
    for kind in (MemoryKind.L1, MemoryKind.L2, MemoryKind.BEACON):
        summary = replace(rows[0], id=world.node.new_id(), kind=kind, content_hash=None)
        await world.db.transact(memories.insert, summary)
    memory, owner, team = lit(rows[0].id), lit(made.id), lit(project)
    for statement in OTHER_ROWS:
        await world.change(statement.format(memory=memory, agent=owner, project=team))
    return made


async def erase(world: World, *ids: MemoryId) -> requests.ErasureStatus:
    with trio.fail_after(60):
        asked = request(selection_of(ids), memories=ids)
        return await requests.erase(world.services.erasure, asked)


async def filled(edge: Edge, name: str = "bob") -> str:
    """The id of a new agent with one memory."""
    await edge.world.agent(name)
    await edge.post("/api/memory/remember", {"content": f"{name} likes tea", "agent_id": name})
    return str((await edge.get(f"/api/agents/{name}")).json()["id"])


async def erased(edge: Edge, scope_id: str, **fields: Any) -> str:
    """The id of a certified erasure of an agent."""
    body = {"scope": {"kind": "agent", "id": scope_id}} | fields
    begun = await edge.post("/api/erasures", body)
    assert begun.status_code == 202, begun.text
    erasure_id = str(begun.json()["erasure_id"])
    assert begun.headers["location"] == f"/api/erasures/{erasure_id}"
    await driver.drive(edge.services.erasure, erasure_id)
    return erasure_id
